"""One device cannot starve the others at the settlement service."""

import trio
from trio.testing import memory_stream_pair, wait_all_tasks_blocked

from gateway.settlement.api.admission import SETTLEMENT_UPLOADS_MAX, SETTLEMENT_UPLOADS_PER_DEVICE_MAX, RequestAdmission
from gateway.settlement.api.service import error_response
from mesh.web.http import Response, serve_connection


async def test_flood_from_one_device_delays_another_by_one_request(autojump_clock):
    admission, ledger, answered = RequestAdmission(), trio.Lock(), []

    async def request(serial):
        async with admission.turn(serial), ledger:
            await trio.sleep(1)
            answered.append(serial)

    async with trio.open_nursery() as nursery:
        for _ in range(100):
            nursery.start_soon(request, 1)
        await wait_all_tasks_blocked()
        nursery.start_soon(request, 2)
    assert answered.index(2) == 1


async def test_stalled_uploads_are_bounded_and_do_not_delay_polls(nursery, mock_clock):
    admission = RequestAdmission()

    async def handle(request):
        return Response(200, "text/plain", b"")

    async def is_admitted(serial, headers):
        client, server = memory_stream_pair()
        nursery.start_soon(
            lambda: serve_connection(
                server,
                handle,
                error_response,
                body_bytes_max=10**6,
                reserve=lambda _, size: admission.reserve_body(serial, size),
            )
        )
        await client.send_all(b"POST / HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\n%s\r\n\r\n" % headers)
        answered = trio.Event()

        async def receive():
            await client.receive_some()
            answered.set()

        nursery.start_soon(receive)
        await wait_all_tasks_blocked()
        return answered.is_set()

    of_one = sum([await is_admitted(0, b"transfer-encoding: chunked") for _ in range(100)])
    of_others = sum([await is_admitted(serial, b"content-length: 1000000") for serial in range(1, 100)])
    assert (of_one, of_one + of_others) == (SETTLEMENT_UPLOADS_PER_DEVICE_MAX, SETTLEMENT_UPLOADS_MAX)
    assert await is_admitted(0, b"content-length: 0")
