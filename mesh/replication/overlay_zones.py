"""Links between zones: each zone elects a *delegate* for every other zone, which keeps one link into it.

The election needs no messages. Rendezvous hashing ranks a zone's devices, differently for each other zone, and a device
is the delegate unless one that is *present* ranks above it. A device is present if it is linked to this one, or if its
entries arrived lately. What "lately" means depends on the other zone: minutes while its entries arrive, and seconds
once they stop. So a failed delegate is replaced soon, and each part of a split zone elects its own.
"""

import hashlib
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import islice
from typing import Final

from mesh.replication.close_reasons import Cause
from mesh.replication.overlay import LINKS_ACROSS_WANTED, STABLE_LINK_S, Overlay
from mesh.replication.overlay_events import CandidateFound, Effect, Event, LinkClosed, LinkReady
from mesh.replication.overlay_state import DialCandidate

SILENT_AFTER_S: Final = 30.0
"""A device from which no entry has arrived for this long is idle, switched off or cut off."""
ABSENT_AFTER_S: Final = 900.0
"""Even an idle device of a large venue writes a heartbeat in this time."""
ELECTION_S: Final = 10.0
ELECTION_DELAY_S: Final = 1.5
"""The time from a change to the next election, in which discovery and the dials in the own zone finish."""
RESIGN_RANK: Final = 2
"""A former delegate keeps its link until this many devices that rank above it have been present meanwhile."""


@lru_cache(maxsize=8192)
def _rank(node: str, zone: str) -> bytes:
    return hashlib.sha256(f"{node} {zone}".encode()).digest()[:8]


@dataclass
class ZoneOverlay(Overlay):
    """An :class:`Overlay` that also links to the zones for which it is the delegate."""

    heard_at: Mapping[str, float] = field(default_factory=dict)
    """By node: when a link last delivered a new entry of it. A live view."""
    _delegated: list[str] = field(default_factory=list)
    _election_at: float = 0.0

    def __post_init__(self) -> None:
        super().__post_init__()
        self._election_at = self.now + ELECTION_DELAY_S

    def handle(self, event: Event, now: float) -> list[Effect]:
        self.now = now
        is_due = now >= self._election_at
        if is_due:
            self._election_at = now + ELECTION_S
            zones = sorted(self._by_zone.keys() - {self.zone}, key=lambda zone: _rank(self.node, zone))
            self._delegated = [zone for zone in zones if self._is_delegate(zone)]
        if isinstance(event, CandidateFound | LinkReady | LinkClosed):
            self._election_at = min(self._election_at, now + ELECTION_DELAY_S)
        effects = super().handle(event, now)
        if is_due and not self.bridges:
            self._resign(effects)
        return effects

    def deadline(self) -> float:
        return min(super().deadline(), self._election_at)

    def _other_zones(self) -> list[str]:
        if self.bridges:
            return super()._other_zones()
        # Among many small zones, a few links per device are enough, as they are within a zone.
        dialled = {link.zone for link in self._links.values() if link.candidate is not None and not link.bridges}
        return self._delegated if len(dialled - {self.zone}) < self.wanted else []

    def _options(self, zone: str) -> list[DialCandidate]:
        return [candidate for candidate in super()._options(zone) if not self._is_needless(candidate)]

    def _is_needless(self, candidate: DialCandidate) -> bool:
        """A gateway links to every zone itself, so only a device that lacks links dials one of another zone."""
        is_foreign_gateway = candidate.is_gateway and candidate.zone != self.zone
        return is_foreign_gateway and not self.bridges and self.links_in(self.zone) >= self.wanted

    def _resign(self, effects: list[Effect]) -> None:
        for link_id in self._replaceable():
            link = self._links[link_id]
            if link.zone is None or link.zone == self.zone or self.now < link.since + STABLE_LINK_S:
                continue
            parallel = sum(one.zone == link.zone and not (one.bridges or one.leaving) for one in self._links.values())
            is_needless = any(map(self._is_needless, self._involved(link.node, link.candidate)))
            is_relieved = link.zone not in self._delegated and self._is_outranked(link.zone, link.since, by=RESIGN_RANK)
            if is_needless or is_relieved or parallel > LINKS_ACROSS_WANTED:
                self._drop(link_id, Cause.ROTATED, effects)

    def _is_delegate(self, zone: str) -> bool:
        silent_since = self.now - SILENT_AFTER_S
        is_heard = any(self.heard_at.get(node, -math.inf) > silent_since for node in self._by_zone[zone])
        return not self._is_outranked(zone, self.now - ABSENT_AFTER_S if is_heard else silent_since, by=1)

    def _is_outranked(self, zone: str, since: float, *, by: int) -> bool:
        own = _rank(self.node, zone)
        above = (node for node in self._present(since) if _rank(node, zone) < own)
        return len(list(islice(above, by))) == by

    def _present(self, since: float) -> Iterator[str]:
        """Yield the other devices of this zone that take part in the election. Bridges come and go, and do not."""
        local = [link for link in self._links.values() if link.zone == self.zone and link.ready]
        yield from {link.node for link in local if not link.bridges}
        # A device that lacks links is in a small part of its zone, and may hear the rest only through its own link.
        if len(local) >= self.wanted:
            linked = self._nodes()
            for node, candidate in self._by_zone.get(self.zone, {}).items():
                heard_at = max(candidate.found_at, self.heard_at.get(node, candidate.found_at))
                if node not in linked and not candidate.is_gateway and heard_at > since:
                    yield node
