"""Opens the public endpoint once the venue configuration has `phone_uplink`."""

from typing import Final

import trio

from gateway.phone_uplink.admission import PhoneAdmission, is_turned_on
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.service.program import Program
from mesh.shell.net.inbound import RateLimitedListener
from mesh.shell.net.network import Endpoint

DEFAULT_ENDPOINT: Final = Endpoint("127.0.0.1", 7446)


async def serve_phone_uplink(program: Program, at: Endpoint) -> None:
    """Serve until cancelled. If the setting is cleared, the port stays open to say so: cut-off bars cannot know."""
    await program.ready.wait()
    while not is_turned_on(program.device):  # noqa: ASYNC110
        await trio.sleep(UPSTREAM_POLL_S)
    # Most gateways never get here, and start faster without the couriers' code.
    from gateway.phone_uplink.server import UplinkServer  # noqa: PLC0415
    from mesh.payments.courier.server import listen_for_phones  # noqa: PLC0415

    server = UplinkServer(program, PhoneAdmission())
    listeners = await listen_for_phones(program, at)
    address = Endpoint(at.host, listeners[0].socket.getsockname()[1])
    text = f"accepting deliveries from phones on http://{address}, behind a reverse proxy"
    program.emit("phone_uplink", text, address=f"http://{address}", port=address.port)
    await trio.serve_listeners(server.handle_connection, list(map(RateLimitedListener, listeners)))
