"""A dead connection to the ledger fails within seconds, and a slow link or a busy ledger does not."""

from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import count
from random import Random
from unittest.mock import AsyncMock

import pytest
import trio

from gateway.forwarding.sender import Sender
from gateway.settlement.api.service import error_response
from gateway.upstreams.http_client import HttpClient
from gateway.upstreams.http_errors import RequestFailed
from gateway.upstreams.settlement import UpstreamRefused, UpstreamUnavailable
from gateway.upstreams.watchdog import POLL_S, TcpProgress, Watchdog
from mesh.shell.net.network import Endpoint
from mesh.shell.net.tls import HandshakeRefused
from mesh.web.http import Request, Response, serve_connection

GET = Request("GET", "/", {}, b"")


def timeout_s(watchdog, round_trip_s=0):
    watchdog.on_request()
    return next(polls for polls in count() if watchdog.is_dead(TcpProgress(7, True, round_trip_s))) * POLL_S


def test_timeout_allows_for_long_round_trips():
    assert [timeout_s(Watchdog(), seconds) for seconds in (0, 8)] == [5, 21]


def test_timeout_grows_after_it_expires_and_shrinks_with_quick_responses():
    watchdog = Watchdog()
    assert [timeout_s(watchdog) for _ in range(3)] == [5, 15, 35]
    for _ in range(60):
        watchdog.on_request()
        watchdog.on_response(sends_keepalives=True)
    assert timeout_s(watchdog) < 6


def test_released_ledger_may_be_silent_while_it_acknowledges_segments():
    watchdog = Watchdog()
    watchdog.on_response(sends_keepalives=False)
    assert not any(watchdog.is_dead(TcpProgress(7, False, 0)) for _ in range(200))
    assert timeout_s(watchdog) == 5


class Server:
    """The real HTTP server. While `is_cut`, it is like a proxy that has lost its uplink: only TCP responds."""

    busy_s, admission_s, is_cut, finished = 0, 0, False, 0

    async def handle(self, request):
        await trio.sleep(self.busy_s)
        self.finished += 1
        return Response(200, "text/plain", b"")

    @asynccontextmanager
    async def reserve(self, request, size):
        await trio.sleep(self.admission_s)
        yield

    async def serve(self, stream):
        send_all = stream.send_all
        stream.send_all = lambda data: send_all(b"" if self.is_cut else data)
        with suppress(trio.BrokenResourceError):
            await serve_connection(stream, self.handle, error_response, body_bytes_max=2**23, reserve=self.reserve)


@pytest.fixture
async def server(nursery, mock_clock):
    server = Server()
    (listener,) = await nursery.start(partial(trio.serve_tcp, server.serve, 0, host="127.0.0.1"))
    server.address = listener.socket.getsockname()
    server.client = HttpClient(Endpoint(*server.address), None, body_bytes_max=0, detects_outages=True)
    await server.client.send(GET)
    mock_clock.autojump_threshold = 0.02
    yield server
    await server.client.close()


async def test_outage_beyond_a_proxy_is_noticed_and_the_request_still_finishes_at_the_server(mock_clock, server):
    server.is_cut, server.busy_s = True, 12
    with pytest.raises(RequestFailed, match="timed out"):
        await server.client.send(GET)
    assert mock_clock.current_time() < 9
    server.is_cut, server.busy_s = False, 0
    await trio.sleep(10)
    assert (await server.client.send(GET)).status == 200 and server.finished == 3


@pytest.mark.parametrize(("delay", "size"), [("busy_s", 0), ("admission_s", 2**23)], ids=["slow", "zero window"])
async def test_busy_server_keeps_its_connection(mock_clock, server, delay, size):
    setattr(server, delay, 15)
    assert (await server.client.send(Request("POST", "/", {}, bytes(size)))).status == 200


@pytest.mark.parametrize(
    ("rest", "status"),
    [("1.1\r\nprefer: processing", b"102"), ("1.1", b"200"), ("1.0\r\nprefer: processing", b"200")],
)
async def test_keepalives_are_sent_only_on_request(mock_clock, server, rest, status):
    server.busy_s = 2
    async with await trio.open_tcp_stream(*server.address) as stream:
        await stream.send_all(f"GET / HTTP/{rest}\r\nhost: ledger\r\n\r\n".encode())
        assert (await stream.receive_some()).split()[1] == status


@pytest.mark.parametrize(
    ("error", "backs_off"), [(UpstreamUnavailable, False), (HandshakeRefused, False), (UpstreamRefused, True)]
)
async def test_only_a_ledger_that_responds_with_errors_is_retried_ever_less_often(error, backs_off):
    ledger = AsyncMock(**{"heads.side_effect": error("down")})
    sender = Sender(None, ledger, None, Random(1), lambda notice: None)
    assert (max([await sender.run_round() for _ in range(200)]) > 2) == backs_off
