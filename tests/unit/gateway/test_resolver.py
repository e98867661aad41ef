"""A server that was once reached by name stays reachable without DNS."""

import socket
import ssl
from contextlib import suppress

import pytest
import trio

from gateway.upstreams.http_client import HttpClient
from gateway.upstreams.http_errors import RequestFailed
from gateway.upstreams.resolver import LEDGER_HOSTS_FILE, FallbackResolver
from mesh.errors import PeerError
from mesh.shell.net.network import Endpoint
from mesh.web.http import Request
from tests.support.backends.webhook import write_certificate

NAME = "ledger.localhost"
SILENT_S = 1000


class Network:
    """A name server, and a TLS server that records the names that clients ask for."""

    def __init__(self, directory, clock):
        self.directory = directory
        self.clock = clock
        self.address = "127.0.0.1"
        self.delay_s = 0
        self.server_names = []
        write_certificate(directory / "server.pem")
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._tls.load_cert_chain(directory / "server.pem")
        self._tls.sni_callback = lambda connection, name, context: self.server_names.append(name)

    async def getaddrinfo(self, host, port, *arguments):
        for _ in range(self.delay_s):
            self.clock.jump(1)
            await trio.testing.wait_all_tasks_blocked()
        if self.address is None:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (self.address, port))]

    async def serve(self, stream):
        tls = trio.SSLStream(stream, self._tls, server_side=True, https_compatible=True)
        with suppress(trio.BrokenResourceError):
            while await tls.receive_some():
                await tls.send_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")

    async def request(self, resolver=None, **options):
        """Use a new client, as after a restart."""
        tls = ssl.create_default_context(cafile=self.directory / "server.pem")
        tls.check_hostname = False
        resolver = resolver or FallbackResolver(self.directory)
        client = HttpClient(Endpoint(NAME, self.port), tls, body_bytes_max=0, resolver=resolver, **options)
        try:
            return (await client.send(Request("GET", "/", {}, b""))).status
        finally:
            await client.close()


@pytest.fixture
async def network(tmp_path, nursery, mock_clock, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    network = Network(tmp_path, mock_clock)
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    network.port = listener.socket.getsockname()[1]
    nursery.start_soon(trio.serve_listeners, network.serve, [listener])
    trio.socket.set_custom_hostname_resolver(network)
    return network


@pytest.mark.parametrize("delay_s", [0, SILENT_S])
async def test_saved_address_is_dialled_with_the_same_server_name(network, mock_clock, delay_s):
    await network.request()
    network.address = None
    network.delay_s = delay_s
    assert await network.request() == 200
    assert network.server_names == [NAME, NAME]


@pytest.mark.parametrize(("delay_s", "outcome"), [(0, "failed (Temporary failure)"), (SILENT_S, "timed out")])
async def test_unverified_address_is_not_saved_and_the_error_names_dns(network, mock_clock, delay_s, outcome):
    def refuse(certificate):
        raise PeerError("not the ledger")

    with pytest.raises(PeerError, match="not the ledger"):
        await network.request(check_server=refuse)
    network.address = None
    network.delay_s = delay_s
    with pytest.raises(RequestFailed) as raised:
        await network.request()
    assert str(raised.value) == f"the DNS lookup of {NAME} {outcome}"


async def test_moved_server_is_found_through_a_slow_name_server(network, mock_clock, tmp_path):
    (tmp_path / LEDGER_HOSTS_FILE).write_text(f'[["{NAME}", "127.0.0.2"]]')
    network.delay_s = 5
    resolver = FallbackResolver(tmp_path)
    with pytest.raises(RequestFailed, match=r"DNS .* timed out; at its last address, 127.0.0.2: .*refused"):
        await network.request(resolver)
    assert await network.request(resolver) == 200
    network.address = None
    assert await network.request() == 200


@pytest.mark.parametrize("data", [b"\xff", b"7", b"[[]]", b'[["ledger.localhost", "a..b"]]'])
async def test_damaged_file_is_replaced(network, mock_clock, tmp_path, data):
    (tmp_path / LEDGER_HOSTS_FILE).write_bytes(data)
    await network.request()
    network.address = None
    assert await network.request() == 200
