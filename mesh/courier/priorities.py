"""The order in which the entries that a destination lacks should travel. No I/O.

A range of a log travels in the first :class:`Tier` that has it. Within a tier, each author has a queue of ranges:

* Every register's newest entries go before any register's history, even if no ledger has settled anything.
* Other unsettled money is queued from both ends. The ledger acknowledges a log only from its beginning, but a zone that
  has no ledger needs the end to expose clones. :mod:`mesh.courier.load` divides the room between the two.
* Logs to which the policy gives an `order` go oldest first.
* Everything else goes newest first: recent taps expose clones, and recent acknowledgements supersede older ones. The
  destination stores such a range as a detached segment, which later visits extend backwards until the gap closes.
* A node keeps only a few branches of a log. Once the destination has `DETACHED_MAX` detached segments, its gaps are
  filled forwards, which needs no new branch.
"""

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator
from typing import Final

from mesh.core.lineage import log_order
from mesh.courier.snapshot import LogSnapshot, Snapshot, Tier
from mesh.courier.summaries import Destination
from mesh.limits import BRANCHES_PER_LOG_MAX
from mesh.replication.frontier import Segment

CELL_ENTRIES: Final = 128
"""No range crosses a multiple of this seq, so that different devices cut a log at the same places."""
STANDINGS_CELL_ENTRIES: Final = 16
"""A standing update can have kilobytes, and a check cannot overtake a chunk that is on its way."""
RECENT_CELL_ENTRIES: Final = 32
"""Among 200 registers, `CELL_ENTRIES` are an hour of each one's sales, which is too coarse to pick the last hour."""
NEWEST_ENTRIES: Final = 8
"""At least this many of a register's entries are its newest: four sales. They begin at a multiple of this seq."""
DETACHED_MAX: Final = BRANCHES_PER_LOG_MAX // 2
_CHECK_DISTANCE_MAX: Final = 32
"""A check takes along at most this many preceding entries of its log. A longer history follows in its own tier."""

type Queue = Iterator[tuple[LogSnapshot, Segment]]


def queues_by_tier(logs: Snapshot, destination: Destination) -> dict[Tier, list[Queue]]:
    """Return the queues of the ranges that the destination lacks, one per tier and author. They are lazy."""
    return _Needs(logs, destination).queues()


class _Needs:
    """What one destination lacks, by tier."""

    def __init__(self, logs: Snapshot, destination: Destination) -> None:
        self._logs, self._destination = logs, destination
        self._check_seqs = _awaited_checks(logs, destination)
        self._later_entries = _count_later_entries(logs, {logs[log_id].author for log_id in destination.missing})

    def queues(self) -> dict[Tier, list[Queue]]:
        grouped: dict[Tier, dict[int, list[LogSnapshot]]] = {tier: {} for tier in Tier}
        for log_id in self._destination.missing:
            log = self._logs[log_id]
            for tier in self._tiers_of(log):
                grouped[tier].setdefault(log.author, []).append(log)
        authors = {tier: list(by_author.values()) for tier, by_author in grouped.items()}
        # A round may end after a few queues. These orders make the next round continue with the others.
        authors[Tier.NEWEST_TAPS].sort(key=lambda own: -max(map(self._newest_gap_length, own)))
        authors[Tier.TAPS].sort(key=lambda own: min(map(self._newest_gap_depth, own)))
        return {tier: [self._queue(tier, own) for own in authors[tier]] for tier in Tier}

    def _tiers_of(self, log: LogSnapshot) -> Iterator[Tier]:
        if log.urgent_seqs:
            yield Tier.URGENT
        if log.is_suspect:
            yield Tier.SUSPECT
            return
        yield log.tier
        if log.state.log_id in self._check_seqs:
            yield Tier.CHECKS
        if log.tier is Tier.STANDINGS:
            yield Tier.OLDER_STANDINGS
        if log.tier is Tier.TAPS:
            last_seq = self._gaps(log)[0].last_seq
            if last_seq >= self._first_newest_seq(log):
                yield Tier.NEWEST_TAPS
            if last_seq > log.settled_seq:
                yield from (Tier.UNSETTLED, Tier.RECENT)

    def _gaps(self, log: LogSnapshot) -> list[Segment]:
        """Return the log's gaps, newest first."""
        return sorted(self._destination.missing[log.state.log_id], key=lambda gap: -gap.last_seq)

    def _newest_gap_length(self, log: LogSnapshot) -> int:
        gap = self._gaps(log)[0]
        return gap.last_seq + 1 - gap.first_seq

    def _newest_gap_depth(self, log: LogSnapshot) -> int:
        """Count the entries that the author wrote after the newest one that is missing of this money log."""
        return self._later_entries[log.state.log_id] + _last_seq(log) - self._gaps(log)[0].last_seq

    def _first_newest_seq(self, log: LogSnapshot) -> int:
        """Return where the author's newest entries begin in a money log. If it has none, that is beyond its end."""
        wanted = NEWEST_ENTRIES - self._later_entries[log.state.log_id]
        if wanted <= 0 or _last_seq(log) == 0:
            return _last_seq(log) + 1
        first_seq = max(0, _last_seq(log) + 1 - wanted)
        return first_seq - first_seq % NEWEST_ENTRIES

    def _queue(self, tier: Tier, logs: list[LogSnapshot]) -> Queue:
        if logs[0].order:
            logs = sorted(logs, key=lambda log: log.order)
        else:
            logs = sorted(logs, key=lambda log: log_order(log.state.genesis), reverse=tier is not Tier.UNSETTLED)
        for log in logs:
            for segment in self._ordered_ranges(tier, log):
                yield log, segment

    def _ordered_ranges(self, tier: Tier, log: LogSnapshot) -> Iterator[Segment]:
        gaps = self._gaps(log)
        room = DETACHED_MAX - self._destination.detached[log.state.log_id]
        if log.order:
            return _cells(reversed(gaps))
        match tier:
            case Tier.URGENT:
                return _cells(_ranges_with(log.urgent_seqs, gaps, room, CELL_ENTRIES))
            case Tier.CHECKS:
                return _cells(_ranges_with(self._check_seqs[log.state.log_id], gaps, room, _CHECK_DISTANCE_MAX))
            case Tier.STANDINGS | Tier.OLDER_STANDINGS:
                return _cells(gaps, backwards=room > 0, size=STANDINGS_CELL_ENTRIES)
            case Tier.NEWEST_TAPS if room > 0:
                return _cells(_from_seq(gaps, self._first_newest_seq(log)))
            case Tier.NEWEST_TAPS:
                return _cells(gaps[:1])
            case Tier.UNSETTLED:
                return _cells(_from_seq(reversed(gaps), log.settled_seq + 1))
            case Tier.RECENT:
                return _cells(_from_seq(gaps, log.settled_seq + 1), backwards=room > 0, size=RECENT_CELL_ENTRIES)
            case Tier.TAPS:
                settled = (Segment(gap.branch, gap.first_seq, min(gap.last_seq, log.settled_seq)) for gap in gaps)
                return _cells(settled, backwards=room > 0)
            case _:
                return _cells(gaps, backwards=room > 0)


def _awaited_checks(logs: Snapshot, destination: Destination) -> dict[bytes, set[int]]:
    """Return the seqs, by log id, of the unanswered requests, and of the responses whose requests the destination has.

    Nobody waits for another response there, because a check is requested in the zone of the guest.
    """
    seqs: defaultdict[bytes, set[int]] = defaultdict(set)
    for log_id, log in logs.items():
        if log.check is None or log.is_suspect:
            continue
        request_seq = log.check.request_seq
        if log.check.response is None:
            seqs[log_id].add(request_seq)
        elif not any(gap.first_seq <= request_seq <= gap.last_seq for gap in destination.missing.get(log_id, ())):
            response_log_id, response_seq = log.check.response
            seqs[response_log_id].add(response_seq)
    return seqs


def _count_later_entries(logs: Snapshot, authors: Container[int]) -> dict[bytes, int]:
    """Return, for each money log of these authors, the number of entries in its author's newer money logs."""
    money = (log for log in logs.values() if log.tier is Tier.TAPS and log.author in authors)
    by_author: Counter[int] = Counter()
    later_entries = {}
    for log in sorted(money, key=lambda log: log_order(log.state.genesis), reverse=True):
        later_entries[log.state.log_id] = by_author[log.author]
        by_author[log.author] += _last_seq(log)
    return later_entries


def _last_seq(log: LogSnapshot) -> int:
    return max((branch.head.seq for branch in log.state.branches.values()), default=0)


def _from_seq(gaps: Iterable[Segment], first_seq: int) -> Iterator[Segment]:
    return (Segment(gap.branch, max(gap.first_seq, first_seq), gap.last_seq) for gap in gaps)


def _ranges_with(wanted: Iterable[int], gaps: list[Segment], room: int, distance_max: int) -> Iterator[Segment]:
    """Yield ranges that have the wanted seqs, newest first. The destination has `room` for more detached segments.

    To save those, entries that are at most `distance_max` apart share a range.
    """
    seqs = sorted(wanted)
    for gap in gaps:
        ranges = [[gap.first_seq, gap.first_seq - 1]]
        for seq in (seq for seq in seqs if gap.first_seq <= seq <= gap.last_seq):
            if seq - ranges[-1][1] <= distance_max:
                ranges[-1][1] = seq
            else:
                ranges.append([seq, seq])
        for first, last in reversed(ranges):
            if first == gap.first_seq or (room := room - 1) >= 0:
                yield Segment(gap.branch, first, last)


def _cells(segments: Iterable[Segment], *, backwards: bool = False, size: int = CELL_ENTRIES) -> Iterator[Segment]:
    """Split each segment at the multiples of `size`. Empty segments are skipped."""
    for segment in segments:
        if segment.first_seq <= segment.last_seq:
            starts = range(segment.first_seq - segment.first_seq % size, segment.last_seq + 1, size)
            for start in reversed(starts) if backwards else starts:
                last_seq = min(start + size - 1, segment.last_seq)
                yield Segment(segment.branch, max(start, segment.first_seq), last_seq)
