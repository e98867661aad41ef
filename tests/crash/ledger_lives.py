"""The settlement ledger across crashes: every acknowledged batch is posted exactly once.

A gateway sends batches in order and retries each until it gets a response. After any fault, the ledger must match a
fault-free reference, either at the last acknowledged step or one step later.
"""

import random
from collections.abc import Mapping
from contextlib import nullcontext, suppress
from copy import replace
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Final

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.results import LedgerTotals
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.entry import decode_entry, find_bad_signatures
from mesh.core.kinds import Kind, Operation, Role
from mesh.errors import StorageError
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.testing.disk import Disk, DiskVfs
from tests.crash.sweep import DurabilityViolation, require
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.register.stock import offered
from tests.support.rules import config_log

CHECKPOINT_PAGES: Final = 16
type State = tuple[object, ...]


@dataclass(frozen=True, slots=True)
class Owed:
    """What guests and bars are owed, going by what they paid and handed over."""

    wristbands: Mapping[bytes, int]
    bars_minor: int


@dataclass(frozen=True, slots=True, eq=False)
class Workload:
    """The batches that a gateway forwards; None stands for a round of signature verification."""

    venue: Venue
    steps: tuple[tuple[OfferedBatch, ...] | None, ...]
    owed: Mapping[int, Owed] = field(default_factory=dict)
    """The expected money, by the number of completed steps."""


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
        tuple(offered([config_log(venue, rules=RULES_LATEST), till])),
        tuple(front),
        None,
        tuple(OfferedBatch(*run) for log in (bars[1], bars[2]) for run in log.runs()),
        tuple(OfferedBatch(*run) for run in bars[0].runs()),
        tuple(OfferedBatch(*run) for run in fork.runs(1)),
        None,
    ]
    return Workload(venue, tuple(steps))


@cache
def late_credit_workload(first_rules: int) -> Workload:
    """Build a guest's night: an offline bar credits a wristband, which a till replaces before it learns of that.

    If `first_rules` are not the newest, a manager raises them after those credits have arrived.
    """
    venue = Venue("Ledger")
    office = config_log(venue, rules=first_rules)
    till = LogWriter(venue.device("till", Role.TILL))
    bar = LogWriter(venue.device("bar A", Role.READER))
    old = Wristband(venue, 1)
    new = Wristband(venue, 2)
    steps = []
    owed = {}

    def forward(logs: list[LogWriter], expected: Owed) -> None:
        steps.append(tuple(offered(logs)))
        owed[len(steps)] = expected

    old.issue(till, 5000)
    old.sell(bar, 1600)  # Two beers, in cups with a deposit of 200 each.
    fries = old.sell(bar, 300)
    forward([office, till, bar], Owed({old.card: 3100}, bars_minor=1900))
    new.reissue(till, old, 3100)
    forward([till], Owed({new.card: 3100}, bars_minor=1900))
    old.void(bar, fries)
    if first_rules == RULES_LATEST:
        forward([bar], Owed({new.card: 3400}, bars_minor=1600))
    else:
        forward([bar], Owed({old.card: 300, new.card: 3100}, bars_minor=1600))
        changes = [decode_entry(office.entries[-1]).body]
        office.append(Kind.VENUE_CHANGE, make_change(changes, office.log_id, ConfigEdit(rules=RULES_LATEST)))
    # The bar has the newest rules by now, but its entry may reach the ledger before they do.
    old.tap(bar, Operation.DEPOSIT_RETURN, 200)
    forward([bar, office], Owed({new.card: 3600}, bars_minor=1400))
    new.tap(bar, Operation.DEPOSIT_RETURN, 200)
    forward([bar], Owed({new.card: 3800}, bars_minor=1200))
    return Workload(venue, tuple(steps), owed)


def open_ledger(vfs: DiskVfs, path: Path, venue: Venue, *, seed: int = 0) -> SqliteLedger:
    """Open a ledger on the simulated disk. If it begins an epoch, `seed` determines which."""
    return SqliteLedger(path, venue.root, vfs=vfs.name, random_bytes=random.Random(seed).randbytes)


def owed_by(ledger: SqliteLedger) -> Owed:
    return Owed(ledger.reports.wristband_balances(), -ledger.totals().accounts[Account.VENUE_SALES])


def state_of(ledger: SqliteLedger) -> State:
    """Return the ledger's observable state, except for the order in which logs changed."""
    totals = ledger.totals()
    require(sum(totals.accounts.values()) == 0, "the books do not balance")
    ids = [heads.log_id for heads in ledger.heads()]
    return (
        ledger.heads(),
        ledger.head_states(ids),
        totals,
        ledger.reports.set_aside(99),
        ledger.reports.conflicts(99),
        owed_by(ledger),
    )


def run_step(ledger: SqliteLedger, step: tuple[OfferedBatch, ...] | None) -> None:
    """Execute one step durably."""
    if step is not None:
        codes = {outcome.code for outcome in ledger.accept(step)}
        require(codes == {BatchStatus.ACCEPTED}, "a run was not taken")
        return
    while (work := ledger.next_unverified(512)) is not None:
        ledger.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))


@cache
def states(work: Workload, directory: Path) -> tuple[State, ...]:
    """Return the reference states before the first step and after each step."""
    ledger = SqliteLedger(directory / "reference.db", work.venue.root)
    found = [state_of(ledger)]
    for number, step in enumerate(work.steps, 1):
        run_step(ledger, step)
        if number in work.owed:
            assert owed_by(ledger) == work.owed[number], f"after step {number}: {owed_by(ledger)}"
        found.append(state_of(ledger))
    ledger.close()
    return tuple(found)


class LedgerLives:
    """One ledger across process lifetimes."""

    def __init__(self, vfs: DiskVfs, path: Path, work: Workload) -> None:
        self.vfs = vfs
        self.path = path
        self.opening_operations = 0
        self._work = work
        self._lives = 0
        self._answered = 0
        self._stands_at = 0
        """The latest step observed after a restart. The ledger must not roll back past it."""
        self._epoch: bytes | None = None

    def live(self, disk: Disk, *, works: bool = True) -> bool:
        self.vfs.insert(disk)
        self._lives += 1
        try:
            self._live(works)
        except StorageError as error:
            if disk.is_off or disk.failed:
                return False
            raise DurabilityViolation("the ledger cannot be used, and it is not the disk's fault") from error
        return True

    def _live(self, works: bool) -> None:
        ledger = open_ledger(self.vfs, self.path, self._work.venue, seed=self._lives)
        try:
            ledger._db.execute(f"PRAGMA wal_autocheckpoint={CHECKPOINT_PAGES}").fetchall()
            self._compare(ledger)
            self.opening_operations = self.vfs.disk.operations
            if not works:
                self.vfs.disk.cut_power()
                return
            for step in self._work.steps[self._answered :]:
                run_step(ledger, step)
                self._answered += 1
            require(state_of(ledger) == states(self._work, self.path.parent)[-1], "the night does not end as it should")
        finally:
            with suppress(StorageError) if self.vfs.disk.is_off else nullcontext():
                ledger.close()

    def _compare(self, ledger: SqliteLedger) -> None:
        whole = ledger._db.execute("PRAGMA integrity_check").fetchall()
        require(whole == [("ok",)], f"the ledger does not hold together: {whole}")
        if self._stands_at:
            require(ledger.epoch == self._epoch, "the ledger began another life, and gateways ask for receipts of it")
        self._epoch = ledger.epoch
        expected, found = states(self._work, self.path.parent), state_of(ledger)
        at = max(self._answered, self._stands_at)
        if at < len(self._work.steps) and self._work.steps[at] is None:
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
