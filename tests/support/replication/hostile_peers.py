"""A victim node, an honest peer and raw attacker connections.

The victim runs the production device and network on loopback. An attacker sends arbitrary bytes, either before TLS or
with a certificate of this or another venue.
"""

import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import trio

from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.running.device import Device, open_device
from mesh.payments.running.notices import DeviceNotice, PeerDisconnected
from mesh.replication.messages import (
    WIRE_VERSION,
    Announce,
    BatchMessage,
    Hello,
    Message,
    Missing,
    Want,
    decode_message,
    encode_message,
)
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.net.tls import INSTANCE_BYTES, LINK_PROTOCOL, client_context, exchange_instances
from tests.support.deadline import DEADLINE_S
from tests.support.factory import EnrolledDevice, LogWriter, Venue

ZONE: Final = "north"
_LOOPBACK: Final = Endpoint("127.0.0.1", 0)


@dataclass
class Scene:
    """The setting of one attack on `victim`, whose link to `neighbour` must survive."""

    venue: Venue
    directory: Path
    victim: Device
    network: Network
    neighbour: Device
    remarks: list[str]
    """The victim's log messages about refused and closed links, with peer name and reason."""
    _told: trio.Event = field(default_factory=trio.Event)
    _connections: list[trio.SocketStream] = field(default_factory=list)

    def tell(self, text: str) -> None:
        self.remarks.append(text)
        self._told.set()

    async def wait_for_log(self, fragment: str) -> None:
        """Wait until the victim logs a message that contains `fragment`."""
        while not any(fragment in remark for remark in self.remarks):
            self._told = trio.Event()
            with trio.move_on_after(DEADLINE_S) as patience:
                await self._told.wait()
            if patience.cancelled_caught:
                raise AssertionError(f"the victim never said {fragment!r}, only {self.remarks}")

    def attacker(self, *roles: Role) -> EnrolledDevice:
        """Enrol a malicious device."""
        return self.venue.device("mallory", *(roles or (Role.READER,)))

    async def tcp(self) -> trio.SocketStream:
        stream = await trio.open_tcp_stream("127.0.0.1", self.network.port)
        self._connections.append(stream)
        return stream

    def close_connections(self) -> None:
        for stream in self._connections:
            stream.socket.close()

    async def link(self, device: EnrolledDevice) -> RawLink:
        """Open a TLS connection as `device`, without sending a hello."""
        directory = device.write_directory(self.directory / f"raw-{device.certificate.serial}")
        return await self.link_from(directory, device)

    async def link_from(self, directory: Path, device: EnrolledDevice) -> RawLink:
        context = client_context(load_identity(directory))
        context.set_alpn_protocols([LINK_PROTOCOL])
        stream = await self.tls(context)
        await exchange_instances(stream, bytes(INSTANCE_BYTES))
        return RawLink(stream, device)

    async def tls(self, context: ssl.SSLContext) -> trio.SSLStream[trio.SocketStream]:
        return trio.SSLStream(await self.tcp(), context)

    async def greeted(self, device: EnrolledDevice) -> RawLink:
        """Open a link and exchange valid hellos."""
        raw = await self.link(device)
        await raw.send(hello(self.venue))
        await raw.receive(Hello)
        return raw

    async def offer(self, device: EnrolledDevice, log: LogWriter) -> RawLink:
        """Connect, announce the log's head and wait until the victim requests it."""
        raw = await self.greeted(device)
        await raw.send_messages([Announce(((log.log_id, Position(log.head_seq, log.head_id)),))])
        await raw.receive_want(log.log_id)
        return raw

    async def expect_unharmed(self) -> None:
        """Assert that the victim can still append, kept its peer and can bring a new node up to date."""
        before = self.victim.entries_held
        appended = await self.victim.append(Lane.MONEY, Kind.ABORT, AbortBody(bytes(16), bytes(32)).encode())
        assert appended.seq == OWN_ENTRIES
        assert self.victim.entries_held == before + 1
        await _wait_in_sync(self.victim, self.neighbour)
        lost = [remark for remark in self.remarks if remark.startswith("neighbour")]
        assert not lost, lost
        newcomer = self.venue.device("newcomer", Role.READER).write_directory(self.directory / "newcomer")
        async with open_device(newcomer, zone=ZONE) as device, trio.open_nursery() as nursery:
            await nursery.start(Network(device, _dialling(self.network.port)).run)
            await _wait_in_sync(self.victim, device)
            assert device.entries_held == self.victim.entries_held
            assert await device.read_entry(appended.log_id, appended.seq) == [appended.run.entries[-1]]
            nursery.cancel_scope.cancel()


OWN_ENTRIES: Final = 4
"""The victim's initial entry count, including the genesis."""


@dataclass
class RawLink:
    """An authenticated stream for sending arbitrary bytes."""

    stream: trio.SSLStream[trio.SocketStream]
    device: EnrolledDevice
    _buffer: bytearray = field(default_factory=bytearray)

    async def send(self, data: bytes) -> None:
        """Send bytes, tolerating a link that the victim has already closed."""
        try:
            await self.stream.send_all(data)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            return

    async def send_messages(self, messages: Sequence[Message]) -> None:
        await self.send(b"".join(map(encode_message, messages)))

    async def receive(self, kind: type[Message]) -> Message:
        """Return the next message of this type, skipping others."""
        while True:
            message = await self.receive_next()
            if isinstance(message, kind):
                return message

    async def receive_want(self, log_id: bytes) -> Want:
        """Wait until the victim requests this log."""
        while True:
            message = await self.receive(Want)
            assert isinstance(message, Want)
            if message.log_id == log_id:
                return message

    async def wait_until_handled(self) -> None:
        """Wait until the victim has handled all earlier messages, by asking for a reply that it never volunteers."""
        await self.send_messages([Want(bytes(16), Position(0, bytes(32)), ())])
        await self.receive(Missing)

    async def receive_next(self) -> Message:
        while len(self._buffer) < 4 or len(self._buffer) < 4 + int.from_bytes(self._buffer[:4], "big"):
            data = await self.stream.receive_some(65_536)
            assert data, "the victim ended the link"
            self._buffer += data
        end = 4 + int.from_bytes(self._buffer[:4], "big")
        frame = bytes(self._buffer[4:end])
        del self._buffer[:end]
        return decode_message(frame)

    async def hang_up(self) -> None:
        """Close the connection without a `Bye`."""
        await trio.aclose_forcefully(self.stream)


def hello(venue: Venue, *, digest: bytes = bytes(32), version: int = WIRE_VERSION, zone: str = ZONE) -> bytes:
    return encode_message(Hello(venue.root.venue_id, zone, digest, version))


def runs(log: LogWriter, first_seq: int = 0) -> list[Message]:
    """Return the batch messages for a log from `first_seq` onwards."""
    return [BatchMessage(*piece) for piece in log.runs(first_seq)]


@asynccontextmanager
async def scene(directory: Path) -> AsyncIterator[Scene]:
    """Start a victim with a few entries, in sync with an honest peer."""
    venue = Venue()
    places = {
        name: venue.device(name, Role.READER).write_directory(directory / name) for name in ("victim", "neighbour")
    }
    with trio.fail_after(DEADLINE_S * 2):
        async with (
            open_device(places["victim"], zone=ZONE) as victim,
            open_device(places["neighbour"], zone=ZONE) as other,
        ):
            for index in range(OWN_ENTRIES - 1):
                body = AbortBody(index.to_bytes(16, "big"), bytes(32)).encode()
                await victim.append(Lane.MONEY, Kind.ABORT, body)
            network = Network(victim, NetworkSettings(_LOOPBACK, mdns=False))
            set_up = Scene(venue, directory, victim, network, other, [])
            network.report = set_up.tell
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_watch, victim.subscribe(), set_up)
                port = await nursery.start(network.run)
                await nursery.start(Network(other, _dialling(port)).run)
                await _wait_in_sync(victim, other)
                try:
                    yield set_up
                finally:
                    set_up.close_connections()
                nursery.cancel_scope.cancel()


def _dialling(port: int) -> NetworkSettings:
    return NetworkSettings(_LOOPBACK, (Endpoint("127.0.0.1", port),), mdns=False)


async def _watch(notices: trio.MemoryReceiveChannel[DeviceNotice], set_up: Scene) -> None:
    async for notice in notices:
        match notice:
            case PeerDisconnected(peer, reason):
                set_up.tell(f"{peer.name}: {reason}")
            case _:
                pass


async def _wait_in_sync(one: Device, other: Device) -> None:
    while one.node.frontier.digest() != other.node.frontier.digest():
        await trio.lowlevel.checkpoint()
