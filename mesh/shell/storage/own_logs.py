"""This device's own logs on its disk: sign, write, fsync, and only then tell anybody.

What is signed next is the business of :mod:`mesh.device.own_logs`.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from mesh.core.chain import KnownHead, Run
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import Draft, OpenLogs
from mesh.device.writing import write_runs
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.store import RunStore
from mesh.shell.system.runtime import REAL, Surroundings
from mesh.shell.system.tap_delays import in_turn


@dataclass(frozen=True, slots=True)
class Appended:
    """Entries of ours that are on disk: durable before visible. `seq` and `id` are those of the last one."""

    log_id: bytes
    seq: int
    id: bytes
    run: Run


class OwnLogs:
    """Appends to own.db. Waits for the disk, never for anything else."""

    def __init__(
        self, identity: Identity, store: RunStore, earlier: Iterable[KnownHead], surroundings: Surroundings = REAL
    ) -> None:
        self.open = OpenLogs(identity.certificate.der, identity.signer, earlier)
        self.store = store
        self.untold: deque[Appended] = deque()
        """What is durable and nobody was told of yet, in the order in which it was written."""
        self._surroundings = surroundings
        self._turn = threading.Lock()

    @contextmanager
    def pen(self) -> Iterator[Pen]:
        """For a thread: own.db for itself. Whoever else has something to write there waits."""
        with in_turn(self._turn, "store_us"):
            yield Pen(self)

    def prepare(self, lane: Lane) -> None:
        """For :class:`Pen` alone."""
        self.open.prepare(lane, self._surroundings.unix_ms(), self._surroundings.random_bytes)

    def append(self, drafts: Sequence[Draft], also: Callable[[RunStore], None] | None = None) -> list[Appended]:
        """For :class:`Pen` alone."""
        runs = self.open.sign(drafts, self._surroundings.unix_ms(), self._surroundings.random_bytes)
        with self.store.transaction():
            write_runs(self.store, runs.values())
            if also is not None:
                also(self.store)
        self.open.committed(runs)
        appended = [Appended(run.log_id, run.last_seq, run.tip_id, run) for run in runs.values()]
        self.untold += appended
        return appended


@dataclass(frozen=True, slots=True)
class Pen:
    """own.db in the hands of one thread (:meth:`OwnLogs.pen`). Each call blocks until the disk has what it wrote."""

    _logs: OwnLogs

    def append(
        self, lane: Lane, kind: Kind, body: bytes, *, also: Callable[[RunStore], None] | None = None
    ) -> Appended:
        """Append one entry; `also` writes to the same file in the same transaction."""
        (appended,) = self._logs.append([Draft(lane, kind, body)], also)
        return appended

    def append_all(self, drafts: Sequence[Draft], *, also: Callable[[RunStore], None] | None = None) -> list[Appended]:
        """The same with several entries: after a power cut all are there, or none. One answer a lane."""
        return self._logs.append(drafts, also)

    def open(self, lane: Lane) -> bytes:
        """The log id of a lane, whose genesis is written now if it has none.

        For bodies that must name the log they are in (an Automerge change's actor id) before they can be appended.
        """
        self._logs.append([Draft(lane, Kind.GENESIS, b"")])
        return self._logs.open.heads[lane].log_id

    def prepare(self, lane: Lane) -> None:
        """Sign a lane's genesis without storing it, so that the first entry needs only its own signature."""
        self._logs.prepare(lane)

    def head(self, lane: Lane) -> KnownHead | None:
        """Where this process's log of a lane ends; `None` while it has none."""
        return self._logs.open.heads.get(lane)

    def write(self, work: Callable[[RunStore], None]) -> None:
        """One transaction without an entry: an intent, a piece of evidence."""
        self._logs.store.in_transaction(lambda: work(self._logs.store))
