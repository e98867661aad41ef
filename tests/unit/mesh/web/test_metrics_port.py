"""The metrics port's HTTP behaviour, over real sockets."""

import pytest
import trio

from mesh.core.kinds import Role
from mesh.shell.monitoring.port import open_monitor
from mesh.shell.net.network import Endpoint
from mesh.web.metrics import METRICS_CONNECTIONS_MAX
from tests.support.factory import Venue


class Port:
    def emit(self, event, text, /, **fields):
        self.number = fields["port"]

    async def send(self, request):
        """Return the status and the body of the response to a request that closes its connection."""
        async with await trio.open_tcp_stream("127.0.0.1", self.number) as stream:
            await stream.send_all(request.encode() + b"\r\n\r\n")
            head, _, body = b"".join([part async for part in stream]).decode().partition("\r\n\r\n")
        return int(head.split()[1]), body


@pytest.fixture
def serving(tmp_path):
    directory, port = Venue().device("Gate", Role.GATEWAY).write_directory(tmp_path / "gate"), Port()
    return port, open_monitor(Endpoint("127.0.0.1", 0), "gateway", directory, port)


async def test_starting_program_is_alive_but_not_ready(serving):
    port, opened = serving
    async with opened as monitor:
        assert await port.send("GET /healthz HTTP/1.0") == (200, "alive\n")
        assert await port.send("GET /readyz HTTP/1.0") == (503, "the program is starting\n")
        assert await port.send("OPTIONS /readyz HTTP/1.0") == (503, "the program is starting\n")
        assert "\ntapmesh_ready 0.0\n" in (await port.send("GET /metrics HTTP/1.0"))[1]
        monitor.has_started = True
        assert await port.send("OPTIONS /readyz HTTP/1.0") == (200, "ready\n")
        assert await port.send("HEAD /readyz?verbose HTTP/1.1\r\nHost: gate\r\nConnection: close") == (200, "")
        assert await port.send("HEAD /metrics HTTP/1.0") == (200, "")


async def test_bad_requests_and_idle_connections_leave_the_port_working(serving):
    port, opened = serving
    async with opened:
        idle = [await trio.open_tcp_stream("127.0.0.1", port.number) for _ in range(METRICS_CONNECTIONS_MAX + 1)]
        for request, status in (("POST /metrics HTTP/1.0", 405), ("GET / HTTP/1.0", 404), ("\x16\x03\x01", 400)):
            assert (await port.send(request))[0] == status
        assert (await port.send("GET /healthz HTTP/1.0"))[0] == 200
        for stream in idle:
            await stream.aclose()
