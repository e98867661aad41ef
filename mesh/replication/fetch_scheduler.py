"""Schedules requests (`Want` messages) for missing entries, with one request in flight per log.

A peer that advertises a position makes an *offer*. Each link works through its logs in the order in which the peer
advertised them (:mod:`.priority`), and a log's offers are tried in arrival order. If the link delivers nothing for
`WANT_RETRY_S`, its offer is dropped and the next one is tried.

A link's window is limited in requests, which bounds the peer's response queue, and in entries, so that several links
together still follow the advertised order.
"""

import math
from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.entry import Position
from mesh.limits import BRANCHES_PER_LOG_MAX, LINK_SILENCE_S_MAX, WANT_RETRY_S

WANTS_IN_FLIGHT_PER_LINK: Final = 256
WANTS_LOW_WATER: Final = WANTS_IN_FLIGHT_PER_LINK * 3 // 4
"""A full link is refilled at this level. Refilling after every response would scan its queue each time."""
WINDOW_ENTRIES: Final = 8192
"""A link with this many entries outstanding gets no further request in order. About 3 MB."""
SLOW_WANT_RETRY_S: Final = 120.0
"""Request timeout on a slow link, if no other peer offers the log."""

LinkId = int


class Urgency(IntEnum):
    """When an offer is requested."""

    AT_ONCE = 0
    """Even if the link's window is full."""
    IN_ORDER = 1
    LAST = 2
    """Once the link has delivered everything else. It then takes no room in the window."""


@dataclass(slots=True)
class _PendingLog:
    """The offers for an incomplete log, and the request in flight."""

    offers: OrderedDict[tuple[LinkId, Position], bool] = field(default_factory=OrderedDict)
    """In arrival order. The value is True if a detached segment satisfies the offer."""
    urgency: dict[LinkId, Urgency] = field(default_factory=dict)
    """The queue that lists this log, for each link with an offer."""
    requested: tuple[LinkId, Position] | None = None
    requested_at: float = 0.0


@dataclass(slots=True)
class _Link:
    queues: tuple[OrderedDict[bytes, None], ...] = field(default_factory=lambda: tuple(OrderedDict() for _ in Urgency))
    """The offered logs, by urgency. A log keeps its place while it is requested, in case that fails."""
    in_flight: dict[bytes, int] = field(default_factory=dict)
    """The requested logs, each with the entries that it occupies in the window."""
    window_entries: int = 0
    last_batch_at: float = 0.0
    slow_until: float = -math.inf

    def has_room(self, urgency: Urgency) -> bool:
        if urgency is Urgency.AT_ONCE:
            return len(self.in_flight) < 2 * WANTS_IN_FLIGHT_PER_LINK
        entries_max = WINDOW_ENTRIES if urgency is Urgency.IN_ORDER else 1
        return len(self.in_flight) < WANTS_IN_FLIGHT_PER_LINK and self.window_entries < entries_max

    def needs_refill(self) -> bool:
        return len(self.in_flight) <= WANTS_LOW_WATER and self.window_entries <= WINDOW_ENTRIES * 3 // 4

    def occupy(self, log_id: bytes, entries: int) -> None:
        self.window_entries += entries - self.in_flight.get(log_id, 0)
        self.in_flight[log_id] = entries


@dataclass(frozen=True, slots=True)
class Fetch:
    """An instruction to request `log_id` up to `target` on `link`."""

    link: LinkId
    log_id: bytes
    target: Position


class FetchScheduler:
    """The pending fetches of one node. Its arguments work like `Frontier.holds` and `Frontier.missing_entries`."""

    def __init__(
        self, holds: Callable[[bytes, Position, bool], bool], missing_entries: Callable[[bytes, int], int]
    ) -> None:
        self._holds = holds
        self._missing_entries = missing_entries
        self._logs: dict[bytes, _PendingLog] = {}
        self._links: dict[LinkId, _Link] = {}
        self.may_fetch = False
        """True if :meth:`take_due` may yield anything. Checked on every event."""

    def offer(
        self,
        link: LinkId,
        log_id: bytes,
        target: Position,
        *,
        allow_detached: bool = False,
        urgency: Urgency = Urgency.IN_ORDER,
    ) -> None:
        """Record that a peer has `target`. With `allow_detached`, it may lack the start of the log."""
        if self._holds(log_id, target, allow_detached):
            return
        pending = self._logs.get(log_id) or self._logs.setdefault(log_id, _PendingLog())
        self._make_room(pending, link)
        pending.offers[link, target] = allow_detached
        queues, queued = self._link(link).queues, pending.urgency.get(link)
        if queued is None or urgency < queued:
            if queued is not None:
                del queues[queued][log_id]
            queues[urgency][log_id], pending.urgency[link] = None, urgency
        self.may_fetch |= pending.requested is None

    def _link(self, link: LinkId) -> _Link:
        return self._links.get(link) or self._links.setdefault(link, _Link())

    @staticmethod
    def _make_room(pending: _PendingLog, link: LinkId) -> None:
        """Limit a peer's offers for one log to the maximum number of branches, dropping the oldest."""
        link_offers = [offer for offer in pending.offers if offer[0] == link and offer != pending.requested]
        # Leave room for the new offer and the one in flight.
        while len(link_offers) > BRANCHES_PER_LOG_MAX - 2:
            del pending.offers[link_offers.pop(0)]

    def on_batch(self, link: LinkId, log_id: bytes, now: float, admitted: EntryBatch | None = None) -> None:
        """Complete the log's request if its target is now stored, or is one of the `admitted` entries.

        Responses are sequential, so any batch also restarts the timeout of every other request on the link.
        """
        self._link(link).last_batch_at = now
        pending = self._logs.get(log_id)
        if pending is None:
            return
        if admitted is not None:
            self._drop_delivered(pending, admitted)
        self._drop_satisfied(log_id, pending)
        if pending.requested is not None and (state := self._links[pending.requested[0]]).in_flight[log_id]:
            state.occupy(log_id, self._missing_entries(log_id, pending.requested[1].seq))
            self.may_fetch |= state.needs_refill()

    def _drop_delivered(self, pending: _PendingLog, batch: EntryBatch) -> None:
        """Drop the offers inside a batch. A growing log is served beyond the target, where `holds` cannot see it."""
        first_seq, last_seq = batch.first_seq, batch.last_seq
        is_attached = not self._missing_entries(batch.log_id, first_seq - 1)
        for (link, target), allow_detached in list(pending.offers.items()):
            is_inside = first_seq <= target.seq < last_seq and batch.ids[target.seq - first_seq] == target.id
            if is_inside and (is_attached or allow_detached):
                del pending.offers[link, target]

    def link_slow(self, link: LinkId, now: float) -> None:
        """Extend the link's timeouts: repeating a want there would only queue the same response twice."""
        self._link(link).slow_until = now + LINK_SILENCE_S_MAX

    def on_missing(self, link: LinkId, log_id: bytes, target: Position) -> None:
        """Drop an offer that the peer could not serve."""
        pending = self._logs.get(log_id)
        if pending is not None:
            pending.offers.pop((link, target), None)
            self._drop_satisfied(log_id, pending)

    def link_down(self, link: LinkId) -> None:
        for log_id in [log_id for queue in self._link(link).queues for log_id in queue]:
            pending = self._logs[log_id]
            for offer in [offer for offer in pending.offers if offer[0] == link]:
                del pending.offers[offer]
            self._drop_satisfied(log_id, pending)
        del self._links[link]

    def expire(self, now: float) -> float:
        """Drop the offers whose requests timed out. Return the earliest time at which another can expire."""
        earliest = math.inf
        for link, state in self._links.items():
            for log_id in list(state.in_flight):
                pending = self._logs[log_id]
                assert pending.requested is not None
                expires_at = self._expires_at(pending, link)
                if now < expires_at:
                    earliest = min(earliest, expires_at)
                else:
                    del pending.offers[pending.requested]
                    self._drop_satisfied(log_id, pending)
        return earliest

    def take_due(self, now: float) -> Iterator[Fetch]:
        """Yield the requests to send now, and mark them as in flight."""
        if not self.may_fetch:
            return
        self.may_fetch = False
        for urgency in Urgency:
            for state in self._links.values():
                for log_id in state.queues[urgency]:
                    if not state.has_room(urgency):
                        break
                    if self._logs[log_id].requested is None:
                        yield self._request(log_id, urgency, now)

    def _request(self, log_id: bytes, urgency: Urgency, now: float) -> Fetch:
        """Take up the log's first offer on a link that has room. The caller knows that there is one."""
        pending = self._logs[log_id]
        link, target = next(offer for offer in pending.offers if self._links[offer[0]].has_room(urgency))
        pending.requested, pending.requested_at = (link, target), now
        entries = self._missing_entries(log_id, target.seq) if urgency is Urgency.IN_ORDER else 0
        self._links[link].occupy(log_id, entries)
        return Fetch(link, log_id, target)

    def offers(self) -> Iterator[tuple[bytes, LinkId, Position]]:
        """Yield the outstanding (log id, link, target) offers. Within a log, the one in flight comes first."""
        for log_id, pending in self._logs.items():
            if pending.requested is not None:
                yield log_id, *pending.requested
            for offer in pending.offers:
                if offer != pending.requested:
                    yield log_id, *offer

    def pending_logs(self) -> int:
        return len(self._logs)

    def _expires_at(self, pending: _PendingLog, link: LinkId) -> float:
        state = self._links[link]
        since = max(pending.requested_at, state.last_batch_at)
        if len(pending.urgency) == 1:
            return max(since + WANT_RETRY_S, min(state.slow_until, since + SLOW_WANT_RETRY_S))
        return since + WANT_RETRY_S

    def _drop_satisfied(self, log_id: bytes, pending: _PendingLog) -> None:
        """Drop the offers that are stored, and release whatever belonged to an offer that is gone."""
        for offer in [
            offer for offer, allow_detached in pending.offers.items() if self._holds(log_id, offer[1], allow_detached)
        ]:
            del pending.offers[offer]
        if pending.requested is not None and pending.requested not in pending.offers:
            state = self._links[pending.requested[0]]
            state.window_entries -= state.in_flight.pop(log_id)
            pending.requested = None
            # Retry this log if it has offers left. Other logs wait for the low-water mark.
            self.may_fetch |= bool(pending.offers) or state.needs_refill()
        for link in pending.urgency.keys() - {link for link, _ in pending.offers}:
            del self._links[link].queues[pending.urgency.pop(link)][log_id]
        if not pending.offers:
            del self._logs[log_id]
