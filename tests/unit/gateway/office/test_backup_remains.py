"""No copy of the event's data is left where nobody knows of it."""

import gzip
import random
import signal
import subprocess
import sys

import pytest
import trio

from mesh.office.backup_remains import BACKUP_SCRATCH, scratch_directory
from tests.support.backups import back_up_in_office, key_end, make_backup, recovery_key
from tests.support.deadline import DEADLINE_S
from tests.support.devices.joining import make_event
from tests.support.guest_page import IBAN, GuestEvent, create_office
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.paths import TREE
from tests.support.payout_desk import Desk
from tests.support.processes.programs import unwrap

KILLED_BACKUP = """
import os, signal, sys
from gateway.office import backup
from mesh.cli import main

def add_and_die(archive, source, name, add=backup._add_member):
    add(archive, source, name)
    if name.endswith("exports"):
        os.kill(os.getpid(), signal.SIGKILL)

backup._add_member = add_and_die
main(sys.argv[1:])
"""
STOPPED_RESTORE = """
import signal, sys
from gateway.office import restore
from mesh.cli import main

signal.signal(signal.{name}, signal.SIG_DFL)
restore._check_devices = lambda *_: signal.raise_signal(signal.{name})
main(sys.argv[1:])
"""
OLD_REMAINS = (
    "exports/full-backup/full-backup-2031-07-04-0300.tar.gz",
    "exports/.inside.tar.gz.0123456789abcdef.partial",
    ".inside.tar.gz.0123456789abcdef.partial",
    ".backup-k3x_9q2m/snapshot",
)


def files_in(directory):
    return sorted(str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file())


def leave(venue, *names):
    for name in names:
        (venue / name).parent.mkdir(parents=True, exist_ok=True)
        (venue / name).write_bytes(gzip.compress(b"secret"))


@pytest.fixture
def venue(tmp_path):
    venue = trio.run(make_event, tmp_path / "event")
    tapmesh("venue", "recovery-key", "--venue", venue, "--confirm", key_end(venue))
    return venue


def test_download_leaves_only_its_markers(venue):
    with running_office(venue) as browser:
        browser.get("/")
        before = files_in(venue)
        back_up_in_office(browser)
        assert set(files_in(venue)) - set(before) <= {"backup-downloaded", "backup-made", "changes.jsonl"}


@pytest.mark.parametrize("opens_office", [False, True])
def test_upgrade_removes_the_copies_of_earlier_releases(venue, opens_office):
    leave(venue, *OLD_REMAINS, "exports/bank/payouts-1.xml")
    with scratch_directory(venue, BACKUP_SCRATCH) as running:
        if opens_office:
            with running_office(venue) as browser:
                browser.get("/")
        else:
            tapmesh("venue", "show", "--venue", venue)
        assert list(venue.glob(".*")) == [running]
    assert files_in(venue / "exports") == ["bank/payouts-1.xml"]


@pytest.mark.full
def test_killed_backup_leaves_no_key_and_the_next_removes_the_rest(venue, tmp_path):
    (stick := tmp_path / "stick").mkdir()
    (venue / "exports").mkdir()
    # Enough to reach the stick before the kill.
    (venue / "manager/padding").write_bytes(random.Random(1).randbytes(1_000_000))
    command = ("venue", "backup", "--venue", venue, "--no-ledger")
    killed = subprocess.run(
        [sys.executable, "-c", KILLED_BACKUP, *command, stick / "sunday.age"], cwd=TREE, timeout=DEADLINE_S, check=False
    )
    assert killed.returncode == -signal.SIGKILL
    (partial,) = stick.iterdir()
    assert partial.read_bytes().startswith(b"age-encryption.org/v1\n")
    assert [name for name in files_in(venue) if name.startswith(".backup-")] == []

    other_event = stick / ".other.age.0123456789abcdef.partial"
    other_event.write_bytes(make_backup(trio.run(make_event, tmp_path / "other")))
    leave(stick, ".friday.tar.gz.0123456789abcdef.partial", "friday.tar.gz")
    tapmesh(*command, stick / "monday.age")
    assert files_in(stick) == [other_event.name, "friday.tar.gz", "monday.age"]
    assert not list(venue.glob(".*"))


@pytest.mark.full
@pytest.mark.parametrize("name", ["SIGHUP", "SIGTERM"])
def test_stopped_restore_leaves_nothing(venue, tmp_path, name):
    (spare := tmp_path / "spare").mkdir()
    (file := tmp_path / "backup.age").write_bytes(make_backup(venue))
    command = ("venue", "restore", file, spare / "event", "--key", recovery_key(venue))
    script = STOPPED_RESTORE.format(name=name)
    stopped = subprocess.run([sys.executable, "-c", script, *command], cwd=TREE, timeout=DEADLINE_S, check=False)
    assert stopped.returncode and not list(spare.iterdir())


def test_aborted_download_cannot_be_confirmed(venue):
    (venue / "manager/padding").write_bytes(random.Random(1).randbytes(16 * 2**20))  # More than the sockets buffer.
    with running_office(venue) as browser:
        with browser.http.stream("GET", "/backup/download") as response:
            assert next(response.iter_raw()).startswith(b"age")
        assert (
            "Download the backup first" in browser.submit(browser.get("/backup"), "/backup/confirm", stored="on").text
        )


def test_erasure_removes_hidden_copies_and_names_the_backups_that_were_put_there(tmp_path):
    with GuestEvent(tmp_path, create_office(tmp_path / "event")) as event:
        desk, venue = Desk(event), event.office
        desk.receive_logs()
        desk.import_rows(f"Ann,{IBAN}")
        with running_office(venue) as browser:
            back_up_in_office(browser)
            hidden = (*OLD_REMAINS, "exports/bank/.payouts-1.xml.0123456789abcdef.partial")
            leave(venue, *hidden, "exports/bank/payouts-1.xml", "mine.tar.gz")
            result = browser.confirm(browser.submit(browser.get("/payouts"), "/payouts/erase", unpaid="on"))
    assert "Erased 1 claim" in result.text and f"The backup {venue / 'mine.tar.gz'} may still" in unwrap(result.text)
    assert files_in(venue / "exports") == ["bank/payouts-1.xml"] and not list(venue.glob(".*"))
