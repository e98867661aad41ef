"""The full backup, taken while the ledger is open, and unpacked by hand."""

import errno
import os
import shutil
from contextlib import closing

import apsw

from gateway.office.backup_status import is_backed_up
from gateway.settlement.sqlite_store import SqliteLedger
from tests.support.backups import confirm_sheet, key_end, make_backup, open_archive, recovery_key, unpack
from tests.support.guest_page import IBAN, GuestEvent, create_office
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.payout_desk import Desk
from tests.support.processes.programs import unwrap
from tests.support.settlement.stores import PostgresLedgers
from tests.support.team_event import TeamEvent

OVERDUE = "No backup has been confirmed since a night was archived."


def test_backup_restores_the_sales_the_claims_and_the_ledger(tmp_path):
    file, new, far = tmp_path / "all.age", tmp_path / "new", tmp_path / "another/computer"
    far.parent.mkdir()
    with GuestEvent(tmp_path, create_office(tmp_path / "event")) as event:
        desk, command = Desk(event), ("venue", "backup", file, "--venue", event.office)
        desk.receive_logs()
        desk.import_rows(f"Ann,{IBAN}")
        tapmesh("venue", "enrol", "Laptop", "--role=settlement", "--venue", event.office, "--device", far)
        assert "--no-ledger" in unwrap(tapmesh(*command, code=2)) and not file.exists()
        far.rename(new)
        shutil.copytree(new, tmp_path / "ledger", dirs_exist_ok=True)
        assert "several ledgers" in unwrap(tapmesh(*command, code=2))
        shutil.rmtree(new)
        with running_office(event.office) as browser:
            key = confirm_sheet(browser)
            assert "No readable ledger" in browser.get(f"/backup/download?ledger_dir={tmp_path}").text
            with open_archive(browser.get(f"/backup/download?ledger_dir={tmp_path}/ledger").body, key) as archive:
                assert "ledger/settlement.db" in archive.getnames()
            tapmesh(*command)
        assert "already exists" in unwrap(tapmesh(*command, code=2))
        claims, epoch = desk.claims(), event.ledger.epoch

    desk.venue = unpack(file.read_bytes(), key, new)
    assert file.stat().st_mode & 0o077 == 0 and not list(new.rglob("full-backup*"))
    assert desk.claims() == claims
    assert "37.00" in tapmesh("cases", "history", desk.number, "--venue", desk.venue)
    with closing(SqliteLedger(new / "ledger/settlement.db", event.venue.root)) as ledger:
        assert ledger.reports.wristband_balances() == {event.band.card: 37_00} and ledger.epoch != epoch


def test_backup_restores_a_postgresql_ledger(tmp_path, database_address):
    file, new, device = tmp_path / "all.age", tmp_path / "new", tmp_path / "laptop"
    with GuestEvent(tmp_path, create_office(tmp_path / "event"), PostgresLedgers(database_address)) as event:
        tapmesh("venue", "enrol", "Laptop", "--role=settlement", "--venue", event.office, "--device", device)
        shutil.copytree(tmp_path / "ledger", device, dirs_exist_ok=True)
        tapmesh("venue", "recovery-key", "--venue", event.office, "--confirm", key_end(event.office))
        tapmesh("venue", "backup", file, "--venue", event.office, "--ledger-dir", device)
        event.band.sell(event.bar, 500)
        event.upload()

    unpack(file.read_bytes(), recovery_key(event.office), new)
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
        key = confirm_sheet(browser)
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
        tapmesh("venue", "backup", tmp_path / "stick.age", "--venue", event.office, "--no-ledger")
        assert OVERDUE not in browser.get("/").text
    with open_archive(download.body, key) as file:
        assert "event/manager/replica.db" in file.getnames()
    unpack((tmp_path / "stick.age").read_bytes(), key, tmp_path / "stick")
    assert is_backed_up(tmp_path / "stick/event"), "a restored event asks for the backup that it came from"


def test_full_disk_is_named_and_leaves_no_backup(tmp_path, monkeypatch):
    create_office(venue := tmp_path / "event")
    (stick := tmp_path / "stick").mkdir()
    command = ("venue", "backup", stick / "all.age", "--venue", venue, "--no-ledger")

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
    monkeypatch.setattr("gateway.office.backup.user_id", lambda: None)
    monkeypatch.setattr("mesh.shell.system.files.user_id", lambda: None)
    with open_archive(make_backup(venue), recovery_key(venue)) as archive:
        assert archive.getmember("event/authority/root.key").mode == 0o600
        assert [member.name for member in archive if member.mode & 0o077] == []
