"""The link policy of a gateway: reach every device, also those that cannot reach each other.

Two links into a zone are enough only while the zone is connected. A gateway adds two rules to
:mod:`mesh.replication.overlay`:

* **Polling.** A device from which no entry has arrived lately is idle or cut off. The gateway links to it until both
  are in sync. If that brings entries of the device, it was cut off, and the link is kept for a while.
* **Turns.** A gateway admits any device. When it runs out of links it closes the oldest, and does not admit that
  device again until others have had time to connect.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final

from mesh.limits import LINKS_MAX
from mesh.replication.frontier import Frontier, entry_count
from mesh.replication.overlay import ROTATED, SETTLE_S, TAKE_TURNS, TURN_WAIT_S, Overlay
from mesh.replication.overlay_events import DialFailed, Effect, Event, LinkClosed, LinkOpened
from mesh.replication.overlay_state import SPREAD_S

POLL_AFTER_S: Final = 30.0
"""A device is polled when none of its entries arrived for this long."""
FIRST_POLL_AFTER_S: Final = 10.0
"""Delay before the first poll of a newly discovered device."""
POLL_PAUSE_S: Final = 2.0
"""The pause between polls, unless the last one found a device that was cut off."""
POLLS_MAX: Final = 4
"""Polls in progress at once."""
KEEP_S: Final = 600.0
"""Lifetime of the link to a device that was cut off."""
TURN_S_MIN: Final = 15.0
TURN_S_MAX: Final = 60.0
"""A turn or a poll ends after this long even if the link never gets in sync."""
STEADY_LINKS_MAX: Final = LINKS_MAX - 4
"""Above this, devices take turns. The remaining links are for newcomers."""


def entries_by_node(frontier: Frontier) -> Counter[str]:
    """Count the stored entries of each author, by node name."""
    counts: Counter[str] = Counter()
    for log in frontier.logs.values():
        counts[log.genesis.certificate.node] += entry_count([log])
    return counts


@dataclass
class GatewayOverlay(Overlay):
    """An :class:`Overlay` that also polls silent devices and shares its links in turns."""

    is_gateway: ClassVar[bool] = True

    count_entries: Callable[[], Mapping[str, int]] = dict
    """Returns the current :func:`entries_by_node`."""
    _checked: dict[str, tuple[float, int]] = field(default_factory=dict)
    """By node: when its entries were last counted, and the count."""
    _poll_dials: dict[str, int] = field(default_factory=dict)
    """By node: the count of its entries before the poll."""
    _polls: dict[int, int] = field(default_factory=dict)
    """By link, once the dial has succeeded: the count of the peer's entries before the poll."""
    _keep_until: dict[int, float] = field(default_factory=dict)
    _waiting_until: dict[str, float] = field(default_factory=dict)
    _poll_at: float = 0.0

    def __post_init__(self) -> None:
        super().__post_init__()
        self._poll_at = self.now + SETTLE_S

    def handle(self, event: Event, now: float) -> list[Effect]:
        match event:
            case LinkOpened(link, _, _, str(candidate)) if candidate in self._poll_dials:
                self._polls[link] = self._poll_dials.pop(candidate)
            case DialFailed(candidate):
                self._poll_dials.pop(candidate, None)
            case LinkClosed(link):
                self._polls.pop(link, None)
                self._keep_until.pop(link, None)
            case _:
                pass
        effects = super().handle(event, now)
        self._end_polls(effects)
        self._end_turns(effects)
        if now >= self._poll_at:
            self._poll_at = now + POLL_PAUSE_S
            self._poll(effects)
        return effects

    def deadline(self) -> float:
        return min(super().deadline(), self._poll_at)

    def has_room(self, node: str, now: float, *, bridges: bool, candidate: str | None) -> bool:
        must_wait = now < self._waiting_until.get(node, -math.inf) and len(self._links) >= STEADY_LINKS_MAX
        return not must_wait and super().has_room(node, now, bridges=bridges, candidate=candidate)

    @property
    def refusal(self) -> str:
        return TAKE_TURNS

    def _is_counted(self, node: str, *, bridges: bool) -> bool:
        return False  # A device that is turned away here may have nowhere else to go.

    def _rotatable(self) -> list[int]:
        return [link for link in super()._rotatable() if link not in self._polls and link not in self._keep_until]

    def _poll(self, effects: list[Effect]) -> None:
        """Dial the silent device that was checked longest ago."""
        if not self._may_dial() or len(self._polls) + len(self._poll_dials) >= POLLS_MAX:
            return
        if self._checked.keys() != self._candidates.keys():
            counts, since = self.count_entries(), self.now + FIRST_POLL_AFTER_S - POLL_AFTER_S
            self._checked = {node: self._checked.get(node, (since, counts.get(node, 0))) for node in self._candidates}
        due = [
            candidate
            for candidate in self._idle(self._candidates)
            if self.now >= max(self._checked[candidate.name][0] + POLL_AFTER_S, candidate.not_before)
        ]
        counts = self.count_entries() if due else {}
        for candidate in sorted(due, key=lambda candidate: self._checked[candidate.name][0]):
            before, count = self._checked[candidate.name][1], counts.get(candidate.name, 0)
            self._checked[candidate.name] = self.now, count
            if count == before:
                self._poll_dials[candidate.name] = count
                self._dial(candidate, self.now, effects)
                return

    def _end_polls(self, effects: list[Effect]) -> None:
        for link_id in [link_id for link_id in self._polls if self._is_finished(link_id)]:
            was_cut_off = self.count_entries().get(self._links[link_id].node, 0) > self._polls.pop(link_id)
            self._keep_until[link_id] = self.now + (KEEP_S if was_cut_off else 0.0)
            if was_cut_off:
                self._poll_at = min(self._poll_at, self.now + SPREAD_S)
        for link_id in [link_id for link_id, until in self._keep_until.items() if self.now >= until]:
            del self._keep_until[link_id]
            self._release(link_id, ROTATED, effects)

    def _end_turns(self, effects: list[Effect]) -> None:
        staying = {link_id: link for link_id, link in self._links.items() if not link.leaving}
        if len(staying) <= STEADY_LINKS_MAX:
            return
        finished = [
            link_id
            for link_id, link in staying.items()
            if self.now >= link.since + TURN_S_MIN and self._is_finished(link_id) and not link.bridges
        ]
        for link_id in finished[: len(staying) - STEADY_LINKS_MAX]:
            self._waiting_until[staying[link_id].node] = self.now + TURN_WAIT_S
            self._release(link_id, TAKE_TURNS, effects)

    def _is_finished(self, link_id: int) -> bool:
        link = self._links[link_id]
        return link.in_sync or self.now >= link.since + TURN_S_MAX

    def _release(self, link_id: int, reason: str, effects: list[Effect]) -> None:
        link = self._links[link_id]
        if not link.leaving:
            self._checked[link.node] = self.now, self.count_entries().get(link.node, 0)
            self._drop(link_id, reason, effects)
