"""An in-memory replacement for `mesh.shell.storage.store.BatchStore`.

Each log branch is an immutable linked list of batches. The nodes are interned, so stores with the same batches share
them and 300 replicas of a three-day festival need the memory of a few. Each transaction returns an undo log, which lets
a simulated power cut roll back unsynced writes.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.core.chain import EntryBatch, PackedBatch, encode_batch, split_batch
from mesh.core.entry import Position, entry_id
from mesh.errors import LocalError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRY_SEQ_MAX
from mesh.ports import Chunk
from mesh.replication.frontier import Branch, Segment
from mesh.shell.storage.store import StoredBatch, StoredLog
from mesh.values import replace

_MEMORY_PATH: Final = Path("memory")


class BatchNode:
    """A stored batch, linked to the preceding batch of its branch."""

    __slots__ = ("_ids", "_successors", "entries", "first_seq", "last_seq", "previous", "tip_id")

    def __init__(
        self, previous: BatchNode | None, first_seq: int, last_seq: int, tip_id: bytes, entries: tuple[bytes, ...]
    ) -> None:
        self.previous = previous
        self.first_seq = first_seq
        self.last_seq = last_seq
        self.tip_id = tip_id
        self.entries = entries
        self._ids: tuple[bytes, ...] | None = None
        self._successors: dict[bytes, BatchNode] = {}

    @property
    def ids(self) -> tuple[bytes, ...]:
        if self._ids is None:
            self._ids = tuple(map(entry_id, self.entries))
        return self._ids

    def extend(self, first_seq: int, last_seq: int, tip_id: bytes, entries: Sequence[bytes]) -> BatchNode:
        """Return the interned successor node with these entries."""
        node = self._successors.get(tip_id)
        if node is None or node.first_seq != first_seq:
            node = BatchNode(self, first_seq, last_seq, tip_id, tuple(entries))
            self._successors[tip_id] = node
        return node


class BatchPool:
    """The interned first nodes of all branches in a simulation."""

    def __init__(self) -> None:
        self._first: dict[tuple[int, bytes], BatchNode] = {}

    def first_node(self, batch: EntryBatch) -> BatchNode:
        key = (batch.first_seq, batch.tip_id)
        node = self._first.get(key)
        if node is None:
            node = BatchNode(None, batch.first_seq, batch.last_seq, batch.tip_id, tuple(batch.entries))
            self._first[key] = node
        return node


@dataclass(frozen=True, slots=True)
class _Branch:
    number: int
    from_seq: int
    prev: bytes
    parent: int | None
    attached: bool
    tail: BatchNode | None
    verified_to: int
    """Every signature below this seq has been checked."""

    def nodes_from(self, first_seq: int) -> list[BatchNode]:
        """Return the batches that end at or after `first_seq`, oldest first."""
        found: list[BatchNode] = []
        node = self.tail
        while node is not None and node.last_seq >= first_seq and node.last_seq >= self.from_seq:
            found.append(node)
            node = node.previous
        return found[::-1]


class MemoryStore:
    """A database of logs. Implements `mesh.ports.Store` and the queries used at startup."""

    path = _MEMORY_PATH

    def __init__(self, pool: BatchPool) -> None:
        self._pool = pool
        self._genesis: dict[bytes, bytes] = {}
        self._logs: dict[bytes, dict[int, _Branch]] = {}
        self._intents: dict[bytes, bytes] = {}
        self._evidence: dict[bytes, bytes] = {}
        self._statements: dict[bytes, bytes] = {}
        self._undo: list[Callable[[], None]] | None = None
        """The undo log of the current transaction; None outside a transaction."""

    def copy(self) -> MemoryStore:
        other = MemoryStore(self._pool)
        other._genesis = dict(self._genesis)
        other._logs = {log_id: dict(branches) for log_id, branches in self._logs.items()}
        other._intents, other._evidence = dict(self._intents), dict(self._evidence)
        other._statements = dict(self._statements)
        return other

    # -- Transactions ----------------------------------------------------------------------------------------------

    def transact(self, work: Callable[[MemoryStore], None]) -> list[Callable[[], None]]:
        """Run `work` as a transaction. Return its undo steps, which must be called in reverse order."""
        undo: list[Callable[[], None]] = []
        self._undo = undo
        try:
            work(self)
        finally:
            self._undo = None
        return undo

    def _set_branch(self, log_id: bytes, number: int, branch: _Branch | None) -> None:
        branches = self._logs[log_id]
        previous = branches.get(number)

        def undo() -> None:
            if previous is None:
                branches.pop(number, None)
            else:
                branches[number] = previous

        if branch is None:
            del branches[number]
        else:
            branches[number] = branch
        self._record_undo(undo)

    def _record_undo(self, undo: Callable[[], None]) -> None:
        assert self._undo is not None, "writes require a transaction"
        self._undo.append(undo)

    # -- Writing ---------------------------------------------------------------------------------------------------

    def add_log(self, log_id: bytes, genesis: bytes) -> None:
        if log_id not in self._genesis:
            self._genesis[log_id] = genesis
            self._logs[log_id] = {}

            def undo() -> None:
                del self._genesis[log_id], self._logs[log_id]

            self._record_undo(undo)

    def add_branch(
        self, log_id: bytes, number: int, from_seq: int, prev: bytes, *, parent: int | None, attached: bool
    ) -> None:
        if number not in self._logs[log_id]:
            self._set_branch(log_id, number, _Branch(number, from_seq, prev, parent, attached, None, from_seq))

    def append_batch(self, batch: EntryBatch | PackedBatch, branch: int, *, verified: bool) -> None:
        assert isinstance(batch, EntryBatch), "packed batches are not supported"
        stored = self._logs[batch.log_id][branch]
        if stored.tail is None:
            assert (batch.first_seq, batch.prev) == (stored.from_seq, stored.prev), "wrong branch start"
            tail = self._pool.first_node(batch)
        else:
            assert (batch.first_seq, batch.prev) == (stored.tail.last_seq + 1, stored.tail.tip_id), "not contiguous"
            tail = stored.tail.extend(batch.first_seq, batch.last_seq, batch.tip_id, batch.entries)
        extends_verified = verified and stored.verified_to == batch.first_seq
        verified_to = batch.last_seq + 1 if extends_verified else stored.verified_to
        self._set_branch(batch.log_id, branch, replace(stored, tail=tail, verified_to=verified_to))

    def relabel(self, log_id: bytes, branch: int, into: int) -> None:
        moved, onto = self._logs[log_id][branch], self._logs[log_id][into]
        assert onto.tail is not None and moved.prev == onto.tail.tip_id, "the segment must continue the branch"
        tail, all_verified = onto.tail, moved.tail is not None and moved.verified_to == moved.tail.last_seq + 1
        for node in moved.nodes_from(moved.from_seq):
            tail = tail.extend(node.first_seq, node.last_seq, node.tip_id, node.entries)
        extends_verified = all_verified and onto.verified_to == moved.from_seq
        verified_to = tail.last_seq + 1 if extends_verified else onto.verified_to
        self._set_branch(log_id, into, replace(onto, tail=tail, verified_to=verified_to))
        self._set_branch(log_id, branch, None)

    def attach(self, log_id: bytes, branch: int, parent: int) -> None:
        self._set_branch(log_id, branch, replace(self._logs[log_id][branch], attached=True, parent=parent))

    def mark_verified(self, log_id: bytes, branch: int, below_seq: int) -> None:
        """Record that all signatures of a branch below `below_seq` are verified."""
        stored = self._logs[log_id].get(branch)
        if stored is not None and stored.verified_to < below_seq:
            self._set_branch(log_id, branch, replace(stored, verified_to=below_seq))

    # -- Intents, evidence, statements -----------------------------------------------------------------------------

    def put_intent(self, tap_id: bytes, body: bytes) -> None:
        self._put(self._intents, tap_id, body)

    def drop_intent(self, tap_id: bytes) -> None:
        self._put(self._intents, tap_id, None)

    def put_evidence(self, digest: bytes, body: bytes) -> None:
        self._put(self._evidence, digest, body)

    def put_statement(self, digest: bytes, body: bytes) -> None:
        self._put(self._statements, digest, body)

    def _put(self, table: dict[bytes, bytes], key: bytes, body: bytes | None) -> None:
        previous = table.get(key)

        def undo() -> None:
            if previous is None:
                table.pop(key, None)
            else:
                table[key] = previous

        if body is None:
            table.pop(key, None)
        else:
            table[key] = body
        self._record_undo(undo)

    def intents(self) -> list[tuple[bytes, bytes]]:
        return list(self._intents.items())

    def evidence(self) -> list[tuple[bytes, bytes]]:
        return list(self._evidence.items())

    def statements(self) -> list[tuple[bytes, bytes]]:
        return list(self._statements.items())

    # -- Reading ---------------------------------------------------------------------------------------------------

    def logs(self) -> list[StoredLog]:
        found = []
        for log_id, genesis in self._genesis.items():
            branches = [
                branch for stored in self._logs[log_id].values() if (branch := _to_frontier_branch(stored)) is not None
            ]
            if branches:
                found.append(StoredLog(log_id, genesis, branches))
        return found

    def log_ids(self) -> list[bytes]:
        return list(self._genesis)

    def stored_batches(self, log_id: bytes, segment: Segment | None = None) -> Iterator[StoredBatch]:
        for number, branch in sorted(self._logs[log_id].items()):
            wanted = segment or Segment(number, branch.from_seq, ENTRY_SEQ_MAX)
            for node in branch.nodes_from(branch.from_seq) if number == wanted.branch else ():
                if node.first_seq <= wanted.last_seq and node.last_seq >= wanted.first_seq:
                    verified = node.last_seq < branch.verified_to
                    blob, tip = encode_batch(node.entries), entry_id(node.entries[-1])
                    yield StoredBatch(number, node.first_seq, node.last_seq, verified, blob, tip)

    def unverified_entries(self) -> int:
        return sum(
            branch.tail.last_seq + 1 - branch.verified_to
            for branches in self._logs.values()
            for branch in branches.values()
            if branch.tail is not None
        )

    def unverified(self) -> list[tuple[bytes, int, int, tuple[bytes, ...]]]:
        """Return (log id, branch, first seq, entries) for each batch with unverified signatures, in order."""
        return [
            (log_id, number, node.first_seq, node.entries)
            for log_id, branches in self._logs.items()
            for number, branch in branches.items()
            for node in branch.nodes_from(branch.verified_to)
        ]

    def read_batch(self, log_id: bytes, segment: Segment) -> Chunk | None:
        """Read as many stored batches from the start of `segment` as fit in one frame; None if there are none."""
        branch = self._logs.get(log_id, {}).get(segment.branch)
        entries: list[bytes] = []
        size, next_seq = 0, segment.first_seq
        for node in () if branch is None else branch.nodes_from(segment.first_seq):
            if node.first_seq > segment.last_seq:
                break
            last = min(node.last_seq, segment.last_seq)
            taken = node.entries[max(0, segment.first_seq - node.first_seq) : last - node.first_seq + 1]
            added = sum(map(len, taken)) + 3 * len(taken)
            if entries and (len(entries) + len(taken) > BATCH_ENTRIES_MAX or size + added > BATCH_BYTES_MAX):
                break
            entries += taken
            size, next_seq = size + added, last + 1
        return Chunk(len(entries), encode_batch(entries), next_seq) if entries else None

    def read_entries(self, log_id: bytes, segment: Segment) -> list[bytes]:
        entries: list[bytes] = []
        while segment.first_seq <= segment.last_seq:
            batch = self.read_batch(log_id, segment)
            if batch is None:
                raise LocalError(f"log {log_id.hex()} lacks seq {segment.first_seq}, which it should hold")
            entries += split_batch(batch.count, batch.blob)
            segment = Segment(segment.branch, batch.next_seq, segment.last_seq)
        return entries

    def read_at(self, log_id: bytes, seq: int) -> list[bytes]:
        """Return the entries at `seq` in all branches of a log."""
        found: list[bytes] = []
        for branch in self._logs.get(log_id, {}).values():
            nodes = branch.nodes_from(seq)
            if nodes and nodes[0].first_seq <= seq:
                found.append(nodes[0].entries[seq - nodes[0].first_seq])
        return found

    def locate(self, log_id: bytes, segments: Sequence[Segment], locator: Sequence[Position]) -> Position | None:
        for position in locator:
            for segment in segments:
                if segment.first_seq <= position.seq <= segment.last_seq:
                    batch = self.read_batch(log_id, Segment(segment.branch, position.seq, position.seq))
                    if batch is not None and entry_id(split_batch(batch.count, batch.blob)[0]) == position.id:
                        return position
        return None

    def measure(self, log_id: bytes, segments: Sequence[Segment]) -> int:
        return sum(
            sum(map(len, node.entries))
            for segment in segments
            for branch in (self._logs.get(log_id, {}).get(segment.branch),)
            if branch is not None
            for node in branch.nodes_from(segment.first_seq)
            if node.first_seq <= segment.last_seq
        )

    def height(self, log_id: bytes) -> int | None:
        """Return the highest stored seq of a log, or None if it has no entries."""
        tails = [branch.tail.last_seq for branch in self._logs.get(log_id, {}).values() if branch.tail is not None]
        return max(tails, default=None)

    def ids_of(self, log_id: bytes) -> frozenset[bytes]:
        return _entry_ids(self._logs.get(log_id, {}))

    def entry_ids(self) -> dict[bytes, frozenset[bytes]]:
        """Return the entry ids of each log. Ids are hashes, so equal ids imply equal bytes."""
        return {log_id: _entry_ids(branches) for log_id, branches in self._logs.items()}


def _entry_ids(branches: dict[int, _Branch]) -> frozenset[bytes]:
    return frozenset(
        identifier
        for branch in branches.values()
        for node in branch.nodes_from(branch.from_seq)
        for identifier in node.ids
    )


def _to_frontier_branch(stored: _Branch) -> Branch | None:
    if stored.tail is None:
        return None
    nodes = stored.nodes_from(stored.from_seq)
    tips = [Position(node.last_seq, node.tip_id) for node in nodes]
    if tips[0].seq != stored.from_seq:
        tips.insert(0, Position(stored.from_seq, entry_id(nodes[0].entries[0])))
    return Branch(stored.number, stored.from_seq, stored.prev, tips[-1], stored.parent, stored.attached, tips)
