"""The commands that read a stopped device find the same entries in a damaged directory, and report the damage."""

import json
import random
import shutil
from contextlib import closing
from dataclasses import replace

import apsw
import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Role
from mesh.payments.running.device import open_device
from mesh.payments.storage import stores
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.support.devices.replicas import put, store_logs
from tests.support.devices.stored_logs import inspect_directory
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.paths import TREE

PAGE = 4096
OWN, REPLICA = "own.db", "replica.db"


@pytest.fixture(scope="module")
def recorded(tmp_path_factory):
    """A released event, whose bar has seven receipts. Its newest entries are only in the write-ahead logs."""
    event = tmp_path_factory.mktemp("event")
    shutil.unpack_archive(TREE / "tests/ondisk/events/183df5ac.tar.gz", event)
    return event


@pytest.fixture(params=["no checkpoint", "checkpoint"])
def bar(request, recorded, tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.shell.storage.replica.REPLICA_SYNC_S", 0.01)
    bar = shutil.copytree(recorded / "bar", tmp_path / "bar")
    if request.param == "checkpoint":
        started = shutil.copytree(bar, tmp_path / "started")
        trio.run(save_checkpoint, started)
        shutil.copy(started / CHECKPOINT_FILE, bar)
    return bar


async def save_checkpoint(directory):
    async with open_device(directory, surroundings=replace(SYSTEM_RUNTIME, checkpoint_entries=1)) as device:
        await device.checkpoints.wait_until_saved()


def tapmesh(*words):
    result = CliRunner().invoke(main, list(map(str, words)), catch_exceptions=False)
    return result.exit_code, [json.loads(line) for line in result.stdout.splitlines() if "--json" in words]


def merge_wal(path):
    with closing(apsw.Connection(str(path))) as db:
        db.pragma("wal_checkpoint", "truncate")


def entries_in(directory):
    stored = inspect_directory(directory)
    return {one.data for log in stored.logs() for one in stored.entries(log)}


def contents(directory):
    """SQLite's readers may leave an index and an empty log behind."""
    files = (path for path in directory.iterdir() if not path.name.endswith("-shm"))
    return {path.name: data for path in files if (data := path.read_bytes())}


def recover(bar, recorded):
    """Load the bar into an empty device. Return that, after checking that all commands agree with it."""
    receiver = bar.with_name("receiver")
    shutil.rmtree(receiver, ignore_errors=True)
    shutil.copytree(recorded / "courier", receiver, ignore=shutil.ignore_patterns("*.db", "*.starter"))
    before = contents(bar)
    load, _ = tapmesh("device", "load", bar, "--dir", receiver)
    loaded = {entry for entry in entries_in(receiver) if decode_entry(entry).log_id not in own_logs(receiver)}
    verify, (*findings, totals) = tapmesh("log", "verify", bar, "--root", bar / "root.pem", "--json")
    status, (state,) = tapmesh("status", bar, "--json")
    night, (night_report,) = tapmesh("night", "show", bar, "--json")
    report, shifts = tapmesh("report", bar, "--json")
    listing, logs = tapmesh("log", "ls", "--dir", bar, "--json")
    assert contents(bar) == before

    verified = totals["signatures"] - sum("BAD SIGNATURE" in finding["text"] for finding in findings)
    assert (verified, state["held"]["entries"], sum(log["entries"] for log in logs)) == (len(loaded),) * 3
    assert night_report["totals"] == tapmesh("night", "show", receiver, "--json")[1][0]["totals"]
    expected = tapmesh("report", receiver, "--of", state["name"], "--json")[1]
    assert [shift["receipts"] for shift in shifts] == [shift["receipts"] for shift in expected]

    is_damaged = verify == 4
    assert (status == 4, night == 4, report == 4, listing == 4) == (is_damaged,) * 4
    assert is_damaged or load == 0
    if is_damaged:
        assert not night_report["is_complete"] and night_report["problems"][0]["code"] == "store_damaged"
        assert state["warnings"][0]["code"] == "store_damaged"
        assert all(shift["provisional"] for shift in shifts)
    return loaded, sum(shift["receipts"] for shift in shifts), is_damaged


def own_logs(directory):
    return {log.log_id for log in inspect_directory(directory).logs() if log.file == OWN}


def overwrite(data, at, replacement):
    return data[:at] + replacement + data[at + len(replacement) :]


def middle(data):
    return len(data) // PAGE * 3 // 4 * PAGE


DAMAGE = {
    "last bytes cut": lambda data: data[:-30],
    "last page cut": lambda data: data[:-PAGE],
    "last quarter cut": lambda data: data[: middle(data)],
    "all but a page cut": lambda data: data[:PAGE],
    "zeroed page": lambda data: overwrite(data, middle(data), bytes(PAGE)),
    "garbage page": lambda data: overwrite(data, middle(data), random.Random(0).randbytes(PAGE)),
    "zeroed log table": lambda data: overwrite(data, PAGE, bytes(PAGE)),
    "zeroed header": lambda data: overwrite(data, 0, bytes(100)),
    "wrong version": lambda data: overwrite(data, 60, b"\xff"),
    "damaged schema": lambda data: data.replace(b"CREATE TABLE branch", b"CREATE TABLE \0\0\0\0\0\0"),
}


@pytest.mark.full
@pytest.mark.parametrize("damage", DAMAGE)
@pytest.mark.parametrize("name", [OWN, REPLICA])
def test_commands_agree_on_a_damaged_file(recorded, bar, name, damage):
    intact = entries_in(bar)
    merge_wal(bar / name)
    (bar / name).write_bytes(DAMAGE[damage]((bar / name).read_bytes()))
    found, _, is_damaged = recover(bar, recorded)
    assert is_damaged and found <= intact


@pytest.mark.full
@pytest.mark.parametrize("damage", [None, "last quarter cut", "garbage page", "zeroed header"])
@pytest.mark.parametrize("name", [OWN, REPLICA])
def test_commands_agree_on_a_damaged_or_missing_wal(recorded, bar, name, damage):
    """To SQLite, that is a power cut before the lost commits. It shows only if the tables are lost too."""
    intact, wal = entries_in(shutil.copytree(bar, bar.with_name("intact"))), bar / f"{name}-wal"
    if damage is None:
        wal.unlink()
    else:
        wal.write_bytes(DAMAGE[damage](wal.read_bytes()))
    found, _, is_damaged = recover(bar, recorded)
    assert found < intact
    assert is_damaged == (name == OWN and damage in {None, "zeroed header"})


@pytest.mark.full
@pytest.mark.parametrize("is_empty", [False, True])
@pytest.mark.parametrize("name", [OWN, REPLICA])
def test_commands_agree_on_a_lost_file(recorded, bar, name, is_empty):
    """A missing replica.db is no damage, because the next start creates it."""
    intact = entries_in(bar)
    if is_empty:
        (bar / name).write_bytes(b"")
    else:
        for path in set(bar.glob(f"{name}*")) - {bar / "own.db.made"}:
            path.unlink()
    found, _, is_damaged = recover(bar, recorded)
    assert found < intact
    assert is_damaged == (name == OWN or is_empty)


@pytest.mark.full
def test_genesis_outlives_the_first_batch_of_its_log(recorded, bar):
    intact = entries_in(bar)
    merge_wal(bar / OWN)
    (bar / OWN).write_bytes(overwrite((bar / OWN).read_bytes(), 10 * PAGE, bytes(PAGE)))
    found = recover(bar, recorded)[0]
    logs = {entry.log_id for entry in map(decode_entry, found)}
    lost_seqs = {entry.seq for entry in map(decode_entry, intact - found) if entry.log_id in logs}
    assert min(lost_seqs) == 1


@pytest.mark.full
def test_receipts_before_a_lost_last_page_are_reported(recorded, bar):
    assert recover(bar, recorded) == (entries_in(bar), 7, False)
    merge_wal(bar / OWN)
    (bar / OWN).write_bytes((bar / OWN).read_bytes()[:-PAGE])
    assert recover(bar, recorded)[1:] == (7, True)


@pytest.mark.parametrize("checked_bytes", [0, stores._CHECKED_BYTES_MAX])
def test_damage_that_sqlite_overlooks_is_found_when_read_and_stops_decisions(tmp_path, monkeypatch, checked_bytes):
    monkeypatch.setattr(stores, "_CHECKED_BYTES_MAX", checked_bytes)
    venue = Venue()
    log = LogWriter(venue.device("Bar", Role.READER, Role.TILL))
    for number in range(3):
        Wristband(venue, number).issue(log, 100)
    gateway = venue.device("Gateway", Role.GATEWAY).write_directory(tmp_path / "gateway")
    with closing(BatchStore(gateway / REPLICA, Durability.PROCESS)) as store, store.transaction():
        for seq in range(4):
            put(store, log, seq, seq)
    (gateway / REPLICA).write_bytes((gateway / REPLICA).read_bytes().replace(log.entries[1][-64:], bytes(64)))
    code, (report,) = tapmesh("night", "show", gateway, "--json")
    assert (code, report["nights"][0]["top_ups_minor"]) == (4, 200)
    assert tapmesh("night", "close", gateway, "--incomplete", "--out", tmp_path / "night.zip")[0] == 4
    assert not (tmp_path / "night.zip").exists()


def test_zeroed_end_of_a_long_batch_is_found_without_reading_its_log(tmp_path):
    venue = Venue()
    log = LogWriter(venue.device("Bar", Role.READER))
    for number in range(30):
        log.append(Kind.ABORT, bytes([number]) * 400)
    gateway = venue.device("Gateway", Role.GATEWAY).write_directory(tmp_path / "gateway")
    store_logs(gateway, log)
    data = (gateway / REPLICA).read_bytes()
    (gateway / REPLICA).write_bytes(data.replace(log.entries[-1][-64:], bytes(64)))
    code, (state,) = tapmesh("status", gateway, "--json")
    assert (code, state["held"]["entries"]) == (4, 30)
