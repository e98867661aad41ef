"""Durable appends to this device's own logs: sign, write, fsync, and only then publish.

:mod:`mesh.device.own_logs` tracks the log heads and builds the entries.
"""

import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass

from mesh.core.chain import EntryBatch, Genesis, KnownHead
from mesh.core.kinds import Kind, Lane
from mesh.core.lineage import office_lineage
from mesh.device.chunks import split_to_limits
from mesh.device.own_logs import EntryDraft, OpenLogs, RecoveredLogs
from mesh.device.writing import write_batches
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.store import BatchStore
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from mesh.shell.system.tap_delays import timed_lock


@dataclass(frozen=True, slots=True)
class AppendResult:
    """A durably stored batch, `run`. `seq` and `id` identify its last entry."""

    log_id: bytes
    seq: int
    id: bytes
    run: EntryBatch


def _result(batch: EntryBatch) -> AppendResult:
    return AppendResult(batch.log_id, batch.last_seq, batch.tip_id, batch)


class OwnLogs:
    """The write side of own.db. All writes go through :meth:`writer`."""

    def __init__(
        self,
        identity: Identity,
        store: BatchStore,
        earlier: Iterable[KnownHead],
        runtime: Runtime = SYSTEM_RUNTIME,
    ) -> None:
        lineage = office_lineage(identity.certificate, identity.root)
        self.open = OpenLogs(identity.certificate.der, identity.signer, earlier, lineage)
        self.store = store
        self.unpublished: deque[AppendResult] = deque()
        """Durable appends that views and peers have not seen yet, in order."""
        self.recovered = RecoveredLogs()
        """The logs that further money entries must follow. Set it without the lock."""
        self.unrecorded: dict[bytes, tuple[Genesis, KnownHead]] = {}
        """By log id, what the next writer passes to `OpenLogs.record`. Add to it without the lock."""
        self.on_money_committed: Callable[[EntryBatch], None] = lambda batch: None
        """Runs in the writing thread."""
        self._runtime = runtime
        self._lock = threading.Lock()

    @contextmanager
    def writer(self) -> Iterator[LogWriter]:
        """Lock own.db for the calling thread."""
        with timed_lock(self._lock, "store_us"):
            while self.unrecorded:
                _, (genesis, head) = self.unrecorded.popitem()
                self.open.record(genesis, head)
            self.open.recover(self.recovered)
            yield LogWriter(self)

    def prepare(self, lane: Lane) -> None:
        self.open.prepare(lane, self._runtime.unix_ms(), self._runtime.random_bytes)

    def append(
        self, drafts: Sequence[EntryDraft], also: Callable[[BatchStore], None] | None = None
    ) -> list[AppendResult]:
        batches = self.open.sign(drafts, self._runtime.unix_ms(), self._runtime.random_bytes)
        parts = [part for batch in batches.values() for part in split_to_limits(batch)]
        with self.store.transaction():
            write_batches(self.store, parts)
            if also is not None:
                also(self.store)
        self.open.committed(batches)
        self.unpublished += map(_result, parts)
        if Lane.MONEY in batches:
            self.on_money_committed(batches[Lane.MONEY])
        return list(map(_result, batches.values()))


@dataclass(frozen=True, slots=True)
class LogWriter:
    """Exclusive write access to own.db. Each write blocks until it is durable."""

    _logs: OwnLogs

    def append(
        self, lane: Lane, kind: int, body: bytes, *, also: Callable[[BatchStore], None] | None = None
    ) -> AppendResult:
        """Append one entry; `also` writes to the same file in the same transaction."""
        (appended,) = self._logs.append([EntryDraft(lane, kind, body)], also)
        return appended

    def append_all(
        self, drafts: Sequence[EntryDraft], *, also: Callable[[BatchStore], None] | None = None
    ) -> list[AppendResult]:
        """Append any number of entries atomically, and return one result per log."""
        return self._logs.append(drafts, also)

    def open(self, lane: Lane) -> bytes:
        """Return the id of a lane's log, writing its genesis entry if necessary.

        Some bodies must contain the id of their own log, for example as an Automerge actor id.
        """
        self._logs.append([EntryDraft(lane, Kind.GENESIS, b"")])
        return self._logs.open.heads[lane].log_id

    def prepare(self, lane: Lane) -> None:
        """Sign a lane's genesis without storing it, so that the first entry needs only its own signature."""
        self._logs.prepare(lane)

    def head(self, lane: Lane) -> KnownHead | None:
        """Return the head of this process's log in `lane`, or None if it has no such log yet."""
        return self._logs.open.heads.get(lane)

    def earlier_heads(self) -> list[KnownHead]:
        """Return the heads of the device's finished logs."""
        return list(self._logs.open.earlier)

    def take_over(self, previous: OpenLogs | None) -> OpenLogs:
        """Call `OpenLogs.take_over`, unless this is the process's first use of the device. Return the next argument."""
        if previous is not None:
            self._logs.open.take_over(previous)
        return self._logs.open

    def follow_returned(self) -> None:
        """See `OpenLogs.follow_returned`."""
        self._logs.open.follow_returned()

    def finish(self, lane: Lane) -> None:
        """Make the lane's next entry open a new log."""
        self._logs.open.finish(lane)

    def hurry(self) -> AbstractContextManager[None]:
        """Spare the block's writes the file's housekeeping, which takes as long as several of them."""
        return self._logs.store.postpone_wal_copy()

    def write(self, work: Callable[[BatchStore], None]) -> None:
        """Run `work` in one transaction without appending an entry."""
        self._logs.store.in_transaction(lambda: work(self._logs.store))
