"""A simulated network of TCP-like connections in virtual time.

Each direction of a connection delivers bytes in order, at a limited rate and with a random latency per packet. Packet
loss appears as head-of-line blocking. A reset delivers a random prefix of the bytes in flight, and each side detects it
at a different time. A direction can also be silenced, which drops data without any error.

Devices in a zone share its access point, and a backbone joins the zones. Either can be down, and individual pairs of
devices can be blocked.
"""

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.replication.slow_links import LinkTiming
from mesh.testing.scenario import LinkQuality
from mesh.testing.virtual.clock import US_PER_S, VirtualClock

WINDOW_BYTES: Final = 128 * 1024
"""The limit on bytes in flight per direction, modelling socket buffers."""
RESET_DETECTION_S: Final = 2.0
"""The longest time until each side detects a reset."""
IN_TRANSIT: Final = "on the way"
"""Prefix of the pseudo-zone of a courier between two zones. No network reaches it."""
HANDSHAKE_TRIPS: Final = 2
"""Round trips for TCP and TLS 1.3 before application data can flow."""


class ConnectionHandler(Protocol):
    """The process that owns a connection end. `number` identifies the end."""

    def receive(self, number: int, data: bytes) -> None: ...

    def on_disconnected(self, number: int) -> None: ...

    def next_packet(self, number: int) -> bytes | None:
        """Return the next bytes to send, or None if there are none. Called while the window has room."""
        ...


@dataclass(slots=True, eq=False)
class ConnectionEnd:
    """A connection's endpoint, with the state of its outgoing direction."""

    number: int
    owner: str
    handler: ConnectionHandler
    peer: DeviceCertificate
    peer_zone: str
    connection: SimConnection
    other: ConnectionEnd = field(init=False)
    up: bool = True
    in_flight: deque[tuple[int, bytes]] = field(default_factory=deque)
    """Packets as (arrival time in microseconds, data)."""
    in_flight_bytes: int = 0
    busy_until_us: int = 0
    """The time at which all queued packets will have been transmitted."""
    last_arrival_us: int = 0
    """Arrival time of the newest packet. Later packets cannot arrive before it."""
    pumping: bool = False
    silent: bool = False
    """True if everything sent from this end is dropped."""
    received_at_us: int = 0
    round_trip_us: float = 0.0
    """The smoothed round trip time of this end's packets; 0 before the first."""
    deviation_us: float = 0.0

    def record_round_trip(self, sample_us: int) -> None:
        """Update the estimate as TCP does (RFC 6298)."""
        if not self.round_trip_us:
            self.round_trip_us, self.deviation_us = sample_us, sample_us / 2
            return
        self.deviation_us += (abs(sample_us - self.round_trip_us) - self.deviation_us) / 4
        self.round_trip_us += (sample_us - self.round_trip_us) / 8


@dataclass(slots=True, eq=False)
class SimConnection:
    quality: LinkQuality
    zones: frozenset[str]
    """The zones of both ends: one, or two if the connection crosses the backbone."""
    ends: tuple[ConnectionEnd, ConnectionEnd] = field(init=False)
    broken: bool = False
    has_thief: bool = False
    """True if one end is dishonest. A thief neither heeds nor sends a revocation notice."""


class NetworkHost(Protocol):
    """A device's location in the network."""

    @property
    def name(self) -> str: ...

    @property
    def zone(self) -> str: ...

    @property
    def zone_name(self) -> str: ...

    @property
    def network_quality(self) -> LinkQuality | None:
        """The quality of the device's own link if it has poor reception, otherwise None."""
        ...


@dataclass(slots=True)
class NetworkStats:
    connections: int = 0
    packets: int = 0
    bytes: int = 0
    stalls: int = 0
    resets: int = 0
    refused: int = 0


class SimNetwork:
    """All connections and partitions of a simulated venue."""

    def __init__(self, clock: VirtualClock, rng: random.Random, quality: LinkQuality, backbone: LinkQuality) -> None:
        self._clock = clock
        self._rng = rng
        self.quality = quality
        self.backbone = backbone
        self.stats = NetworkStats()
        self.zones_down: set[str] = set()
        """Zones whose access point is off."""
        self.isolated_zones: set[str] = set()
        """Zones that are disconnected from the backbone."""
        self.uplinks_down: set[str] = set()
        """Zones that have no path to the ledger."""
        self.has_multicast = True
        self.blocked_pairs: set[frozenset[str]] = set()
        """Pairs of device names that cannot reach each other."""
        self.connections: dict[SimConnection, None] = {}
        self.observers: list[Callable[[SimConnection, bytes], None]] = []
        """Callbacks for every packet sent. A packet consists of complete length-prefixed frames."""
        self._last_number = 0

    # -- Reachability ----------------------------------------------------------------------------------------------

    def can_reach(self, first: NetworkHost, second: NetworkHost) -> bool:
        if self.blocked_pairs and frozenset((first.name, second.name)) in self.blocked_pairs:
            return False
        zones = {first.zone, second.zone}
        if zones & self.zones_down:
            return False
        return len(zones) == 1 or (
            not zones & self.isolated_zones and not any(zone.startswith(IN_TRANSIT) for zone in zones)
        )

    def reset_unreachable(self, host_of: Callable[[str], NetworkHost]) -> None:
        """Reset every connection whose ends can no longer reach each other."""
        for connection in list(self.connections):
            first, second = connection.ends
            if not self.can_reach(host_of(first.owner), host_of(second.owner)):
                self.reset(connection)

    # -- Connections -----------------------------------------------------------------------------------------------

    def handshake_s(self, first: NetworkHost, second: NetworkHost) -> float:
        """Draw the duration of a handshake between two hosts."""
        return HANDSHAKE_TRIPS * 2 * self._latency_us(self._quality(first, second)) / US_PER_S

    def open(
        self,
        first: tuple[NetworkHost, ConnectionHandler, DeviceCertificate],
        second: tuple[NetworkHost, ConnectionHandler, DeviceCertificate],
    ) -> tuple[ConnectionEnd, ConnectionEnd]:
        """Create an established connection and return its ends in argument order."""
        zones = frozenset((first[0].zone, second[0].zone))
        connection = SimConnection(self._quality(first[0], second[0]), zones)
        near = ConnectionEnd(self._next_number(), first[0].name, first[1], second[2], second[0].zone_name, connection)
        far = ConnectionEnd(self._next_number(), second[0].name, second[1], first[2], first[0].zone_name, connection)
        near.other, far.other = far, near
        near.received_at_us = far.received_at_us = self._clock.now_us
        connection.ends = (near, far)
        self.connections[connection] = None
        self.stats.connections += 1
        return near, far

    def _quality(self, first: NetworkHost, second: NetworkHost) -> LinkQuality:
        default = self.quality if first.zone == second.zone else self.backbone
        own = [quality for host in (first, second) if (quality := host.network_quality) is not None]
        return min([default, *own], key=lambda quality: quality.rate_kbit_s)

    def _next_number(self) -> int:
        self._last_number += 1
        return self._last_number

    def pump(self, end: ConnectionEnd) -> None:
        """Send packets from the end's handler until it has none or the window is full."""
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
        for observer in self.observers:
            observer(end.connection, data)
        transmit_us = round(len(data) * 8 * 1000 / quality.rate_kbit_s)
        end.busy_until_us = max(end.busy_until_us, now) + transmit_us
        latency_us = self._latency_us(quality)
        arrival_us = end.busy_until_us + latency_us
        end.record_round_trip(arrival_us - now + latency_us)
        if quality.loss and self._rng.random() < quality.loss:
            self.stats.stalls += 1
            arrival_us += round(quality.stall_ms * 1000)
        if not end.in_flight or arrival_us > end.last_arrival_us:
            end.last_arrival_us = max(end.last_arrival_us, arrival_us)
            self._clock.at_us(end.last_arrival_us, lambda: self._deliver(end))
        end.in_flight.append((end.last_arrival_us, data))
        end.in_flight_bytes += len(data)

    def _latency_us(self, quality: LinkQuality) -> int:
        minimum, maximum = quality.latency_ms
        return round(1000 * self._rng.uniform(minimum, maximum))

    def _deliver(self, end: ConnectionEnd) -> None:
        """Deliver all packets that are due, coalescing those that queued behind a lost one."""
        if not end.in_flight or end.connection.broken:
            return
        packets = []
        while end.in_flight and end.in_flight[0][0] <= self._clock.now_us:
            packets.append(end.in_flight.popleft()[1])
        data = b"".join(packets)
        end.in_flight_bytes -= len(data)
        other = end.other
        if other.up and not end.silent:
            other.received_at_us = self._clock.now_us
            split_at = self._rng.randrange(1, len(data)) if self._should_split(end, data) else len(data)
            other.handler.receive(other.number, data[:split_at])
            if split_at < len(data) and other.up:
                other.handler.receive(other.number, data[split_at:])
        if end.up:
            self.pump(end)

    def timing(self, end: ConnectionEnd) -> LinkTiming:
        """Return what the kernel would report. Segments arrive for as long as the other end is transmitting."""
        sender, now = end.other, self._clock.now_us
        segment_at_us = end.received_at_us
        if sender.in_flight and not sender.silent and not end.connection.broken:
            segment_at_us = max(segment_at_us, min(now, sender.busy_until_us))
        return LinkTiming((now - segment_at_us) / US_PER_S, (end.round_trip_us + 4 * end.deviation_us) / US_PER_S)

    def _should_split(self, end: ConnectionEnd, data: bytes) -> bool:
        return len(data) > 1 and self._rng.random() < end.connection.quality.split

    def close(self, end: ConnectionEnd) -> None:
        """Close gracefully: the peer receives the data in flight and is then notified."""
        if not end.up:
            return
        end.up = False
        moment = max(end.last_arrival_us, self._clock.now_us + self._latency_us(end.connection.quality))
        self._clock.at_us(moment, lambda: self._notify_closed(end.other))

    def reset(self, connection: SimConnection) -> None:
        """Break a connection, delivering only a random prefix of the bytes in flight."""
        if connection.broken:
            return
        connection.broken = True
        self.stats.resets += 1
        for end in connection.ends:
            rest = b"".join(data for _, data in end.in_flight)
            end.in_flight.clear()
            delivered = rest[: self._rng.randint(0, len(rest))] if rest else b""
            self._clock.after(self._rng.uniform(0.0, RESET_DETECTION_S), partial(self._finish_reset, end, delivered))

    def _finish_reset(self, end: ConnectionEnd, delivered: bytes) -> None:
        if delivered and end.other.up and not end.silent:
            end.other.handler.receive(end.other.number, delivered)
        self._notify_closed(end.other)

    def _notify_closed(self, end: ConnectionEnd) -> None:
        if end.up:
            end.up = False
            end.handler.on_disconnected(end.number)
        if not end.other.up:
            self.connections.pop(end.connection, None)

    def silence(self, end: ConnectionEnd) -> None:
        end.silent = True
