"""Plumtree's lazy push: announce new log heads to peers that were not sent the entries themselves.

A peer that may have no other source gets an announcement after `ANNOUNCE_PAUSE_S`. A peer that knows the log but does
not subscribe to it here has another tree parent. It only gets a *reminder* after `REMIND_PAUSE_S`, unless it has
advertised the head by then. Reminders repair a broken tree in about a second.
"""

import math
from collections.abc import Callable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from itertools import batched, groupby
from typing import Final

from mesh.core.entry import Position
from mesh.limits import ANNOUNCE_LOGS_PER_FRAME_MAX
from mesh.replication.frontier import Frontier
from mesh.replication.messages import Announce
from mesh.replication.peer import PeerState
from mesh.replication.priority import priority_of

ANNOUNCE_PAUSE_S: Final = 0.01
"""Batching delay, so that a burst of entries in one log costs one announcement."""
REMIND_PAUSE_S: Final = 0.4
"""A reminder waits one to two pauses, which outlasts a stalled packet and so avoids most duplicate transfers. The
end with the larger serial number waits twice as long, so that usually only one end sends it.
"""


class Announcer:
    """Schedules one node's announcements.

    `own` are the ids of its own logs, `serial` is its certificate's, and `hops` gives its distance from a log's author.
    """

    def __init__(self, frontier: Frontier, own: set[bytes], serial: int, hops: Callable[[bytes], int]) -> None:
        self._frontier = frontier
        self._hops = hops
        self._own = own
        self._serial = serial
        self.due_at = math.inf
        """Time of the next announcement or reminder; infinity if none is pending."""
        self._announce_at = math.inf
        self._remind_at = math.inf

    def schedule(
        self,
        heads: Mapping[bytes, Position],
        links: Mapping[int, PeerState],
        now: float,
        urgent: AbstractSet[bytes] = frozenset(),
    ) -> None:
        """Queue new heads for each peer that may lack them. Logs in `urgent` skip the reminder delay."""
        for state in links.values():
            if state.live:
                for log_id, head in heads.items():
                    if self._should_announce(state, log_id, head):
                        self._enqueue(state, log_id, head, now, is_urgent=log_id in urgent)
        self.due_at = min(self._announce_at, self._remind_at)

    def take_due(self, links: Mapping[int, PeerState], now: float) -> Iterator[tuple[int, Announce]]:
        """Dequeue the announcements that are due, as (link id, message)."""
        if now >= self._announce_at:
            self._announce_at = math.inf
            for link_id, state in links.items():
                if state.announcements:
                    pending, state.announcements = state.announcements, {}
                    yield from self._announce(link_id, state, pending)
        if now >= self._remind_at:
            for link_id, state in links.items():
                if now >= state.remind_at:
                    yield from self._announce(link_id, state, self._take_reminders(state, now))
            self._remind_at = min((state.remind_at for state in links.values()), default=math.inf)
        self.due_at = min(self._announce_at, self._remind_at)

    def _take_reminders(self, state: PeerState, now: float) -> dict[bytes, Position]:
        """Dequeue the reminders that have waited a full pause. Newer ones wait for the next round."""
        due, state.due_reminders, state.reminders = state.due_reminders, state.reminders, {}
        is_waiting = bool(state.due_reminders)
        state.remind_at = now + self._remind_pause_s(state) if is_waiting else math.inf
        return due

    def _enqueue(self, state: PeerState, log_id: bytes, head: Position, now: float, *, is_urgent: bool) -> None:
        has_other_parent = log_id in state.has and log_id not in state.eager and log_id not in self._own
        if has_other_parent and not is_urgent and len(self._frontier.logs[log_id].branches) == 1:
            if state.remind_at == math.inf:
                state.remind_at = now + self._remind_pause_s(state)
                self._remind_at = min(self._remind_at, state.remind_at)
            state.reminders[log_id] = head
        else:
            state.announcements[log_id] = head
            self._announce_at = min(self._announce_at, now + ANNOUNCE_PAUSE_S)

    def _remind_pause_s(self, state: PeerState) -> float:
        return REMIND_PAUSE_S if self._serial < state.peer.serial else 2 * REMIND_PAUSE_S

    def _should_announce(self, state: PeerState, log_id: bytes, head: Position) -> bool:
        """Return False if the peer is known to have this head, or a later entry of an unforked log."""
        known = state.has.get(log_id)
        if known is None or known == head:
            return known is None
        return head.seq >= known.seq or len(self._frontier.logs[log_id].branches) > 1

    def _announce(
        self, link_id: int, state: PeerState, pending: Mapping[bytes, Position]
    ) -> Iterator[tuple[int, Announce]]:
        heads = [(log_id, head) for log_id, head in pending.items() if self._should_announce(state, log_id, head)]
        state.announced.update(log_id for log_id, _ in heads)
        for announce in self.build_announcements(heads):
            yield link_id, announce

    def build_announcements(self, heads: list[tuple[bytes, Position]]) -> Iterator[Announce]:
        """Pack heads into messages in priority order. All heads of a message share one hop count."""
        heads.sort(key=lambda item: (priority_of(self._frontier, self._frontier.logs[item[0]]), self._hops(item[0])))
        for hops, group in groupby(heads, key=lambda item: self._hops(item[0])):
            for part in batched(group, ANNOUNCE_LOGS_PER_FRAME_MAX):
                yield Announce(part, hops)
