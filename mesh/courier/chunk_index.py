"""Translate between chunk names and stored ranges of logs. No I/O: the caller supplies the store.

Nothing is indexed in advance. Each lookup reads only the range in question, and its result is cached.
"""

import math
from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from copy import copy
from dataclasses import dataclass
from typing import Any, Final, Self

from mesh.core.batch_compression import compress_batch
from mesh.core.chain import split_batch
from mesh.core.entry import decode_entry, entry_id
from mesh.core.kinds import Lane
from mesh.courier.parcels import TIP_BYTES, ChunkName
from mesh.courier.policy import Amount
from mesh.courier.snapshot import LogSnapshot, has_rival_branches
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX
from mesh.ports import BatchSource
from mesh.replication.frontier import Branch, LogState, Segment

type Stores = Callable[[bytes], BatchSource]
"""Returns the store that has the log with this id."""

_PARCEL_HEAD_BYTES: Final = 96
"""Upper bound on a parcel's key id, nonce, authentication tag and CBOR headers."""
COMPRESSION_RATIO_MAX: Final = 4
"""A chunk counts as at least this fraction of its entries' size. Sales compress to about a half.

Otherwise an author's padding would cost no room, and a plan could read fifty times its budget.
"""
_CACHED_MAX: Final = 32_768
_CACHED_SUMS_MAX: Final = 2048


class ReadLimitReached(Exception):
    """An index has read as much as :meth:`ChunkIndex.with_read_limit` allows."""


@dataclass(frozen=True, slots=True)
class Chunk:
    """A stored range of a log. `size_bytes` is an upper bound on the size of its parcel."""

    name: ChunkName
    size_bytes: int


class ChunkIndex:
    """Cached lookups of one device's chunks. The caches only save work, and are emptied when they are full."""

    def __init__(self, amount_at_risk: Callable[[Sequence[bytes]], Amount] = lambda entries: Amount()) -> None:
        self._amount_at_risk = amount_at_risk
        self._chunks: dict[tuple[bytes, bytes, Segment], Chunk] = {}
        self._times_ms: dict[tuple[bytes, bytes, int], int] = {}
        self._found: dict[ChunkName, None] = {}
        """Names whose last entry is stored."""
        self._received: dict[ChunkName, None] = {}
        self._unservable: dict[ChunkName, None] = {}
        self._sums: dict[tuple[ChunkName, int], tuple[Amount, Amount]] = {}
        """The sums of partly settled chunks, which every round asks for again."""
        self._read_bytes_left = math.inf

    def with_read_limit(self, bytes_max: int) -> Self:
        """Return an index with the same caches that raises `ReadLimitReached` after `bytes_max` of uncached chunks."""
        limited = copy(self)
        limited._read_bytes_left = bytes_max  # noqa: SLF001 - of this class
        return limited

    def chunk_at(self, stores: Stores, log: LogState, segment: Segment) -> Chunk | None:
        """Return the longest chunk at the start of `segment`, or None if its branch has been merged into another."""
        key = log.log_id, log.branches[segment.branch].prev, segment
        chunk = self._chunks.get(key)
        if chunk is None and self._read_bytes_left <= 0:
            raise ReadLimitReached
        if chunk is None and (batch := stores(log.log_id).read_batch(log.log_id, segment)) is not None:
            self._read_bytes_left -= len(batch.blob)
            chunk = _measure_chunk(log, segment.first_seq, split_batch(batch.count, batch.blob))
            name = chunk.name
            _remember(self._chunks, key, chunk)
            _remember(self._chunks, (*key[:2], Segment(segment.branch, name.first_seq, name.last_seq)), chunk)
            _remember(self._found, name, None)
        return chunk

    def time_at(self, stores: Stores, log: LogState, branch: int, seq: int) -> int:
        """Return an entry's timestamp, or that of the genesis if its branch has been merged into another."""
        key = log.log_id, log.branches[branch].prev, seq
        time_ms = self._times_ms.get(key)
        if time_ms is None:
            time_ms = decode_entry(_entry_at(stores, log, branch, seq) or log.genesis.entry).time_ms
            _remember(self._times_ms, key, time_ms)
        return time_ms

    def shorten(self, stores: Stores, log: LogState, chunk: Chunk, bytes_max: int) -> Chunk:
        """Return the beginning of a chunk that fits into `bytes_max`, but at least its first entry."""
        entries = self.read(stores, log, chunk.name)
        if entries is None:
            return chunk

        def cut(count: int) -> Chunk:
            return _measure_chunk(log, chunk.name.first_seq, entries[:count])

        # Sizes need not rise strictly, but a bisection has always tested the count that it returns.
        fitting = bisect_right(range(1, len(entries) + 1), bytes_max, key=lambda count: cut(count).size_bytes)
        return cut(max(1, fitting))

    def size_of(self, stores: Stores, log: LogState, segments: Iterable[Segment]) -> int:
        """Return the size of the chunk that is stored at `segments`."""
        return sum(chunk.size_bytes for segment in segments if (chunk := self.chunk_at(stores, log, segment)))

    def find(self, stores: Stores, log: LogState, name: ChunkName) -> Branch | None:
        """Return the branch that has the chunk's last entry, if any."""
        branches = _branches_at(log, name.last_seq)
        if len(branches) == 1 and name in self._found:
            return branches[0]
        for branch in branches:
            if _id_at(stores, log, branch, name.last_seq).startswith(name.tip):
                _remember(self._found, name, None)
                return branch
        return None

    def covered_by(self, stores: Stores, log: LogState, name: ChunkName) -> list[Segment]:
        """Return the stored segments that the holder of a named range has too.

        A range that ends beyond the stored entries cannot be compared, and is presumed to continue them. If it belongs
        to a fork instead, its holder finds the mismatch and offers it.
        """
        branch = self.find(stores, log, name)
        if has_rival_branches(log):
            return [] if branch is None else log.path(branch, name.first_seq, name.last_seq)
        if branch is None and _branches_at(log, name.last_seq):
            return []
        return [
            Segment(branch.number, max(name.first_seq, branch.from_seq), min(name.last_seq, branch.head.seq))
            for branch in log.branches.values()
            if name.first_seq <= branch.head.seq and branch.from_seq <= name.last_seq
        ]

    def is_stored(self, stores: Stores, log: LogState, name: ChunkName) -> bool:
        """Return True if the device has all entries of the chunk."""
        branch = self.find(stores, log, name)
        return branch is not None and (branch.attached or branch.from_seq <= name.first_seq)

    def read(self, stores: Stores, log: LogState, name: ChunkName) -> list[bytes] | None:
        """Return a chunk's encoded entries, or None if they are not all stored or exceed the limits of a batch."""
        count = name.last_seq - name.first_seq + 1
        branch = self.find(stores, log, name)
        if branch is None or count > BATCH_ENTRIES_MAX:
            return None
        segments = log.path(branch, name.first_seq, name.last_seq)
        batches = [batch for segment in segments if (batch := stores(log.log_id).read_batch(log.log_id, segment))]
        if (
            sum(batch.count for batch in batches) != count
            or sum(len(batch.blob) for batch in batches) > BATCH_BYTES_MAX
        ):
            return None
        return [entry for batch in batches for entry in split_batch(batch.count, batch.blob)]

    def split_amount(self, stores: Stores, log: LogSnapshot, name: ChunkName) -> tuple[Amount, Amount]:
        """Return the settled and the unsettled amount of a stored chunk."""
        if log.state.genesis.lane is not Lane.MONEY:
            return Amount(), Amount()
        count = max(0, log.settled_seq + 1 - name.first_seq)
        if (sums := self._sums.get((name, count))) is None:
            entries = self.read(stores, log.state, name) or []
            sums = self._amount_at_risk(entries[:count]), self._amount_at_risk(entries[count:])
            if 0 < count < len(entries):
                _remember(self._sums, (name, count), sums, _CACHED_SUMS_MAX)
        return sums

    def mark_received(self, name: ChunkName) -> None:
        """Stop requesting a chunk, even if the node chose not to keep its entries."""
        _remember(self._received, name, None)

    def forget_received(self) -> None:
        self._received.clear()

    def was_received(self, name: ChunkName) -> bool:
        return name in self._received

    def mark_unservable(self, name: ChunkName) -> None:
        """Stop offering a chunk that receivers would reject."""
        _remember(self._unservable, name, None)

    def is_servable(self, name: ChunkName) -> bool:
        return name not in self._unservable


def _measure_chunk(log: LogState, first_seq: int, entries: Sequence[bytes]) -> Chunk:
    name = ChunkName(log.log_id, first_seq, first_seq + len(entries) - 1, entry_id(entries[-1])[:TIP_BYTES])
    batch_bytes = max(len(compress_batch(log.genesis, entries)), sum(map(len, entries)) // COMPRESSION_RATIO_MAX)
    return Chunk(name, batch_bytes + len(log.genesis.entry) + _PARCEL_HEAD_BYTES)


def _branches_at(log: LogState, seq: int) -> list[Branch]:
    return [branch for branch in log.branches.values() if branch.from_seq <= seq <= branch.head.seq]


def _id_at(stores: Stores, log: LogState, branch: Branch, seq: int) -> bytes:
    if seq == branch.head.seq:
        return branch.head.id
    entry = _entry_at(stores, log, branch.number, seq)
    return b"" if entry is None else entry_id(entry)


def _entry_at(stores: Stores, log: LogState, branch: int, seq: int) -> bytes | None:
    batch = stores(log.log_id).read_batch(log.log_id, Segment(branch, seq, seq))
    return None if batch is None else split_batch(batch.count, batch.blob)[0]


def _remember(cache: dict[Any, Any], key: object, value: object, size_max: int = _CACHED_MAX) -> None:
    if len(cache) >= size_max:
        cache.clear()
    cache[key] = value
