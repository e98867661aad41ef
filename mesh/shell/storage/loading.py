"""Startup: rebuild a device's replication state and views from its two stores.

Views are not persisted. They are recomputed by replaying every stored batch, which also validates every hash link.
A broken chain is reported as `StoreDamaged`.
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
    """The read interface that loading needs, implemented by `BatchStore` and by the simulator's store."""

    @property
    def path(self) -> Path: ...

    def logs(self) -> list[StoredLog]: ...

    def stored_batches(self, log_id: bytes) -> Iterator[StoredBatch]: ...

    def unverified_entries(self) -> int: ...

    def evidence(self) -> list[tuple[bytes, bytes]]: ...

    def statements(self) -> list[tuple[bytes, bytes]]: ...


class LoadTarget(Protocol):
    """A newly constructed device, real or simulated."""

    @property
    def node(self) -> Node: ...

    @property
    def root(self) -> VenueRoot: ...

    @property
    def cards(self) -> WristbandsView: ...

    @property
    def own_logs(self) -> set[bytes]: ...

    def fold(self, batch: EntryBatch, genesis: Genesis, /) -> list[bytes]: ...


@dataclass(frozen=True, slots=True)
class LoadResult:
    own_heads: list[KnownHead]
    """The heads of this device's earlier logs, which the genesis entry of a new log refers to."""
    effects: list[Effect]
    """Effects that the caller must apply."""
    unverified: int
    """The number of entries that await signature verification."""
    proofs: list[DoubleSpendProof]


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
        proofs = _load_proofs(device, own, effects)
    # Partly loaded logs can show spurious conflicts, which must not suppress the report of a real one later.
    device.cards.forget_reports()
    return LoadResult(heads, effects, unverified, proofs)


def _load_revocations(device: LoadTarget, own: LoadableStore) -> list[Effect]:
    """Restore revocations from own.db, so that they survive the loss of replica.db."""
    effects: list[Effect] = []
    for _, body in own.statements():
        try:
            effects += device.node.restore_revocation(body)
        except PeerError as error:
            raise StoreDamaged(
                f"{own.path}: a stored revocation is invalid ({error}); the file was not modified"
            ) from error
    return effects


def _load_log(device: LoadTarget, store: LoadableStore, log: StoredLog, *, is_own: bool) -> list[Effect]:
    effects: list[Effect] = []
    try:
        genesis = parse_genesis(log.genesis, device.root)
        batches = read_validated_batches(store, log)
        effects += device.node.restore(log.log_id, genesis, log.branches, own=is_own)
        for batch in batches:
            device.fold(batch, genesis)
            effects += device.node.restore_usage(genesis, batch)
            if genesis.lane is Lane.CONTROL:
                effects += device.node.restore_control(batch)
    except PeerError as error:
        raise StoreDamaged(
            f"{store.path}: log {log.log_id.hex()} is corrupt ({error}); the file was not modified"
        ) from error
    return effects


def read_validated_batches(store: LoadableStore, log: StoredLog) -> Iterator[EntryBatch]:
    """Iterate over a stored log's batches, raising `PeerError` if its hash chain is broken."""
    # Not a generator: the validator must copy the branch tips before the frontier prunes them.
    return _validate_batches(store, log, _ChainValidator(log))


def _validate_batches(store: LoadableStore, log: StoredLog, validator: _ChainValidator) -> Iterator[EntryBatch]:
    for stored in store.stored_batches(log.log_id):
        batch = validate_batch(log.log_id, split_batch(stored.last_seq - stored.first_seq + 1, stored.blob))
        validator.advance(stored, batch)
        yield batch
    validator.require_complete()


class BrokenStoredChain(PeerError):
    """A log's stored batches do not form a hash chain."""


class _ChainValidator:
    """Continuity check of a log's branches. SQLite's integrity check cannot detect a missing batch."""

    def __init__(self, log: StoredLog) -> None:
        if entry_id(log.genesis)[:LOG_ID_BYTES] != log.log_id:
            raise BrokenStoredChain("its genesis belongs to another log")
        self._log = log
        self._tips = {branch.number: frozenset(branch.tips) for branch in log.branches}
        self._positions = {branch.number: Position(branch.from_seq - 1, branch.prev) for branch in log.branches}
        self._fork_points: dict[tuple[int, int], bytes] = {}
        """(branch, seq) -> expected entry id, for fork points that have not been reached yet."""
        for branch in log.branches:
            if branch.parent is not None:
                self._fork_points[self._find_fork_point(branch)] = branch.prev

    def _find_fork_point(self, branch: Branch) -> tuple[int, int]:
        """Return the branch number and seq of the entry that precedes `branch`, searching its ancestors."""
        by_number = {other.number: other for other in self._log.branches}
        seq = branch.from_seq - 1
        ancestor = branch
        for _ in by_number:
            found = None if ancestor.parent is None else by_number.get(ancestor.parent)
            if found is None:
                break
            ancestor = found
            if ancestor.from_seq <= seq <= ancestor.head.seq:
                return ancestor.number, seq
        raise BrokenStoredChain(f"the branch from seq {branch.from_seq} has no parent branch")

    def advance(self, stored: StoredBatch, batch: EntryBatch) -> None:
        """Validate the next batch of a branch. Batches must come in seq order."""
        before = self._positions.get(stored.branch)
        if before is None or (batch.first_seq, batch.prev) != (before.seq + 1, before.id):
            raise BrokenStoredChain(f"the batch at seq {batch.first_seq} has no stored predecessor")
        tip = Position(batch.last_seq, batch.tip_id)
        if stored.first_seq != batch.first_seq or tip not in self._tips[stored.branch]:
            raise BrokenStoredChain(f"the batch at seq {batch.first_seq} does not match its row's metadata")
        self._positions[stored.branch] = tip
        for (branch, seq), prev in list(self._fork_points.items()):
            if branch == stored.branch and batch.first_seq <= seq <= batch.last_seq:
                if batch.ids[seq - batch.first_seq] != prev:
                    raise BrokenStoredChain(f"a branch does not link to the entry at seq {seq}")
                del self._fork_points[branch, seq]

    def require_complete(self) -> None:
        for branch in self._log.branches:
            if self._positions[branch.number] != branch.head:
                raise BrokenStoredChain(
                    f"it ends at seq {self._positions[branch.number].seq}, not at {branch.head.seq}"
                )
        if self._fork_points:
            raise BrokenStoredChain("a branch forks from an entry that is not stored")


def _load_proofs(device: LoadTarget, own: LoadableStore, effects: list[Effect]) -> list[DoubleSpendProof]:
    """Replay the taps in stored double-spend proofs, so that wristbands stay blocked if replica.db was lost.

    The taps are also restored to their logs and replicated again, because their authors may have been lost too.
    """
    proofs: list[DoubleSpendProof] = []
    for _, body in own.evidence():
        try:
            proof = verify_proof(body, device.root)
        except PeerError as error:
            raise StoreDamaged(
                f"{own.path}: a stored double-spend proof is invalid ({error}); the file was not modified"
            ) from error
        proofs.append(proof)
        for tap in proof.taps:
            log_id, genesis = tap.entry.log_id, parse_genesis(tap.genesis, device.root)
            known_ids = {transaction.entry_id for transaction, _ in device.cards.taps(tap.tap.card)}
            if entry_id(tap.entry.data)[:HASH_PREFIX_BYTES] not in known_ids:
                effects += device.node.restore_evidence(log_id, genesis, tap.entry.data)
                device.cards.open_log(log_id, genesis)
                device.cards.fold(validate_batch(log_id, [tap.entry.data]))
    return proofs
