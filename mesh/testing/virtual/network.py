"""A network in virtual time: zones, what lies between them, and connections that behave as badly as connections do.

A connection is two *wires*, one each way. A wire carries bytes in order, at a rate, after a latency that is drawn anew
for each parcel; a lost packet is what TCP makes of it, a stall of everything behind it. It may be reset: some of the
bytes that were on their way arrive, cut at any byte, and each side hears of the end at its own time. It may be silent
one way, as a radio is that hears and is not heard: nothing arrives, and nobody is told.

Who can reach whom is a matter of zones. Devices in one zone share its access point; what lies between zones is the
venue's backbone. Either may be down, and single pairs may be cut.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.testing.scenario import LinkQuality
from mesh.testing.virtual.clock import US_PER_S, VirtualClock

WINDOW_BYTES: Final = 128 * 1024
"""How much is on a wire at once: what a socket's buffers take."""
RESET_DETECTION_S: Final = 2.0
"""At most this long after a reset, each side notices by itself."""
IN_TRANSIT: Final = "on the way"
"""How the places between zones begin, where a courier walks: no network leads there."""
HANDSHAKE_TRIPS: Final = 2
"""TCP and TLS 1.3 before the first byte of ours."""


class ConnectionHandler(Protocol):
    """The device's side of a connection; a process that is gone has none."""

    def receive(self, number: int, data: bytes) -> None:
        """Bytes arrived, in order."""
        ...

    def on_disconnected(self, number: int) -> None:
        """The connection is gone."""
        ...

    def next_packet(self, number: int) -> bytes | None:
        """What to put on the wire next, while it takes more; None where there is nothing to say."""
        ...


@dataclass(slots=True, eq=False)
class ConnectionEnd:
    """One side of a connection."""

    number: int
    owner: str
    handler: ConnectionHandler
    peer: DeviceCertificate
    peer_zone: str
    connection: SimConnection
    other: ConnectionEnd = field(init=False)
    up: bool = True
    in_flight: deque[tuple[int, bytes]] = field(default_factory=deque)
    """Parcels, each with when it arrives."""
    in_flight_bytes: int = 0
    busy_until_us: int = 0
    """When the wire has taken what was put on it so far."""
    last_arrival_us: int = 0
    """When the newest parcel arrives: none overtakes another."""
    pumping: bool = False
    silent: bool = False
    """Nothing of what this side says arrives."""


@dataclass(slots=True, eq=False)
class SimConnection:
    """Two ends, by what they pass."""

    quality: LinkQuality
    zones: frozenset[str]
    """The zones it runs through: one, or two across the backbone."""
    ends: tuple[ConnectionEnd, ConnectionEnd] = field(init=False)
    broken: bool = False


class NetworkHost(Protocol):
    """Where a device is and whether anybody can be reached there."""

    @property
    def name(self) -> str: ...

    @property
    def zone(self) -> str: ...

    @property
    def zone_name(self) -> str: ...

    @property
    def network_quality(self) -> LinkQuality | None:
        """Of the device's own link (a phone at the edge of the Wi-Fi); None: that of the network."""
        ...


@dataclass(slots=True)
class NetworkStats:
    """What happened on the network."""

    connections: int = 0
    packets: int = 0
    bytes: int = 0
    stalls: int = 0
    resets: int = 0
    refused: int = 0


class SimNetwork:
    """All connections of a world."""

    def __init__(self, clock: VirtualClock, chance: random.Random, quality: LinkQuality, backbone: LinkQuality) -> None:
        self._clock = clock
        self._rng = chance
        self.quality = quality
        self.backbone = backbone
        self.stats = NetworkStats()
        self.zones_down: set[str] = set()
        """Zones whose access point is off."""
        self.isolated_zones: set[str] = set()
        """Zones whose way to the backbone is down."""
        self.blocked_pairs: set[frozenset[str]] = set()
        """Devices that do not reach each other, by name."""
        self.connections: dict[SimConnection, None] = {}
        self.observers: list[Callable[[bytes], None]] = []
        """Told of whatever is put on a wire: whole frames, each behind its length."""
        self._last_number = 0

    # -- Who reaches whom ------------------------------------------------------------------------------------------

    def can_reach(self, one: NetworkHost, other: NetworkHost) -> bool:
        """Whether a connection between two devices can be made, or stay, now."""
        if self.blocked_pairs and frozenset((one.name, other.name)) in self.blocked_pairs:
            return False
        zones = {one.zone, other.zone}
        if zones & self.zones_down:
            return False
        return len(zones) == 1 or (
            not zones & self.isolated_zones and not any(zone.startswith(IN_TRANSIT) for zone in zones)
        )

    def reset_unreachable(self, host_of: Callable[[str], NetworkHost]) -> None:
        """The network changed: connections that it no longer carries go silent both ways, and are found dead later."""
        for connection in list(self.connections):
            one, other = connection.ends
            if not self.can_reach(host_of(one.owner), host_of(other.owner)):
                self.reset(connection)

    # -- Connections -----------------------------------------------------------------------------------------------

    def handshake_s(self, one: NetworkHost, other: NetworkHost) -> float:
        """How long it takes until a connection that is dialled now can be opened."""
        return HANDSHAKE_TRIPS * 2 * self._latency_us(self._quality(one, other)) / US_PER_S

    def open(
        self,
        one: tuple[NetworkHost, ConnectionHandler, DeviceCertificate],
        other: tuple[NetworkHost, ConnectionHandler, DeviceCertificate],
    ) -> tuple[ConnectionEnd, ConnectionEnd]:
        """The handshake is over: both ends, each with its peer's certificate."""
        zones = frozenset((one[0].zone, other[0].zone))
        connection = SimConnection(self._quality(one[0], other[0]), zones)
        near = ConnectionEnd(self._next_number(), one[0].name, one[1], other[2], other[0].zone_name, connection)
        far = ConnectionEnd(self._next_number(), other[0].name, other[1], one[2], one[0].zone_name, connection)
        near.other, far.other = far, near
        connection.ends = (near, far)
        self.connections[connection] = None
        self.stats.connections += 1
        return near, far

    def _quality(self, one: NetworkHost, other: NetworkHost) -> LinkQuality:
        usual = self.quality if one.zone == other.zone else self.backbone
        own = [quality for host in (one, other) if (quality := host.network_quality) is not None]
        return min([usual, *own], key=lambda quality: quality.rate_kbit_s)

    def _next_number(self) -> int:
        self._last_number += 1
        return self._last_number

    def pump(self, end: ConnectionEnd) -> None:
        """Put onto the wire what its owner has to say, as far as the wire takes it; more when that has arrived."""
        if end.pumping:
            return
        end.pumping = True
        while end.up and end.in_flight_bytes < WINDOW_BYTES:
            data = end.handler.next_packet(end.number)
            if data is None:
                break
            self._transmit(end, data)
        end.pumping = False

    def _transmit(self, end: ConnectionEnd, data: bytes) -> None:
        quality, now = end.connection.quality, self._clock.now_us
        self.stats.packets += 1
        self.stats.bytes += len(data)
        for watch in self.observers:
            watch(data)
        takes_us = round(len(data) * 8 * 1000 / quality.rate_kbit_s)
        end.busy_until_us = max(end.busy_until_us, now) + takes_us
        arrives = end.busy_until_us + self._latency_us(quality)
        if quality.loss and self._rng.random() < quality.loss:
            self.stats.stalls += 1
            arrives += round(quality.stall_ms * 1000)
        if not end.in_flight or arrives > end.last_arrival_us:
            end.last_arrival_us = max(end.last_arrival_us, arrives)
            self._clock.at_us(end.last_arrival_us, lambda: self._deliver(end))
        end.in_flight.append((end.last_arrival_us, data))
        end.in_flight_bytes += len(data)

    def _latency_us(self, quality: LinkQuality) -> int:
        least, most = quality.latency_ms
        return round(1000 * self._rng.uniform(least, most))

    def _deliver(self, end: ConnectionEnd) -> None:
        """Whatever waited behind a stall is read at once."""
        if not end.in_flight or end.connection.broken:
            return
        parcels = []
        while end.in_flight and end.in_flight[0][0] <= self._clock.now_us:
            parcels.append(end.in_flight.popleft()[1])
        data = b"".join(parcels)
        end.in_flight_bytes -= len(data)
        other = end.other
        if other.up and not end.silent:
            cut = self._rng.randrange(1, len(data)) if self._should_split(end, data) else len(data)
            other.handler.receive(other.number, data[:cut])
            if cut < len(data) and other.up:
                other.handler.receive(other.number, data[cut:])
        if end.up:
            self.pump(end)

    def _should_split(self, end: ConnectionEnd, data: bytes) -> bool:
        return len(data) > 1 and self._rng.random() < end.connection.quality.split

    def close(self, end: ConnectionEnd) -> None:
        """Its owner ends a connection: what is on the wire still arrives, then the other side hears of it."""
        if not end.up:
            return
        end.up = False
        moment = max(end.last_arrival_us, self._clock.now_us + self._latency_us(end.connection.quality))
        self._clock.at_us(moment, lambda: self._notify_closed(end.other))

    def reset(self, connection: SimConnection) -> None:
        """The connection breaks: of what is on its wires some arrives, up to any byte, and nothing after that."""
        if connection.broken:
            return
        connection.broken = True
        self.stats.resets += 1
        for end in connection.ends:
            rest = b"".join(data for _, data in end.in_flight)
            end.in_flight.clear()
            arrives = rest[: self._rng.randint(0, len(rest))] if rest else b""
            self._clock.after(self._rng.uniform(0.0, RESET_DETECTION_S), partial(self._finish_reset, end, arrives))

    def _finish_reset(self, end: ConnectionEnd, arrives: bytes) -> None:
        if arrives and end.other.up and not end.silent:
            end.other.handler.receive(end.other.number, arrives)
        self._notify_closed(end.other)

    def _notify_closed(self, end: ConnectionEnd) -> None:
        if end.up:
            end.up = False
            end.handler.on_disconnected(end.number)
        if not end.other.up:
            self.connections.pop(end.connection, None)

    def silence(self, end: ConnectionEnd) -> None:
        """From now on nothing of what this side says arrives; nobody is told."""
        end.silent = True
