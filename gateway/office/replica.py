"""Snapshots of the office's replica for pages. They are read from the manager's files, without its lock.

Reading a large event takes seconds, so it happens in the background, and pages use the previous snapshot meanwhile.
"""

from __future__ import annotations

import gc
import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Generic, TypeVar

from gateway.office.progress import Progress, describe_failure
from gateway.office.sync import BackgroundSync
from mesh.dashboard.feed import CPU_SHARE_MAX
from mesh.errors import LocalError
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.shell.office.venue import NoDocument
from mesh.shell.service.night import open_night
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE
from mesh.views.config.document import VenueConfig
from mesh.views.night.faults import StoredHoldings
from mesh.views.night.report import NightReport

_Value = TypeVar("_Value")

WAIT_S: Final = 0.5
"""How long a page waits for a newer snapshot."""
AGE_S_MAX: Final = 5.0
"""Reports also change with time, such as when a bar falls silent."""
IDLE_RELOAD_S: Final = 60.0


@dataclass(frozen=True, slots=True)
class Source(Generic[_Value]):
    """Something slow to read. `open` takes the event directory and a callback for (done, total)."""

    label: str
    open: Callable[[Path, Callable[[int, int], None]], AbstractContextManager[_Value]]


@dataclass(frozen=True, slots=True)
class Replica:
    holdings: StoredHoldings
    report: NightReport
    config: VenueConfig


@contextmanager
def _open_replica(venue: Path, on_progress: Callable[[int, int], None]) -> Iterator[Replica]:
    with open_night(venue / MANAGER_DIRECTORY) as (holdings, report):
        config = holdings.views.venue.document()
        if config is None:
            raise NoDocument(f"{venue} has no readable venue configuration: {holdings.views.venue.problem()}")
        yield Replica(holdings, report, config)


REPLICA: Final = Source("Reading the event", _open_replica)


class StillLoading(Exception):
    """There is no usable snapshot yet."""

    def __init__(self, progress: Progress) -> None:
        super().__init__(progress.label)
        self.progress = progress


@dataclass(frozen=True, slots=True)
class Snapshot(Generic[_Value]):
    value: _Value
    version: object
    read_at: float
    """The start of the read, on the monotonic clock."""
    synced_at: float | None


def store_version(venue: Path) -> object:
    """Return a value that changes whenever any process writes to the manager's stores."""
    versions = []
    for name in (OWN_FILE, REPLICA_FILE):
        for suffix in ("", "-wal"):
            with suppress(FileNotFoundError):
                status = (venue / MANAGER_DIRECTORY / f"{name}{suffix}").stat()
                if status.st_size:
                    versions.append((status.st_mtime_ns, status.st_size))
    return versions


class Loader(Generic[_Value]):
    """Keeps the latest snapshot of a source. :meth:`run` needs a thread of its own."""

    def __init__(self, source: Source[_Value], venue: Path, sync: BackgroundSync) -> None:
        self._source, self._venue, self._sync = source, venue, sync
        self._changed, self._in_use = threading.Condition(), threading.RLock()
        self._resources = ExitStack()
        self._snapshot: Snapshot[_Value] | None = None
        self._progress = Progress(source.label)
        self._error: str | None = None
        self._attempted_at = -math.inf
        self._due_at = self._rested_at = 0.0
        self._is_stopped = False

    @property
    def latest(self) -> _Value | None:
        """The value without borrowing it. Use only its immutable parts."""
        return None if self._snapshot is None else self._snapshot.value

    @contextmanager
    def read(self, not_before: float) -> Iterator[Snapshot[_Value]]:
        """Lend the snapshot to one thread at a time. Raises :class:`StillLoading` if it predates `not_before`."""
        now = time.monotonic()
        with self._changed:
            if self._attempted_at < not_before or not self._is_current(now):
                self._due_at = min(self._due_at, now if self._attempted_at < not_before else self._rested_at)
                self._changed.notify_all()
                if self._due_at < now + WAIT_S:
                    self._changed.wait_for(lambda: self._attempted_at >= now, WAIT_S)
            if self._attempted_at < not_before:
                raise StillLoading(self._progress)
            if self._error is not None:
                raise LocalError(self._error)
        with self._in_use:
            assert self._snapshot is not None
            yield self._snapshot

    def _is_current(self, now: float) -> bool:
        snapshot = self._snapshot
        if snapshot is None or now - snapshot.read_at > AGE_S_MAX:
            return False
        return snapshot.version == store_version(self._venue)

    def run(self) -> None:
        while self._wait_until_due():
            started, cpu_s, error = time.monotonic(), time.thread_time(), None
            try:
                self._load(started)
            except Exception as failure:  # noqa: BLE001  # Visitors must learn of every failure, including a bug.
                error = describe_failure(failure)
            with self._changed:
                self._attempted_at, self._error = started, error
                self._rested_at = started + (time.thread_time() - cpu_s) / CPU_SHARE_MAX
                self._due_at = max(self._due_at, self._rested_at)
                self._changed.notify_all()
        with self._in_use:
            self._resources.close()

    def stop(self) -> None:
        with self._changed:
            self._is_stopped = True
            self._changed.notify_all()

    def _wait_until_due(self) -> bool:
        with self._changed:
            while not self._is_stopped and (remaining_s := self._due_at - time.monotonic()) > 0:
                self._changed.wait(remaining_s)
            self._due_at = time.monotonic() + IDLE_RELOAD_S
            return not self._is_stopped

    def _load(self, started: float) -> None:
        self._progress = Progress(self._source.label)
        synced_at, version = self._sync.synced_at, store_version(self._venue)
        resources = ExitStack()
        value = resources.enter_context(self._source.open(self._venue, self._progress.update))
        with self._in_use, self._resources:
            self._snapshot, self._resources = Snapshot(value, version, started, synced_at), resources
        gc.collect()  # The views contain cycles, and would otherwise stay in memory.
