"""Peer selection: a sans-I/O state machine that maintains a sparse random graph of links.

Each link carries traffic for every sale, so a device keeps only a few. A graph in which every node dials two random
others is almost surely connected at any size (Fenner and Frieze, 1982). Lost links are replaced, so it survives the
failure of a third of its nodes. The rules, in order (docs/spec/overlay.md):

* **Static peers** (`--peer`) are dialled whenever they are not connected.
* **Own zone.** A device aims for `LINKS_WANTED` links, or all peers if there are fewer. Half must be outbound, so that
  inbound connections cannot eclipse it.
* **Other zones.** A *bridge* (courier, gateway or office) aims for `LINKS_ACROSS_WANTED` links into each discovered
  zone. Other devices share that work (:mod:`.overlay_zones`).
* **Capacity.** Peers of the own zone beyond twice the target are refused without blame. Bridges are exempt, because
  they are few and bring new entries. So are undiscovered peers, which were configured statically and may have no
  alternative. A gateway admits everybody: under Wi-Fi client isolation it is the only peer that devices can reach.
* **Backoff.** Failed dials back off exponentially, per candidate and per zone (:mod:`.overlay_state`). A peer that
  violated the protocol is not dialled for `REFUSED_PEER_S`.
* **Rotation.** About once a minute an outbound link is replaced with a random one, make before break. This heals
  partitions and limits how long dishonest peers can surround a device.

Discovery is unauthenticated and only a hint, so it never closes a link (docs/adr/0049-discovery-and-links.md).
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from mesh.core.zone import plain_zone
from mesh.limits import DIALS_MAX, DISCOVERED_NAMES_MAX, LINKS_MAX, REFUSED_PEER_S
from mesh.replication import overlay_events
from mesh.replication.close_reasons import Cause
from mesh.replication.overlay_events import Effect, Event
from mesh.replication.overlay_state import (
    RETRY_LACKING_S_MAX,
    RETRY_S_MAX,
    SPREAD_S,
    DialCandidate,
    Jitter,
    OverlayLink,
    ZoneBackoff,
)

LINKS_WANTED: Final = 4
LINKS_ACROSS_WANTED: Final = 2
DIALS_ACROSS_MAX: Final = 3
"""Concurrent dials into other zones, except by bridges. Zones out of reach must not hold up the own zone's dials."""
OTHER_ZONE_WAIT_S: Final = 600.0
"""A peer that refuses this zone is not dialled again for this long, unless it announces a change."""
TIE_BREAK_S: Final = 0.5
"""When two devices discover each other, the one with the larger name waits this long, to avoid a double link."""
SLOW_DIAL_S: Final = 1.0
"""After this long, another candidate is dialled in parallel."""
ROTATE_S: Final = 60.0
ROTATE_ZONE_SIZE: Final = 30
"""In larger zones devices skip rotations, so that about this many rotate per interval. Each rotation costs both ends
their tree parent for about a fifth of all logs.
"""
ROTATE_AGAIN_S: Final = 5.0
"""Retry delay after a failed rotation."""
SETTLE_S: Final = 5.0
"""Time allowed for discovery after startup. Until then, undiscovered peers count against the capacity."""
RECENT_S: Final = 300.0
"""Peers that were connected within this time are dialled only if there are no others."""
STABLE_LINK_S: Final = 10.0
"""A link that closes sooner counts as a failed dial."""

TURN_WAIT_S: Final = 20.0
"""A full gateway is not dialled again for one to two times this long."""


@dataclass(slots=True)
class Overlay:
    """The peer selection of the device named `node`. Create a new one when the device moves to another zone."""

    node: str
    zone: str
    jitter: Jitter
    now: float
    bridges: bool = False
    """True if the device keeps links into every zone."""
    static_peers: tuple[str, ...] = ()
    wanted: int = LINKS_WANTED
    is_transient: bool = False
    """True for a device that is only passing through, such as a courier. It skips the tie-break delay."""
    discovers: bool = True
    """False if discovery is disabled, so that all peers are configured statically."""
    is_gateway: bool = False
    """True if the device announces itself as a gateway, which devices without links prefer."""
    zone_bound: bool = False
    """True if the device dials no discovered peer of another zone."""
    _candidates: dict[str, DialCandidate] = field(default_factory=dict)
    """Discovered peers, by node name."""
    _by_zone: dict[str, dict[str, DialCandidate]] = field(default_factory=dict)
    """An index of `_candidates`."""
    _addresses: dict[str, DialCandidate] = field(default_factory=dict)
    """Static peers, by address."""
    _dialling: dict[str, DialCandidate] = field(default_factory=dict)
    _links: dict[int, OverlayLink] = field(default_factory=dict)
    _zone_backoffs: dict[str, ZoneBackoff] = field(default_factory=dict)
    _rotate_at: float = 0.0
    _settled_at: float = 0.0
    _replacement: str | None = None
    """The candidate being dialled for a rotation."""

    def __post_init__(self) -> None:
        self.zone = plain_zone(self.zone)
        for name in self.static_peers:
            self._addresses[name] = DialCandidate(name)
        self._rotate_at = self.now + ROTATE_S * self.jitter(0.5, 1.5)
        self._settled_at = self.now + SETTLE_S if self.discovers else self.now

    @property
    def links_max(self) -> int:
        """The capacity for links that are not exempt."""
        return 2 * self.wanted

    @property
    def refusal(self) -> Cause:
        """The reason given to a peer for which there is no room."""
        return Cause.ENOUGH_LINKS

    # -- Interface -------------------------------------------------------------------------------------------------

    def handle(self, event: Event, now: float) -> list[Effect]:
        """Process one event and return its effects. `now` is monotonic time in seconds."""
        self.now = now
        match event:
            case overlay_events.CandidateFound():
                self._on_found(event, now)
            case overlay_events.CandidateLost(node):
                self._forget(node)
            case overlay_events.LinkOpened():
                self._on_linked(event, now)
            case overlay_events.DialFailed(name, node):
                self._end_dial(name, node)
                self._back_off(name, now)
            case overlay_events.LinkClosed():
                self._on_closed(event, now)
            case overlay_events.LinkInSync(link) if link in self._links:
                self._links[link].in_sync = True
            case overlay_events.LinkReady(link, zone) if link in self._links:
                self._links[link].ready, self._links[link].zone = True, plain_zone(zone)
            case overlay_events.LinkInSync() | overlay_events.LinkReady() | overlay_events.Tick():
                pass
        effects: list[Effect] = []
        if isinstance(event, overlay_events.LinkReady):
            self._on_ready(event.link, now, effects)
        self._drop_excess(effects)
        for candidate in self._due_candidates(now):
            self._dial(candidate, now, effects)
        self._rotate(now, effects)
        return effects

    def deadline(self) -> float:
        """Return the latest time for the next `Tick`."""
        deadlines = [self._rotate_at] if self._replacement is None else []
        if not self._may_dial():
            return min(deadlines, default=math.inf)
        deadlines += [candidate.ready_at(RETRY_LACKING_S_MAX) for candidate in self._idle(self._addresses)]
        slow = [candidate.dialled_at + SLOW_DIAL_S for candidate in self._dialling.values()]
        deadlines += [deadline for deadline in slow if deadline > self.now]
        for zone in self._zones_lacking():
            due = self._zone_backoff(zone).next_at
            if due > self.now:
                deadlines.append(due)
                continue
            longest = self._pause_s_max(zone)
            ready = [c.ready_at(longest) for c in self._options(zone)]
            if ready:
                deadlines.append(min(ready))
        return min(deadlines, default=math.inf)

    def has_room(self, node: str, now: float, *, bridges: bool, candidate: str | None) -> bool:
        """Return True if an authenticated peer may connect. `candidate` is the name dialled, or None if inbound."""
        self.now = now
        if any(link.node == node for link in self._links.values()):
            return True  # The new link replaces the old one.
        if len(self._links) >= LINKS_MAX:
            return False
        is_static = candidate in self._addresses or node in self._static_nodes()
        return is_static or not self._is_counted(node, bridges=bridges) or len(self._counted()) < self.links_max

    def links_in(self, zone: str) -> int:
        """Count the connected nodes of a zone, ignoring links that are closing."""
        return len({link.node for link in self._links.values() if link.zone == zone and not link.leaving})

    # -- Event handlers --------------------------------------------------------------------------------------------

    def _on_found(self, event: overlay_events.CandidateFound, now: float) -> None:
        node, zone = event.node, plain_zone(event.zone)
        known = self._forget(node)
        if (self.zone_bound and zone != self.zone) or len(self._candidates) >= DISCOVERED_NAMES_MAX:
            return
        delay_s = TIE_BREAK_S if node < self.node and not (self.bridges or self.is_transient) else 0.0
        candidate = known or DialCandidate(node, node, not_before=now + delay_s, found_at=now)
        candidate.zone, candidate.is_gateway, candidate.is_announced = zone, event.is_gateway, event.is_announced
        candidate.failures, candidate.pause_s, candidate.refuses_until = 0, 0.0, -math.inf
        self._candidates[node] = self._by_zone.setdefault(zone, {})[node] = candidate
        # Dial the first peer quickly: a courier stays only for seconds. Later dials wait for more candidates.
        backoff = self._zone_backoff(zone)
        if known is None and backoff.next_at < now - SPREAD_S:  # A burst of discoveries must not keep postponing it.
            backoff.next_at = now + self.jitter(0.0, SPREAD_S if self.links_in(zone) else SPREAD_S / 4)

    def _forget(self, node: str) -> DialCandidate | None:
        candidate = self._candidates.pop(node, None)
        if candidate is not None and candidate.zone is not None:
            del self._by_zone[candidate.zone][node]
            if not self._by_zone[candidate.zone]:
                del self._by_zone[candidate.zone]
        return candidate

    def _on_linked(self, event: overlay_events.LinkOpened, now: float) -> None:
        involved = self._involved(event.node, event.candidate)
        zone = next((candidate.zone for candidate in involved if candidate.zone is not None), None)
        self._links[event.link] = OverlayLink(event.node, event.bridges, event.candidate, zone, now)
        for candidate in involved:
            candidate.linked_at = now
        if event.candidate is not None:
            self._end_dial(event.candidate, event.node)

    def _on_ready(self, link_id: int, now: float, effects: list[Effect]) -> None:
        link = self._links.get(link_id)
        if link is None:
            return
        if link.zone is not None:
            self._zone_backoff(link.zone).misses = 0
        if link.candidate is not None and link.candidate == self._replacement:
            self._replacement, self._rotate_at = None, now + ROTATE_S * self.jitter(0.5, 1.5)
            old = [other for other in self._rotatable() if other != link_id]
            if old and self.links_in(self.zone) > self.wanted:
                self._drop(self._choose(old), Cause.ROTATED, effects)

    def _on_closed(self, event: overlay_events.LinkClosed, now: float) -> None:
        link = self._links.pop(event.link, None)
        if link is None:
            return
        for candidate in self._involved(link.node, link.candidate):
            if now - candidate.linked_at >= STABLE_LINK_S or link.leaving:
                candidate.failures, candidate.pause_s = 0, 0.0
            elif link.ready:
                # Two machines with one certificate displace each other's links. Backoff prevents a tight loop.
                candidate.record_failure(now, self.jitter)
            candidate.linked_at = now
            if event.wait_turn:
                candidate.not_before = now + TURN_WAIT_S * self.jitter(1.0, 2.0)
            if event.wrong_zone:  # A static peer announces no change, so it is asked more often.
                candidate.refuses_until = now + (RETRY_S_MAX if self._is_static(link) else OTHER_ZONE_WAIT_S)
            if event.blame_peer:
                candidate.not_before = max(candidate.not_before, now + REFUSED_PEER_S)
        if not link.ready and link.candidate is not None:
            self._back_off(link.candidate, now)
        elif link.zone is not None:
            backoff = self._zone_backoff(link.zone)
            backoff.next_at = max(backoff.next_at, now + self.jitter(0.0, SPREAD_S))

    def _end_dial(self, name: str, node: str | None) -> None:
        """Free the dial's slot, and remember which node responded at a static address."""
        self._dialling.pop(name, None)
        if node is not None and name in self._addresses:
            self._addresses[name].node = node

    def _back_off(self, name: str, now: float) -> None:
        """Delay further dials to a failed candidate and its zone."""
        if name == self._replacement:
            self._replacement, self._rotate_at = None, now + ROTATE_AGAIN_S * self.jitter(0.5, 1.5)
        candidate = self._candidates.get(name) or self._addresses.get(name)
        if candidate is None or candidate.node in self._nodes():
            return
        candidate.record_failure(now, self.jitter)
        if candidate.zone is not None:
            self._zone_backoff(candidate.zone).record_failure(now, self.jitter)

    # -- Decisions -------------------------------------------------------------------------------------------------

    def _due_candidates(self, now: float) -> Iterator[DialCandidate]:
        """Yield the static peers to dial now, and one candidate for each zone with too few links."""
        # There may be more static peers than links or dials, so the one that has waited longest goes first.
        for candidate in sorted(self._idle(self._addresses), key=lambda candidate: candidate.dialled_at):
            if candidate.ready_at(RETRY_LACKING_S_MAX) <= now and self._may_dial():
                yield candidate
        for zone in self._zones_lacking():
            backoff = self._zone_backoff(zone)
            if now < backoff.next_at or not self._may_dial() or not self._lacks(zone):
                continue
            ready = self._ready(zone, now)
            if not self._links and (backoff.misses or zone != self.zone):  # Perhaps client isolation.
                ready = [candidate for candidate in ready if candidate.is_gateway] or ready
            fewest = min((candidate.failures for candidate in ready), default=0)
            ready = [candidate for candidate in ready if candidate.failures == fewest]
            if ready:
                backoff.next_at = now + self.jitter(SPREAD_S / 4, SPREAD_S)
                yield self._choose(self._not_recent(ready, now))

    def _rotate(self, now: float, effects: list[Effect]) -> None:
        if now < self._rotate_at or self._replacement is not None:
            return
        local_links, old = self.links_in(self.zone), self._rotatable()
        if local_links < self.wanted or not old:
            self._rotate_at = now + ROTATE_AGAIN_S * self.jitter(0.5, 1.5)
            return
        self._rotate_at = now + ROTATE_S * self.jitter(0.5, 1.5)
        if local_links > self.wanted and self._outbound_count() > self.wanted // 2:
            self._drop(self._choose(old), Cause.ENOUGH_LINKS, effects)
            return
        if self.jitter(0.0, 1.0) * len(self._by_zone.get(self.zone, ())) > ROTATE_ZONE_SIZE:
            return  # One rotation in the zone every two seconds keeps the graph random.
        # Ignore failure counts: the peers beyond a partition are exactly the ones that failed.
        ready = self._not_recent(self._ready(self.zone, now), now)
        if ready and len(self._counted()) < self.links_max and self._may_dial():
            replacement = self._choose(ready)
            self._replacement = replacement.name
            self._dial(replacement, now, effects)

    def _drop_excess(self, effects: list[Effect]) -> None:
        """Close the newest links over capacity. Late discovery can end the exemption of connected peers."""
        for link_id in self._counted()[self.links_max :]:
            self._drop(link_id, Cause.ENOUGH_LINKS, effects)

    def _dial(self, candidate: DialCandidate, now: float, effects: list[Effect]) -> None:
        candidate.dialled_at = now
        self._dialling[candidate.name] = candidate
        effects.append(overlay_events.Dial(candidate.name))

    def _drop(self, link_id: int, cause: Cause, effects: list[Effect]) -> None:
        self._links[link_id].leaving = True
        effects.append(overlay_events.Drop(link_id, cause))

    # -- Queries ---------------------------------------------------------------------------------------------------

    def _zones_lacking(self) -> list[str]:
        """Return the zones that need more links: least connected first, and then those that have waited longest."""
        lacking = [zone for zone in (self.zone, *self._other_zones()) if self._lacks(zone)]
        return sorted(lacking, key=lambda zone: (self.links_in(zone), self._zone_backoff(zone).next_at))

    def _other_zones(self) -> list[str]:
        """Return the other zones into which this device keeps links."""
        return [zone for zone in self._by_zone if zone != self.zone] if self.bridges else []

    def _lacks(self, zone: str) -> bool:
        dialling = sum(
            c.zone == zone and c.name != self._replacement and self.now < c.dialled_at + SLOW_DIAL_S
            for c in self._dialling.values()
        )
        expected = self.links_in(zone) + dialling
        if zone != self.zone and self.bridges:
            return expected < LINKS_ACROSS_WANTED
        if zone != self.zone:
            across = sum(c.zone not in {None, self.zone} for c in self._dialling.values())
            # A link to a bridge is not enough: the zones must stay joined when the laptop is switched off.
            is_linked = any(link.zone == zone and not (link.bridges or link.leaving) for link in self._links.values())
            return not is_linked and not dialling and across < DIALS_ACROSS_MAX
        lacks_outbound = self._outbound_count() + dialling < self.wanted // 2
        return expected < self.wanted or (lacks_outbound and len(self._counted()) + dialling < self.links_max)

    def _outbound_count(self) -> int:
        """Count the open outbound links in our own zone."""
        return sum(
            link.candidate is not None and link.zone == self.zone and not link.leaving for link in self._links.values()
        )

    def _rotatable(self) -> list[int]:
        return [link_id for link_id in self._replaceable() if self._links[link_id].zone == self.zone]

    def _replaceable(self) -> list[int]:
        """Return the links that this device chose, and may close in favour of others."""
        return [
            link_id
            for link_id, link in self._links.items()
            if link.candidate is not None and link.in_sync and not link.leaving and not self._is_static(link)
        ]

    def _counted(self) -> list[int]:
        """Return the links that count against the capacity, oldest first. A peer that reconnects counts once."""
        by_node = {
            link.node: link_id
            for link_id, link in self._links.items()
            if not link.leaving and self._is_counted(link.node, bridges=link.bridges) and not self._is_static(link)
        }
        return list(by_node.values())

    def _is_counted(self, node: str, *, bridges: bool) -> bool:
        candidate = self._candidates.get(node)
        if bridges or self.is_gateway or (candidate is not None and candidate.zone != self.zone):
            return False
        return self.now < self._settled_at or (candidate is not None and candidate.is_announced)

    def _is_static(self, link: OverlayLink) -> bool:
        return link.candidate in self._addresses or link.node in self._static_nodes()

    def _static_nodes(self) -> set[str]:
        return {address.node for address in self._addresses.values() if address.node is not None}

    def _involved(self, node: str, dialled: str | None) -> list[DialCandidate]:
        """Return the candidates that refer to a peer, by its node name or by the name that was dialled."""
        known = {node: self._candidates.get(node)}
        if dialled is not None:
            known[dialled] = self._candidates.get(dialled) or self._addresses.get(dialled)
        return [candidate for candidate in known.values() if candidate is not None]

    def _idle(self, options: Mapping[str, DialCandidate]) -> list[DialCandidate]:
        """Return the candidates that are neither connected nor being dialled."""
        busy = self._nodes() | {link.candidate for link in self._links.values() if link.candidate is not None}
        return [
            c for c in options.values() if c.name not in self._dialling and c.name not in busy and c.node not in busy
        ]

    def _options(self, zone: str) -> list[DialCandidate]:
        return self._idle(self._by_zone.get(zone, {}))

    def _ready(self, zone: str, now: float) -> list[DialCandidate]:
        longest = self._pause_s_max(zone)
        return [c for c in self._options(zone) if c.ready_at(longest) <= now]

    def _not_recent(self, candidates: list[DialCandidate], now: float) -> list[DialCandidate]:
        return [candidate for candidate in candidates if now - candidate.linked_at > RECENT_S] or candidates

    def _pause_s_max(self, zone: str) -> float:
        wanted = self.wanted if zone == self.zone else LINKS_ACROSS_WANTED
        return RETRY_S_MAX if self.links_in(zone) >= wanted else RETRY_LACKING_S_MAX

    def _nodes(self) -> set[str | None]:
        return {link.node for link in self._links.values()}

    def _may_dial(self) -> bool:
        dialling = len(self._dialling)
        return dialling < DIALS_MAX and len(self._links) + dialling < LINKS_MAX

    def _zone_backoff(self, zone: str) -> ZoneBackoff:
        if len(self._zone_backoffs) >= DISCOVERED_NAMES_MAX:
            self._zone_backoffs.clear()  # Bound memory against forged zone names. At worst a dial happens early.
        return self._zone_backoffs.setdefault(zone, ZoneBackoff())

    def _choose[Choice](self, options: list[Choice]) -> Choice:
        return options[min(int(self.jitter(0, len(options))), len(options) - 1)]
