"""A device's views for `night`, `status` and `doctor`, read from its files without changing them. It may be running.

They start from the checkpoint, if it is usable. Money entries after it are counted, but the views of wristbands, sales
and vouchers lack them until :meth:`StoredState.fold_money` is called.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis, parse_genesis, validate_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Lane
from mesh.core.tables import Tables
from mesh.device.coverage import Coverage
from mesh.errors import PeerError
from mesh.payments.views.device_views import DeviceViews
from mesh.replication.events import Effect, LogUntrusted, Revoked
from mesh.replication.frontier import Segment
from mesh.replication.ingest import OWN_BRANCH
from mesh.replication.node import Node
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile, CheckpointUnusable
from mesh.shell.storage.loading import explain_log_damage, replay_retained
from mesh.shell.storage.replay import LogReplay, drop_shorter_copies, plan_replays, require_all_logs
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged


class StoredState:
    """Views rebuilt from a device's stores, by file name. A temporary node detects forks and revocations."""

    def __init__(
        self, certificate: DeviceCertificate, root: VenueRoot, stores: Mapping[str, BatchStore], tables: Tables
    ) -> None:
        self.certificate = certificate
        self._node = Node(certificate, root, "")
        self._replays: dict[bytes, LogReplay] = {}
        self.quotas = self._node.quotas
        self.own: dict[bytes, tuple[Lane, int]] = {}
        """The lane and head seq of each log of this device."""
        self.views = DeviceViews(root, own_logs=self.own.keys(), tables=tables)
        self.geneses: dict[bytes, Genesis] = {}
        self.last_ms: dict[bytes, int] = {}
        """The time of each log's newest entry."""
        self.corrupt_logs: list[StoreDamaged] = []
        """For each log that was skipped, the error with which a program would refuse to start."""
        coverage = Coverage(self.views)
        logs = {name: store.logs() for name, store in stores.items()}
        if OWN_FILE in logs and REPLICA_FILE in logs:
            logs[OWN_FILE], logs[REPLICA_FILE] = drop_shorter_copies(logs[OWN_FILE], logs[REPLICA_FILE])
        replays = {name: plan_replays(store, coverage, logs[name]) for name, store in stores.items()}
        all_replays = [replay for of_store in replays.values() for replay in of_store]
        require_all_logs(all_replays, coverage)
        self.logs = len(all_replays)
        self.entries = sum(
            branch.head.seq - branch.from_seq + 1 for replay in all_replays for branch in replay.log.branches
        )
        for _, body in stores[OWN_FILE].statements() if OWN_FILE in stores else ():
            with suppress(PeerError):
                self._apply_effects(self._node.restore_revocation(body))
        for name, of_store in replays.items():
            for replay in of_store:
                with self._skipping_corrupt(replay, name):
                    self._open_log(replay, parse_genesis(replay.log.genesis, root), is_own=name == OWN_FILE)
        self._apply_effects(replay_retained(self._node, self.views, coverage, self.geneses))
        for name, of_store in replays.items():
            for replay in (replay for replay in of_store if replay.log.log_id in self.geneses):
                with self._skipping_corrupt(replay, name):
                    self._read_log(stores[name], replay)

    def fold_money(self, serial: int | None = None) -> None:
        """Fold the money entries, of all devices or one, that the checkpoint does not cover. That may be all."""
        for log_id, replay in self._replays.items():
            genesis = self.geneses[log_id]
            if genesis.lane is Lane.MONEY and serial in {None, genesis.certificate.serial} and replay.uncovered():
                with suppress(PeerError):
                    for batch in _batches_up_to_head(replay):
                        self.views.fold(batch, genesis, self._node.untrusted_from.get(log_id))

    def held_seq(self, log_id: bytes) -> int:
        """Return the last seq up to which the log is stored without a gap, or -1."""
        return self._replays[log_id].log.held_seq if log_id in self._replays else -1

    def settled_seq(self, log_id: bytes) -> int:
        """Return the last seq that the ledger has acknowledged, or -1."""
        self.views.receipts.verify(log_id)
        return self.views.receipts.safe_seq(log_id)

    def batches(self, log_id: bytes, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
        """Yield the stored entries in a range of seqs. The branches of a fork follow one another."""
        return self._replays[log_id].read(first_seq, last_seq)

    @contextmanager
    def _skipping_corrupt(self, replay: LogReplay, file: str) -> Iterator[None]:
        try:
            yield
        except PeerError as error:
            try:
                with explain_log_damage(replay, is_own=file == OWN_FILE):
                    raise error
            except StoreDamaged as damage:
                self.corrupt_logs.append(damage)

    def _open_log(self, replay: LogReplay, genesis: Genesis, *, is_own: bool) -> None:
        log = replay.log
        self.geneses[log.log_id], self._replays[log.log_id] = genesis, replay
        if is_own:
            self.own[log.log_id] = genesis.lane, log.branches[OWN_BRANCH].head.seq
        self.views.open_log(log.log_id, genesis)
        self._apply_effects(self._node.restore(log.log_id, genesis, log.branches, own=is_own))

    def _read_log(self, store: BatchStore, replay: LogReplay) -> None:
        log, genesis, uncovered = replay.log, self.geneses[replay.log.log_id], replay.uncovered()
        charged = [Segment(part.branch, max(1, part.first_seq), part.last_seq) for part in uncovered if part.last_seq]
        self.quotas.charge(genesis, log.log_id, replay.covered.size_bytes + store.measure(log.log_id, charged))
        heads = [Segment(branch.number, branch.head.seq, branch.head.seq) for branch in log.branches]
        times_ms = [decode_entry(entry).time_ms for head in heads for entry in store.read_entries(log.log_id, head)]
        self.last_ms[log.log_id] = max(times_ms)
        if genesis.lane is Lane.MONEY:
            self.views.open_bars.hear(log.log_id, genesis, decode_entry(log.genesis).time_ms, max(times_ms))
        elif uncovered:
            for batch in replay.batches():
                self.views.fold(batch, genesis, self._node.untrusted_from.get(log.log_id))
                if genesis.lane is Lane.CONTROL:
                    self._apply_effects(self._node.restore_control(batch))

    def _apply_effects(self, effects: Iterable[Effect]) -> None:
        for effect in effects:
            match effect:
                case Revoked(statement):
                    self.views.trust.revoke(statement)
                case LogUntrusted(log_id, from_seq) if log_id in self.geneses:
                    self.views.trust.contest(log_id, from_seq)
                case _:
                    pass


def _batches_up_to_head(replay: LogReplay) -> Iterator[EntryBatch]:
    """Leave out what a running device has stored since the heads were read, because queries cannot reach it."""
    head_seq = max(branch.head.seq for branch in replay.log.branches)
    for batch in replay.batches():
        if batch.last_seq <= head_seq:
            yield batch
        elif batch.first_seq <= head_seq:
            yield validate_batch(batch.log_id, batch.entries[: head_seq - batch.first_seq + 1])


@contextmanager
def open_stored_state(
    directory: Path, certificate: DeviceCertificate, root: VenueRoot, *, passive: bool = False
) -> Iterator[StoredState]:
    """Read a device's directory. The views read from its checkpoint until the block ends.

    See `StoreFile` for `passive`.
    """
    with ExitStack() as files:
        checkpoint = CheckpointFile(directory / CHECKPOINT_FILE, read_only=True, passive=passive)
        files.enter_context(closing(checkpoint))
        open_store = partial(BatchStore, durability=Durability.PROCESS, read_only=True, passive=passive)
        stores = {
            name: files.enter_context(closing(open_store(directory / name)))
            for name in (OWN_FILE, REPLICA_FILE)
            if (directory / name).exists()
        }
        with ExitStack() as snapshots:  # Otherwise, a log that grows meanwhile would seem corrupt.
            for store in stores.values():
                snapshots.enter_context(store.snapshot())
            try:
                checkpoint.open()
                state = StoredState(certificate, root, stores, Tables(checkpoint))
            except CheckpointUnusable:
                state = StoredState(certificate, root, stores, Tables())
        yield state
