"""The full backup, taken while the ledger is open, and unpacked with tar."""

import errno
import io
import os
import shutil
import subprocess
import tarfile
from contextlib import closing
from pathlib import Path

import apsw

from gateway.office.backup_status import is_backed_up
from gateway.office.pages.exports import export_backup, export_directory
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.office import backup
from tests.support.guest_page import IBAN, GuestEvent, create_office
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.payout_desk import Desk
from tests.support.processes.programs import unwrap
from tests.support.settlement.stores import PostgresLedgers
from tests.support.team_event import TeamEvent

OVERDUE = "No backup has been confirmed since a night was archived."


def test_backup_restores_the_sales_the_claims_and_the_ledger(tmp_path):
    file, new = tmp_path / "all.tar.gz", tmp_path / "new"
    with GuestEvent(tmp_path, create_office(tmp_path / "event")) as event:
        desk, command = Desk(event), ("venue", "backup", file, "--venue", event.office)
        desk.receive_logs()
        desk.import_rows(f"Ann,{IBAN}")
        assert "--no-ledger" in unwrap(tapmesh(*command, code=2)) and not file.exists()
        tapmesh("venue", "enrol", "Laptop", "--role=settlement", "--venue", event.office, "--device", new)
        shutil.copytree(new, tmp_path / "ledger", dirs_exist_ok=True)
        assert "several ledgers" in unwrap(tapmesh(*command, code=2))
        shutil.rmtree(new)
        with running_office(event.office) as browser:
            for _ in range(2):
                page = browser.submit(browser.get("/backup"), "/backup/full")
                assert "Download full-backup-" in page.text
            tapmesh(*command)
        assert "already exists" in unwrap(tapmesh(*command, code=2))
        claims, epoch = desk.claims(), event.ledger.epoch

    new.mkdir()
    subprocess.run(["tar", "-xzf", file], cwd=new, check=True)
    assert file.stat().st_mode & 0o077 == 0 and not list(new.rglob("*.tar.gz"))
    desk.venue = new / "event"
    assert desk.claims() == claims
    assert "37.00" in tapmesh("cases", "history", desk.number, "--venue", desk.venue)
    with closing(SqliteLedger(new / "ledger/settlement.db", event.venue.root)) as ledger:
        assert ledger.reports.wristband_balances() == {event.band.card: 37_00} and ledger.epoch != epoch


def test_backup_restores_a_postgresql_ledger(tmp_path, database_address):
    file, new, device = tmp_path / "all.tar.gz", tmp_path / "new", tmp_path / "laptop"
    with GuestEvent(tmp_path, create_office(tmp_path / "event"), PostgresLedgers(database_address)) as event:
        tapmesh("venue", "enrol", "Laptop", "--role=settlement", "--venue", event.office, "--device", device)
        shutil.copytree(tmp_path / "ledger", device, dirs_exist_ok=True)
        tapmesh("venue", "backup", file, "--venue", event.office, "--ledger-dir", device)
        event.band.sell(event.bar, 500)
        event.upload()

    new.mkdir()
    subprocess.run(["tar", "-xzf", file], cwd=new, check=True)
    snapshot = (new / "ledger/settlement.db").rename(new / "settlement.db")
    assert "32.00" in tapmesh("settlement", "summary", "--dir", new / "ledger")
    tapmesh("settlement", "migrate", "--from", snapshot, "--replace", "--dir", new / "ledger")
    tapmesh("settlement", "verify", "--dir", new / "ledger")
    assert "37.00" in tapmesh("settlement", "summary", "--dir", new / "ledger")


def archive(browser):
    return browser.confirm(browser.submit(browser.get("/closing"), "/closing/archive"))


def confirm(browser):
    return browser.submit(browser.get("/backup"), "/backup/confirm", stored="on")


def test_archive_makes_the_backup_next_until_a_later_one_is_downloaded_and_confirmed(tmp_path):
    with TeamEvent(tmp_path) as event, running_office(event.office) as browser:
        assert "Back up the event Not yet" in browser.get("/closing").text
        browser.get("/backup/download")
        page = archive(browser)
        assert "Back up the event Next" in page.text
        assert "After the backup, close the bars." in page.text
        assert "Download a new one" in confirm(browser).text
        (event.office / "backup-made").touch()  # As an earlier release left it, after a backup without the sales.
        download = browser.get("/backup/download")
        assert "tick the box" in browser.submit(browser.get("/backup"), "/backup/confirm").text
        assert OVERDUE in browser.get("/").text
        page = confirm(browser)
        assert "Back up the event Done" in page.text
        assert "Close the bars Next" in page.text
        assert OVERDUE not in browser.get("/").text
        archive(browser)
        os.utime(event.office / "manager/archived-nights.json", (0.5, 0.5))  # The clock was set back.
        assert OVERDUE in browser.get("/").text
        tapmesh("venue", "backup", tmp_path / "stick.tar.gz", "--venue", event.office, "--no-ledger")
        assert OVERDUE not in browser.get("/").text
    with tarfile.open(fileobj=io.BytesIO(download.body)) as file:
        assert "event/manager/replica.db" in file.getnames()
    subprocess.run(["tar", "-xzf", "stick.tar.gz", "--one-top-level"], cwd=tmp_path, check=True)
    assert is_backed_up(tmp_path / "stick/event"), "a restored event asks for the backup that it came from"


def test_full_disk_is_named_and_leaves_no_backup(tmp_path, monkeypatch):
    create_office(venue := tmp_path / "event")
    (stick := tmp_path / "stick").mkdir()
    command = ("venue", "backup", stick / "all.tar.gz", "--venue", venue, "--no-ledger")

    class OnePage(apsw.Connection):
        def __init__(self, name, **options):
            super().__init__(name, **options)
            if not options:
                self.pragma("max_page_count", 1)

    def fail_to_grow_the_index(name, **options):
        raise apsw.exception_for(apsw.SQLITE_IOERR_SHMSIZE)

    def fail_to_sync(descriptor):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    for target, fake, directory in (
        ("apsw.Connection", OnePage, venue),
        ("apsw.Connection", fail_to_grow_the_index, venue),
        ("mesh.shell.system.files.sync_file", fail_to_sync, stick),
    ):
        with monkeypatch.context() as patch:
            patch.setattr(target, fake)
            assert f"the disk with {directory} is full" in unwrap(tapmesh(*command, code=4))
        assert not list(stick.iterdir())
    assert not (venue / "backup-made").exists()


def test_first_backup_from_windows_has_modes_that_linux_accepts(tmp_path, monkeypatch):
    create_office(venue := tmp_path / "event")
    for key in venue.rglob("*.key"):
        key.chmod(0o666)
    monkeypatch.setattr(backup, "user_id", lambda: None)
    monkeypatch.setattr("mesh.shell.system.files.user_id", lambda: None)
    with tarfile.open(export_backup(venue, None)) as archive:
        assert archive.getmember("event/authority/root.key").mode == 0o600
        assert [member.name for member in archive if member.mode & 0o077] == []


def test_previous_backup_that_windows_cannot_delete_does_not_prevent_the_next(tmp_path, monkeypatch):
    create_office(venue := tmp_path / "event")
    (previous := export_directory(venue, "full-backup") / "full-backup-old.tar.gz").touch()
    unlink = Path.unlink

    def unlink_unless_open(path, **options):
        if path == previous:
            raise PermissionError
        unlink(path, **options)

    monkeypatch.setattr(Path, "unlink", unlink_unless_open)
    with running_office(venue) as browser:
        assert "Download full-backup-2" in browser.submit(browser.get("/backup"), "/backup/full", no_ledger="on").text
