"""Who is asked for what: each missing piece of a log is wanted from one neighbour at a time.

A neighbour wants an announced entry from its first announcer. If nothing of it arrives within `WANT_RETRY_S` the want
moves to the next one that announced it; an announcer that did not serve loses its place. At most
`WANTS_IN_FLIGHT_PER_LINK` wants are open on a link, the rest wait in order, so that no answer queue grows without end.
"""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Final

from mesh.core.entry import Position
from mesh.limits import BRANCHES_PER_LOG_MAX, LINK_SILENCE_S_MAX, WANT_RETRY_S

WANTS_IN_FLIGHT_PER_LINK: Final = 256
WANTS_LOW_WATER: Final = WANTS_IN_FLIGHT_PER_LINK * 3 // 4
"""A full link is asked for more once so few wants are left: not after each, which would look through all that wait."""
SLOW_WANT_RETRY_S: Final = 120.0
"""The timeout of a want on a slow link, if no other neighbour offers the log."""

LinkId = int


@dataclass(slots=True)
class _PendingLog:
    """One log with something missing: where it is being asked for, and who else has it."""

    offers: OrderedDict[tuple[LinkId, Position], bool] = field(default_factory=OrderedDict)
    """Who has what, in order; whether it is enough to hold the position on an island."""
    requested: tuple[LinkId, Position] | None = None
    requested_at: float = 0.0


@dataclass(frozen=True, slots=True)
class Fetch:
    """Send a want for `target` of `log_id` on `link` now."""

    link: LinkId
    log_id: bytes
    target: Position


class FetchScheduler:
    """The open wants of one node. `holds` tells whether a position is held already (see `Frontier.holds`)."""

    def __init__(self, holds: Callable[[bytes, Position, bool], bool]) -> None:
        self._holds = holds
        self._logs: dict[bytes, _PendingLog] = {}
        self._queued: dict[bytes, None] = {}
        """Those that are asked for nowhere now."""
        self._in_flight: dict[LinkId, int] = {}
        self._last_batch_at: dict[LinkId, float] = {}
        self._slow_until: dict[LinkId, float] = {}
        self.may_fetch = False
        """Whether :meth:`take_due` may have something to say: asked at every event."""

    def offer(self, link: LinkId, log_id: bytes, target: Position, *, piece: bool = False) -> None:
        """A neighbour says that it has this position; as a `piece`, without what is before it."""
        if not self._holds(log_id, target, piece):
            wanted = self._logs.setdefault(log_id, _PendingLog())
            self._make_room(wanted, link)
            wanted.offers[link, target] = piece
            if wanted.requested is None:
                self._queued[log_id] = None
                self.may_fetch = True

    @staticmethod
    def _make_room(wanted: _PendingLog, link: LinkId) -> None:
        """A neighbour can have no more branches of a log than anybody keeps: what it said first is overtaken by now."""
        of_link = [offer for offer in wanted.offers if offer[0] == link and offer != wanted.requested]
        # Room for this one, beside the one that is being asked for.
        while len(of_link) > BRANCHES_PER_LOG_MAX - 2:
            del wanted.offers[of_link.pop(0)]

    def asked_of(self, link: LinkId, log_id: bytes) -> bool:
        """Whether a run of this log is expected on this link."""
        wanted = self._logs.get(log_id)
        return wanted is not None and wanted.requested is not None and wanted.requested[0] == link

    def on_batch(self, link: LinkId, log_id: bytes, now: float) -> None:
        """Something of the log arrived on the link; its want ends when the target is held.

        Answers come one after the other, so anything that arrives gives every other want on the link more time.
        """
        self._last_batch_at[link] = now
        wanted = self._logs.get(log_id)
        if wanted is not None:
            self._drop_satisfied(log_id, wanted)

    def link_slow(self, link: LinkId, now: float) -> None:
        """Extend the link's timeouts: repeating a want there would only queue the same response twice."""
        self._slow_until[link] = now + LINK_SILENCE_S_MAX

    def on_missing(self, link: LinkId, log_id: bytes, target: Position) -> None:
        """The neighbour cannot serve it after all."""
        wanted = self._logs.get(log_id)
        if wanted is not None:
            wanted.offers.pop((link, target), None)
            if wanted.requested == (link, target):
                self._release(log_id, wanted)
            self._drop_satisfied(log_id, wanted)

    def link_down(self, link: LinkId) -> None:
        """Nothing can come from this neighbour any more."""
        for log_id, wanted in list(self._logs.items()):
            for offer in [offer for offer in wanted.offers if offer[0] == link]:
                del wanted.offers[offer]
            if wanted.requested is not None and wanted.requested[0] == link:
                self._release(log_id, wanted)
            self._drop_satisfied(log_id, wanted)
        self._in_flight.pop(link, None)
        self._last_batch_at.pop(link, None)
        self._slow_until.pop(link, None)

    def expire(self, now: float) -> float:
        """Take back the wants whose time is over; an announcer that did not serve loses its place.

        Returns when the time of the next one is over, at the earliest.
        """
        earliest = math.inf
        for log_id, wanted in list(self._logs.items()):
            if wanted.requested is None:
                continue
            over_at = self._expires_at(wanted, wanted.requested[0])
            if now < over_at:
                earliest = min(earliest, over_at)
                continue
            wanted.offers.pop(wanted.requested, None)
            self._release(log_id, wanted)
            self._drop_satisfied(log_id, wanted)
        return earliest

    def take_due(self, now: float) -> Iterator[Fetch]:
        """The wants to send now."""
        if not self.may_fetch:
            return
        self.may_fetch = False
        for log_id in list(self._queued):
            wanted = self._logs[log_id]
            for link, target in wanted.offers:
                if self._in_flight.get(link, 0) < WANTS_IN_FLIGHT_PER_LINK:
                    wanted.requested, wanted.requested_at = (link, target), now
                    del self._queued[log_id]
                    self._in_flight[link] = self._in_flight.get(link, 0) + 1
                    yield Fetch(link, log_id, target)
                    break

    def offers(self) -> Iterator[tuple[bytes, LinkId, Position]]:
        """What is known to exist and is not held, by who offered it; who is being asked comes first of a log."""
        for log_id, wanted in self._logs.items():
            for link, target in sorted(wanted.offers, key=lambda offer: offer != wanted.requested):
                yield log_id, link, target

    def pending_logs(self) -> int:
        """Logs of which something is known to exist and is not held."""
        return len(self._logs)

    def _expires_at(self, wanted: _PendingLog, link: LinkId) -> float:
        since = max(wanted.requested_at, self._last_batch_at.get(link, 0.0))
        if link in self._slow_until and all(other == link for other, _ in wanted.offers):
            return max(since + WANT_RETRY_S, min(self._slow_until[link], since + SLOW_WANT_RETRY_S))
        return since + WANT_RETRY_S

    def _drop_satisfied(self, log_id: bytes, wanted: _PendingLog) -> None:
        for offer in [offer for offer, piece in wanted.offers.items() if self._holds(log_id, offer[1], piece)]:
            del wanted.offers[offer]
        if wanted.requested is not None and wanted.requested not in wanted.offers:
            self._release(log_id, wanted)
        if not wanted.offers:
            self._logs.pop(log_id, None)
            self._queued.pop(log_id, None)

    def _release(self, log_id: bytes, wanted: _PendingLog) -> None:
        if wanted.requested is not None:
            link = wanted.requested[0]
            self._in_flight[link] = max(0, self._in_flight.get(link, 0) - 1)
            wanted.requested = None
            self._queued[log_id] = None
            # Whatever else waits can be asked for only where there is room.
            self.may_fetch |= bool(wanted.offers) or self._in_flight[link] <= WANTS_LOW_WATER
