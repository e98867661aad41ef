"""An in-memory replacement for TCP, TLS and mDNS, with latency, partitions and resets.

The handshake exchanges certificates in plain text and validates them against the venue's root. Key possession and the
rest of TLS are covered by the system tests.

Data arrives in order, in random segments and with random latency. A partition stalls streams without an error until it
ends, as with TCP. A reset ends a stream at a random byte, after delivering everything before it. When a device loses
power, its peers see either silence or a reset.
"""

import random
from collections import deque
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate
from mesh.errors import PeerError
from mesh.limits import CERTIFICATE_BYTES_MAX, HANDSHAKES_MAX
from mesh.shell.net.discovery_events import DiscoveryEvent, NodeAnnouncement, PeerFound
from mesh.shell.net.transport import BoundListeners
from tests.simulators.shell.machine import ChangeSignal, SimMachine

LATENCY_S: Final = (0.0005, 0.02)
SEGMENT_BYTES_MAX: Final = 16 * 1024
WINDOW_BYTES: Final = 64 * 1024
"""The number of bytes in flight per direction at which the sender blocks."""
DIAL_TIMEOUT_S: Final = (0.5, 3.0)
DISCOVERY_DELAY_S: Final = (0.1, 1.3)
RESET_BYTES_MAX: Final = 40_000
RESET_PROBABILITY: Final = 0.5
"""Probability that a new stream is given a reset point while resets are enabled."""


class EndOfStream(Enum):
    CLOSED = "closed"
    RESET = "reset"


class SimHandshakeError(PeerError):
    """The stream ended before both certificates had arrived."""


@dataclass(slots=True)
class _Pipe:
    """A stream's segments in flight in one direction, with their arrival times."""

    latency_s: float
    rng: random.Random
    arriving: deque[tuple[float, bytes | EndOfStream]] = field(default_factory=deque)
    size: int = 0
    changed: ChangeSignal = field(default_factory=ChangeSignal)

    def put(self, item: bytes | EndOfStream) -> None:
        before = self.arriving[-1][0] if self.arriving else 0.0
        arrival = max(before, trio.current_time() + self.latency_s * self.rng.uniform(1.0, 3.0))
        self.arriving.append((arrival, item))
        self.size += len(item) if isinstance(item, bytes) else 0
        self.changed.set()

    def take(self, bytes_max: int) -> bytes:
        arrival, item = self.arriving[0]
        match item:
            case EndOfStream.CLOSED:
                return b""
            case EndOfStream.RESET:
                raise trio.BrokenResourceError("the stream was reset") from ConnectionResetError()
            case bytes():
                del self.arriving[0]
                if len(item) > bytes_max:
                    self.arriving.appendleft((arrival, item[bytes_max:]))
                taken = item[:bytes_max]
                self.size -= len(taken)
                self.changed.set()
                return taken


@dataclass(slots=True)
class _Duplex:
    """The state shared by both ends of a stream."""

    pipes: tuple[_Pipe, _Pipe]
    bytes_until_reset: int | None
    """The bytes left, in both directions together, until a reset; None if none is planned."""
    is_reset: bool = False

    def reset(self) -> None:
        """Queue a reset in both directions, after the data already sent."""
        if not self.is_reset:
            self.is_reset = True
            for pipe in self.pipes:
                pipe.put(EndOfStream.RESET)


class MemoryStream(trio.abc.Stream):
    """An endpoint of a connection. `dialled` is True on the client side."""

    def __init__(
        self, network: MemoryNetwork, machine: SimMachine, peer: str, duplex: _Duplex, *, dialled: bool
    ) -> None:
        self.duplex = duplex
        self.is_closed = False
        self._network, self._machine, self._peer = network, machine, peer
        self._disk = machine.disk
        """Each boot has a new disk object, so this stream stays dead after the power returns."""
        self._outgoing, self._incoming = duplex.pipes if dialled else duplex.pipes[::-1]

    @property
    def _is_alive(self) -> bool:
        return not self._disk.is_off

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.checkpoint()

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        left = bytes(data)
        await trio.lowlevel.checkpoint()
        while left:
            self._require_open()
            if self.duplex.is_reset or not self._is_alive:
                raise trio.BrokenResourceError("the stream was reset")
            if self._outgoing.size >= WINDOW_BYTES:
                await self._outgoing.changed.wait()
                continue
            size = min(len(left), self._outgoing.rng.randint(1, SEGMENT_BYTES_MAX))
            self._transmit(left[:size])
            left = left[size:]

    def _transmit(self, segment: bytes) -> None:
        duplex = self.duplex
        if duplex.bytes_until_reset is not None:
            segment = segment[: duplex.bytes_until_reset]
            duplex.bytes_until_reset -= len(segment)
        if segment:
            self._machine.note(f"sends to {self._peer}", segment)
            self._outgoing.put(segment)
        if duplex.bytes_until_reset == 0:
            self._network.resets += 1
            duplex.reset()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        await trio.lowlevel.checkpoint()
        pipe = self._incoming
        while True:
            self._require_open()
            if not self._is_alive:
                raise trio.BrokenResourceError("the power is off")
            if not pipe.arriving:
                await pipe.changed.wait()
            elif self._network.is_partitioned(self._machine.name, self._peer):
                await self._wait_for_any(pipe.changed, self._network.changed)
            elif pipe.arriving[0][0] > trio.current_time():
                with trio.move_on_at(pipe.arriving[0][0]):
                    await pipe.changed.wait()
            else:
                return pipe.take(SEGMENT_BYTES_MAX if max_bytes is None else max_bytes)

    @staticmethod
    async def _wait_for_any(*signals: ChangeSignal) -> None:
        async with trio.open_nursery() as nursery:

            async def wait_for(signal: ChangeSignal) -> None:
                await signal.wait()
                nursery.cancel_scope.cancel()

            for signal in signals:
                nursery.start_soon(wait_for, signal)

    async def aclose(self) -> None:
        self.close()
        await trio.lowlevel.checkpoint()

    def close(self) -> None:
        """Close this end. Without power, the peer sees a reset or nothing."""
        if self.is_closed:
            return
        self.is_closed = True
        if not self.duplex.is_reset:
            if self._is_alive:
                self._outgoing.put(EndOfStream.CLOSED)
            elif self._outgoing.rng.random() < 0.5:
                self._outgoing.put(EndOfStream.RESET)
        self._incoming.changed.set()
        self._outgoing.changed.set()

    def _require_open(self) -> None:
        if self.is_closed:
            raise trio.ClosedResourceError("this end was closed")


class _MemoryListener(trio.abc.Listener[trio.abc.Stream]):
    def __init__(self, network: MemoryNetwork, name: str) -> None:
        self.backlog, self._incoming = trio.open_memory_channel[MemoryStream](HANDSHAKES_MAX)
        self._network, self._name = network, name

    async def accept(self) -> trio.abc.Stream:
        return await self._incoming.receive()

    async def aclose(self) -> None:
        self._network.listeners.pop(self._name, None)
        self._incoming.close()
        await trio.lowlevel.checkpoint()


class MemoryNetwork:
    """The listeners, streams, announcements and partitions of a simulated venue."""

    def __init__(self, seed: int) -> None:
        self.listeners: dict[str, tuple[int, _MemoryListener, SimMachine]] = {}
        self.announced: dict[str, NodeAnnouncement] = {}
        self.changed = ChangeSignal()
        self.resets_enabled = False
        self.resets = 0
        self.streams = 0
        self._sides: dict[str, int] = {}
        self._rng = random.Random(f"{seed}/air")
        self._ends: list[MemoryStream] = []
        self._port = 7000

    def partition(self, sides: Iterable[Iterable[str]]) -> None:
        """Allow traffic only between devices on the same side. An empty list ends the partition."""
        self._sides = {name: number for number, side in enumerate(sides) for name in side}
        self.changed.set()

    def heal(self) -> None:
        """End the partition and cancel all planned resets."""
        self.resets_enabled = False
        self.partition([])
        for end in self._ends:
            end.duplex.bytes_until_reset = None

    def is_partitioned(self, first: str, second: str) -> bool:
        return self._sides.get(first) != self._sides.get(second)

    def reset_some(self, share: float) -> None:
        """Reset a fraction of the open streams, and at least one."""
        ends = [end for end in self._ends if not end.is_closed and not end.duplex.is_reset]
        for end in self._rng.sample(ends, min(len(ends), max(1, round(share * len(ends))))):
            self.resets += 1
            end.duplex.reset()

    def listen(self, machine: SimMachine) -> BoundListeners:
        self._port += 1
        listener = _MemoryListener(self, machine.name)
        self.listeners[machine.name] = (self._port, listener, machine)
        return BoundListeners([listener], self._port)

    async def connect(self, machine: SimMachine, name: str, port: int) -> MemoryStream:
        """Open a stream. Raises `OSError` if the peer is unreachable or not listening."""
        await trio.sleep(self._rng.uniform(*LATENCY_S))
        known = self.listeners.get(name)
        if self.is_partitioned(machine.name, name) or (known is not None and not known[2].is_on):
            await trio.sleep(self._rng.uniform(*DIAL_TIMEOUT_S))
            raise TimeoutError(f"nobody answers at {name}")
        if known is None or known[0] != port:
            raise ConnectionRefusedError(f"{name} does not listen at {port}")
        resets = self.resets_enabled and self._rng.random() < RESET_PROBABILITY
        bytes_until_reset = self._rng.randint(0, RESET_BYTES_MAX) if resets else None
        latency_s = self._rng.uniform(*LATENCY_S)
        duplex = _Duplex((_Pipe(latency_s, self._rng), _Pipe(latency_s, self._rng)), bytes_until_reset)
        client = MemoryStream(self, machine, name, duplex, dialled=True)
        server = MemoryStream(self, known[2], machine.name, duplex, dialled=False)
        try:
            known[1].backlog.send_nowait(server)
        except (trio.WouldBlock, trio.BrokenResourceError) as error:
            raise ConnectionRefusedError(f"{name} takes no more") from error
        self._ends = [end for end in self._ends if not end.is_closed and not end.duplex.is_reset] + [client]
        self.streams += 1
        return client

    def announce(self, name: str, own: NodeAnnouncement) -> None:
        self.announced[name] = own
        self.changed.set()

    async def discover(self, machine: SimMachine, send: trio.MemorySendChannel[DiscoveryEvent]) -> None:
        """Report each reachable device's announcement, and again whenever it changes."""
        reported: dict[str, NodeAnnouncement] = {}
        while True:
            for name, announcement in sorted(self.announced.items()):
                if (
                    name == machine.name
                    or reported.get(name) == announcement
                    or self.is_partitioned(machine.name, name)
                ):
                    continue
                await trio.sleep(self._rng.uniform(*DISCOVERY_DELAY_S))
                reported[name] = announcement
                await send.send(PeerFound(name, (name,), announcement.port, announcement.zone, announcement.node))
                break
            else:
                await self.changed.wait()


class MemoryTransport:
    """Implements `mesh.shell.net.transport.LinkTransport` for one device."""

    def __init__(self, network: MemoryNetwork, machine: SimMachine, root: VenueRoot) -> None:
        self._network, self._machine, self._root = network, machine, root

    async def listen(self, host: str, port: int) -> BoundListeners:
        await trio.lowlevel.checkpoint()
        return self._network.listen(self._machine)

    async def dial(self, host: str, port: int) -> trio.abc.Stream:
        return await self._network.connect(self._machine, host, port)

    async def authenticate(self, stream: trio.abc.Stream) -> DeviceCertificate:
        own = self._machine.certificate.der
        try:
            await stream.send_all(len(own).to_bytes(2, "big") + own)
            size = int.from_bytes(await _receive_exactly(stream, 2), "big")
            if size > CERTIFICATE_BYTES_MAX:
                raise SimHandshakeError("the peer's certificate is too large")
            return parse_device_certificate(await _receive_exactly(stream, size), self._root)
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise SimHandshakeError("the connection broke during the handshake") from error

    def discovery(
        self, own: NodeAnnouncement, interfaces: Sequence[str] | None
    ) -> AbstractAsyncContextManager[trio.MemoryReceiveChannel[DiscoveryEvent]]:
        return self._discovery(own)

    @asynccontextmanager
    async def _discovery(self, own: NodeAnnouncement) -> AsyncIterator[trio.MemoryReceiveChannel[DiscoveryEvent]]:
        send, receive = trio.open_memory_channel[DiscoveryEvent](0)
        self._network.announce(self._machine.name, own)
        async with trio.open_nursery() as nursery, receive:
            nursery.start_soon(self._network.discover, self._machine, send)
            yield receive
            nursery.cancel_scope.cancel()


async def _receive_exactly(stream: trio.abc.Stream, size: int) -> bytes:
    parts: list[bytes] = []
    while size:
        part = bytes(await stream.receive_some(size))
        if not part:
            raise SimHandshakeError("the connection broke during the handshake")
        parts.append(part)
        size -= len(part)
    return b"".join(parts)
