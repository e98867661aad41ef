"""Store corruption is either harmless or reported, and a replica is quarantined only on request."""

import json
import random
import shutil
from contextlib import closing
from pathlib import Path
from typing import Final

import apsw
import pytest
import trio

from mesh.advice import use_advice
from mesh.commands.advice import PAYMENT_ADVICE
from mesh.core.chain import validate_batch
from mesh.core.entry import NO_PREV
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.running.device import open_device
from mesh.payments.storage.quarantine import NothingToQuarantine, quarantine_replica
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.damage import StoreMissing, open_own_store
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.lock import StoreInUse
from tests.ondisk.reading import OWN, REPLICA, describe
from tests.support.factory import EnrolledDevice, LogWriter, Venue
from tests.support.processes.programs import run

FIXTURE: Final = Path(__file__).parents[1] / "ondisk" / "001_first_venue"
PAGE_BYTES: Final = 4096


def outcome(directory: Path) -> str:
    """Open the stores. Return the name of a damaged one, or assert that their contents are unchanged."""
    expected = json.loads((FIXTURE / "expected.json").read_text(encoding="utf-8"))
    try:
        found = json.loads(json.dumps(describe(directory)))
    except StoreDamaged as error:
        return next(name for name in (OWN, REPLICA) if name in str(error))
    assert {word: found[word] for word in expected} == expected
    return "whole"


@pytest.mark.parametrize("kind", ["garbage", "zeros", "one bit"])
@pytest.mark.parametrize("name", [OWN, REPLICA])
def test_any_damaged_page_is_reported_or_unused(tmp_path: Path, name: str, kind: str) -> None:
    rng = random.Random(kind)
    pages = (FIXTURE / name).stat().st_size // PAGE_BYTES
    outcomes = []
    for page in range(pages):
        directory = Path(shutil.copytree(FIXTURE, tmp_path / f"{page}"))
        content = bytearray((directory / name).read_bytes())
        at = page * PAGE_BYTES
        match kind:
            case "garbage":
                content[at : at + PAGE_BYTES] = rng.randbytes(PAGE_BYTES)
            case "zeros":
                content[at : at + PAGE_BYTES] = bytes(PAGE_BYTES)
            case _:
                content[at + rng.randrange(PAGE_BYTES)] ^= 1 << rng.randrange(8)
        (directory / name).write_bytes(content)
        outcomes.append(outcome(directory))
    assert set(outcomes) <= {name, "whole"}
    assert kind == "one bit" or outcomes.count(name) >= pages // 2


CHANGES: Final = {
    "a head that is not the newest entry": "UPDATE run SET tip = zeroblob(32) WHERE number = 1",
    "a run that is missing": "DELETE FROM run WHERE first_seq = 0 AND log = (SELECT log FROM run WHERE first_seq = 2)",
    "a run that lies elsewhere": "UPDATE run SET first_seq = 7, last_seq = 8 WHERE first_seq = 5",
    "a branch that leaves a parent that is not there": "UPDATE branch SET parent = 9 WHERE parent = 0",
    "a branch that follows something else": "UPDATE branch SET prev = zeroblob(32) WHERE number = 1",
    "a genesis of another log": "UPDATE log SET genesis = (SELECT genesis FROM log WHERE number = 1) WHERE number = 2",
}


@pytest.mark.parametrize("change", CHANGES, ids=str)
def test_broken_chain_is_reported_although_sqlite_check_passes(tmp_path: Path, change: str) -> None:
    directory = Path(shutil.copytree(FIXTURE, tmp_path / "device"))
    database = apsw.Connection(str(directory / REPLICA))
    database.execute(CHANGES[change])
    assert database.changes() > 0
    database.close()
    with pytest.raises(StoreDamaged, match=r"replica\.db"):
        describe(directory)


# -- Quarantine -----------------------------------------------------------------------------------------------------


class Bar:
    """A device on disk with five sales and a replica of another device's log."""

    def __init__(self, directory: Path) -> None:
        venue = Venue()
        device: EnrolledDevice = venue.device("bar A", Role.READER)
        self.root = venue.root
        self.directory = device.write_directory(directory / "bar-a")
        self.other = LogWriter(venue.device("bar B", Role.READER))
        for _ in range(9):
            self.other.append(Kind.ABORT, bytes(400))
        trio.run(self._sell)
        store = BatchStore(self.directory / REPLICA, Durability.PROCESS)
        with store.transaction():
            store.add_log(self.other.log_id, self.other.entries[0])
            store.add_branch(self.other.log_id, 0, 0, NO_PREV, parent=None, attached=True)
            store.append_batch(validate_batch(self.other.log_id, self.other.entries), 0, verified=True)
        store.close()

    async def _sell(self) -> None:
        async with open_device(self.directory) as device:
            for number in range(5):
                await device.append(Lane.MONEY, Kind.ABORT, bytes([number]))

    def start(self) -> int:
        """Open the device and return its entry count."""

        async def work() -> int:
            async with open_device(self.directory) as device:
                return device.entries_held

        with use_advice(PAYMENT_ADVICE):
            return trio.run(work)

    def damage(self, name: str) -> bytes:
        path = self.directory / name
        content = b"lightning" * 5000
        path.write_bytes(content)
        return content


def test_damaged_replica_is_reported_with_advice_and_not_replaced(tmp_path: Path) -> None:
    bar = Bar(tmp_path)
    assert bar.start() == 16
    content = bar.damage(REPLICA)
    for _ in range(2):
        with pytest.raises(
            StoreDamaged, match=r"replica\.db .*none of this device's own entries.*tapmesh device set-aside --dir"
        ):
            bar.start()
    assert (bar.directory / REPLICA).read_bytes() == content


def test_quarantine_keeps_the_damaged_file_and_all_own_sales(tmp_path: Path) -> None:
    bar = Bar(tmp_path)
    kept = {}
    for number in (1, 2):
        content = bar.damage(REPLICA)
        assert quarantine_replica(bar.directory, bar.root).path.name == f"replica.db.damaged-{number}"
        kept[f"replica.db.damaged-{number}"] = content
        assert bar.start() == 6
    assert {name: (bar.directory / name).read_bytes() for name in kept} == kept


DAMAGED_RUN: Final = {
    "zeros in the middle": ("UPDATE run SET entries = zeroblob(length(entries)) WHERE first_seq = 3", 3),
    "a run that is missing": ("DELETE FROM run WHERE first_seq = 3", 3),
    "a wrong mark beside a sound run": ("UPDATE run SET tip = zeroblob(32) WHERE first_seq = 3", 9),
    "zeros at the beginning": ("UPDATE run SET entries = zeroblob(length(entries)) WHERE first_seq = 0", 0),
}


@pytest.mark.parametrize(("damage", "carried"), DAMAGED_RUN.values(), ids=DAMAGED_RUN.keys())
def test_new_replica_has_each_log_up_to_its_first_damage(tmp_path: Path, damage: str, carried: int) -> None:
    venue = Venue()
    hurt, whole = (LogWriter(venue.device(name, Role.READER)) for name in ("bar B", "bar C"))
    directory = venue.device("bar A", Role.READER).write_directory(tmp_path / "bar-a")
    with closing(BatchStore(directory / REPLICA, Durability.PROCESS)) as store, store.transaction():
        for log in (hurt, whole):
            for _ in range(8):
                log.append(Kind.ABORT, bytes(400))
            store.add_log(log.log_id, log.entries[0])
            store.add_branch(log.log_id, 0, 0, NO_PREV, parent=None, attached=True)
            for at in (0, 3, 6):
                store.append_batch(validate_batch(log.log_id, log.entries[at : at + 3]), 0, verified=True)
    with closing(apsw.Connection(str(directory / REPLICA))) as database:
        database.execute(f"{damage} AND log = 1")
    done = quarantine_replica(directory, venue.root)
    assert (done.salvaged_logs, done.salvaged_entries) == (1 + (carried > 0), 9 + carried)
    with closing(BatchStore(directory / REPLICA, Durability.PROCESS)) as store:
        assert [log.branches[0].head.seq + 1 for log in store.logs()] == [*([carried] if carried else []), 9]


@pytest.mark.parametrize("left", [None, b"", b"lightning" * 5000], ids=["gone", "empty", "damaged all over"])
@pytest.mark.full
def test_lone_device_without_its_replica_has_the_venue_document(tmp_path: Path, left: bytes | None) -> None:
    office, bar = tmp_path / "event", tmp_path / "bar-a"
    options = ("--name", "Test", "--zone", "north", "--per-tap-cap", "50")
    assert run("mesh.cli:main", "venue", "init", office, *options).returncode == 0
    enrol = ("venue", "enrol", "Bar A", "--role", "reader", "--venue", office, "--device", bar)
    assert run("mesh.cli:main", *enrol).returncode == 0
    for path in bar.glob(f"{REPLICA}*"):
        path.unlink()
    if left is not None:
        (bar / REPLICA).write_bytes(left)
    if left:
        quarantine_replica(bar, load_identity(bar).root)

    async def cap() -> int | None:
        async with open_device(bar) as device:
            document = device.venue.document()
            return None if document is None else document.per_tap_cap_minor

    assert trio.run(cap) == 5000


def test_quarantine_moves_the_wal_too(tmp_path: Path) -> None:
    bar = Bar(tmp_path)
    bar.damage(REPLICA)
    (bar.directory / f"{REPLICA}-wal").write_bytes(b"its newest part")
    aside = quarantine_replica(bar.directory, bar.root).path
    assert aside.with_name(f"{aside.name}-wal").read_bytes() == b"its newest part"
    assert not (bar.directory / f"{REPLICA}-wal").exists()


def test_intact_or_missing_replica_is_not_quarantined(tmp_path: Path) -> None:
    bar = Bar(tmp_path)
    before = (bar.directory / REPLICA).read_bytes()
    with pytest.raises(NothingToQuarantine, match="is intact"):
        quarantine_replica(bar.directory, bar.root)
    assert (bar.directory / REPLICA).read_bytes() == before
    for path in bar.directory.glob(f"{REPLICA}*"):
        path.unlink()
    with pytest.raises(NothingToQuarantine, match="does not exist"):
        quarantine_replica(bar.directory, bar.root)


async def test_running_device_is_not_quarantined(tmp_path: Path) -> None:
    bar = await trio.to_thread.run_sync(Bar, tmp_path)
    async with open_device(bar.directory):
        with pytest.raises(StoreInUse):
            quarantine_replica(bar.directory, bar.root)


def test_damaged_own_store_is_named_and_never_replaced(tmp_path: Path) -> None:
    bar = Bar(tmp_path)
    content = bar.damage(OWN)
    with pytest.raises(StoreDamaged, match=r"own\.db .*this device's own entries.*never replaced"):
        bar.start()
    with pytest.raises(NothingToQuarantine):
        quarantine_replica(bar.directory, bar.root)
    assert (bar.directory / OWN).read_bytes() == content


@pytest.mark.parametrize("left", [None, b""], ids=["gone", "empty"])
def test_missing_own_store_is_reported_and_not_recreated(tmp_path: Path, left: bytes | None) -> None:
    bar = Bar(tmp_path)
    for path in bar.directory.glob("own.db*"):
        if not path.name.endswith(".made"):
            path.unlink()
    if left is not None:
        (bar.directory / OWN).write_bytes(left)
    with pytest.raises(StoreMissing, match=r"own\.db is missing or empty.*restore it"):
        bar.start()
    assert not (bar.directory / OWN).exists() or (bar.directory / OWN).stat().st_size == 0
    (bar.directory / "own.db.made").unlink()
    assert bar.start() == 10, "somebody has said that it is lost for good"


def test_power_cut_in_the_very_first_start_is_no_loss(tmp_path: Path) -> None:
    """An empty own.db without its marker file has never published an entry."""
    bar = Venue().device("bar C", Role.READER).write_directory(tmp_path / "bar-c")
    (bar / OWN).touch()
    store = open_own_store(bar / OWN)
    store.close()
    assert (bar / "own.db.made").exists()


@pytest.mark.full
def test_quarantine_command_warns_about_the_files_contents(tmp_path: Path) -> None:
    bar = Bar(tmp_path)
    refused = run("mesh.commands.device:device", "set-aside", "--dir", bar.directory)
    assert refused.returncode == 2
    assert "is intact" in refused.stderr
    bar.damage(REPLICA)
    done = run("mesh.commands.device:device", "set-aside", "--dir", bar.directory)
    assert done.returncode == 0, done.stderr
    assert "replica.db.damaged-1" in done.stdout
    assert "only copy" in done.stdout
    assert bar.start() == 6
