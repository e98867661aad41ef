"""Malformed requests to any listening port end only their own connection."""

import http.client
import json
import random
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from mesh.payments.join.client import device_context
from mesh.payments.service.status_socket import SOCKET_FILE, connect_status
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.tls import LINK_PROTOCOL, client_context
from tests.support.deadline import DEADLINE_S
from tests.support.network.malformed_requests import NINE_FIELDS, Connect, odd_requests, send_raw
from tests.support.processes.commands import READER, VENUE
from tests.support.processes.deployment import HOST, create_office, enrol, port_of, start_settlement
from tests.support.processes.programs import Program, free_udp_port

REQUESTS_PER_LISTENER = 14


@dataclass
class Listeners:
    """The ports of one event, all of them open."""

    bar: Path
    gate: Path
    books: Path
    shop: int
    settlement: int
    mesh: int
    page: int
    office: int
    programs: list[Program]

    def plain(self, port: int) -> Connect:
        return lambda: socket.create_connection((HOST, port), DEADLINE_S)

    def tls(self, port: int, context: ssl.SSLContext) -> Connect:
        def connect() -> socket.socket:
            plain = socket.create_connection((HOST, port), DEADLINE_S)
            try:
                return context.wrap_socket(plain)
            except OSError:
                plain.close()
                raise

        return connect

    def status(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.settimeout(DEADLINE_S)
        connection.connect(str(self.bar / SOCKET_FILE))
        return connection


@contextmanager
def everything_open(directory: Path) -> Iterator[Listeners]:
    event = create_office(directory / "event")
    roles = {"bar": "reader", "gate": "gateway", "books": "settlement"}
    bar, gate, books = (enrol(event, name, role) for name, role in roles.items())
    here = ("--listen", f"{HOST}:0", "--json")
    nfc = ("--device", f"udp:{HOST}:{free_udp_port()}")
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(books, "--shop", "0"))
        office = stack.enter_context(Program(VENUE, "welcome", "--venue", event, "--no-mdns", *here))
        reader = stack.enter_context(Program(READER, "run", "--dir", bar, "--no-mdns", "--screen", "0", *nfc, *here))
        ports = (service.first("shop")["port"], port_of(service), port_of(reader), reader.first("screen")["port"])
        yield Listeners(bar, gate, books, *ports, port_of(office), [service, office, reader])


@pytest.fixture(scope="module")
def listeners(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Listeners]:
    with everything_open(tmp_path_factory.mktemp("ports")) as made:
        yield made


@pytest.mark.full
def test_malformed_requests_stop_no_program(listeners: Listeners) -> None:
    device = client_context(load_identity(listeners.gate))
    peer = client_context(load_identity(listeners.gate))
    peer.set_alpn_protocols([LINK_PROTOCOL])
    connectors: dict[str, Connect] = {
        "settlement": listeners.tls(listeners.settlement, device),
        "settlement, a stranger": listeners.plain(listeners.settlement),
        "mesh": listeners.tls(listeners.mesh, peer),
        "mesh, a stranger": listeners.plain(listeners.mesh),
        "office": listeners.tls(listeners.office, device_context()),
        "office, a stranger": listeners.plain(listeners.office),
        "page": listeners.plain(listeners.page),
        "shop": listeners.plain(listeners.shop),
        "status": listeners.status,
    }
    for name, connect in connectors.items():
        rng = random.Random(name)
        for _, request in zip(range(REQUESTS_PER_LISTENER), odd_requests(rng), strict=False):
            send_raw(connect, request, resets=rng.random() < 0.3)
            ended = [program.stderr.read() for program in listeners.programs if program.process.poll() is not None]
            assert not ended, (name, request, ended)
    assert_all_serve(listeners)


def assert_all_serve(listeners: Listeners) -> None:
    other = client_context(load_identity(listeners.books))
    with closing(http.client.HTTPSConnection(HOST, listeners.settlement, context=other, timeout=DEADLINE_S)) as books:
        books.request("GET", "/v1/status")
        assert json.loads(books.getresponse().read())["service"] == "books"
    with closing(http.client.HTTPConnection(HOST, listeners.shop, timeout=DEADLINE_S)) as shop:
        shop.request("DELETE", "/v1/orders/1")
        assert shop.getresponse().status == 401
    with closing(http.client.HTTPConnection(HOST, listeners.page, timeout=DEADLINE_S)) as page:
        page.request("GET", "/")
        assert b"<html" in page.getresponse().read()
    with connect_status(listeners.bar, DEADLINE_S) as status:
        assert status.request()["event"] == "status"
    other.set_alpn_protocols([LINK_PROTOCOL])
    with listeners.tls(listeners.mesh, other)() as link:
        assert link.recv(1), "a bar greets whoever is of its event"
    with listeners.tls(listeners.office, device_context())() as joining:
        assert isinstance(joining, ssl.SSLSocket) and joining.getpeercert(binary_form=True)


@pytest.mark.full
@pytest.mark.parametrize(
    ("request_line", "status", "allow"),
    [
        ("HEAD /v1/status", 200, None),
        ("HEAD //[x", 400, None),
        (f"GET /v1/status?{NINE_FIELDS}", 400, None),
        ("DELETE /v1/status", 405, "GET, HEAD"),
        ("GET /v1/runs", 405, "POST"),
    ],
)
def test_settlement_responses_conform_to_http(
    listeners: Listeners, request_line: str, status: int, allow: str | None
) -> None:
    context = client_context(load_identity(listeners.gate))
    method, target = request_line.split()
    with closing(
        http.client.HTTPSConnection(HOST, listeners.settlement, context=context, timeout=DEADLINE_S)
    ) as connection:
        connection.request(method, target)
        answer = connection.getresponse()
        assert (answer.status, answer.getheader("allow")) == (status, allow)
        assert answer.getheader("date")
        assert bool(answer.read()) == (method != "HEAD")
