"""The settlement ledger posts acknowledged batches exactly once despite power cuts and I/O errors."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import apsw
import pytest

from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.errors import StorageError
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.testing.disk import Disk, DiskVfs, Error, Failure, Fate, Operation
from tests.crash.ledger_lives import LedgerLives, late_credit_workload, open_ledger, run_step, workload
from tests.crash.sweep import DiskDefect, assert_no_violations, failures, power_cuts, power_cuts_in_recovery
from tests.support.wording import Effect

FATES = list(Fate)


@pytest.fixture
def ledger(vfs: DiskVfs, tmp_path: Path) -> Callable[[], LedgerLives]:
    return lambda: LedgerLives(vfs, tmp_path / "settlement.db", workload())


@pytest.mark.proves("S1.17")
@pytest.mark.full
def test_power_cut_loses_no_answered_batch_and_books_none_twice(
    ledger: Callable[[], LedgerLives],
) -> None:
    assert assert_no_violations(power_cuts(ledger, FATES, rotate=True, every=2))


@pytest.mark.parametrize("every", [pytest.param(7, marks=pytest.mark.full), pytest.param(1, marks=pytest.mark.soak)])
@pytest.mark.parametrize("first_rules", [RULES_LATEST, RULES_ADJUSTMENTS], ids=["newest rules", "rules rise"])
def test_power_cut_neither_loses_nor_repeats_cup_returns_and_late_credits(vfs, tmp_path, first_rules, every):
    lives = partial(LedgerLives, vfs, tmp_path / "settlement.db", late_credit_workload(first_rules))
    assert assert_no_violations(power_cuts(lives, FATES, rotate=every > 1, every=every))


@pytest.mark.full
def test_power_cut_again_in_the_recovery_loses_no_answered_batch(ledger: Callable[[], LedgerLives]) -> None:
    assert assert_no_violations(power_cuts_in_recovery(ledger, FATES, every=97))


@pytest.mark.parametrize("error", list(Error))
@pytest.mark.full
def test_disk_that_refuses_an_operation_ends_the_service_and_loses_no_answered_batch(
    ledger: Callable[[], LedgerLives], error: Error
) -> None:
    assert assert_no_violations(failures(ledger, error, lasts=error is Error.ENOSPC, every=7))


@pytest.mark.soak
@pytest.mark.parametrize("fate", FATES)
def test_power_cuts_of_every_kind_lose_no_answered_batch(ledger: Callable[[], LedgerLives], fate: Fate) -> None:
    assert assert_no_violations(power_cuts(ledger, [fate]))


@pytest.mark.soak
def test_power_cuts_in_every_recovery_lose_nothing(ledger: Callable[[], LedgerLives]) -> None:
    assert assert_no_violations(power_cuts_in_recovery(ledger, FATES))


@pytest.mark.soak
@pytest.mark.parametrize("lasts", [False, True])
@pytest.mark.parametrize("error", list(Error))
def test_disk_that_refuses_any_operation_loses_no_answered_batch(
    ledger: Callable[[], LedgerLives], error: Error, lasts: bool
) -> None:
    assert assert_no_violations(failures(ledger, error, lasts=lasts, reads=True))


@pytest.mark.full
def test_sweep_finds_the_losses_of_a_ledger_on_a_disk_that_lies_about_sync(ledger: Callable[[], LedgerLives]) -> None:
    tally = power_cuts(ledger, [Fate.DROPPED], liar=DiskDefect(sync=True), every=17)
    assert tally.broken.total() > tally.cuts // 2


def test_batch_that_is_known_only_from_a_failed_commit_is_durable_before_it_is_answered(
    vfs: DiskVfs, tmp_path: Path
) -> None:
    """After a failed fsync, the next process finds the batch in the page cache and acknowledges the retry."""
    path, venue, batch = tmp_path / "settlement.db", workload().venue, workload().steps[0]
    counting = vfs.insert(Disk())
    ledger = open_ledger(vfs, path, venue)
    run_step(ledger, batch)
    sync = max(number for number, done in enumerate(counting.history, 1) if done is Operation.SYNC)
    ledger.close()
    failing = vfs.insert(Disk(seed=2, failure=Failure(sync, Error.EIO, lasts=True)))
    ledger = open_ledger(vfs, path, venue)
    with pytest.raises(StorageError, match=r"\(sync\)"):
        run_step(ledger, batch)
    with pytest.raises(StorageError, match="closed"):
        run_step(ledger, batch)
    ledger.close()
    still_up = vfs.insert(Disk(failing.medium))
    ledger = open_ledger(vfs, path, venue)
    outcomes = [(outcome.stored, outcome.known) for outcome in ledger.accept(batch)]
    assert outcomes == [(0, 2), (0, 5)], "the cache shows what never reached the medium"
    still_up.cut_power()
    with suppress(StorageError):
        ledger.close()
    vfs.insert(Disk(still_up.after_power_cut(Fate.DROPPED)))
    ledger = open_ledger(vfs, path, venue)
    assert ledger.totals().entries == 7
    ledger.close()


@pytest.mark.full
@pytest.mark.parametrize("error", list(Error))
def test_disk_that_refuses_to_open_a_ledger_is_not_called_damage_and_lets_go_of_the_file(
    vfs: DiskVfs, tmp_path: Path, error: Error
) -> None:
    whole = vfs.insert(Disk())
    open_ledger(vfs, tmp_path / "settlement.db", workload().venue).close()
    for at in range(1, whole.operations + 1):
        vfs.insert(Disk(failure=Failure(at, error)))
        try:
            open_ledger(vfs, tmp_path / "settlement.db", workload().venue).close()
        except LedgerDamaged as wrong:
            pytest.fail(f"operation {at}: {wrong}")
        except StorageError:
            pass
        assert vfs.open_files == 0


def test_database_of_another_program_is_refused_and_keeps_every_byte(tmp_path: Path) -> None:
    path = tmp_path / "settlement.db"
    database = apsw.Connection(str(path))
    database.execute("CREATE TABLE photos (name TEXT)")
    database.close()
    before = path.read_bytes()
    with pytest.raises(LedgerDamaged, match=Effect.NOTHING_CHANGED.lower()):
        SqliteLedger(path, workload().venue.root)
    assert path.read_bytes() == before
