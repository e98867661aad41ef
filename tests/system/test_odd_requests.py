"""Every port that our programs open, asked by what is no client of ours: each connection ends alone, all serve on."""

from __future__ import annotations

import http.client
import json
import random
import socket
import ssl
import struct
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from mesh.shell.identity.keys import load_identity
from mesh.shell.join.stream import device_context
from mesh.shell.net.tls import client_context
from mesh.shell.service.status_socket import SOCKET_FILE, connect_status
from tests.programs import PATIENCE_S, Program, free_udp_port, run

VENUE, READER, SETTLEMENT = "mesh.commands.venue:venue", "reader.cli:reader", "gateway.settlement.cli:settlement"
HERE = "127.0.0.1"
FOR_EACH_WAY = 14
NINE_FIELDS = "&".join(f"{name}=1" for name in "abcdefghi")
TARGETS = ("/", "/v1/status", f"/v1/status?{NINE_FIELDS}", "//[x", "http://[::1", "/%zz", "*", "/live", "/v1/runs")

Connect = Callable[[], socket.socket]


def odd_requests(chance: random.Random) -> Iterator[bytes]:
    """The cases that ended a service once, and then whatever else comes to mind."""
    yield b"HEAD /v1/status HTTP/1.1\r\nhost: x\r\n\r\n"
    yield f"GET /v1/status?{NINE_FIELDS} HTTP/1.1\r\nhost: x\r\n\r\n".encode()
    yield b"GET //[x HTTP/1.1\r\nhost: x\r\n\r\n"
    yield b"\n"
    yield b""
    while True:
        method = chance.choice(("HEAD", "GET", "POST", "OPTIONS", "status"))
        whole = f"{method} {chance.choice(TARGETS)} HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\n".encode()
        yield chance.choice((whole, whole[: chance.randrange(len(whole))], chance.randbytes(chance.randrange(1, 600))))


def ask(connect: Connect, request: bytes, *, resets: bool) -> None:
    """Say something, and stay until the other end has let go of the connection; or tear it down at once."""
    with suppress(OSError), connect() as connection:
        connection.sendall(request)
        if resets:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            return
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(65_536):
            pass


@dataclass
class Place:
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
        return lambda: socket.create_connection((HERE, port), PATIENCE_S)

    def tls(self, port: int, context: ssl.SSLContext) -> Connect:
        def connect() -> socket.socket:
            plain = socket.create_connection((HERE, port), PATIENCE_S)
            try:
                return context.wrap_socket(plain)
            except OSError:
                plain.close()
                raise

        return connect

    def status(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.settimeout(PATIENCE_S)
        connection.connect(str(self.bar / SOCKET_FILE))
        return connection


def _made(*arguments: str | Path) -> None:
    done = run(VENUE, *arguments)
    assert done.returncode == 0, done.stderr


@contextmanager
def everything_open(directory: Path) -> Iterator[Place]:
    event = directory / "event"
    _made("init", event, "--name", "Test", "--zone", "north", "--per-tap-cap", "50")
    for name, role in (("bar", "reader"), ("gate", "gateway"), ("books", "settlement")):
        _made("enrol", name, "--role", role, "--venue", event, "--device", directory / name)
    bar, gate, books = (directory / name for name in ("bar", "gate", "books"))
    here = ("--listen", f"{HERE}:0", "--json")
    nfc = ("--device", f"udp:{HERE}:{free_udp_port()}")
    with ExitStack() as stack:
        service = stack.enter_context(Program(SETTLEMENT, "run", "--dir", books, "--shop", "0", *here))
        office = stack.enter_context(Program(VENUE, "welcome", "--venue", event, "--no-mdns", *here))
        reader = stack.enter_context(Program(READER, "run", "--dir", bar, "--no-mdns", "--screen", "0", *nfc, *here))
        said = {line["event"]: line["port"] for line in (reader.until("screen", "ready") for _ in range(2))}
        ports = (
            service.until("shop")["port"],
            service.until("ready")["port"],
            said["ready"],
            said["screen"],
            office.until("ready")["port"],
        )
        yield Place(bar, gate, books, *ports, [service, office, reader])


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Place]:
    with everything_open(tmp_path_factory.mktemp("ports")) as made:
        yield made


@pytest.mark.full
def test_whatever_is_said_at_any_port_ends_that_connection_and_no_program(place: Place) -> None:
    device = client_context(load_identity(place.gate))
    ways: dict[str, Connect] = {
        "settlement": place.tls(place.settlement, device),
        "settlement, a stranger": place.plain(place.settlement),
        "mesh": place.tls(place.mesh, device),
        "mesh, a stranger": place.plain(place.mesh),
        "office": place.tls(place.office, device_context()),
        "office, a stranger": place.plain(place.office),
        "page": place.plain(place.page),
        "shop": place.plain(place.shop),
        "status": place.status,
    }
    for name, connect in ways.items():
        chance = random.Random(name)
        for _, request in zip(range(FOR_EACH_WAY), odd_requests(chance), strict=False):
            ask(connect, request, resets=chance.random() < 0.3)
            ended = [program.stderr.read() for program in place.programs if program.process.poll() is not None]
            assert not ended, (name, request, ended)
    assert_all_serve(place)


def assert_all_serve(place: Place) -> None:
    other = client_context(load_identity(place.books))
    with closing(http.client.HTTPSConnection(HERE, place.settlement, context=other, timeout=PATIENCE_S)) as books:
        books.request("GET", "/v1/status")
        assert json.loads(books.getresponse().read())["service"] == "books"
    with closing(http.client.HTTPConnection(HERE, place.shop, timeout=PATIENCE_S)) as shop:
        shop.request("DELETE", "/v1/orders/1")
        assert shop.getresponse().status == 401
    with closing(http.client.HTTPConnection(HERE, place.page, timeout=PATIENCE_S)) as page:
        page.request("GET", "/")
        assert b"<html" in page.getresponse().read()
    with connect_status(place.bar, PATIENCE_S) as status:
        assert status.request()["event"] == "status"
    with place.tls(place.mesh, other)() as link:
        assert link.recv(1), "a bar greets whoever is of its event"
    with place.tls(place.office, device_context())() as joining:
        assert isinstance(joining, ssl.SSLSocket) and joining.getpeercert(binary_form=True)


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
def test_settlement_answers_as_http_wants_it(place: Place, request_line: str, status: int, allow: str | None) -> None:
    context = client_context(load_identity(place.gate))
    method, target = request_line.split()
    with closing(
        http.client.HTTPSConnection(HERE, place.settlement, context=context, timeout=PATIENCE_S)
    ) as connection:
        connection.request(method, target)
        answer = connection.getresponse()
        assert (answer.status, answer.getheader("allow")) == (status, allow)
        assert answer.getheader("date")
        assert bool(answer.read()) == (method != "HEAD")
