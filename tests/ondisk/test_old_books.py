"""A ledger of release 0.1a is rebuilt once, atomically and with a notice, when it is first opened."""

import shutil
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final

import apsw
import pytest

from gateway.settlement.accounting.rebuild import POSTING_GENERATION
from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement.audit import LedgerOutdated, audit
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.reports.show import format_ledger
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.errors import StorageError
from mesh.testing.disk import Disk, Fate, simulated_disk
from tests.ondisk.old_books import build_ledger, build_logs
from tests.support.wording import Effect

OLD: Final = Path(__file__).parent / "003_old_books" / "settlement.db"
ROOT: Final = build_logs()[0].root


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """A writable copy of the old ledger."""
    return Path(shutil.copy(OLD, tmp_path / "settlement.db"))


@pytest.fixture
def new(tmp_path: Path) -> Iterator[SqliteLedger]:
    """This version's ledger of the same logs."""
    with closing(build_ledger(tmp_path / "new.db")) as ledger:
        yield ledger


def snapshot(ledger: SqliteLedger) -> dict[str, Any]:
    """Return the ledger's report, acknowledgements and online check results, without change counters."""
    receipts = {(state.log_id, state.head): state for state in ledger.changes(0, 99).heads}
    answers = {one.record_hash: one.judgement for one in ledger.answered(0, 99).questions}
    return {**ledger_report(ledger), "receipts": receipts, "answers": answers}


def test_rebuilt_ledger_equals_a_new_one(path: Path, new: SqliteLedger) -> None:
    progress: list[str] = []
    with closing(SqliteLedger(path, ROOT, read_only=True)) as old:
        before = snapshot(old)
    with closing(SqliteLedger(path, ROOT, progress=progress.append)) as ledger:
        after = snapshot(ledger)
        again = {state.log_id for state in ledger.changes(max_change(OLD), 99).heads}
    assert after == snapshot(new)
    assert after["accounts"]["loss"] == 4000 and before["accounts"]["loss"] == 0
    assert after["epoch"] == before["epoch"], "gateways need not compare everything again"
    differ = {place[0] for place, state in after["receipts"].items() if before["receipts"][place] != state}
    assert differ and differ == again, "they hear of every receipt that says something else now, and of no other"
    assert "rebuilding it" in progress[0] and f"{after['entries']} entries" in progress[0]


def max_change(path: Path) -> int:
    with closing(apsw.Connection(str(path))) as database:
        ((changed,),) = database.execute("SELECT max(changed) FROM log").fetchall()
    assert isinstance(changed, int)
    return changed


def test_rebuild_repeats_only_after_the_old_version_has_written(path: Path) -> None:
    progress: list[str] = []
    SqliteLedger(path, ROOT).close()
    SqliteLedger(path, ROOT, progress=progress.append).close()
    assert progress == []
    with closing(apsw.Connection(str(path))) as database:
        database.execute("UPDATE log SET changed = changed + 100 WHERE number = 1")
    SqliteLedger(path, ROOT, progress=progress.append).close()
    assert progress


def test_old_indexes_force_a_rebuild_whatever_the_rules_version(path: Path, new: SqliteLedger) -> None:
    with closing(apsw.Connection(str(path))) as database:
        database.execute("CREATE TABLE rules (number INTEGER NOT NULL, changed INTEGER NOT NULL)")
        database.execute("INSERT INTO rules SELECT ?, max(changed) FROM log", (POSTING_GENERATION,))
    with closing(SqliteLedger(path, ROOT)) as ledger:
        assert snapshot(ledger) == snapshot(new)
    assert indexes_of(path) == indexes_of(path.with_name("new.db")) != indexes_of(OLD)


def indexes_of(path: Path) -> set[tuple[Any, ...]]:
    with closing(apsw.Connection(str(path))) as database:
        (version,) = database.execute("PRAGMA user_version").fetchall()
        indices = "SELECT name, sql FROM sqlite_schema WHERE tbl_name = 'tap'"
        return {version, *database.execute(indices).fetchall()}


def test_read_only_commands_report_an_outdated_ledger_without_changing_it(path: Path) -> None:
    before = path.read_bytes()
    with closing(SqliteLedger(path, ROOT, read_only=True)) as ledger:
        lines = list(format_ledger(ledger, now_ms=0))
        assert ledger_report(ledger)["balanced"]
    assert "earlier version" in lines[0] and "start the settlement service" in lines[0]
    with pytest.raises(LedgerOutdated, match="No entries are lost"):
        audit(path.parent, ROOT)
    assert path.read_bytes() == before
    SqliteLedger(path, ROOT).close()
    assert audit(path.parent, ROOT).differences == ()


def damage(statement: str) -> Callable[[Path], None]:
    def apply(path: Path) -> None:
        with closing(apsw.Connection(str(path))) as database:
            database.execute(statement)

    return apply


@pytest.mark.parametrize(
    "harm",
    [
        damage(
            "UPDATE entry SET data = CAST(substr(data, 1, length(data) - 1) || x'00' AS BLOB) WHERE log = 1 AND seq = 1"
        ),
        damage("UPDATE entry SET data = x'00' WHERE log = 1 AND seq = 1"),
        damage("DELETE FROM entry WHERE log = 1 AND seq = 1"),
    ],
    ids=["a byte", "all of it", "gone"],
)
def test_damaged_entry_is_reported_and_aborts_the_rebuild(path: Path, harm: Callable[[Path], None]) -> None:
    harm(path)
    before = lines_of(apsw.Connection(str(path)))
    with pytest.raises(LedgerDamaged, match=rf"'\w+.*, log [0-9a-f]{{32}}.*{Effect.NOTHING_CHANGED}.*backup"):
        SqliteLedger(path, ROOT)
    assert lines_of(apsw.Connection(str(path))) == before


def lines_of(database: apsw.Connection) -> list[tuple[Any, ...]]:
    with closing(database):
        lines = database.execute("SELECT * FROM line ORDER BY card, posting, account").fetchall()
        has_sums = database.execute("SELECT 1 FROM sqlite_schema WHERE name = 'sums'").fetchall()
        return lines + (database.execute("SELECT * FROM sums ORDER BY card").fetchall() if has_sums else [])


@pytest.mark.full
def test_rebuild_is_atomic_under_power_cuts(path: Path, new: SqliteLedger) -> None:
    image = {str(path): OLD.read_bytes()}
    with simulated_disk() as vfs:
        whole = vfs.insert(Disk(image))
        SqliteLedger(path, ROOT, vfs=vfs.name).close()
        seen = set()
        for cut in range(1, whole.operations + 1, 3):
            disk = vfs.insert(Disk(image, seed=cut, cut_at=cut))
            with suppress(StorageError):
                SqliteLedger(path, ROOT, vfs=vfs.name).close()
            disk.cut_power()
            left = disk.after_power_cut(list(Fate)[cut % len(Fate)])
            vfs.insert(Disk(left))
            seen.add(tuple(lines_of(apsw.Connection(str(path), vfs=vfs.name))))
            vfs.insert(Disk(left))
            with closing(SqliteLedger(path, ROOT, vfs=vfs.name)) as ledger:
                assert snapshot(ledger) == snapshot(new)
    assert seen == {tuple(lines_of(apsw.Connection(str(place)))) for place in (OLD, path.with_name("new.db"))}
