"""A checkpoint shortens the next start, and is rebuilt whenever it cannot be trusted."""

import json
import random
import shutil
from contextlib import closing

import apsw
import pytest
import trio

from mesh.advice import use_advice
from mesh.commands.advice import PAYMENT_ADVICE
from mesh.errors import StorageError
from mesh.payments.running.device import open_device
from mesh.payments.service.rebuild_events import ENTRIES_REPORTED_MIN, rebuild_events
from mesh.payments.storage.quarantine import quarantine_replica
from mesh.replication.frontier import Segment
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointUnusable
from mesh.shell.storage.store import REPLICA_FILE
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.output import Output
from tests.support.devices.checkpoints import OBSERVER, SAVE_S, deliver, observe, run_virtually, runtime
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.wristbands import BARS, TILL, VENUE
from tests.support.replication.network import runs_of


class Bar:
    """A device that has stored 28 issues and saved a checkpoint of them."""

    def __init__(self, parent):
        self.directory = OBSERVER.write_directory(parent / "bar")
        self.checkpoint = self.directory / CHECKPOINT_FILE
        self.till, self.bands = LogWriter(TILL), [Wristband(VENUE, number) for number in range(28)]
        for band in self.bands:
            band.issue(self.till, 2000)
        self.run(self.receive(self.till))

    def receive(self, log, first_seq=0):
        async def work(device):
            for batch in runs_of(log, first_seq):
                deliver(device, log, batch)
            await trio.sleep(SAVE_S)

        return work

    def run(self, *steps, interval=10):
        """Start, take these steps, and return the views. `folded` and `reason` describe the start."""
        self.folded, self.reason = 0, None

        def progress(done, total, reason):
            self.folded, self.reason = done, reason

        async def main():
            async with open_device(self.directory, surroundings=runtime(interval), progress=progress) as device:
                for step in steps:
                    await step(device)
                return observe(device)

        return run_virtually(main)

    def execute(self, sql):
        with closing(apsw.Connection(str(self.checkpoint))) as db:
            db.execute(sql)


@pytest.fixture
def bar(tmp_path):
    return Bar(tmp_path)


def test_a_start_folds_only_the_tail_and_finds_a_clone_of_a_checkpointed_tap(bar):
    first, second = LogWriter(BARS[0]), LogWriter(BARS[1])
    bar.bands[0].clone().sell(second, 100)
    for band in bar.bands:
        band.sell(first, 650)
    bar.run(bar.receive(first))
    assert bar.folded == 0
    running = bar.run(bar.receive(second))
    assert [conflict.card for conflict in running["conflicts"]] == [bar.bands[0].card]
    assert bar.run() == running
    assert bar.folded == len(second.entries)


def misdirect_lookups(bar):
    """Lower the first key in the table's root page, which leaves a scan of all rows intact."""
    with closing(apsw.Connection(str(bar.checkpoint))) as db:
        start = 4096 * (db.execute("SELECT rootpage FROM sqlite_schema WHERE name = 'block'").get - 1)
    data = bytearray(bar.checkpoint.read_bytes())
    assert data[start] == 5, "an interior page"
    data[start + int.from_bytes(data[start + 12 : start + 14]) + 4] = 1
    bar.checkpoint.write_bytes(data)


DAMAGE = {
    "a changed inner key": misdirect_lookups,
    "missing": lambda bar: bar.checkpoint.unlink(),
    "empty": lambda bar: bar.checkpoint.write_bytes(b""),
    "truncated": lambda bar: bar.checkpoint.write_bytes(bar.checkpoint.read_bytes()[:-4096]),
    "another kind of file": lambda bar: bar.checkpoint.write_text("prices\n" * 900),
    "a store": lambda bar: shutil.copy(bar.directory / REPLICA_FILE, bar.checkpoint),
    "a newer format": lambda bar: bar.execute("PRAGMA user_version = 3"),
    "another version": lambda bar: bar.execute("UPDATE manifest SET program = '0.1'"),
    "a changed value": lambda bar: bar.execute("UPDATE block SET records = x'40' WHERE number = 2"),
    "a changed type": lambda bar: bar.execute("UPDATE block SET directory = 7 WHERE number = 2"),
    "a lost row": lambda bar: bar.execute("DELETE FROM block WHERE number = 2"),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_an_unusable_checkpoint_is_rebuilt_once(bar, damage):
    before = bar.run()
    DAMAGE[damage](bar)
    assert bar.run() == before
    assert bar.folded == len(bar.till.entries)
    assert bar.run() == before
    assert bar.folded == 0


@pytest.mark.parametrize("count", [8, pytest.param(300, marks=pytest.mark.full)])
def test_no_flipped_bit_changes_the_views(bar, count):
    before, intact, rng = bar.run(), bar.checkpoint.read_bytes(), random.Random(1)
    for offset in rng.sample([offset for offset, byte in enumerate(intact) if byte], count):
        damaged = bytearray(intact)
        damaged[offset] ^= 1 << rng.randrange(8)
        bar.checkpoint.write_bytes(damaged)
        assert bar.run() == before, offset


@pytest.mark.parametrize("replacement", ["none", "older", "forked"])
def test_a_checkpoint_of_entries_that_are_no_longer_stored_is_rebuilt(bar, tmp_path, replacement):
    older = shutil.copytree(bar.directory, tmp_path / "older")
    rival, head_seq = bar.till.fork(), bar.till.head_seq
    for band in bar.bands:
        band.clone().top_up(rival, 1)
        band.top_up(bar.till, 500)
    other = Bar(tmp_path / "other")
    other.run(other.receive(rival, head_seq + 1))
    bar.run(bar.receive(bar.till, head_seq + 1))
    (bar.directory / REPLICA_FILE).unlink()
    if source := {"older": older, "forked": other.directory}.get(replacement):
        shutil.copy(source / REPLICA_FILE, bar.directory)
    balances = {account[0] for account in bar.run()["wristbands"].values()}
    assert balances == {"none": set(), "older": {2000}, "forked": {2001}}[replacement]


def test_a_checkpoint_that_cannot_be_written_is_a_warning_until_a_retry_succeeds(bar):
    bar.checkpoint.unlink()
    bar.checkpoint.mkdir()

    async def repair(device):
        assert [alert.code for alert in device.alerts.current()] == ["checkpoint"]
        bar.checkpoint.rmdir()
        await trio.sleep(120)
        assert not device.alerts.current()

    running = bar.run(repair)
    assert bar.run() == running
    assert bar.folded == 0


def test_a_checkpoint_may_be_deleted_while_the_device_runs(bar):
    async def delete(device):
        for path in bar.directory.glob(f"{CHECKPOINT_FILE}*"):
            path.unlink()

    sales = LogWriter(BARS[0])
    for band in bar.bands[:15]:
        band.sell(sales, 650)
    running = bar.run(delete, bar.receive(sales))
    assert sorted(account[0] for account in running["wristbands"].values()) == [1350] * 15 + [2000] * 13
    assert bar.run() == running


def test_damage_in_use_stops_the_program_and_the_next_start_rebuilds(bar):
    async def damage(device):
        bar.execute("UPDATE block SET records = x'40' WHERE name = 'transactions'")
        with pytest.raises(StorageError, match="the next start rebuilds it"):
            device.cards.account(bar.bands[0].card)
        raise CheckpointUnusable

    before = bar.run()
    with pytest.RaisesGroup(CheckpointUnusable):
        bar.run(damage)
    assert (bar.run(), bar.reason) == (before, "there is none yet")


def test_checkpoints_wait_for_a_bulk_sync_to_end(bar):
    async def sync(device):
        log = LogWriter(BARS[0])
        for _ in range(8):
            first_seq = log.head_seq + 1 if log.head_seq else 0
            for band in bar.bands[:20]:
                band.sell(log, 1)
            deliver(device, log, *runs_of(log, first_seq))
            await trio.sleep(0.7)
        assert device.checkpoints.begun == 0
        await trio.sleep(SAVE_S)
        assert device.checkpoints.written == 1

    bar.run(sync)


def test_a_command_that_waits_for_its_checkpoint_leaves_nothing_to_fold(bar):
    async def sync(device):
        log = LogWriter(BARS[0])
        for band in bar.bands:
            band.sell(log, 1)
        deliver(device, log, *runs_of(log, 0))
        await device.checkpoints.wait_until_saved()

    bar.run(sync)
    bar.run()
    assert bar.folded == 0


def test_a_long_rebuild_logs_its_progress(capsys):
    progress, total = rebuild_events(Output(as_json=False)), ENTRIES_REPORTED_MIN
    progress(1, total - 1, "it is out of date")
    assert capsys.readouterr() == ("", "")
    for done in range(100, total + 1, 100):
        progress(done, total, "it is damaged")
    heading, *bars = capsys.readouterr().out.splitlines()
    assert heading == "Rebuilding the checkpoint from 20,000 entries, because it is damaged. No sale is lost."
    assert (len(bars), bars[-1]) == (11, f"[{'#' * 30}] 100%")


def test_a_terminal_gets_rebuilding_events_only_as_json(capsys, monkeypatch):
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    assert rebuild_events(Output(as_json=False)) is None
    rebuild_events(Output(as_json=True))(2_000, 20_000, reason="it is damaged")
    expected = {"event": "rebuilding", "done": 2_000, "total": 20_000, "reason": "it is damaged"}
    assert json.loads(capsys.readouterr().out).items() >= expected.items()


def test_a_row_lost_below_the_checkpoint_is_reported_when_it_is_read(bar):
    log = LogWriter(BARS[0])
    for band in bar.bands:
        band.sell(log, 1)

    async def receive(device):
        for batch in runs_of(log, length=5):
            deliver(device, log, batch)
        await trio.sleep(SAVE_S)

    async def serve(device):
        with (
            use_advice(PAYMENT_ADVICE),
            pytest.raises(StoreDamaged, match=r"missing the entry at seq 10.*tapmesh device set-aside"),
        ):
            await device.read_entries(log.log_id, [Segment(0, 0, 30)])
        chunk = await device.read_store(log.log_id, lambda store: store.read_batch(log.log_id, Segment(0, 0, 30)))
        assert chunk.next_seq <= 10
        (alert,) = device.alerts.current()
        assert "missing the entry at seq 10" in alert.text and "tapmesh device set-aside" in alert.todo

    bar.run(receive)
    with closing(apsw.Connection(str(bar.directory / REPLICA_FILE))) as db:
        db.execute("DELETE FROM run WHERE first_seq = 10")
    bar.run(serve)
    quarantine_replica(bar.directory, VENUE.root)
    assert bar.run()["frontier"][1] == len(bar.till.entries) + 10
    assert bar.run(receive)["frontier"][1] == len(bar.till.entries) + len(log.entries)
