"""Reading of the stored batches that a checkpoint does not cover, with validation of their hash links."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Protocol

from mesh.core.chain import EntryBatch, split_batch, validate_batch
from mesh.core.entry import LOG_ID_BYTES, Position, entry_id
from mesh.device.coverage import Coverage, CoveredLog
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX
from mesh.replication.frontier import Branch, Segment
from mesh.shell.storage.checkpoint_file import CheckpointUnusable
from mesh.shell.storage.store import StoredBatch, StoredLog
from mesh.values import replace

_STALE = "it covers entries that the stores no longer have"


class ReplayableStore(Protocol):
    """The read interface that a replay needs, implemented by `BatchStore` and by the simulator's store."""

    @property
    def path(self) -> Path: ...

    def logs(self) -> list[StoredLog]: ...

    def stored_batches(self, log_id: bytes, segment: Segment | None = None) -> Iterator[StoredBatch]: ...


class LogReplay:
    """One stored log, less the part that is `covered`. Raises `CheckpointUnusable` unless that part is stored."""

    def __init__(self, store: ReplayableStore, log: StoredLog, covered: CoveredLog | None = None) -> None:
        self.store, self.log, self.covered = store, log, covered or CoveredLog()
        self._known: dict[int, list[Branch]] = {branch.number: [] for branch in log.branches}
        """The covered ranges by stored branch, ascending. Detached segments may have been joined since."""
        for known in sorted(self.covered.branches, key=lambda known: known.from_seq):
            self._known[self._find_branch(known)].append(known)
        self._tips: dict[int, list[Position]] = {}
        self._fork_points: dict[tuple[int, int], bytes] = {}
        """(branch, seq) -> expected entry id, for fork points that have not been reached yet."""

    def _find_branch(self, known: Branch) -> int:
        for branch in self.log.branches:
            if branch.from_seq <= known.from_seq and known.head.seq <= branch.head.seq:
                if branch.head == known.head:
                    return branch.number
                place = Segment(branch.number, known.head.seq, known.head.seq)
                if any(row.tip == known.head.id for row in self.store.stored_batches(self.log.log_id, place)):
                    return branch.number
        raise CheckpointUnusable(_STALE)

    def _parts(self, branch: Branch) -> Iterator[Branch | Segment]:
        """Yield a branch's covered ranges and the segments between them, in order."""
        seq = branch.from_seq
        for known in self._known[branch.number]:
            if seq < known.from_seq:
                yield Segment(branch.number, seq, known.from_seq - 1)
            yield known
            seq = known.head.seq + 1
        if seq <= branch.head.seq:
            yield Segment(branch.number, seq, branch.head.seq)

    def uncovered(self) -> list[Segment]:
        return [part for branch in self.log.branches for part in self._parts(branch) if isinstance(part, Segment)]

    def batches(self) -> Iterator[EntryBatch]:
        """Yield the uncovered batches. Raises `PeerError` for a broken chain, which SQLite's checks cannot detect."""
        if entry_id(self.log.genesis)[:LOG_ID_BYTES] != self.log.log_id:
            raise PeerError("its genesis belongs to another log")
        self._tips = {branch.number: [Position(branch.from_seq - 1, branch.prev)] for branch in self.log.branches}
        self._fork_points = {
            self._find_fork_point(branch): branch.prev for branch in self.log.branches if branch.parent is not None
        }
        if self.covered.branches:
            for branch in self.log.branches:
                for part in self._parts(branch):
                    if isinstance(part, Segment):
                        yield from map(self._validate, _group_rows(self.store.stored_batches(self.log.log_id, part)))
                    else:
                        self._skip(branch.number, part)
        else:  # Read every row, so that one without a branch is noticed.
            yield from map(self._validate, _group_rows(self.store.stored_batches(self.log.log_id)))
        for branch in self.log.branches:
            if (end := self._tips[branch.number][-1]) != branch.head:
                raise PeerError(f"it ends at seq {end.seq}, not at {branch.head.seq}")
        if self._fork_points:
            raise PeerError("a branch forks from an entry that is not stored")

    def read(self, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
        """Yield the stored entries in a range of seqs, covered or not. Raises `PeerError` for a broken chain."""
        log_id = self.log.log_id
        for branch in self.log.branches:
            segment = Segment(branch.number, max(first_seq, branch.from_seq), min(last_seq, branch.head.seq))
            if segment.first_seq > segment.last_seq:
                continue
            seq, prev = segment.first_seq, None
            for rows in _group_rows(self.store.stored_batches(log_id, segment)):
                batch = self._decode(rows, seq)
                if batch.first_seq != seq or prev not in {None, batch.prev}:
                    break
                excess = batch.last_seq - last_seq
                yield validate_batch(log_id, batch.entries[:-excess]) if excess > 0 else batch
                seq, prev = batch.last_seq + 1, batch.tip_id
            if seq <= segment.last_seq and self.log in self.store.logs():  # A running device may have joined branches.
                raise PeerError(f"its chain breaks at seq {seq}")

    def pop_branches(self) -> list[Branch]:
        """Return the stored branches with the positions that :meth:`batches` has passed, and forget those."""
        return [replace(branch, tips=self._tips.pop(branch.number)[1:]) for branch in self.log.branches]

    def _find_fork_point(self, branch: Branch) -> tuple[int, int]:
        """Return the branch number and seq of the entry that precedes `branch`, searching its ancestors."""
        by_number = {other.number: other for other in self.log.branches}
        seq = branch.from_seq - 1
        ancestor = branch
        for _ in by_number:
            found = None if ancestor.parent is None else by_number.get(ancestor.parent)
            if found is None:
                break
            ancestor = found
            if ancestor.from_seq <= seq <= ancestor.head.seq:
                return ancestor.number, seq
        raise PeerError(f"the branch from seq {branch.from_seq} has no parent branch")

    def _tips_before(self, number: int, first_seq: int, prev: bytes) -> list[Position]:
        tips = self._tips.get(number)
        if tips is None or tips[-1] != Position(first_seq - 1, prev):
            raise PeerError(f"the batch at seq {first_seq} has no stored predecessor")
        return tips

    def _skip(self, number: int, known: Branch) -> None:
        self._tips_before(number, known.from_seq, known.prev).extend(known.tips)
        for branch, seq in list(self._fork_points):
            if branch == number and known.from_seq <= seq <= known.head.seq:
                del self._fork_points[branch, seq]

    def _decode(self, rows: Sequence[StoredBatch], first_seq: int = 0) -> EntryBatch:
        """Return the entries from `first_seq` on. Their hash links must lead to the tips that the rows state."""
        start = rows[0].first_seq
        entries = split_batch(rows[-1].last_seq - start + 1, b"".join([row.blob for row in rows]))
        first_seq = min(max(start, first_seq), rows[0].last_seq)
        batch = validate_batch(self.log.log_id, entries[first_seq - start :])
        for row in rows:
            if batch.first_seq != first_seq or row.tip != batch.ids[row.last_seq - first_seq]:
                raise PeerError(f"the batch at seq {row.first_seq} does not match its row's metadata")
        return batch

    def _validate(self, rows: Sequence[StoredBatch]) -> EntryBatch:
        first, batch = rows[0], self._decode(rows)
        tips = self._tips_before(first.branch, batch.first_seq, batch.prev)
        if len(tips) == 1 and first.first_seq < first.last_seq:
            tips.append(Position(batch.first_seq, batch.ids[0]))
        tips.extend(Position(row.last_seq, row.tip) for row in rows)
        for (branch, seq), prev in list(self._fork_points.items()):
            if branch == first.branch and batch.first_seq <= seq <= batch.last_seq:
                if batch.ids[seq - batch.first_seq] != prev:
                    raise PeerError(f"a branch does not link to the entry at seq {seq}")
                del self._fork_points[branch, seq]
        return batch


def _group_rows(rows: Iterable[StoredBatch]) -> Iterator[list[StoredBatch]]:
    """Group consecutive rows up to the limits of a batch. Most have one sale, and folding costs mainly per batch."""
    group: list[StoredBatch] = []
    size = 0
    for row in rows:
        if group and not (
            (row.branch, row.first_seq) == (group[-1].branch, group[-1].last_seq + 1)
            and group[-1].first_seq < row.first_seq <= row.last_seq < group[0].first_seq + BATCH_ENTRIES_MAX
            and size + len(row.blob) <= BATCH_BYTES_MAX
        ):
            yield group
            group, size = [], 0
        group.append(row)
        size += len(row.blob)
    if group:
        yield group


def plan_replays(store: ReplayableStore, coverage: Coverage, logs: Iterable[StoredLog]) -> list[LogReplay]:
    return [LogReplay(store, log, coverage.logs.get(log.log_id)) for log in logs]


def drop_shorter_copies(
    own: Sequence[StoredLog], replica: Sequence[StoredLog]
) -> tuple[list[StoredLog], list[StoredLog]]:
    """Keep each log in one store only. Files from different backups may both have it."""
    replica_seq = {log.log_id: log.held_seq for log in replica}
    kept = [log for log in own if log.held_seq >= replica_seq.get(log.log_id, -1)]
    kept_ids = {log.log_id for log in kept}
    return kept, [log for log in replica if log.log_id not in kept_ids]


def require_all_logs(replays: Sequence[LogReplay], coverage: Coverage) -> None:
    """Raise `CheckpointUnusable` if the checkpoint covers a log that is not among `replays`."""
    if not {replay.log.log_id for replay in replays}.issuperset(coverage.logs):
        raise CheckpointUnusable(_STALE)
