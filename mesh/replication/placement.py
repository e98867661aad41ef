"""Classifies an incoming batch against the stored branches of its log. :mod:`.ingest` applies the result."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from mesh.core.chain import EntryBatch
from mesh.core.entry import Position
from mesh.replication.frontier import Branch, LogState, Segment


@dataclass(frozen=True, slots=True)
class Extends:
    """The batch continues `branch`. `batch` is trimmed to the new entries."""

    branch: Branch
    batch: EntryBatch


@dataclass(frozen=True, slots=True)
class Duplicate:
    """Every entry of the batch is already stored."""


@dataclass(frozen=True, slots=True)
class CandidateBranch:
    """A branch that the batch may overlap or fork from, and the segments to read to find out."""

    branch: Branch
    segments: list[Segment]


@dataclass(frozen=True, slots=True)
class NeedsComparison:
    """The cached ids are not enough. Read each candidate's segments and call :func:`place_compared`."""

    candidates: list[CandidateBranch]


@dataclass(frozen=True, slots=True)
class Forks:
    """The batch diverges from `branch` at `at_seq`. `batch` is trimmed to the new entries."""

    branch: Branch
    batch: EntryBatch
    at_seq: int


@dataclass(frozen=True, slots=True)
class Unconnected:
    """The batch's predecessor is not stored."""


type Placement = Extends | Duplicate | Forks | Unconnected


def split_at_detached(log: LogState, batch: EntryBatch) -> list[EntryBatch]:
    """Split a batch wherever a stored detached segment starts inside it."""
    if len(log.branches) <= 1:
        return [batch]
    starts = {
        (branch.from_seq - batch.first_seq, branch.tips[0].id)
        for branch in log.branches.values()
        if not branch.attached
    }
    cuts = [index for index, first in starts if 0 < index < len(batch.ids) and batch.ids[index] == first]
    edges = [0, *sorted(cuts), len(batch.ids)]
    return [batch.front(end).tail(start) for start, end in pairwise(edges)]


def place(log: LogState, batch: EntryBatch) -> Extends | Duplicate | NeedsComparison | Unconnected:
    """Classify a validated batch, already split by :func:`split_at_detached`, using only cached ids."""
    first, last = batch.first_seq, batch.last_seq
    # No entry may be on two branches, so a batch that starts like a detached segment belongs to that segment.
    unattached = [branch for branch in log.branches.values() if not branch.attached]
    same_start = [
        detached for detached in unattached if detached.from_seq == first and detached.tips[0].id == batch.ids[0]
    ]
    branches = same_start or list(log.branches.values())
    skipped: set[int] = set()
    for branch in branches:
        new = _suffix_after(branch.head, batch)
        if new is not None and not log.starts_rival_branch(new):
            return Extends(branch, new)
        if new is not None:
            skipped.add(branch.number)
    if log.branch_of(Position(last, batch.tip_id)) is not None:
        return Duplicate()
    others = [branch for branch in branches if branch.number not in skipped]
    candidates = [candidate for branch in others if (candidate := _candidate(log, branch, batch)) is not None]
    return NeedsComparison(candidates) if candidates else Unconnected()


def place_compared(batch: EntryBatch, compared: Sequence[tuple[Branch, Sequence[bytes]]]) -> Placement:
    """Classify a batch, given each candidate branch with the ids read from its segments."""
    forks: list[Forks] = []
    for branch, stored_ids in compared:
        placement = _compare(batch, branch, stored_ids)
        if isinstance(placement, Duplicate | Extends):
            return placement
        if isinstance(placement, Forks):
            forks.append(placement)
    return max(forks, key=lambda fork: fork.at_seq) if forks else Unconnected()


def _compare(batch: EntryBatch, branch: Branch, stored_ids: Sequence[bytes]) -> Placement:
    if batch.first_seq > (0 if branch.attached else branch.from_seq):
        if stored_ids[0] != batch.prev:
            return Unconnected()
        stored_ids = stored_ids[1:]
    common = 0
    while common < min(len(stored_ids), len(batch.ids)) and stored_ids[common] == batch.ids[common]:
        common += 1
    if common == len(batch.ids):
        return Duplicate()
    if common == len(stored_ids) and branch.head.seq == batch.first_seq + common - 1:
        return Extends(branch, batch.tail(common))
    if common == 0 and not branch.attached:
        return Unconnected()
    return Forks(branch, batch.tail(common), batch.first_seq + common)


def _suffix_after(head: Position, batch: EntryBatch) -> EntryBatch | None:
    """Return the part of the batch that follows `head`, or None if it does not continue that head."""
    first = batch.first_seq
    if batch.prev == head.id and first == head.seq + 1:
        return batch
    if first <= head.seq < batch.last_seq and batch.ids[head.seq - first] == head.id:
        return batch.tail(head.seq - first + 1)
    return None


def _candidate(log: LogState, branch: Branch, batch: EntryBatch) -> CandidateBranch | None:
    """Return the range of `branch` to compare, from the batch's predecessor if it has one. None if out of reach."""
    first, last = batch.first_seq, batch.last_seq
    start_seq = max(first - 1, 0)
    if branch.attached:
        segments = log.path(branch, start_seq, last)
        return CandidateBranch(branch, segments) if segments and segments[0].first_seq == start_seq else None
    if first == branch.from_seq and batch.prev == branch.prev:
        start_seq = first
    if branch.from_seq <= start_seq and first <= branch.head.seq:
        return CandidateBranch(branch, [Segment(branch.number, start_seq, min(last, branch.head.seq))])
    return None
