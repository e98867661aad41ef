"""The commands that read a stopped device find the same entries in a damaged directory, and report the damage."""

import json
import random
import shutil
from contextlib import closing
from copy import replace

import apsw
import pytest
import trio
from click.testing import CliRunner

from gateway.settlement.sqlite_store import SqliteLedger
from mesh.cli import main
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Role
from mesh.errors import PeerError
from mesh.payments.doctor.checks import ExaminedDevice
from mesh.payments.doctor.device import check_stores
from mesh.payments.running.device import open_device
from mesh.payments.storage import stores
from mesh.payments.storage.high_water import HighWaterFile
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from mesh.shell.storage.replay import LogReplay
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.support.devices.replicas import flip_bit, put, store_logs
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
    "misnamed table": lambda data: data.replace(b"tableintentintent", b"tableintenpintent"),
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
    """To SQLite, that is a power cut before the lost commits. The register's high-water mark shows the loss."""
    intact, wal = entries_in(shutil.copytree(bar, bar.with_name("intact"))), bar / f"{name}-wal"
    if damage is None:
        wal.unlink()
    else:
        wal.write_bytes(DAMAGE[damage](wal.read_bytes()))
    found, _, is_damaged = recover(bar, recorded)
    assert found < intact
    assert is_damaged == (name == OWN)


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


def output_of(*words):
    return CliRunner().invoke(main, list(map(str, words)), catch_exceptions=False).output


async def open_and_close(directory):
    async with open_device(directory):
        pass


@pytest.fixture
def behind(recorded, tmp_path):
    """A bar whose high-water mark is ahead of own.db."""
    bar = shutil.copytree(recorded / "bar", tmp_path / "bar")
    assert stores.find_lost_entries(bar) == []
    wal = bar / f"{OWN}-wal"
    wal.write_bytes(wal.read_bytes()[: wal.stat().st_size // 2])
    return bar


@pytest.mark.full
def test_commands_report_entries_that_a_lost_wal_hides(recorded, behind):
    _, receipts, is_damaged = recover(behind, recorded)
    assert is_damaged and receipts < 7
    assert "latest entries are missing" in output_of("device", "load", behind, "--dir", behind.with_name("receiver"))
    assert "latest entries are missing" in output_of("doctor", "--dir", behind, "--json")


@pytest.mark.full
def test_damaged_replica_does_not_hide_lost_entries(behind):
    (behind / f"{REPLICA}-wal").unlink(missing_ok=True)
    (behind / REPLICA).write_bytes(b"damaged" * 1000)
    assert stores.find_lost_entries(behind)


@pytest.mark.full
def test_lost_entries_are_reported_until_they_return(recorded, behind):
    trio.run(open_and_close, behind)
    assert tapmesh("status", behind)[0] == 4
    assert tapmesh("device", "load", recorded / "bar", "--dir", behind)[0] == 0
    assert tapmesh("report", behind)[0] == 0


@pytest.mark.full
def test_lost_entries_are_reported_until_the_register_has_skipped_their_receipts(behind):
    trio.run(open_and_close, behind)
    assert stores.find_lost_entries(behind)
    mark = HighWaterFile(behind, read_device_certificates(behind)[1].log_key)
    mark.update(lambda mark: replace(mark, skipped_to=200_000, must_skip=False))
    assert stores.find_lost_entries(behind) == []


@pytest.mark.full
def test_wal_with_a_damaged_header_and_a_stale_index_hides_nothing_else(recorded, tmp_path):
    bar = shutil.copytree(recorded / "bar", tmp_path / "bar")
    intact = entries_in(bar)
    merge_wal(bar / REPLICA)
    (bar / f"{REPLICA}-wal").write_bytes(random.Random(0).randbytes(2 * PAGE))
    (bar / f"{REPLICA}-shm").write_bytes(bytes(8 * PAGE))
    assert recover(bar, recorded) == (intact, 7, False)


@pytest.mark.parametrize("damage", ["last entry", "last entry of the range", "first row", "middle row", "last row"])
def test_reading_a_range_checks_its_chain(tmp_path, damage):
    log = LogWriter(Venue().device("Bar", Role.READER))
    for number in range(6):
        log.append(Kind.ABORT, bytes([number]))
    path = tmp_path / REPLICA
    with closing(BatchStore(path, Durability.PROCESS)) as store, store.transaction():
        for first, last in ((0, 0), (1, 1), (2, 2), (3, 3), (4, 6)):
            put(store, log, first, last)
    last_seq = {"last entry": 6, "last row": 3}.get(damage, 5)
    if "entry" in damage:
        path.write_bytes(path.read_bytes().replace(log.entries[last_seq][-64:], bytes(64)))
    else:
        with closing(apsw.Connection(str(path))) as db:
            db.execute(
                "DELETE FROM run WHERE first_seq = ?", ({"first row": 1, "middle row": 2, "last row": 3}[damage],)
            )
    with closing(BatchStore(path, Durability.PROCESS)) as store, pytest.raises(PeerError):
        list(LogReplay(store, *store.logs()).read(1, last_seq))


def test_damaged_first_entry_of_a_log_that_status_does_not_read_is_found(tmp_path):
    venue = Venue()
    log = LogWriter(venue.device("Bar", Role.READER))
    log.append(Kind.ABORT, b"")
    gateway = venue.device("Gateway", Role.GATEWAY).write_directory(tmp_path / "gateway")
    store_logs(gateway, log)
    with closing(apsw.Connection(str(gateway / REPLICA))) as db:
        blob = db.execute("SELECT entries FROM run WHERE first_seq = 0").get
        db.execute("UPDATE run SET entries = ? WHERE first_seq = 0", (blob.replace(log.entries[0][-64:], bytes(64)),))
    assert tapmesh("status", gateway)[0] == 4


@pytest.mark.full
def test_load_names_damage_that_hides_no_entry(recorded, tmp_path):
    bar, receiver = (shutil.copytree(recorded / name, tmp_path / name) for name in ("bar", "courier"))
    merge_wal(bar / OWN)
    (bar / OWN).write_bytes(DAMAGE["misnamed table"]((bar / OWN).read_bytes()))
    assert f"Warning: {bar / OWN} is damaged" in output_of("device", "load", bar, "--dir", receiver)


@pytest.mark.full
def test_report_without_a_currency_says_how_to_see_the_receipts(recorded, tmp_path):
    bar = shutil.copytree(recorded / "bar", tmp_path / "bar")
    (bar / REPLICA).write_bytes(b"")
    assert "It has 7 receipts, which you can also see on another device" in output_of("report", bar)


@pytest.mark.full
def test_ledger_with_a_damaged_store_reports_but_writes_no_archive(tmp_path):
    gateway = Venue().device("Gateway", Role.GATEWAY, Role.SETTLEMENT).write_directory(tmp_path / "gateway")
    SqliteLedger(gateway / "settlement.db", read_device_certificates(gateway)[0]).close()
    (gateway / REPLICA).write_bytes(b"not a database" * PAGE)
    assert tapmesh("night", "show", gateway)[0] == 6
    assert tapmesh("night", "close", gateway, "--incomplete", "--out", tmp_path / "night.zip")[0] == 4
    assert not (tmp_path / "night.zip").exists()


def test_doctor_names_a_changed_entry_in_a_large_store(tmp_path, monkeypatch):
    monkeypatch.setattr(stores, "_CHECKED_BYTES_MAX", 0)
    venue = Venue()
    log = LogWriter(venue.device("Bar", Role.READER))
    log.append(999, b"damaged later")
    gateway = venue.device("Gateway", Role.GATEWAY).write_directory(tmp_path / "gateway")
    store_logs(gateway, log)
    flip_bit(gateway / REPLICA, b"damaged later")
    (diagnosis,) = check_stores(ExaminedDevice(gateway, None, 0))
    assert "is corrupt" in diagnosis.found and "none of this device's own entries" in diagnosis.found
