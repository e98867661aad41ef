"""A device's views, folded from its files without changing them. It may be running.

There are two choices of logs. :meth:`StoredState.of_closes` reads only the small control logs, and is quick without a
checkpoint. :func:`fold_stores` starts from the checkpoint, if that is usable, and reads all but the money entries after
it. The views of wristbands, sales and vouchers lack those until :meth:`StoredState.fold_money` is called.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis, parse_genesis, validate_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Lane
from mesh.core.quota import Quotas
from mesh.core.revocation import parse_revocation
from mesh.core.tables import Tables
from mesh.device.coverage import Coverage
from mesh.errors import PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.storage.stores import Stores, open_stores, read_surviving
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.closes_only import fold_closes, fold_distrust, is_early_gateway_log
from mesh.payments.views.night.provisional import Finality, WaitReason, find_finality
from mesh.progress import progress_counter, show_step
from mesh.replication.frontier import Segment
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile, CheckpointUnusable
from mesh.shell.storage.damage import explain_log_damage
from mesh.shell.storage.replay import LogReplay, drop_shorter_copies, plan_replays, require_all_logs
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, StoredLog, forked_branches
from mesh.values import replace

_RECENT_ENTRIES: Final = 512
"""This many entries at the end of an acknowledgement log usually supersede the others (docs/spec/settlement.md)."""
_SEARCHED_ENTRIES_MAX: Final = 20_000
"""A longer log of an early gateway takes seconds to search for revocations and fork proofs. It is not their only
source: own.db lists every known revocation, and both branches of a fork are replicated."""


class StoredState:
    """Implements `StoredHoldings`. Damage raises `StoreDamaged` or `PeerError`, so nothing is skipped unnoticed."""

    def __init__(self, stores: Stores, tables: Tables | None = None) -> None:
        """Open the logs, and apply the forks, the revocations in own.db and the checkpoint in `tables`."""
        self.stores = stores
        self._replays: dict[bytes, LogReplay] = {}
        self.logs: dict[bytes, StoredLog] = {}
        self.geneses: dict[bytes, Genesis] = {}
        self.own: dict[bytes, StoredLog] = {}
        """The logs of this device, without the branches that peers have returned to it."""
        self.last_ms: dict[bytes, int] = {}
        """The time of each log's newest entry."""
        self.views = views = DeviceViews(stores.root, own_logs=self.own.keys(), tables=tables)
        self.quotas, coverage = Quotas(views.trust.revocations), Coverage(views)
        logs = {name: store.logs() for name, store in stores.files.items()}
        logs[OWN_FILE], logs[REPLICA_FILE] = drop_shorter_copies(logs.get(OWN_FILE, ()), logs.get(REPLICA_FILE, ()))
        replays = [one for name, store in stores.files.items() for one in plan_replays(store, coverage, logs[name])]
        require_all_logs(replays, coverage)
        for _, body in stores.files[OWN_FILE].statements() if OWN_FILE in stores.files else ():
            with suppress(PeerError):
                views.trust.revoke(parse_revocation(body, stores.root))
        for replay in replays:
            self._open_log(replay)
        for log_id, entry in coverage.retained():
            batch = validate_batch(log_id, [entry])
            views.fold_control(batch, self.geneses[log_id])
            fold_distrust(views, batch)

    @classmethod
    def of_closes(cls, stores: Stores) -> StoredState:
        """Fold the trust, the venue configuration, the lists and the closes, but no amounts and no quotas."""
        with _snapshot(stores):
            state = cls(stores)
            for log_id, genesis in state.geneses.items():
                if is_early_gateway_log(genesis) and state.logs[log_id].entries <= _SEARCHED_ENTRIES_MAX:
                    for batch in state.batches(log_id):
                        fold_distrust(state.views, batch)
            fold_closes(state.views, state.geneses, state.batches, state.held_seq)
        return state

    @cached_property
    def certificate(self) -> DeviceCertificate:
        return read_device_certificates(self.stores.directory)[1]

    @property
    def entries(self) -> int:
        return sum(log.entries for log in self.logs.values())

    def fold_money(self, serial: int | None = None) -> None:
        """Fold the money entries, of all devices or one, that the checkpoint does not cover. That may be all."""
        replays = {}
        for log_id, replay in self._replays.items():
            genesis = self.geneses[log_id]
            if genesis.lane is Lane.MONEY and serial in {None, genesis.certificate.serial} and replay.uncovered():
                replays[log_id] = replay
        total = sum(part.last_seq + 1 - part.first_seq for replay in replays.values() for part in replay.uncovered())
        with progress_counter(total, "Reading entries") as advance:
            for log_id, replay in replays.items():
                with _explain_damage(replay):
                    for batch in _batches_up_to_head(replay):
                        self.views.fold(batch, self.geneses[log_id], self.views.trust.contested_from(log_id))
                        advance(len(batch.ids))

    def find_finality(self, night: int | None) -> Finality:
        """After :meth:`of_closes`, decide whether a report is final. Old acknowledgements are read only if needed."""
        self._fold_acknowledgements(_RECENT_ENTRIES)
        finality = find_finality(self, night)
        if finality.is_provisional and all(one.reason is WaitReason.NOT_SETTLED for one in finality.awaited):
            self._fold_acknowledgements(ENTRY_SEQ_MAX)
            finality = find_finality(self, night)
        return replace(finality, is_provisional=True, is_damaged=True) if self.stores.problems else finality

    def held_seq(self, log_id: bytes) -> int:
        """Return the last seq up to which the log is stored without a gap, or -1."""
        return self.logs[log_id].held_seq if log_id in self.logs else -1

    def settled_seq(self, log_id: bytes) -> int:
        """Return the last seq that the ledger has acknowledged, or -1."""
        self.views.receipts.verify(log_id)
        return self.views.receipts.safe_seq(log_id)

    def is_verified(self, log_id: bytes) -> bool:
        """A batch with a bad signature is never marked as verified."""
        _, unverified = self.stores.files[self._replays[log_id].store.path.name].log_size(log_id)
        return not unverified

    def batches(self, log_id: bytes, first_seq: int = 0, last_seq: int = ENTRY_SEQ_MAX) -> Iterator[EntryBatch]:
        """Yield the stored entries in a range of seqs. The branches of a fork follow one another."""
        with _explain_damage(self._replays[log_id]):
            yield from self._replays[log_id].read(first_seq, last_seq)

    def own_entries(self, log_id: bytes, first_seq: int) -> Iterator[bytes]:
        for batch in LogReplay(self._replays[log_id].store, self.own[log_id]).read(first_seq, ENTRY_SEQ_MAX):
            yield from batch.entries

    def _fold_acknowledgements(self, newest: int) -> None:
        for log_id, genesis in self.geneses.items():
            if genesis.lane is Lane.CONTROL:
                for batch in self.batches(log_id, max(1, self.held_seq(log_id) - newest + 1)):
                    self.views.receipts.fold_entries(batch, genesis)

    def _open_log(self, replay: LogReplay) -> None:
        log = replay.log
        with _explain_damage(replay):
            genesis = parse_genesis(log.genesis, self.views.root)
        self.logs[log.log_id], self.geneses[log.log_id], self._replays[log.log_id] = log, genesis, replay
        if replay.store.path.name == OWN_FILE:  # Damage splits the device's own branch into several.
            self.own[log.log_id] = log if self.stores.problems else replace(log, branches=log.branches[:1])
        self.views.open_log(log.log_id, genesis)
        for fork in forked_branches(log.branches):
            self.views.trust.contest(log.log_id, fork.from_seq)

    def fold_all_but_money(self) -> StoredState:
        for replay in self._replays.values():
            with _explain_damage(replay):
                self._read_log(self.stores.files[replay.store.path.name], replay)
        return self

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
                self.views.fold(batch, genesis, self.views.trust.contested_from(log.log_id))
                if genesis.lane is Lane.CONTROL:
                    fold_distrust(self.views, batch)


def _explain_damage(replay: LogReplay) -> AbstractContextManager[None]:
    return explain_log_damage(replay, is_own=replay.store.path.name == OWN_FILE)


def _batches_up_to_head(replay: LogReplay) -> Iterator[EntryBatch]:
    """Leave out what a running device has stored since the heads were read, because queries cannot reach it."""
    head_seq = max(branch.head.seq for branch in replay.log.branches)
    try:
        for batch in replay.batches():
            if batch.last_seq <= head_seq:
                yield batch
            elif batch.first_seq <= head_seq:
                yield validate_batch(batch.log_id, batch.entries[: head_seq - batch.first_seq + 1])
    except PeerError:
        if replay.log in replay.store.logs():  # A log that has changed since does not match its heads either.
            raise


@contextmanager
def _snapshot(stores: Stores) -> Iterator[None]:
    """Without it, a growing log would seem corrupt. It is kept short, because it delays the start of the device."""
    with ExitStack() as snapshots:
        for store in stores.files.values():
            snapshots.enter_context(store.snapshot())
        yield


@contextmanager
def fold_stores(stores: Stores, *, passive: bool = False) -> Iterator[StoredState]:
    """Fold all but the money entries. The views read from the checkpoint until the block ends."""
    with closing(CheckpointFile(stores.directory / CHECKPOINT_FILE, read_only=True, passive=passive)) as checkpoint:
        with show_step("Reading entries"), _snapshot(stores):
            state = None
            if not stores.problems:  # Otherwise, the checkpoint may cover entries that are lost.
                with suppress(CheckpointUnusable):
                    checkpoint.open()
                    state = StoredState(stores, Tables(checkpoint)).fold_all_but_money()
            state = state or StoredState(stores).fold_all_but_money()
        yield state


@contextmanager
def open_stored_state(directory: Path, *, passive: bool = False) -> Iterator[StoredState]:
    """Read a device's directory, or raise `StoreDamaged`. See `StoreFile` for `passive`."""
    with open_stores(directory, passive=passive) as stores, fold_stores(stores, passive=passive) as state:
        yield state


def read_surviving_state[Result](directory: Path, read: Callable[[StoredState], Result]) -> Result:
    """Like :func:`read_surviving`, with the stores folded. `StoredState.stores` lists any damage."""

    def fold_and_read(stores: Stores) -> Result:
        with fold_stores(stores) as state:
            return read(state)

    return read_surviving(directory, fold_and_read)[0]
