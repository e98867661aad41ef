"""Keeps the public endpoint open while the venue configuration has `phone_uplink`."""

from __future__ import annotations

from typing import Final

import trio

from gateway.phone_uplink.admission import PhoneAdmission
from gateway.phone_uplink.server import UplinkServer
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.courier.server import listen_for_phones
from mesh.payments.service.program import Program
from mesh.shell.net.inbound import RateLimitedListener
from mesh.shell.net.network import Endpoint

DEFAULT_ENDPOINT: Final = Endpoint("127.0.0.1", 7446)


async def serve_phone_uplink(program: Program, at: Endpoint) -> None:
    """Follow the setting until cancelled."""
    await program.ready.wait()
    while True:
        await _wait_for_setting(program, is_on=True)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_serve, program, at)
            await _wait_for_setting(program, is_on=False)
            nursery.cancel_scope.cancel()


async def _wait_for_setting(program: Program, *, is_on: bool) -> None:
    while True:
        config = program.device.venue.document()
        if bool(config and config.phone_uplink) == is_on:
            return
        await trio.sleep(UPSTREAM_POLL_S)


async def _serve(program: Program, at: Endpoint) -> None:
    server = UplinkServer(program, PhoneAdmission())
    listeners = await listen_for_phones(program, at)
    address = Endpoint(at.host, listeners[0].socket.getsockname()[1])
    text = f"accepting deliveries from phones on http://{address}, behind a reverse proxy"
    program.emit("phone_uplink", text, address=f"http://{address}", port=address.port)
    await trio.serve_listeners(server.handle_connection, list(map(RateLimitedListener, listeners)))
