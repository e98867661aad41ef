"""The order in which the entries that a destination lacks should travel. No I/O.

Every range of a log belongs to a :class:`Tier`. Within a tier, each author has a queue of ranges:

* Unsettled money goes oldest first, because the ledger acknowledges a log from its beginning.
* So do logs to which the policy gives an `order`.
* Everything else goes newest first: recent taps expose clones, and recent acknowledgements supersede older ones. The
  destination stores such a range as a detached segment, which later visits extend backwards until the gap closes.
* A node keeps only a few branches of a log. Once the destination has `DETACHED_MAX` detached segments, its gaps are
  filled forwards, which needs no new branch.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

from mesh.courier.snapshot import LogSnapshot, Snapshot, Tier
from mesh.courier.summaries import Destination
from mesh.limits import BRANCHES_PER_LOG_MAX
from mesh.replication.frontier import Segment

CELL_ENTRIES: Final = 128
"""No range crosses a multiple of this seq, so that different devices cut a log at the same places."""
DETACHED_MAX: Final = BRANCHES_PER_LOG_MAX // 2

Queue: TypeAlias = Iterator[tuple[LogSnapshot, Segment]]


def queues_by_tier(logs: Snapshot, destination: Destination) -> dict[Tier, list[Queue]]:
    """Return the queues of the ranges that the destination lacks, one per tier and author. They are lazy."""
    grouped: dict[Tier, dict[int, list[LogSnapshot]]] = {tier: {} for tier in Tier}
    for log_id, gaps in destination.missing.items():
        log = logs[log_id]
        tiers = [tier := Tier.SUSPECT if log.is_suspect else log.tier]
        if tier is Tier.TAPS and any(gap.last_seq > log.settled_seq for gap in gaps):
            tiers.append(Tier.UNSETTLED)
        if log.urgent_seqs:
            tiers.append(Tier.URGENT)
        for tier in tiers:
            grouped[tier].setdefault(log.author, []).append(log)
    return {tier: [_queue(tier, own, destination) for own in authors.values()] for tier, authors in grouped.items()}


def _queue(tier: Tier, logs: list[LogSnapshot], destination: Destination) -> Queue:
    sign = 1 if tier is Tier.UNSETTLED else -1
    for log in sorted(logs, key=lambda log: log.order or (sign * log.state.genesis.time_ms,)):
        gaps, room = destination.missing[log.state.log_id], DETACHED_MAX - destination.detached[log.state.log_id]
        for segment in _ordered_ranges(tier, log, sorted(gaps, key=lambda gap: -gap.last_seq), room):
            yield log, segment


def _ordered_ranges(tier: Tier, log: LogSnapshot, gaps: list[Segment], room: int) -> Iterator[Segment]:
    """Order a log's ranges. `gaps` is newest first, and the destination has `room` for more detached segments."""
    if log.order:
        return _cells(reversed(gaps))
    if tier is Tier.URGENT:
        return _cells(_urgent_ranges(log, gaps, room))
    if tier is Tier.UNSETTLED:
        return _cells(Segment(gap.branch, max(gap.first_seq, log.settled_seq + 1), gap.last_seq) for gap in gaps[::-1])
    if tier is Tier.TAPS:
        gaps = [Segment(gap.branch, gap.first_seq, min(gap.last_seq, log.settled_seq)) for gap in gaps]
    return _cells(gaps, backwards=room > 0)


def _urgent_ranges(log: LogSnapshot, gaps: list[Segment], room: int) -> Iterator[Segment]:
    """Yield ranges that have urgent entries, newest first. Nearby entries share a range, to save detached segments."""
    seqs = sorted(log.urgent_seqs)
    for gap in gaps:
        ranges = [[gap.first_seq, gap.first_seq - 1]]
        for seq in (seq for seq in seqs if gap.first_seq <= seq <= gap.last_seq):
            if seq - ranges[-1][1] <= CELL_ENTRIES:
                ranges[-1][1] = seq
            else:
                ranges.append([seq, seq])
        for first, last in reversed(ranges):
            if first == gap.first_seq or (room := room - 1) >= 0:
                yield Segment(gap.branch, first, last)


def _cells(segments: Iterable[Segment], *, backwards: bool = False) -> Iterator[Segment]:
    """Split each segment at the multiples of `CELL_ENTRIES`. Empty segments are skipped."""
    for segment in segments:
        if segment.first_seq <= segment.last_seq:
            starts = range(segment.first_seq - segment.first_seq % CELL_ENTRIES, segment.last_seq + 1, CELL_ENTRIES)
            for start in reversed(starts) if backwards else starts:
                last_seq = min(start + CELL_ENTRIES - 1, segment.last_seq)
                yield Segment(segment.branch, max(start, segment.first_seq), last_seq)
