"""The settlement ledger across crashes: every acknowledged batch is posted exactly once.

A gateway sends batches in order and retries each until it gets a response. After any fault, the ledger must match a
fault-free reference, either at the last acknowledged step or one step later.
"""

from __future__ import annotations

from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Final, TypeAlias

from gateway.settlement.accounting.results import LedgerTotals
from gateway.settlement.api.service import find_bad_signatures
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.kinds import Role
from mesh.errors import StorageError
from mesh.testing.disk import Disk, DiskVfs
from tests.crash.sweep import DurabilityViolation, require
from tests.support.factory import LogWriter, Venue, Wristband

CHECKPOINT_PAGES: Final = 16
State: TypeAlias = tuple[object, ...]


@dataclass(frozen=True, slots=True)
class Workload:
    """The batches that a gateway forwards; None stands for a round of signature verification."""

    venue: Venue
    steps: tuple[tuple[OfferedBatch, ...] | None, ...]


@cache
def workload() -> Workload:
    """Build a workload with sales, an abort, a double spend, a fork and a bad signature."""
    venue = Venue("Ledger")
    till = LogWriter(venue.device("till", Role.TILL))
    bars = [LogWriter(venue.device(name, Role.READER)) for name in ("bar A", "bar B", "rogue")]
    bands = [Wristband(venue, number) for number in range(4)]
    for band in bands:
        band.issue(till, 3000)
    for _ in range(3):
        for band in bands[:3]:
            band.sell(bars[0], 450)
    clone = bands[3].clone()
    bands[3].sell(bars[1], 700)
    clone.sell(bars[2], 800)
    given_up = bands[1].sell(bars[1], 200)
    bars[1].abort(given_up.tap_id, bands[1].sealed)
    fork = bars[2].fork()
    bands[2].sell(bars[2], 100)
    bands[0].sell(fork, 300)
    halves = len(bars[0].entries) // 2
    front = [OfferedBatch(*run) for run in bars[0].fork(halves).runs()]
    steps: list[tuple[OfferedBatch, ...] | None] = [
        tuple(OfferedBatch(*run) for run in till.runs()),
        tuple(front),
        None,
        tuple(OfferedBatch(*run) for log in (bars[1], bars[2]) for run in log.runs()),
        tuple(OfferedBatch(*run) for run in bars[0].runs()),
        tuple(OfferedBatch(*run) for run in fork.runs(1)),
        None,
    ]
    return Workload(venue, tuple(steps))


def state_of(ledger: SqliteLedger) -> State:
    """Return the ledger's observable state, except for the order in which logs changed."""
    totals = ledger.totals()
    require(sum(totals.accounts.values()) == 0, "the books do not balance")
    ids = [heads.log_id for heads in ledger.heads()]
    return (ledger.heads(), ledger.head_states(ids), totals, ledger.reports.set_aside(99), ledger.reports.conflicts(99))


def run_step(ledger: SqliteLedger, step: tuple[OfferedBatch, ...] | None) -> None:
    """Execute one step durably."""
    if step is not None:
        codes = {outcome.code for outcome in ledger.accept(step)}
        require(codes == {BatchStatus.ACCEPTED}, "a run was not taken")
        return
    while (work := ledger.next_unverified(512)) is not None:
        ledger.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))


@cache
def states(directory: Path) -> tuple[State, ...]:
    """Return the reference states before the first step and after each step."""
    ledger = SqliteLedger(directory / "reference.db", workload().venue.root)
    found = [state_of(ledger)]
    for step in workload().steps:
        run_step(ledger, step)
        found.append(state_of(ledger))
    ledger.close()
    return tuple(found)


class LedgerLives:
    """One ledger across process lifetimes."""

    def __init__(self, vfs: DiskVfs, path: Path) -> None:
        self.vfs = vfs
        self.path = path
        self.opening_operations = 0
        self._answered = 0
        self._stands_at = 0
        """The latest step observed after a restart. The ledger must not roll back past it."""
        self._epoch: bytes | None = None

    def live(self, disk: Disk, *, works: bool = True) -> bool:
        self.vfs.insert(disk)
        try:
            self._live(works)
        except StorageError as error:
            if disk.is_off or disk.failed:
                return False
            raise DurabilityViolation("the ledger cannot be used, and it is not the disk's fault") from error
        return True

    def _live(self, works: bool) -> None:
        ledger = SqliteLedger(self.path, workload().venue.root, vfs=self.vfs.name)
        try:
            ledger._db.execute(f"PRAGMA wal_autocheckpoint={CHECKPOINT_PAGES}").fetchall()
            self._compare(ledger)
            self.opening_operations = self.vfs.disk.operations
            if not works:
                self.vfs.disk.cut_power()
                return
            for step in workload().steps[self._answered :]:
                run_step(ledger, step)
                self._answered += 1
            require(state_of(ledger) == states(self.path.parent)[-1], "the night does not end as it should")
        finally:
            with suppress(StorageError) if self.vfs.disk.is_off else nullcontext():
                ledger.close()

    def _compare(self, ledger: SqliteLedger) -> None:
        whole = ledger._db.execute("PRAGMA integrity_check").fetchall()
        require(whole == [("ok",)], f"the ledger does not hold together: {whole}")
        if self._stands_at:
            require(ledger.epoch == self._epoch, "the ledger began another life, and gateways ask for receipts of it")
        self._epoch = ledger.epoch
        expected, found = states(self.path.parent), state_of(ledger)
        at = max(self._answered, self._stands_at)
        if at < len(workload().steps) and workload().steps[at] is None:
            # Verification commits once per log, so it may be partly complete.
            require(_unverified(found) == _unverified(expected[at]), "the ledger stands where nobody left it")
        else:
            require(found in expected[at : at + 2], "the ledger stands where nobody left it")
            self._stands_at = expected.index(found)


def _unverified(state: State) -> State:
    """Strip signature verification progress from a state."""
    heads, receipts, totals, *rest = state
    assert isinstance(receipts, list) and isinstance(totals, LedgerTotals)
    said = [replace(receipt, verified_up_to=0) for receipt in receipts]
    return (heads, said, replace(totals, verified=0), *rest)
