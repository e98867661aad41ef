"""The repair of partitions in which nobody lacks a link: reach every device that can be reached at all.

A few random links are enough only while the devices of a zone can all reach each other. Two rules cover the rest:

* **Polling.** A device from which no entry has arrived lately is idle or cut off. Another links to it until both are
  in sync. If that brings entries of the device, it was cut off, and the link is kept for a while.
* **Turns.** A device that runs out of links closes the oldest, and does not admit that peer again until others have
  had time to connect.
"""

import math
from dataclasses import dataclass, field
from typing import Final

from mesh.limits import LINKS_MAX
from mesh.replication.close_reasons import Cause
from mesh.replication.overlay import TURN_WAIT_S
from mesh.replication.overlay_events import DialFailed, Effect, Event, LinkClosed, LinkOpened
from mesh.replication.overlay_state import SPREAD_S, DialCandidate
from mesh.replication.overlay_zones import SILENT_AFTER_S, ZoneOverlay

FIRST_POLL_AFTER_S: Final = 10.0
"""Delay before the first poll of a newly discovered device."""
POLL_PAUSE_S: Final = 2.0
"""A gateway polls one device in this time, and so do all other devices together."""
UNANSWERED_SHARE: Final = 0.125
"""The share of the pause that follows a poll without an answer, which costs no handshake."""
FEW_SILENT_SHARE: Final = 0.125
"""While less than this share of the candidates is silent, polls are skipped in proportion."""
POLLS_MAX: Final = 4
"""Polls in progress at once."""
POLL_S_MAX: Final = 5.0
"""While sales keep arriving, a link may never get in sync. Only a gateway's polls, being few, last longer than this."""
KEEP_S: Final = 600.0
"""Lifetime of the link to a device that was cut off."""
TURN_S_MIN: Final = 15.0
TURN_S_MAX: Final = 60.0
"""A turn, or a gateway's poll, ends after this long even if the link never gets in sync."""
STEADY_LINKS_MAX: Final = LINKS_MAX - 4
"""Above this, devices take turns. The remaining links are for newcomers."""


@dataclass
class PollingOverlay(ZoneOverlay):
    """A :class:`ZoneOverlay` that also polls silent devices and shares its links in turns. Devices run this class."""

    _poll_dials: set[str] = field(default_factory=set)
    _polls: dict[int, float] = field(default_factory=dict)
    """By link: when to close it, or infinity until the poll has a result."""
    _waiting_until: dict[str, float] = field(default_factory=dict)
    _poll_at: float = 0.0

    def __post_init__(self) -> None:
        super().__post_init__()
        self._poll_at = self.now + FIRST_POLL_AFTER_S

    def handle(self, event: Event, now: float) -> list[Effect]:
        match event:
            case LinkOpened(link, _, _, str(candidate)) if candidate in self._poll_dials:
                self._poll_dials.remove(candidate)
                self._polls[link] = math.inf
                self._poll_at = now + self._pause_s()
            case DialFailed(candidate):
                self._poll_dials.discard(candidate)
            case LinkClosed(link):
                self._polls.pop(link, None)
            case _:
                pass
        effects = super().handle(event, now)
        self._end_polls(effects)
        self._end_turns(effects)
        if now >= self._poll_at:
            self._poll_at = now + max(POLL_PAUSE_S, UNANSWERED_SHARE * self._pause_s())
            self._poll(effects)
        return effects

    def deadline(self) -> float:
        ends = (self._links[link].since + POLL_S_MAX for link in self._polls)
        return min(super().deadline(), self._poll_at, *(end for end in ends if end > self.now))

    def has_room(self, node: str, now: float, *, bridges: bool, candidate: str | None) -> bool:
        must_wait = now < self._waiting_until.get(node, -math.inf) and len(self._links) >= STEADY_LINKS_MAX
        is_exempt = bridges or candidate in self._poll_dials
        return not must_wait and super().has_room(node, now, bridges=is_exempt, candidate=candidate)

    @property
    def refusal(self) -> Cause:
        return Cause.TAKE_TURNS if len(self._links) >= STEADY_LINKS_MAX else super().refusal

    def _counted(self) -> list[int]:
        return [link for link in super()._counted() if link not in self._polls]

    def _replaceable(self) -> list[int]:
        return [link for link in super()._replaceable() if link not in self._polls]

    def _pause_s(self) -> float:
        return POLL_PAUSE_S * (1 if self.is_gateway else len(self._candidates) * self.jitter(0.5, 1.5))

    def _poll(self, effects: list[Effect]) -> None:
        """Dial a silent device: one that was cut off before, or else the one that was dialled longest ago."""
        unfinished = sum(until == math.inf for until in self._polls.values())
        if not self._may_dial() or unfinished + len(self._poll_dials) >= POLLS_MAX:
            return
        due = [candidate for candidate in self._idle(self._candidates) if self.now >= self._poll_due_at(candidate)]
        cut_off = [candidate for candidate in due if candidate.was_cut_off]
        # Everybody sees the same few silent devices, so most leave them to others.
        due_min = 0.0 if self.is_gateway or cut_off else self.jitter(0.0, FEW_SILENT_SHARE) * len(self._candidates)
        if len(due) > due_min:
            oldest = min(candidate.dialled_at for candidate in due)
            chosen = self._choose(cut_off or [c for c in due if c.dialled_at == oldest])
            chosen.was_cut_off = False
            self._poll_dials.add(chosen.name)
            self._dial(chosen, self.now, effects)

    def _poll_due_at(self, candidate: DialCandidate) -> float:
        contact_at = max(self.heard_at.get(candidate.name, -math.inf), candidate.dialled_at, candidate.linked_at)
        return max(contact_at + SILENT_AFTER_S, candidate.found_at + FIRST_POLL_AFTER_S, candidate.ready_at(0.0))

    def _end_polls(self, effects: list[Effect]) -> None:
        for link_id, until in self._polls.items():
            link = self._links[link_id]
            is_overdue = not self.is_gateway and self.now >= link.since + POLL_S_MAX
            has_result = until == math.inf and (is_overdue or self._is_finished(link_id))
            if has_result and self.heard_at.get(link.node, -math.inf) >= link.since:
                self._polls[link_id] = self.now + KEEP_S
                self._poll_at = min(self._poll_at, self.now + SPREAD_S)
                if link.node in self._candidates:
                    self._candidates[link.node].was_cut_off = True
            elif (has_result or self.now >= until) and not link.leaving:
                self._drop(link_id, Cause.ROTATED, effects)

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
            self._drop(link_id, Cause.TAKE_TURNS, effects)

    def _is_finished(self, link_id: int) -> bool:
        link = self._links[link_id]
        return link.in_sync or self.now >= link.since + TURN_S_MAX
