"""HTTP between a gateway and the service over a line that is slow, silent, or breaks."""

from __future__ import annotations

import h11
import pytest
import trio
import trio.testing

from mesh.limits import HTTP_REQUEST_S_MAX, HTTP_SILENCE_S_MAX
from mesh.web.http import BadHttp, Request, Response, exchange, serve_connection

BODY = bytes(300_000)


async def _post(stream: trio.abc.Stream) -> Response:
    request = Request("POST", "/v1/runs", {}, BODY)
    return await exchange(stream, h11.Connection(h11.CLIENT), request, host="x", body_bytes_max=1000)


async def _serve(stream: trio.abc.Stream) -> None:
    async def handle(request: Request) -> Response:
        return Response(200, "text/plain", str(len(request.body)).encode())

    await serve_connection(stream, handle, lambda status, why: Response(status, "", b""), body_bytes_max=len(BODY))


async def _relay(source: trio.abc.ReceiveStream, sink: trio.abc.SendStream, pause_s: float) -> None:
    while data := await source.receive_some(10_000):
        await trio.sleep(pause_s)
        await sink.send_all(data)


async def test_slow_body_arrives_while_data_keeps_flowing(
    autojump_clock: trio.testing.MockClock,
) -> None:
    gateway, line = trio.testing.lockstep_stream_pair()
    far_end, service = trio.testing.lockstep_stream_pair()
    started = trio.current_time()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_serve, service)
        nursery.start_soon(_relay, line, far_end, 4.0)
        nursery.start_soon(_relay, far_end, line, 0.0)
        response = await _post(gateway)
        nursery.cancel_scope.cancel()
    assert response.body == b"300000"
    assert trio.current_time() - started > 2 * HTTP_REQUEST_S_MAX - 10


async def test_stalled_connection_times_out(autojump_clock: trio.testing.MockClock) -> None:
    gateway, _ = trio.testing.lockstep_stream_pair()
    with trio.fail_after(HTTP_SILENCE_S_MAX + 1), pytest.raises(trio.TooSlowError):
        await _post(gateway)


async def test_server_crash_is_reported_as_a_disconnect() -> None:
    gateway, service = trio.testing.memory_stream_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(service.aclose)
        with pytest.raises(BadHttp, match=r"^the connection closed"):
            await _post(gateway)
