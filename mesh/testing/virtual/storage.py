"""Commit latency and crash behaviour of a simulated device's two databases.

own.db stores the device's own logs and commits one fsynced transaction at a time. A transaction interrupted by a power
cut may or may not survive. replica.db stores other devices' logs. Its writes are visible immediately and synced
`REPLICA_SYNC_S` later; a power cut rolls back a random number of the newest unsynced ones.

Transactions are assumed to be atomic. The tests built on :mod:`mesh.testing.disk` verify that for the real stores.
"""

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from mesh.limits import REPLICA_SYNC_S
from mesh.testing.virtual.clock import VirtualClock
from mesh.testing.virtual.store import BatchPool, MemoryStore

type StoreUpdate = Callable[[MemoryStore], None]


@dataclass(slots=True)
class DiskHealth:
    slowdown: float = 1.0
    """Multiplier for the commit latency."""
    full: bool = False


@dataclass(slots=True)
class SimStorage:
    """Both databases of one device. They persist across restarts."""

    clock: VirtualClock
    rng: random.Random
    fsync_ms: tuple[float, float]
    batch_pool: BatchPool
    own: MemoryStore = field(init=False)
    replica: MemoryStore = field(init=False)
    health: DiskHealth = field(default_factory=DiskHealth)
    on_failure: Callable[[], None] = lambda: None
    """Called when a commit fails. The callback must end the process."""
    on_commit_start: Callable[[float], None] = lambda takes_s: None
    """Called with the duration of each commit, in seconds, as it starts."""
    on_sync: Callable[[], None] = lambda: None
    """Called when all writes to replica.db are durable."""
    bootstrap: MemoryStore | None = None
    """The bootstrap bundle that the device received at enrolment."""
    _waiting: deque[tuple[StoreUpdate, Callable[[], None]]] = field(default_factory=deque)
    _committing: bool = False
    _generation: int = 0
    """Incremented when a process ends, to invalidate its scheduled callbacks."""
    _unsynced: list[list[Callable[[], None]]] = field(default_factory=list)
    _sync_is_due: bool = False

    def __post_init__(self) -> None:
        self.own, self.replica = MemoryStore(self.batch_pool), MemoryStore(self.batch_pool)

    # -- own.db ----------------------------------------------------------------------------------------------------

    def commit(self, work: StoreUpdate, done: Callable[[], None]) -> None:
        """Queue a transaction on own.db, and call `done` once it is durable."""
        self._waiting.append((work, done))
        if not self._committing:
            self._start_commit()

    @property
    def is_committing(self) -> bool:
        return self._committing

    def _start_commit(self) -> None:
        self._committing = True
        generation = self._generation
        duration_s = self.rng.uniform(*self.fsync_ms) / 1000 * self.health.slowdown
        self.clock.after(duration_s, lambda: self._finish_commit(generation))
        self.on_commit_start(duration_s)

    def _finish_commit(self, generation: int) -> None:
        if generation != self._generation:
            return
        if self.health.full:
            self.on_failure()
            return
        work, done = self._waiting.popleft()
        self.own.transact(work)
        self._committing = False
        done()
        if generation == self._generation and self._waiting and not self._committing:
            self._start_commit()

    # -- replica.db ------------------------------------------------------------------------------------------------

    def write_replica(self, work: StoreUpdate) -> None:
        """Apply a transaction to replica.db now and schedule a sync."""
        self._unsynced.append(self.replica.transact(work))
        self.sync_soon()

    def sync_soon(self) -> None:
        """Schedule a sync of replica.db unless one is pending."""
        if not self._sync_is_due:
            self._sync_is_due = True
            generation = self._generation
            self.clock.after(REPLICA_SYNC_S, lambda: self._sync(generation))

    def _sync(self, generation: int) -> None:
        if generation == self._generation:
            self._sync_is_due = False
            if not self.health.full:
                self._unsynced.clear()
                self.on_sync()

    # -- Failures --------------------------------------------------------------------------------------------------

    def cancel_pending(self) -> None:
        """Drop the queued commits of a process that ended. Completed writes are kept."""
        self._generation += 1
        self._waiting.clear()
        self._committing = self._sync_is_due = False

    def power_cut(self) -> None:
        """Keep or drop the commit in progress, and roll back some of the unsynced replica writes."""
        if self._committing and not self.health.full and self.rng.random() < 0.5:
            work, _ = self._waiting[0]
            self.own.transact(work)
        self.cancel_pending()
        lost = self.rng.randint(0, len(self._unsynced))
        for undo in reversed(self._unsynced[len(self._unsynced) - lost :]):
            for step in reversed(undo):
                step()
        self._unsynced.clear()

    def lose_replica(self) -> None:
        """Reset replica.db to the bootstrap bundle, as a device does after quarantining a corrupt file."""
        self.replica = MemoryStore(self.batch_pool) if self.bootstrap is None else self.bootstrap.copy()
        self._unsynced.clear()
