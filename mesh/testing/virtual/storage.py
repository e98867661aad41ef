"""A device's disk in virtual time: transactions that take as long as a flash card does, and what a power cut leaves.

Whole transactions are the grain here: SQLite's own promise, which :mod:`mesh.testing.disk` checks byte by byte under
the real stores. own.db commits one transaction after the other, each with its fsync; one that is under way when the
power goes has landed or has not. replica.db shows a transaction at once and is synced `REPLICA_SYNC_S` later; a power
cut takes back any number of the newest unsynced ones.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TypeAlias

from mesh.limits import REPLICA_SYNC_S
from mesh.testing.virtual.clock import VirtualClock
from mesh.testing.virtual.store import BatchPool, MemoryStore

StoreUpdate: TypeAlias = Callable[[MemoryStore], None]


@dataclass(slots=True)
class DiskHealth:
    """What is wrong with a disk just now."""

    slowdown: float = 1.0
    """Commits take this many times as long."""
    full: bool = False


@dataclass(slots=True)
class SimStorage:
    """Both stores of one device. It outlives every process."""

    clock: VirtualClock
    rng: random.Random
    fsync_ms: tuple[float, float]
    batch_pool: BatchPool
    own: MemoryStore = field(init=False)
    replica: MemoryStore = field(init=False)
    health: DiskHealth = field(default_factory=DiskHealth)
    on_failure: Callable[[], None] = lambda: None
    """Told when a commit fails: the process must end."""
    on_commit_start: Callable[[float], None] = lambda takes_s: None
    """Told of each commit, and how long it will take."""
    on_sync: Callable[[], None] = lambda: None
    """Told when all that was put into replica.db would survive a power cut."""
    bootstrap: MemoryStore | None = None
    """The starter that the device keeps in its directory."""
    commits: int = 0
    peak_waiting: int = 0
    _waiting: deque[tuple[StoreUpdate, Callable[[], None]]] = field(default_factory=deque)
    _committing: bool = False
    _generation: int = 0
    """Counts power cuts and process ends: what was asked for before one is nobody's any more."""
    _unsynced: list[list[Callable[[], None]]] = field(default_factory=list)
    _sync_is_due: bool = False

    def __post_init__(self) -> None:
        self.own, self.replica = MemoryStore(self.batch_pool), MemoryStore(self.batch_pool)

    # -- own.db ----------------------------------------------------------------------------------------------------

    def commit(self, work: StoreUpdate, done: Callable[[], None]) -> None:
        """One durable transaction in own.db; `done` is called when it survives a power cut."""
        self._waiting.append((work, done))
        self.peak_waiting = max(self.peak_waiting, len(self._waiting))
        if not self._committing:
            self._start_commit()

    @property
    def is_committing(self) -> bool:
        """Whether something was asked for that is not durable yet."""
        return self._committing

    def _start_commit(self) -> None:
        self._committing = True
        life = self._generation
        takes_s = self.rng.uniform(*self.fsync_ms) / 1000 * self.health.slowdown
        self.clock.after(takes_s, lambda: self._finish_commit(life))
        self.on_commit_start(takes_s)

    def _finish_commit(self, life: int) -> None:
        if life != self._generation:
            return
        if self.health.full:
            self.on_failure()
            return
        work, done = self._waiting.popleft()
        self.own.transact(work)
        self.commits += 1
        self._committing = False
        done()
        if life == self._generation and self._waiting and not self._committing:
            self._start_commit()

    # -- replica.db ------------------------------------------------------------------------------------------------

    def write_replica(self, work: StoreUpdate) -> None:
        """One transaction in replica.db: there at once, durable later."""
        self._unsynced.append(self.replica.transact(work))
        self.sync_soon()

    def sync_soon(self) -> None:
        """Sync replica.db in a while, with all that is put until then."""
        if not self._sync_is_due:
            self._sync_is_due = True
            life = self._generation
            self.clock.after(REPLICA_SYNC_S, lambda: self._sync(life))

    def _sync(self, life: int) -> None:
        if life == self._generation:
            self._sync_is_due = False
            if not self.health.full:
                self._unsynced.clear()
                self.on_sync()

    # -- Ends ------------------------------------------------------------------------------------------------------

    def cancel_pending(self) -> None:
        """Nothing that was asked for is done any more; what was written stays."""
        self._generation += 1
        self._waiting.clear()
        self._committing = self._sync_is_due = False

    def power_cut(self) -> bool:
        """What was under way has landed or has not; replica.db loses a tail. Returns whether something had landed."""
        landed = False
        if self._committing and not self.health.full and self.rng.random() < 0.5:
            work, _ = self._waiting[0]
            self.own.transact(work)
            landed = True
        self.cancel_pending()
        lost = self.rng.randint(0, len(self._unsynced))
        for undo in reversed(self._unsynced[len(self._unsynced) - lost :]):
            for back in reversed(undo):
                back()
        self._unsynced.clear()
        return landed

    def lose_replica(self) -> None:
        """replica.db is damaged: it is set aside, and rebuilt from the starter and from peers."""
        self.replica = MemoryStore(self.batch_pool) if self.bootstrap is None else self.bootstrap.copy()
        self._unsynced.clear()
