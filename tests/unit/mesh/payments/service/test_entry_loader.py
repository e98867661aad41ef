"""`device load` with stores and ledgers as its source."""

import shlex
import shutil
import subprocess
from contextlib import closing
from functools import partial
from itertools import product

import apsw
import pytest
import trio
from click.testing import CliRunner

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.cli import main
from mesh.core.certificate import parse_venue_root
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.running.device import open_device
from mesh.payments.service import entry_loader, spool
from mesh.payments.service.entry_loader import load_entries
from mesh.payments.storage.salvage import SourceFile
from mesh.replication.events import BatchImported
from mesh.shell.devices.entry_import import ENTRIES_SUFFIX, encode_request, import_entries, import_entries_file
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.store import BatchStore, Durability
from tests.support.devices.office import write_office
from tests.support.devices.replicas import put, store_logs
from tests.support.devices.stored_logs import inspect_directory
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.paths import TREE

VENUE = Venue()
BAR = VENUE.device("Bar", Role.READER, Role.TILL)
ONDISK = TREE / "tests" / "ondisk"


@pytest.fixture(autouse=True)
def no_waiting(monkeypatch):
    monkeypatch.setattr(spool, "_POLL_S", 0.01)
    monkeypatch.setattr("mesh.shell.storage.replica.REPLICA_SYNC_S", 0.01)


@pytest.fixture
def receiver(tmp_path):
    return VENUE.device("Gateway", Role.GATEWAY).write_directory(tmp_path / "gateway")


def sales(count, device=BAR):
    log, band = LogWriter(device), Wristband(VENUE, 1)
    band.issue(log, 5000)
    for _ in range(count):
        band.sell(log, 1)
    return log


def open_store(directory, log):
    directory.mkdir()
    store = BatchStore(directory / "own.db", Durability.PROCESS)
    with store.transaction():
        for seq in range(len(log.entries)):
            put(store, log, seq, seq)
    return store


def write_store(directory, log):
    open_store(directory, log).close()
    return directory / "own.db"


def write_ledger(directory, *logs):
    directory.mkdir()
    with closing(SqliteLedger(directory / "settlement.db", VENUE.root)) as ledger:
        ledger.accept([OfferedBatch(*batch) for log in logs for batch in log.runs()])
    return directory / "settlement.db"


def tapmesh(*words, exit_code=0):
    result = CliRunner().invoke(main, list(map(str, words)), catch_exceptions=False)
    assert result.exit_code == exit_code, result.output
    return result.output


def load(source, directory, exit_code=0):
    return tapmesh("device", "load", source, "--dir", directory, exit_code=exit_code)


def stored(directory, log):
    inspector = inspect_directory(directory)
    return {entry.data for one in inspector.logs() if one.log_id == log.log_id for entry in inspector.entries(one)}


def contents(directory):
    return {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in directory.iterdir()}


@pytest.mark.parametrize("write", [write_store, write_ledger])
def test_load_adds_what_is_missing_once(tmp_path, receiver, write):
    log = sales(200)
    store_logs(receiver, log.fork(50))
    file = write(tmp_path / "source", log)
    before = contents(file.parent)
    assert load(file.parent, receiver) == "Imported 152 new entries.\n"
    assert load(file, receiver) == "Nothing new was imported.\n"
    assert stored(receiver, log) == set(log.entries)
    assert contents(file.parent) == before


@pytest.mark.parametrize("lost", [(), ("*-shm",)])
def test_wal_left_by_a_power_cut_is_read_and_not_changed(tmp_path, receiver, lost):
    log = sales(3)
    with closing(open_store(tmp_path / "running", log)):
        source = shutil.copytree(tmp_path / "running", tmp_path / "source", ignore=shutil.ignore_patterns(*lost))
    before = contents(source)
    load(source, receiver)
    assert stored(receiver, log) == set(log.entries)
    assert contents(source) == before


@pytest.mark.parametrize(
    ("write", "damage"), [*product([write_store, write_ledger], ["page", "signature"]), (write_store, "end")]
)
def test_damage_costs_only_the_damaged_entries_until_an_intact_copy_is_loaded(tmp_path, receiver, write, damage):
    log = sales(100)
    file = write(tmp_path / "source", log)
    data = bytearray(file.read_bytes())
    page = data.rindex(log.entries[55]) // 4096 * 4096
    if damage == "page":
        data[page : page + 4096] = bytes(4096)
    elif damage == "signature":
        data = data.replace(log.entries[55][-64:], bytes(64))
    else:
        del data[page:]
    file.write_bytes(data)
    assert "damaged" in load(file, receiver, exit_code=3)
    intact = log.entries[:40] + ([] if damage == "end" else log.entries[70:])
    assert set(intact) <= stored(receiver, log) <= set(log.entries) - {log.entries[55]}
    load(write(tmp_path / "intact", log), receiver)
    assert stored(receiver, log) == set(log.entries)
    tapmesh("log", "verify", receiver, "--root", receiver / "root.pem")


@pytest.mark.parametrize("table", ["log", "branch", "run_place"])
def test_entries_are_found_without_the_other_tables(tmp_path, receiver, table):
    log = sales(3)
    file = write_store(tmp_path / "source", log)
    with closing(apsw.Connection(str(file))) as db:
        page = db.execute("SELECT rootpage FROM sqlite_schema WHERE name = ?", (table,)).get
    with file.open("r+b") as disk:
        disk.seek((page - 1) * 4096)
        disk.write(bytes(4096))
    load(file, receiver, exit_code=3 if table == "log" else 0)
    assert stored(receiver, log) == set(log.entries)


@pytest.mark.parametrize("write", [write_store, write_ledger])
def test_damage_that_sqlite_overlooks_is_reported(tmp_path, receiver, write):
    log = sales(20)
    file = write(tmp_path / "source", log)
    data = bytearray(file.read_bytes())
    data[data.rindex(log.entries[-1]) // 4096 * 4096 + 4] -= 1  # The page's number of rows.
    file.write_bytes(data)
    assert "cannot be found" in load(file, receiver, exit_code=3)


def test_both_branches_of_a_fork_are_loaded(tmp_path, receiver):
    log = sales(200)
    rival = log.fork(20)
    for number in range(150):
        Wristband(VENUE, 2 + number).issue(rival, 100)
    assert "352 new" in load(write_ledger(tmp_path / "source", log, rival), receiver)
    assert stored(receiver, log) == {*log.entries, *rival.entries}


async def test_bad_signature_that_its_author_built_on_ends_the_trusted_part(tmp_path, receiver):
    log = sales(1)
    log.append_forged(Kind.TAP, b"")
    Wristband(VENUE, 2).issue(log, 100)
    result = await load_entries([write_store(tmp_path / "source", log)], receiver, VENUE.root, lambda *_: None)
    assert (result.new, result.invalid.total()) == (5, 1)
    async with open_device(receiver) as device:
        await device.verifier.wait_idle()
        assert device.node.untrusted_from == {log.log_id: 3}


def test_entries_beyond_a_quota_are_reported(tmp_path, receiver, monkeypatch):
    monkeypatch.setattr("mesh.limits.QUOTA_MONEY_BYTES_MAX", 1000)
    output = load(write_store(tmp_path / "source", sales(200)), receiver, exit_code=3)
    assert "128 new entries" in output and "'Bar' has 74 refused entries" in output


def test_revoked_device_is_loaded_whole_and_the_printed_command_accepts_it(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", 1000)
    log, event = sales(200), tmp_path / "my event"
    write_office(VENUE, event, BAR)
    store_logs(event / "manager", log.fork(12))
    tapmesh("venue", "revoke", "Bar", "--venue", event)
    source = write_store(tmp_path / "source", log)
    for _ in range(2):
        output = load(source, event)
        assert "'Bar' is revoked, and has 190 untrusted entries" in output
    command = output.split("at the office: tapmesh ")[1].splitlines()[0]
    assert "190 x sale (190 minor units) will count again" in tapmesh(*shlex.split(command))
    assert load(source, event) == "Nothing new was imported.\n"


def test_unusable_sources_and_receivers_are_named(tmp_path, receiver):
    other = write_store(tmp_path / "other", LogWriter(Venue("other").device("Bar", Role.READER), Lane.CONTROL))
    before = contents(receiver)
    assert "of another event" in load(other, receiver, exit_code=3)
    assert "has no own.db" in load(tmp_path, receiver, exit_code=2)
    assert "is not a device's directory" in load(receiver / "root.pem", receiver, exit_code=3)
    ledger = VENUE.device("Ledger", Role.SETTLEMENT).write_directory(tmp_path / "ledger")
    assert "Pass a gateway's directory" in load(other, ledger, exit_code=2)
    other.rename(other.with_name("own.db.made"))
    assert "own.db cannot be read" in load(other.parent, receiver, exit_code=3)
    assert contents(receiver) == before


async def test_interrupted_load_into_a_running_device_resumes(tmp_path, receiver, monkeypatch):
    monkeypatch.setattr(entry_loader, "REQUEST_BYTES_MAX", 1000)
    log, progress = sales(300), []
    run = partial(load_entries, [write_store(tmp_path / "source", log)], receiver, VENUE.root)
    async with open_device(receiver) as device, trio.open_nursery() as nursery:
        nursery.start_soon(spool.serve_spool, device, {ENTRIES_SUFFIX: partial(import_entries_file, device)})
        with trio.CancelScope() as interrupted:
            await run(lambda *_: interrupted.cancel())
        assert device.entries_held == 128
        result = await run(lambda *step: progress.append(step))
        assert (result.new, device.entries_held, device.verifier.verified) == (174, 302, 0)
        assert progress == [(128, 302), (256, 302), (302, 302)]
        nursery.cancel_scope.cancel()


async def test_tap_pauses_a_load(receiver, mock_clock):
    log = sales(2)
    genesis = parse_genesis(log.entries[0], VENUE.root)
    request = encode_request(BatchImported(genesis, validate_batch(log.log_id, [entry])) for entry in log.entries)
    async with open_device(receiver) as device, trio.open_nursery() as nursery:
        device.heard = lambda batch: device.precedence.begin() if batch.first_seq == 1 else None
        nursery.start_soon(import_entries, device, request)
        await trio.testing.wait_all_tasks_blocked()
        during_tap = device.entries_held
        device.precedence.end()
        mock_clock.rate = 100
    assert (during_tap, device.entries_held) == (2, 4)


WITHOUT_STORES = ("-issued.tar.gz", "-inferred.tar.gz", "-export.tar.gz")
"""These have only archives, statements and fiscal exports."""
STORED_EVENTS = sorted(path for path in ONDISK.glob("events/*.tar.gz") if not path.name.endswith(WITHOUT_STORES))


def find_root(store, top):
    """A laptop may also hold a rehearsal, so each device is read as part of its own event."""
    if (top / "root.der").exists():  # The recording has only ledgers.
        return parse_venue_root((top / "root.der").read_bytes())
    device = store if (store.parent / "root.pem").exists() else min(top.rglob("own.db"))
    return read_device_certificates(device.parent)[0]


@pytest.mark.parametrize("fixture", [ONDISK / "001_first_venue", *STORED_EVENTS], ids=lambda path: path.name)
def test_files_of_released_versions_are_read_whole(tmp_path, fixture):
    if fixture.is_dir():
        shutil.copytree(fixture, tmp_path / "old")
    else:
        subprocess.run(["tar", "-xzf", fixture, "-C", tmp_path], check=True)
    counts = {"own.db": "sum(last_seq - first_seq + 1) FROM run", "settlement.db": "count(*) FROM entry"}
    stores = [path for name in counts for path in tmp_path.rglob(name)]
    assert stores
    for path in stores:
        root = find_root(path, tmp_path)
        with closing(SourceFile(path, pytest.fail)) as source:
            found = sum(1 for log in source.logs(root) for _ in log.entries)
        with closing(apsw.Connection(str(path))) as db:
            assert found == (db.execute(f"SELECT {counts[path.name]}").get or 0)
