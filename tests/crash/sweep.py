"""Fault sweeps: inject a power cut or I/O error at each disk operation in turn, and check the store's invariants.

A "life" is one process lifetime. own.db, replica.db and the settlement ledger each implement :class:`Lives`.
"""

import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from mesh.testing.disk import Disk, Error, Failure, Fate


class DurabilityViolation(AssertionError):
    """A durability invariant was violated. Negative controls must raise this."""


def require(holds: bool, otherwise: str) -> None:
    if not holds:
        raise DurabilityViolation(otherwise)


class Lives(Protocol):
    """One store across process lifetimes."""

    opening_operations: int
    """The number of disk operations that the latest life needed to open the store."""

    def live(self, disk: Disk, *, works: bool = True) -> bool:
        """Open the store, check the acknowledged state and run the workload.

        Return False if an injected fault caused a `StorageError`. May raise :class:`DurabilityViolation`.
        """
        ...


@dataclass(frozen=True, slots=True)
class DiskDefect:
    """A guarantee that a faulty disk breaks."""

    sync: bool = False
    powersafe: bool = False

    def disk(self, disk: Disk | None, fate: Fate, seed: int, cut_at: int | None) -> Disk:
        """The disk of the next boot."""
        image = None if disk is None else disk.after_power_cut(fate)
        return Disk(image, seed=seed, cut_at=cut_at, lies_about_sync=self.sync, claims_powersafe=self.powersafe)


HONEST = DiskDefect()


@dataclass(slots=True)
class SweepResult:
    """The results of a sweep. `broken` counts violations by message."""

    cuts: int = 0
    lives: int = 0
    seconds: float = 0.0
    broken: Counter[str] = field(default_factory=Counter)
    first: str = ""
    """The first failing attempt, for replay."""

    def attempt(self, name: str, cuts: int, work: Callable[[], int]) -> None:
        began = time.perf_counter()
        self.cuts += cuts
        try:
            self.lives += work()
        except DurabilityViolation as broken:
            self.broken[str(broken)] += 1
            self.first = self.first or f"{name}: {broken}"
        self.seconds += time.perf_counter() - began

    def __add__(self, other: SweepResult) -> SweepResult:
        return SweepResult(
            self.cuts + other.cuts,
            self.lives + other.lives,
            self.seconds + other.seconds,
            self.broken + other.broken,
            self.first or other.first,
        )


def measure(lives: Lives) -> int:
    """Count the disk operations of a fault-free first life."""
    disk = Disk()
    assert lives.live(disk)
    return disk.operations


def die_and_recover(lives: Lives, fate: Fate, seed: int, cuts: Sequence[int], liar: DiskDefect = HONEST) -> int:
    """Crash at each of these operations in turn, then run to completion and check the result."""
    disk: Disk | None = None
    for cut in cuts:
        disk = liar.disk(disk, fate, seed, cut)
        lives.live(disk)
        disk.cut_power()
    disk = liar.disk(disk, fate, seed, None)
    require(lives.live(disk), "the store cannot be used after the power came back")
    disk.cut_power()
    require(lives.live(liar.disk(disk, fate, seed, None), works=False), "what the last life left cannot be used")
    return len(cuts) + 2


def assert_no_violations(tally: SweepResult) -> bool:
    """Assert that the sweep found no violation and was not vacuous."""
    assert not tally.broken, f"{tally.first} (and {tally.broken.total() - 1} more of {tally.cuts}): {tally.broken}"
    return tally.cuts > 0


def power_cuts(
    make: Callable[[], Lives],
    fates: Sequence[Fate],
    *,
    liar: DiskDefect = HONEST,
    every: int = 1,
    rotate: bool = False,
) -> SweepResult:
    """Cut the power before each operation and after the last, varying the fate of unsynced writes."""
    tally = SweepResult()
    for number, cut in enumerate(range(1, measure(make()) + 2, every)):
        for fate in [fates[number % len(fates)]] if rotate else fates:
            tally.attempt(f"{fate} {[cut]}", 1, partial(die_and_recover, make(), fate, cut, [cut], liar))
    return tally


def power_cuts_in_recovery(make: Callable[[], Lives], fates: Sequence[Fate], *, every: int = 1) -> SweepResult:
    """Cut the power, again at each operation of the recovery, and once more during the second recovery.

    `every` samples the first cuts; the second cuts are exhaustive.
    """
    tally = SweepResult()
    for number, cut in enumerate(range(1, measure(make()) + 2, every)):
        fate = fates[number % len(fates)]
        seed = cut
        lives = make()
        first = Disk(seed=seed, cut_at=cut)
        lives.live(first)
        first.cut_power()
        if not lives.live(Disk(first.after_power_cut(fate), seed=seed), works=False):
            raise DurabilityViolation("the store cannot be used after the power came back")
        for second in range(1, lives.opening_operations + 2):
            cuts = [cut, second, 1 + (cut + second) % (lives.opening_operations + 1)]
            tally.attempt(f"{fate} {cuts}", 3, partial(die_and_recover, make(), fate, seed, cuts))
    return tally


def failures(
    make: Callable[[], Lives], error: Error, *, lasts: bool, reads: bool = False, every: int = 1
) -> SweepResult:
    """Fail each operation in turn and restart, then cut the power either after opening or after further work."""
    tally = SweepResult()
    counting = Disk(reads_count=reads)
    make().live(counting)
    for at in range(1, counting.operations + 1, every):
        for looks_first in (False, True):
            failing = Disk(seed=at, failure=Failure(at, error, lasts), reads_count=reads)
            work = partial(_fail_and_recover, make(), failing, looks_first=looks_first)
            tally.attempt(f"{error} {at} lasts={lasts} looks_first={looks_first}", 1, work)
    return tally


def _fail_and_recover(lives: Lives, failing: Disk, *, looks_first: bool) -> int:
    lives.live(failing)
    after = Disk(failing.next_process(), seed=1)
    if looks_first:
        require(lives.live(after, works=False), "the store cannot be used though the disk works again")
        after = Disk(after.after_power_cut(Fate.DROPPED))
    require(lives.live(after), "the store cannot be used though the disk works again")
    after.cut_power()
    last = Disk(after.after_power_cut(Fate.DROPPED))
    require(lives.live(last, works=False), "what the next process left cannot be used")
    return 3 + looks_first
