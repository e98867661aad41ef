"""Putting a device back together from its two files: frontier, views, and what must survive anything.

The views are folds, so their durable form is the runs themselves: they are folded again here, which also checks every
link of every log. What is not a chain is damage, and is named.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis, KnownHead, parse_genesis, split_batch, validate_batch
from mesh.core.entry import LOG_ID_BYTES, Position, entry_id
from mesh.core.kinds import Lane
from mesh.entries.transaction import HASH_PREFIX_BYTES
from mesh.errors import PeerError
from mesh.replication.events import Effect
from mesh.replication.frontier import Branch
from mesh.replication.node import Node
from mesh.shell.storage.damage import explain_own_damage, explain_replica_damage
from mesh.shell.storage.store import StoredBatch, StoredLog
from mesh.shell.storage.store_file import StoreDamaged
from mesh.views.wristbands.evidence import DoubleSpendProof, verify_proof
from mesh.views.wristbands.view import WristbandsView


class LoadableStore(Protocol):
    """What is read of a store at a start; :class:`mesh.shell.storage.store.BatchStore` has it, and the simulator's."""

    @property
    def path(self) -> Path: ...

    def logs(self) -> list[StoredLog]: ...

    def stored_batches(self, log_id: bytes) -> Iterator[StoredBatch]: ...

    def unverified_entries(self) -> int: ...

    def evidence(self) -> list[tuple[bytes, bytes]]: ...

    def statements(self) -> list[tuple[bytes, bytes]]: ...


class LoadTarget(Protocol):
    """A fresh device that is put back together."""

    @property
    def node(self) -> Node: ...

    @property
    def root(self) -> VenueRoot: ...

    @property
    def cards(self) -> WristbandsView: ...

    @property
    def own_logs(self) -> set[bytes]: ...

    def fold(self, run: EntryBatch, genesis: Genesis) -> list[bytes]: ...


@dataclass(frozen=True, slots=True)
class LoadResult:
    """What the caller needs from loading."""

    own_heads: list[KnownHead]
    """What a new genesis names."""
    effects: list[Effect]
    """To be carried out."""
    unverified: int
    """Entries in runs whose signatures were not all checked yet."""
    proofs: list[DoubleSpendProof]
    """Proofs that are in own.db."""


def load_stores(device: LoadTarget, own: LoadableStore, replica: LoadableStore) -> LoadResult:
    """Load both stores into a fresh device."""
    heads: list[KnownHead] = []
    with explain_own_damage(own.path):
        effects = _load_revocations(device, own)
        for log in own.logs():
            effects += _load_log(device, own, log, is_own=True)
            device.own_logs.add(log.log_id)
            head = log.branches[0].head
            heads.append(KnownHead(log.log_id, head.seq, head.id))
    with explain_replica_damage(replica.path):
        for log in replica.logs():
            effects += _load_log(device, replica, log, is_own=False)
        unverified = replica.unverified_entries()
    with explain_own_damage(own.path):
        cases = _load_proofs(device, own, effects)
    # A conflict that only seemed to be there while half was loaded would not be told when it really comes.
    device.cards.forget_reports()
    return LoadResult(heads, effects, unverified, cases)


def _load_revocations(device: LoadTarget, own: LoadableStore) -> list[Effect]:
    """Who was revoked stays revoked even where replica.db was lost."""
    effects: list[Effect] = []
    for _, body in own.statements():
        try:
            effects += device.node.restore_revocation(body)
        except PeerError as error:
            raise StoreDamaged(
                f"{own.path}: a stored revocation does not hold ({error}); the file was left as it is"
            ) from error
    return effects


def _load_log(device: LoadTarget, store: LoadableStore, log: StoredLog, *, is_own: bool) -> list[Effect]:
    effects: list[Effect] = []
    try:
        genesis = parse_genesis(log.genesis, device.root)
        runs = read_validated_batches(store, log)
        effects += device.node.restore(log.log_id, genesis, log.branches, own=is_own)
        for run in runs:
            device.fold(run, genesis)
            effects += device.node.restore_usage(genesis, run)
            if genesis.lane is Lane.CONTROL:
                effects += device.node.restore_control(run)
    except PeerError as error:
        raise StoreDamaged(
            f"{store.path}: log {log.log_id.hex()} does not hold together ({error}); the file was left as it is"
        ) from error
    return effects


def read_validated_batches(store: LoadableStore, log: StoredLog) -> Iterator[EntryBatch]:
    """Every run of a stored log, checked to follow what is before it; raises a `PeerError` where it does not hold."""
    # Now and not with the first run: a frontier thins the tips out that it is given.
    return _validate_batches(store, log, _ChainValidator(log))


def _validate_batches(store: LoadableStore, log: StoredLog, chains: _ChainValidator) -> Iterator[EntryBatch]:
    for stored in store.stored_batches(log.log_id):
        run = validate_batch(log.log_id, split_batch(stored.last_seq - stored.first_seq + 1, stored.blob))
        chains.advance(stored, run)
        yield run
    chains.require_complete()


class BrokenStoredChain(PeerError):
    """What is stored of a log does not hold together, though each piece of it may."""


class _ChainValidator:
    """The branches of one stored log, followed run by run: SQLite may call a file whole in which a run is missing."""

    def __init__(self, log: StoredLog) -> None:
        if entry_id(log.genesis)[:LOG_ID_BYTES] != log.log_id:
            raise BrokenStoredChain("its genesis is another log's")
        self._log = log
        self._tips = {branch.number: frozenset(branch.tips) for branch in log.branches}
        self._positions = {branch.number: Position(branch.from_seq - 1, branch.prev) for branch in log.branches}
        self._fork_points: dict[tuple[int, int], bytes] = {}
        """Ids that forks leave from, by branch and seq, until they are met."""
        for branch in log.branches:
            if branch.parent is not None:
                self._fork_points[self._find_fork_point(branch)] = branch.prev

    def _find_fork_point(self, branch: Branch) -> tuple[int, int]:
        """Which branch holds the entry that `branch` follows: its parent, or what that hangs from."""
        numbered = {held.number: held for held in self._log.branches}
        seq = branch.from_seq - 1
        holder = branch
        for _ in numbered:
            found = None if holder.parent is None else numbered.get(holder.parent)
            if found is None:
                break
            holder = found
            if holder.from_seq <= seq <= holder.head.seq:
                return holder.number, seq
        raise BrokenStoredChain(f"the branch from seq {branch.from_seq} leaves one that is not there")

    def advance(self, stored: StoredBatch, run: EntryBatch) -> None:
        """The next run of a branch, in order of seq."""
        before = self._positions.get(stored.branch)
        if before is None or (run.first_seq, run.prev) != (before.seq + 1, before.id):
            raise BrokenStoredChain(f"the run at seq {run.first_seq} follows nothing that is stored")
        at = Position(run.last_seq, run.tip_id)
        if stored.first_seq != run.first_seq or at not in self._tips[stored.branch]:
            raise BrokenStoredChain(f"the run at seq {run.first_seq} is not what it is filed as")
        self._positions[stored.branch] = at
        for (branch, seq), prev in list(self._fork_points.items()):
            if branch == stored.branch and run.first_seq <= seq <= run.last_seq:
                if run.ids[seq - run.first_seq] != prev:
                    raise BrokenStoredChain(f"a branch says that it follows another entry than the one at seq {seq}")
                del self._fork_points[branch, seq]

    def require_complete(self) -> None:
        for branch in self._log.branches:
            if self._positions[branch.number] != branch.head:
                raise BrokenStoredChain(
                    f"it ends at seq {self._positions[branch.number].seq}, not at {branch.head.seq}"
                )
        if self._fork_points:
            raise BrokenStoredChain("a branch leaves an entry that is not stored")


def _load_proofs(device: LoadTarget, own: LoadableStore, effects: list[Effect]) -> list[DoubleSpendProof]:
    """Proven double spends hold their cards even where replica.db was lost: their taps are folded from the proof.

    They also go back into their logs, and so to everybody: the bar that signed one may be gone with its disk.
    """
    cases: list[DoubleSpendProof] = []
    for _, body in own.evidence():
        try:
            case = verify_proof(body, device.root)
        except PeerError as error:
            raise StoreDamaged(
                f"{own.path}: a stored case does not hold ({error}); the file was left as it is"
            ) from error
        cases.append(case)
        for tap in case.taps:
            log_id, genesis = tap.entry.log_id, parse_genesis(tap.genesis, device.root)
            held = {fact.entry_id for fact, _ in device.cards.taps(tap.tap.card)}
            if entry_id(tap.entry.data)[:HASH_PREFIX_BYTES] not in held:
                effects += device.node.restore_evidence(log_id, genesis, tap.entry.data)
                device.cards.open_log(log_id, genesis)
                device.cards.fold(validate_batch(log_id, [tap.entry.data]))
    return cases
