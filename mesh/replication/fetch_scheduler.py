"""Schedules requests (`Want` messages) for missing entries, with one request in flight per log.

A peer that advertises a position makes an *offer*. Offers are tried in arrival order. If the link delivers nothing
for `WANT_RETRY_S`, its offer is dropped and the next one is tried. Requests in flight are limited per link, which
bounds the peer's response queue.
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
"""A full link is refilled at this level. Refilling after every response would scan the whole queue each time."""
SLOW_WANT_RETRY_S: Final = 120.0
"""Request timeout on a slow link, if no other peer offers the log."""

LinkId = int


@dataclass(slots=True)
class _PendingLog:
    """The offers for an incomplete log, and the request in flight."""

    offers: OrderedDict[tuple[LinkId, Position], bool] = field(default_factory=OrderedDict)
    """In arrival order. The value is True if a detached segment satisfies the offer."""
    requested: tuple[LinkId, Position] | None = None
    requested_at: float = 0.0


@dataclass(frozen=True, slots=True)
class Fetch:
    """An instruction to request `log_id` up to `target` on `link`."""

    link: LinkId
    log_id: bytes
    target: Position


class FetchScheduler:
    """The pending fetches of one node. `holds` tests whether a position is stored, like `Frontier.holds`."""

    def __init__(self, holds: Callable[[bytes, Position, bool], bool]) -> None:
        self._holds = holds
        self._logs: dict[bytes, _PendingLog] = {}
        self._queued: dict[bytes, None] = {}
        """Ordered set of pending logs without a request in flight."""
        self._in_flight: dict[LinkId, int] = {}
        self._last_batch_at: dict[LinkId, float] = {}
        self._slow_until: dict[LinkId, float] = {}
        self.may_fetch = False
        """True if :meth:`take_due` may yield anything. Checked on every event."""

    def offer(self, link: LinkId, log_id: bytes, target: Position, *, allow_detached: bool = False) -> None:
        """Record that a peer has `target`. With `allow_detached`, it may lack the start of the log."""
        if not self._holds(log_id, target, allow_detached):
            pending = self._logs.setdefault(log_id, _PendingLog())
            self._make_room(pending, link)
            pending.offers[link, target] = allow_detached
            if pending.requested is None:
                self._queued[log_id] = None
                self.may_fetch = True

    @staticmethod
    def _make_room(pending: _PendingLog, link: LinkId) -> None:
        """Limit a peer's offers for one log to the maximum number of branches, dropping the oldest."""
        link_offers = [offer for offer in pending.offers if offer[0] == link and offer != pending.requested]
        # Leave room for the new offer and the one in flight.
        while len(link_offers) > BRANCHES_PER_LOG_MAX - 2:
            del pending.offers[link_offers.pop(0)]

    def on_batch(self, link: LinkId, log_id: bytes, now: float) -> None:
        """Complete the log's request if its target is now stored.

        Responses are sequential, so any batch also restarts the timeout of every other request on the link.
        """
        self._last_batch_at[link] = now
        pending = self._logs.get(log_id)
        if pending is not None:
            self._drop_satisfied(log_id, pending)

    def link_slow(self, link: LinkId, now: float) -> None:
        """Extend the link's timeouts: repeating a want there would only queue the same response twice."""
        self._slow_until[link] = now + LINK_SILENCE_S_MAX

    def on_missing(self, link: LinkId, log_id: bytes, target: Position) -> None:
        """Drop an offer that the peer could not serve."""
        pending = self._logs.get(log_id)
        if pending is not None:
            pending.offers.pop((link, target), None)
            if pending.requested == (link, target):
                self._release(log_id, pending)
            self._drop_satisfied(log_id, pending)

    def link_down(self, link: LinkId) -> None:
        for log_id, pending in list(self._logs.items()):
            for offer in [offer for offer in pending.offers if offer[0] == link]:
                del pending.offers[offer]
            if pending.requested is not None and pending.requested[0] == link:
                self._release(log_id, pending)
            self._drop_satisfied(log_id, pending)
        self._in_flight.pop(link, None)
        self._last_batch_at.pop(link, None)
        self._slow_until.pop(link, None)

    def expire(self, now: float) -> float:
        """Drop the offers whose requests timed out. Return the earliest time at which another can expire."""
        earliest = math.inf
        for log_id, pending in list(self._logs.items()):
            if pending.requested is None:
                continue
            expires_at = self._expires_at(pending, pending.requested[0])
            if now < expires_at:
                earliest = min(earliest, expires_at)
                continue
            pending.offers.pop(pending.requested, None)
            self._release(log_id, pending)
            self._drop_satisfied(log_id, pending)
        return earliest

    def take_due(self, now: float) -> Iterator[Fetch]:
        """Yield the requests to send now, and mark them as in flight."""
        if not self.may_fetch:
            return
        self.may_fetch = False
        for log_id in list(self._queued):
            pending = self._logs[log_id]
            for link, target in pending.offers:
                if self._in_flight.get(link, 0) < WANTS_IN_FLIGHT_PER_LINK:
                    pending.requested, pending.requested_at = (link, target), now
                    del self._queued[log_id]
                    self._in_flight[link] = self._in_flight.get(link, 0) + 1
                    yield Fetch(link, log_id, target)
                    break

    def offers(self) -> Iterator[tuple[bytes, LinkId, Position]]:
        """Yield the outstanding (log id, link, target) offers. Within a log, the one in flight comes first."""
        for log_id, pending in self._logs.items():
            for link, target in sorted(pending.offers, key=lambda offer: offer != pending.requested):
                yield log_id, link, target

    def pending_logs(self) -> int:
        return len(self._logs)

    def _expires_at(self, pending: _PendingLog, link: LinkId) -> float:
        since = max(pending.requested_at, self._last_batch_at.get(link, 0.0))
        if link in self._slow_until and all(other == link for other, _ in pending.offers):
            return max(since + WANT_RETRY_S, min(self._slow_until[link], since + SLOW_WANT_RETRY_S))
        return since + WANT_RETRY_S

    def _drop_satisfied(self, log_id: bytes, pending: _PendingLog) -> None:
        for offer in [
            offer for offer, allow_detached in pending.offers.items() if self._holds(log_id, offer[1], allow_detached)
        ]:
            del pending.offers[offer]
        if pending.requested is not None and pending.requested not in pending.offers:
            self._release(log_id, pending)
        if not pending.offers:
            self._logs.pop(log_id, None)
            self._queued.pop(log_id, None)

    def _release(self, log_id: bytes, pending: _PendingLog) -> None:
        if pending.requested is not None:
            link = pending.requested[0]
            self._in_flight[link] = max(0, self._in_flight.get(link, 0) - 1)
            pending.requested = None
            self._queued[log_id] = None
            # Retry this log if it has offers left. Other logs wait for the low-water mark.
            self.may_fetch |= bool(pending.offers) or self._in_flight[link] <= WANTS_LOW_WATER
