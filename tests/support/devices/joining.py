"""An in-process join server, with a recording proxy and an impostor server."""

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from mesh.core.join_code import JoinCode
from mesh.core.kinds import Role
from mesh.office.join_codes import open_office
from mesh.office.join_server import JoinServerOptions, run_join_server
from mesh.office.venue import create_venue
from mesh.payments.formats.join import DeviceAssignment
from mesh.payments.join.client import JoinResult, join_venue
from mesh.payments.join.protocols import JOIN_PROTOCOL
from mesh.shell.net.network import Endpoint
from mesh.shell.system.output import Output
from tests.support.deadline import DEADLINE_S
from tests.support.rules import make_config

LOOPBACK: Final = "127.0.0.1"
NOON_S: Final = 1_780_000_000.0
READER: Final = frozenset({Role.READER})


class RecordedOutput(Output):
    """Records the join server's events."""

    def __init__(self) -> None:
        super().__init__(as_json=True)
        self.events: list[dict[str, Any]] = []
        self._changed = trio.Event()

    def emit(self, event: str, text: str | None, /, **fields: Any) -> None:
        self.events.append({"event": event, **fields})
        self._changed.set()
        self._changed = trio.Event()

    async def until(self, event: str) -> dict[str, Any]:
        """Wait for an event of this name and return the latest one."""
        while not (found := [fields for fields in self.events if fields["event"] == event]):
            await self._changed.wait()
        return found[-1]


@dataclass
class OpenOffice:
    """A venue directory whose join server listens on loopback."""

    venue: Path
    said: RecordedOutput
    port: int = 0

    @property
    def at(self) -> Endpoint:
        return Endpoint(LOOPBACK, self.port)

    def invite(self, *names: str, roles: frozenset[Role] = READER, zone: str | None = "north") -> list[JoinCode]:
        assignments = [DeviceAssignment(name, roles, zone) for name in names]
        invited = open_office(self.venue).invite(assignments, until_s=None, now_s=NOON_S, anew=False)
        assert all(invitation.code is not None for invitation in invited)
        return [invitation.code for invitation in invited if invitation.code is not None]

    def certificates(self) -> list[str]:
        return [certificate.name for certificate in open_office(self.venue).authority.issued()]

    async def join(self, code: JoinCode, directory: Path, *, at: Endpoint | None = None) -> JoinResult:
        with trio.fail_after(DEADLINE_S):
            return await join_venue(code, directory, at=at or self.at, interface=None, report=lambda text: None)


async def make_event(directory: Path, name: str = "Riverside") -> Path:
    """An event with the zones north and south."""
    fields = make_config(name, zones=("north", "south"))
    await create_venue(directory, "manager", fields)
    return directory


@asynccontextmanager
async def open_for_joining(venue: Path) -> AsyncIterator[OpenOffice]:
    output = RecordedOutput()
    office = OpenOffice(venue, output)
    options = JoinServerOptions(Endpoint(LOOPBACK, 0), mdns=False, interface=None, until_all_joined=False)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_join_server, venue, options, output)
        office.port = (await output.until("ready"))["port"]
        yield office
        nursery.cancel_scope.cancel()


@dataclass
class Proxy:
    """A recording TCP proxy to `target`, which disconnects after `up_max` or `down_max` bytes."""

    target: Endpoint
    port: int = 0
    up: bytearray = field(default_factory=bytearray)
    down: bytearray = field(default_factory=bytearray)
    up_max: int | None = None
    down_max: int | None = None

    @property
    def at(self) -> Endpoint:
        return Endpoint(LOOPBACK, self.port)

    async def carry(self, device: trio.SocketStream) -> None:
        office = await trio.open_tcp_stream(self.target.host, self.target.port)
        async with device, office, trio.open_nursery() as nursery:
            nursery.start_soon(self._pass, device, office, self.up, self.up_max, nursery.cancel_scope)
            nursery.start_soon(self._pass, office, device, self.down, self.down_max, nursery.cancel_scope)

    async def _pass(
        self,
        source: trio.SocketStream,
        sink: trio.SocketStream,
        recorded: bytearray,
        bytes_max: int | None,
        scope: trio.CancelScope,
    ) -> None:
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            async for data in source:
                room = len(data) if bytes_max is None else max(0, bytes_max - len(recorded))
                recorded += data[:room]
                if room:
                    await sink.send_all(data[:room])
                if room < len(data):
                    break
        scope.cancel()


@asynccontextmanager
async def wire_to(target: Endpoint, *, up_max: int | None = None, down_max: int | None = None) -> AsyncIterator[Proxy]:
    wire = Proxy(target, up_max=up_max, down_max=down_max)
    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host=LOOPBACK)
        wire.port = listener.socket.getsockname()[1]
        nursery.start_soon(partial(trio.serve_listeners, wire.carry, [listener]))
        yield wire
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def impostor(certificate: Path, key: Path) -> AsyncIterator[tuple[Endpoint, list[bytes]]]:
    """Impersonate the office with another certificate. Yield the endpoint and the data received from devices."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    context.set_alpn_protocols([JOIN_PROTOCOL])
    received: list[bytes] = []

    async def serve(stream: trio.SocketStream) -> None:
        secured = trio.SSLStream(stream, context, server_side=True)
        with suppress(trio.BrokenResourceError):
            await secured.do_handshake()
            while data := await secured.receive_some():
                received.append(bytes(data))

    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host=LOOPBACK)
        nursery.start_soon(trio.serve_listeners, serve, [listener])
        yield Endpoint(LOOPBACK, listener.socket.getsockname()[1]), received
        nursery.cancel_scope.cancel()
