"""Ledger snapshots, backups, and the detection of incomplete copies."""

import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import apsw
import pytest

from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement.audit import audit
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.backups import LedgerFileState, back_up, inspect_ledger_file
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Role
from mesh.limits import UPSTREAM_BATCH_BYTES_MAX
from mesh.shell.system.files import AlreadyExists
from tests.support.factory import LogWriter, Venue, Wristband

VENUE = Venue("Copies")


class Service:
    """A running service's ledger, and the logs that bars upload to it."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / DATABASE_FILE
        self._bars = 0
        self.start()

    def start(self) -> None:
        self.ledger = SqliteLedger(self.path, VENUE.root)

    def upload_new_logs(self) -> None:
        """Upload three entries from a new till and three from a new bar."""
        self._bars += 1
        till = LogWriter(VENUE.device(f"till {self._bars}", Role.TILL))
        bar = LogWriter(VENUE.device(f"bar {self._bars}", Role.READER))
        for number in range(2):
            band = Wristband(VENUE, 10 * self._bars + number)
            band.issue(till, 2000)
            band.sell(bar, 650)
        self.ledger.accept([OfferedBatch(*run) for log in (till, bar) for run in log.runs()])


@pytest.fixture
def service(tmp_path: Path) -> Iterator[Service]:
    service = Service(tmp_path)
    service.upload_new_logs()
    yield service
    service.ledger.close()


def test_read_only_ledger_is_a_stable_snapshot(service):
    with closing(SqliteLedger(service.path, VENUE.root, read_only=True)) as snapshot:
        before = ledger_report(snapshot)
        service.upload_new_logs()
        assert ledger_report(snapshot) == before
        assert len(snapshot.changes(0, 100).heads) == 2
    assert service.ledger.totals().entries == 12


def test_live_backup_is_complete_and_each_restore_gets_a_new_epoch(service, tmp_path):
    backup, epochs = tmp_path / "backup.db", set()
    assert back_up(service.path, VENUE.root.venue_id, backup) == 6
    service.upload_new_logs()
    for name in ("one", "two"):
        restored = tmp_path / name / DATABASE_FILE
        restored.parent.mkdir()
        shutil.copy(backup, restored)
        assert inspect_ledger_file(restored) is LedgerFileState.COMPLETE
        with closing(SqliteLedger(restored, VENUE.root)) as ledger:
            epochs.add(ledger.epoch)
        assert (audit(restored.parent, VENUE.root).entries, audit(restored.parent, VENUE.root).differences) == (6, ())
    assert len({*epochs, service.ledger.epoch}) == 3


def test_backup_replaces_no_file(service, tmp_path):
    earlier = tmp_path / "backup.db"
    earlier.write_bytes(b"the backup of Friday")
    with pytest.raises(AlreadyExists):
        back_up(service.path, VENUE.root.venue_id, earlier)
    assert earlier.read_bytes() == b"the backup of Friday"


def test_backup_of_a_damaged_ledger_fails(service, tmp_path):
    service.ledger.close()
    with service.path.open("r+b") as file:
        file.seek(4096 * 3)
        file.write(b"\xff" * 4096)
    before = set(tmp_path.iterdir())
    with pytest.raises(LedgerDamaged, match="is damaged"):
        back_up(service.path, VENUE.root.venue_id, tmp_path / "backup.db")
    assert set(tmp_path.iterdir()) == before


def test_copy_without_its_wal_is_detected(service, tmp_path):
    copy = tmp_path / "copy.db"
    assert inspect_ledger_file(copy) is LedgerFileState.ABSENT
    shutil.copy(service.path, copy)
    with pytest.raises(LedgerDamaged, match="there is no ledger in it"):
        inspect_ledger_file(copy)
    service.ledger.close()
    assert inspect_ledger_file(service.path) is LedgerFileState.COMPLETE
    service.start()
    service.upload_new_logs()
    shutil.copy(service.path, copy)
    assert inspect_ledger_file(service.path) is LedgerFileState.COMPLETE
    assert inspect_ledger_file(copy) is LedgerFileState.WAL_MISSING
    copy.write_bytes(b"")
    with pytest.raises(LedgerDamaged, match="there is no ledger in it"):
        inspect_ledger_file(copy)


def test_backup_beside_a_stale_wal_is_not_opened(service, tmp_path):
    back_up(service.path, VENUE.root.venue_id, tmp_path / "backup.db")
    crashed = tmp_path / "cut off" / DATABASE_FILE
    crashed.parent.mkdir()
    shutil.copy(f"{service.path}-wal", f"{crashed}-wal")
    shutil.copy(tmp_path / "backup.db", crashed)
    with pytest.raises(LedgerDamaged, match="does not belong to the ledger"):
        inspect_ledger_file(crashed)


def test_startup_reports_a_reader_that_blocks_the_checkpoint(service, capsys, monkeypatch):
    monkeypatch.setattr("gateway.settlement.storage.database.BUSY_MS", 1)
    service.ledger._db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
    with closing(SqliteLedger(service.path, VENUE.root, read_only=True)):
        service.ledger.close()
        service.start()
        assert "is being read by" in capsys.readouterr().err
        service.upload_new_logs()
    assert service.ledger.totals().entries == 12


def test_cache_holds_the_pages_of_the_largest_batch_so_that_each_is_written_once(service):
    ((minus_kib,),) = service.ledger._db.execute("PRAGMA cache_size").fetchall()
    assert isinstance(minus_kib, int)
    assert -minus_kib * 1024 > 3 * UPSTREAM_BATCH_BYTES_MAX, "with its indexes an entry takes twice its bytes"
