"""Our HTTP clients behind the real tinyproxy, and the shop API behind the real nginx."""

import resource
import signal
import socket
import ssl
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

import pytest
import trio

from gateway.backends.delivery import DeliveryStatus
from gateway.backends.webhook import WebhookBackend
from gateway.fiscal.client import HttpsTransport, parse_api_address
from gateway.upstreams.addresses import parse_upstreams
from gateway.upstreams.settlement import NotSettlementService, SettlementClient, UpstreamUnavailable, parse_upstream
from mesh.limits import SHOP_CONNECTIONS_MAX
from mesh.payments.service.status_socket import connect_status
from mesh.shell.identity.keys import load_identity
from mesh.web.http import Request, Response
from mesh.web.server import serve_client
from tests.support.backends.example_receiver import reserved_port
from tests.support.backends.webhook import venue_config, write_certificate
from tests.support.deadline import DEADLINE_S
from tests.support.network import load_balancer
from tests.support.network.proxy import environment
from tests.support.processes.daemons import Daemon
from tests.support.processes.deployment import Reader, create_office, enrol, start_settlement, use_database
from tests.support.processes.programs import eventually
from tests.support.settlement.online_shop import Shop
from tests.support.settlement.postgres import postgres
from tests.support.settlement.service import batches_of, connected, night, send_all, world

__all__ = ["environment", "world"]

NGINX = """daemon off; master_process off; pid {directory}/nginx.pid; error_log {directory}/nginx.log;
events {{ worker_connections 16384; }}
http {{
  access_log off; proxy_connect_timeout 1h; proxy_read_timeout 1h; {temporary}
  server {{ listen 127.0.0.1:{port} backlog=4096; location / {{ proxy_pass http://127.0.0.1:{shop}; }} }}
}}"""


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def running(command, port, directory):
    with Daemon(command, directory / "daemon.log", as_root=True):
        eventually(lambda: is_listening(port))
        yield


def free_port():
    with reserved_port() as port:
        return port


async def serve_tls(nursery, serve, directory, monkeypatch):
    """Start a TLS server that the clients trust, and return its address."""
    write_certificate(certificate := directory / "server.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    listeners = await trio.open_ssl_over_tcp_listeners(0, context, host="127.0.0.1", https_compatible=True)
    nursery.start_soon(trio.serve_listeners, serve, listeners)
    return f"127.0.0.1:{listeners[0].transport_listener.socket.getsockname()[1]}"


@pytest.fixture
def use_proxy(environment):
    return lambda url: environment(HTTPS_PROXY=url)


@pytest.fixture
def tinyproxy(tmp_path, require_program):
    """Yield the address and log file of a proxy that requires a password."""
    port, log, config = free_port(), tmp_path / "proxy.log", tmp_path / "proxy.conf"
    settings = f'Port {port}\nListen 127.0.0.1\nLogFile "{log}"\nLogLevel Connect\nTimeout 60\nBasicAuth ana hunter-2\n'
    config.write_text(settings, encoding="utf-8")
    with running([require_program("tinyproxy"), "-d", "-c", config], port, tmp_path):
        yield f"127.0.0.1:{port}", log


async def test_settlement_over_mutual_tls_through_a_proxy(world, tinyproxy, use_proxy):
    proxy, log = tinyproxy
    use_proxy(f"http://ana:hunter%2D2@{proxy}")
    with world.service() as service:
        address = service.until("ready")["address"]
        async with connected(world, "gateway", address) as client:
            assert await send_all(client, batches_of(night(world.venue)), 8) == 75
        assert log.read_text(encoding="utf-8").count(f"CONNECT {address.removeprefix('https://')} ") == 1
        identity = load_identity(world.directory / "gateway")
        with pytest.raises(NotSettlementService, match="revoked"):
            await SettlementClient(identity, parse_upstream(address), is_revoked=lambda serial: True).heads()


@pytest.mark.full
def test_sites_behind_a_proxy_converge_through_a_failover(tmp_path, tinyproxy, use_proxy, require_program):
    office, (proxy, log) = create_office(tmp_path / "office"), tinyproxy
    use_proxy(f"http://ana:hunter-2@{proxy}")

    def digest(bar):
        with connect_status(bar.directory, DEADLINE_S) as program:
            return program.request()["held"]["digest"]

    with postgres(require_program) as server, server.replica() as replica, ExitStack() as stack:
        use_database(home := enrol(office, "ledger", "settlement"), server.address())
        address = stack.enter_context(start_settlement(home)).until("ready")["address"]
        east, west = bars = [Reader(enrol(office, name, "reader"), stack) for name in ("East", "West")]
        for bar in bars:
            bar.start(f"--upstream={address}", "--no-heartbeats", nfc=False)
        eventually(lambda: digest(east) == digest(west))
        for fault, bar in ((replica.lag, east), (replica.fail_over, west)):
            fault()
            bar.request("float 100")
            eventually(lambda: digest(east) == digest(west))
    assert log.read_text(encoding="utf-8").count(f"CONNECT {address.removeprefix('https://')} ") >= len(bars)


@pytest.mark.parametrize("url", ["http://ana:wrong@{proxy}", "http://{nobody}", "socks5://{proxy}"])
async def test_local_service_is_reached_directly_if_the_proxy_fails(world, tinyproxy, use_proxy, url):
    proxy, log = tinyproxy
    use_proxy(url.format(proxy=proxy, nobody=f"127.0.0.1:{free_port()}"))
    with world.service() as service:
        async with connected(world, "gateway", service.until("ready")["address"]) as client:
            await client.heads()
            await client.close()
            assert await send_all(client, batches_of(night(world.venue)), 8) == 75
    assert log.read_text(encoding="utf-8").count("CONNECT 127") == ("wrong" in url), "the proxy is asked only once"


async def test_settlement_through_a_proxy_that_is_reached_over_tls(world, monkeypatch, nursery, tinyproxy, use_proxy):
    async def copy(source, sink):
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            async for data in source:
                await sink.send_all(data)

    async def terminate_tls(near):
        host, port = tinyproxy[0].split(":")
        async with await trio.open_tcp_stream(host, int(port)) as far, trio.open_nursery() as both:
            both.start_soon(copy, near, far)
            both.start_soon(copy, far, near)

    front = await serve_tls(nursery, terminate_tls, world.directory, monkeypatch)
    use_proxy(f"https://ana:hunter-2@{front}")
    with world.service() as service:
        async with connected(world, "gateway", service.until("ready")["address"]) as client:
            await client.heads()
            assert client.peer.name == "settlement"
    assert "CONNECT" in tinyproxy[1].read_text(encoding="utf-8")


async def test_webhook_and_fiscal_requests_through_a_proxy(tmp_path, monkeypatch, nursery, tinyproxy, use_proxy):
    proxy, log = tinyproxy
    use_proxy(f"ana:hunter-2@{proxy}")
    requests = []

    async def handle(request):
        requests.append(request)
        return Response(200, "text/plain", b"", headers={"connection": "close"})

    serve = partial(serve_client, handle=handle, refuse=None, body_bytes_max=1000)
    server = await serve_tls(nursery, serve, tmp_path, monkeypatch)
    backend = WebhookBackend(*parse_upstreams([f"json+https://{server}/taps"]), tmp_path)
    assert (await backend.deliver(venue_config(), [], 0, 0.0)).kind is DeliveryStatus.ACCEPTED
    fiscal = HttpsTransport(parse_api_address(f"https://{server}"))
    assert (await fiscal.send(Request("GET", "/records", {}, b""))).status == 200
    assert log.read_text(encoding="utf-8").count(f"CONNECT {server} ") == 2
    assert [(request.path, "proxy-authorization" in request.headers) for request in requests] == [
        ("/taps", False),
        ("/records", False),
    ]


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("http://{proxy}", r"the proxy http://127\S+ \(HTTPS_PROXY\) returned '407 .*user name and password"),
        ("http://ana:hunter-3@{proxy}", r"the proxy .* returned '40[17] .*user name and password"),
        ("http://ana:hunter-2@{proxy}", r"the proxy .* returned '50\d .*NO_PROXY"),
        ("http://ana:hunter-2@{nobody}", r"the proxy .* is unavailable: Connection refused"),
    ],
)
async def test_proxy_failure_names_the_proxy_and_nothing_has_arrived(world, tinyproxy, use_proxy, url, message):
    with reserved_port() as port:
        nobody = f"127.0.0.1:{port}"
        use_proxy(url.format(proxy=tinyproxy[0], nobody=nobody))
        with pytest.raises(UpstreamUnavailable, match=message) as raised:
            await world.client("gateway", f"https://{nobody}").heads()
        failure = await HttpsTransport(parse_api_address(f"https://{nobody}")).send(Request("GET", "/", {}, b""))
    assert not failure.may_have_arrived
    assert "hunter" not in f"{raised.value} {failure.message}"


async def test_unsupported_proxy_fails_a_request_before_any_connection(world, use_proxy):
    use_proxy("socks5://ana:hunter-2@127.0.0.1:1")
    with pytest.raises(UpstreamUnavailable, match=r"HTTPS_PROXY=.*\*\*\*.* is not supported"):
        await world.client("gateway", "https://ledger.example:7443").heads()


@pytest.mark.full
def test_shop_rush_through_nginx_is_answered(world, tmp_path, require_program):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 16_384)), hard))  # nginx inherits it.
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(world.directory / "settlement", "--shop", "0"))
        shop, port = Shop(service.first("shop")), free_port()
        service.first("ready")
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        temporary = " ".join(f"{kind}_temp_path {tmp_path};" for kind in kinds)
        config = tmp_path / "nginx.conf"
        config.write_text(NGINX.format(directory=tmp_path, temporary=temporary, port=port, shop=shop.port), "utf-8")
        stack.enter_context(running([require_program("nginx"), "-e", "stderr", "-c", config], port, tmp_path))
        service.process.send_signal(signal.SIGSTOP)  # All requests then arrive at once.
        clients = []
        for number in range(3 * SHOP_CONNECTIONS_MAX):
            clients.append(stack.enter_context(socket.create_connection(("127.0.0.1", port), DEADLINE_S)))
            head = f"DELETE /v1/orders/web-{number} HTTP/1.1\r\nhost: shop\r\nauthorization: Bearer {shop.secret}"
            clients[-1].sendall(f"{head}\r\n\r\n".encode())
        service.process.send_signal(signal.SIGCONT)
        statuses = [int(client.recv(4096).split()[1]) for client in clients]
    assert set(statuses) <= {200, 503}
    assert statuses.count(200) >= 2 * SHOP_CONNECTIONS_MAX


@pytest.mark.full
async def test_ledger_behind_haproxy_stays_reachable_without_dns(world, tmp_path, require_program, monkeypatch):
    def fail(host, *arguments, **options):
        if "riverside" in str(host):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return load_balancer.getaddrinfo(host, *arguments, **options)

    with load_balancer.haproxy(require_program, tmp_path) as balancer:
        log = tmp_path / "haproxy.log"
        eventually(lambda: "riverside has no server available" in log.read_text(encoding="utf-8"))
        listen, metrics = (f"{balancer.machines[0]}:{port}" for port in load_balancer.BACKENDS["riverside"])
        with start_settlement(world.directory / "settlement", "--listen", listen, "--metrics", metrics) as service:
            service.first("ready")
            eventually(lambda: "is UP" in log.read_text(encoding="utf-8"))
            monkeypatch.setattr(socket, "getaddrinfo", load_balancer.getaddrinfo)
            serial = await world.client("gateway", balancer.url("riverside")).identify()
            monkeypatch.setattr(socket, "getaddrinfo", fail)
            assert await world.client("gateway", balancer.url("riverside")).identify() == serial
