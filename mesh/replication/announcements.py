"""When neighbours hear of new heads that they are not sent: at once, or as a reminder a little later. Pure.

Whoever may have nobody else to hear it from is told after `ANNOUNCE_PAUSE_S`. A neighbour that has some of a log, and
is not fed it here, is fed it by somebody else: it is only reminded, after `REMIND_PAUSE_S`, of what it has not told us
of by then. So what a lost link or a silent neighbour kept from it is found within a second.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from itertools import groupby
from typing import Final

from mesh.core.entry import Position
from mesh.limits import ANNOUNCE_LOGS_PER_FRAME_MAX
from mesh.replication.frontier import Frontier, LogState
from mesh.replication.messages import Announce
from mesh.replication.peer import PeerState

ANNOUNCE_PAUSE_S: Final = 0.01
"""News is collected this long, so that many entries of one log cost one announcement."""
REMIND_PAUSE_S: Final = 0.4
"""A head waits for one to two pauses: longer than a stalled packet takes, so that few entries come twice. Of two ends
that might remind each other the one with the larger serial number pauses twice as long, so that mostly one does."""
QUARANTINE_LANE: Final = 3
"""Behind control, money and telemetry."""


class Announcer:
    """The new heads of one node; `own` are its own logs, `serial` is its device's number, and `hops` tells how far
    it is from the author of a log."""

    def __init__(self, frontier: Frontier, own: set[bytes], serial: int, hops: Callable[[bytes], int]) -> None:
        self._frontier = frontier
        self._hops = hops
        self._own = own
        self._serial = serial
        self.due_at = math.inf
        """When :meth:`take_due` has something to tell; infinite where nothing waits."""
        self._announce_at = math.inf
        self._remind_at = math.inf
        """When the first neighbour is to be reminded of something."""

    def schedule(
        self,
        heads: Mapping[bytes, Position],
        neighbours: Mapping[int, PeerState],
        now: float,
        at_once: AbstractSet[bytes] = frozenset(),
    ) -> None:
        """Note for each neighbour what of these new heads it should hear of, and when; of some logs `at_once`."""
        for neighbour in neighbours.values():
            if neighbour.live:
                for log_id, head in heads.items():
                    if self._should_announce(neighbour, log_id, head):
                        self._enqueue(neighbour, log_id, head, now, is_urgent=log_id in at_once)
        self.due_at = min(self._announce_at, self._remind_at)

    def take_due(self, neighbours: Mapping[int, PeerState], now: float) -> Iterator[tuple[int, Announce]]:
        """What is to be announced now, by link."""
        if now >= self._announce_at:
            self._announce_at = math.inf
            for number, neighbour in neighbours.items():
                if neighbour.announcements:
                    news, neighbour.announcements = neighbour.announcements, {}
                    yield from self._announce(number, neighbour, news)
        if now >= self._remind_at:
            for number, neighbour in neighbours.items():
                if now >= neighbour.remind_at:
                    yield from self._announce(number, neighbour, self._take_reminders(neighbour, now))
            self._remind_at = min((neighbour.remind_at for neighbour in neighbours.values()), default=math.inf)
        self.due_at = min(self._announce_at, self._remind_at)

    def _take_reminders(self, neighbour: PeerState, now: float) -> dict[bytes, Position]:
        """Those that have waited for a whole pause; what has come since waits for the next."""
        due, neighbour.due_reminders, neighbour.reminders = neighbour.due_reminders, neighbour.reminders, {}
        is_waiting = bool(neighbour.due_reminders)
        neighbour.remind_at = now + self._remind_pause_s(neighbour) if is_waiting else math.inf
        return due

    def lane_of(self, log: LogState) -> int:
        """The order in which logs are served and told of, the lowest first."""
        return QUARANTINE_LANE if log.log_id in self._frontier.quarantined else int(log.genesis.lane)

    def _enqueue(self, neighbour: PeerState, log_id: bytes, head: Position, now: float, *, is_urgent: bool) -> None:
        is_fed_elsewhere = log_id in neighbour.has and log_id not in neighbour.eager and log_id not in self._own
        if is_fed_elsewhere and not is_urgent and len(self._frontier.logs[log_id].branches) == 1:
            if neighbour.remind_at == math.inf:
                neighbour.remind_at = now + self._remind_pause_s(neighbour)
                self._remind_at = min(self._remind_at, neighbour.remind_at)
            neighbour.reminders[log_id] = head
        else:
            neighbour.announcements[log_id] = head
            self._announce_at = min(self._announce_at, now + ANNOUNCE_PAUSE_S)

    def _remind_pause_s(self, neighbour: PeerState) -> float:
        return REMIND_PAUSE_S if self._serial < neighbour.peer.serial else 2 * REMIND_PAUSE_S

    def _should_announce(self, neighbour: PeerState, log_id: bytes, head: Position) -> bool:
        """Whether a peer should hear of a head: not of one that it has, nor of one it is just bringing us past."""
        known = neighbour.has.get(log_id)
        if known is None or known == head:
            return known is None
        return head.seq >= known.seq or len(self._frontier.logs[log_id].branches) > 1

    def _announce(
        self, number: int, neighbour: PeerState, news: Mapping[bytes, Position]
    ) -> Iterator[tuple[int, Announce]]:
        heads = [(log_id, head) for log_id, head in news.items() if self._should_announce(neighbour, log_id, head)]
        for announce in self.build_announcements(heads):
            yield number, announce

    def build_announcements(self, heads: list[tuple[bytes, Position]]) -> Iterator[Announce]:
        """Heads in frames, in the order of lanes, each frame with those of one distance."""
        heads.sort(key=lambda each: (self.lane_of(self._frontier.logs[each[0]]), self._hops(each[0])))
        for hops, group in groupby(heads, key=lambda each: self._hops(each[0])):
            some = tuple(group)
            for at in range(0, len(some), ANNOUNCE_LOGS_PER_FRAME_MAX):
                yield Announce(some[at : at + ANNOUNCE_LOGS_PER_FRAME_MAX], hops)
