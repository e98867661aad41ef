"""This device's own logs on its disk: sign, write, fsync, and only then tell anybody.

What is signed next is the business of :mod:`mesh.device.own_logs`.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from mesh.core.chain import EntryBatch, KnownHead
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.device.writing import write_batches
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.store import BatchStore
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from mesh.shell.system.tap_delays import timed_lock


@dataclass(frozen=True, slots=True)
class AppendResult:
    """Entries of ours that are on disk: durable before visible. `seq` and `id` are those of the last one."""

    log_id: bytes
    seq: int
    id: bytes
    run: EntryBatch


class OwnLogs:
    """Appends to own.db. Waits for the disk, never for anything else."""

    def __init__(
        self,
        identity: Identity,
        store: BatchStore,
        earlier: Iterable[KnownHead],
        surroundings: Runtime = SYSTEM_RUNTIME,
    ) -> None:
        self.open = OpenLogs(identity.certificate.der, identity.signer, earlier)
        self.store = store
        self.unpublished: deque[AppendResult] = deque()
        """What is durable and nobody was told of yet, in the order in which it was written."""
        self._runtime = surroundings
        self._lock = threading.Lock()

    @contextmanager
    def writer(self) -> Iterator[LogWriter]:
        """For a thread: own.db for itself. Whoever else has something to write there waits."""
        with timed_lock(self._lock, "store_us"):
            yield LogWriter(self)

    def prepare(self, lane: Lane) -> None:
        """For :class:`LogWriter` alone."""
        self.open.prepare(lane, self._runtime.unix_ms(), self._runtime.random_bytes)

    def append(
        self, drafts: Sequence[EntryDraft], also: Callable[[BatchStore], None] | None = None
    ) -> list[AppendResult]:
        """For :class:`LogWriter` alone."""
        runs = self.open.sign(drafts, self._runtime.unix_ms(), self._runtime.random_bytes)
        with self.store.transaction():
            write_batches(self.store, runs.values())
            if also is not None:
                also(self.store)
        self.open.committed(runs)
        appended = [AppendResult(run.log_id, run.last_seq, run.tip_id, run) for run in runs.values()]
        self.unpublished += appended
        return appended


@dataclass(frozen=True, slots=True)
class LogWriter:
    """own.db in the hands of one thread (:meth:`OwnLogs.writer`). Each call blocks until the disk has what it wrote."""

    _logs: OwnLogs

    def append(
        self, lane: Lane, kind: Kind, body: bytes, *, also: Callable[[BatchStore], None] | None = None
    ) -> AppendResult:
        """Append one entry; `also` writes to the same file in the same transaction."""
        (appended,) = self._logs.append([EntryDraft(lane, kind, body)], also)
        return appended

    def append_all(
        self, drafts: Sequence[EntryDraft], *, also: Callable[[BatchStore], None] | None = None
    ) -> list[AppendResult]:
        """The same with several entries: after a power cut all are there, or none. One answer a lane."""
        return self._logs.append(drafts, also)

    def open(self, lane: Lane) -> bytes:
        """The log id of a lane, whose genesis is written now if it has none.

        For bodies that must name the log they are in (an Automerge change's actor id) before they can be appended.
        """
        self._logs.append([EntryDraft(lane, Kind.GENESIS, b"")])
        return self._logs.open.heads[lane].log_id

    def prepare(self, lane: Lane) -> None:
        """Sign a lane's genesis without storing it, so that the first entry needs only its own signature."""
        self._logs.prepare(lane)

    def head(self, lane: Lane) -> KnownHead | None:
        """Where this process's log of a lane ends; `None` while it has none."""
        return self._logs.open.heads.get(lane)

    def write(self, work: Callable[[BatchStore], None]) -> None:
        """One transaction without an entry: an intent, a piece of evidence."""
        self._logs.store.in_transaction(lambda: work(self._logs.store))
