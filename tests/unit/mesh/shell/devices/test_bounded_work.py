"""How much a register does in one step of its event loop, and how much it writes in one sync."""

from copy import replace
from random import Random

import pytest
import trio
import trio.testing

from mesh.bench import disk
from mesh.commands.node import count_conflicts
from mesh.device import coverage
from mesh.limits import BACKGROUND_WRITE_BYTES, BRANCHES_PER_LOG_MAX, HEARTBEAT_INTERVAL_S_MAX
from mesh.payments.running.device import open_device
from mesh.payments.service.heartbeats import HeartbeatWriter
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.replication.deferral import BUSY_BATCHES_PER_S, GROUP_MESSAGES_MAX, LOAD_WINDOW_S
from mesh.replication.events import BatchImported, LinkUp, Received
from mesh.replication.inbox import MESSAGE_ENTRIES, STEP_ENTRIES_MAX
from mesh.replication.ingest import Ingester
from mesh.replication.messages import Announce, BatchMessage, Hello, encode_message
from mesh.replication.progress import ProgressTracker
from mesh.shell.devices.checkpoints import LOGS_PER_STEP
from mesh.shell.devices.entry_import import encode_request, import_entries
from mesh.shell.net.link import Link
from mesh.shell.storage.checkpoint_blocks import BlockIndex
from mesh.shell.storage.store_file import WAL_PAGES_MAX
from reader.program.journal import open_journal
from reader.tap.events import CommitDurable
from reader.tap.ports import JournalTransaction
from tests.support.devices.checkpoints import OBSERVER, SAVE_S, deliver, runtime
from tests.support.devices.steps import calls_by_step
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.wristbands import BARS, TILL, VENUE
from tests.support.replication.network import runs_of
from tests.support.replication.node_driver import KIND, at, genesis_of, run_of, written


@pytest.fixture
def directory(tmp_path):
    return OBSERVER.write_directory(tmp_path / "bar")


@pytest.fixture
def syncs(monkeypatch):
    """The bytes of each sync on the simulated flash."""
    monkeypatch.setattr(disk.time, "sleep", lambda seconds: None)
    flash, sizes = disk.FlashVfs(seed=1), []
    flash.queue.on_sync = sizes.append
    yield sizes
    flash.unregister()


async def test_no_sync_of_a_register_writes_more_than_two_parts(directory, syncs, autojump_clock):
    log = LogWriter(TILL)
    for _ in range(1000):
        log.append(KIND, bytes(2000))
    async with open_device(directory, surroundings=runtime(vfs=disk.FLASH_VFS)) as device:
        await open_journal(device)
        table = device.views.tables.open("filler")
        for number in range(2000):
            table[number.to_bytes(8)] = Random(number).randbytes(1000)  # Zeros would be compressed.
        for batch in runs_of(log, length=5):
            deliver(device, log, batch)
        await trio.sleep(SAVE_S)
        assert device.checkpoints.written == 1
        assert sum(syncs) > 2 * 4_000_000, "entries and values are written to a WAL, and copied from it"
        assert max(syncs) < 2 * BACKGROUND_WRITE_BYTES


async def test_no_commit_that_a_guest_waits_for_copies_the_wal(directory, syncs, autojump_clock):
    awaited = JournalTransaction((), tuple((bytes([number]), bytes(20_000)) for number in range(5)), CommitDurable())
    cleared = JournalTransaction((), tuple((key, None) for key, _ in awaited.intents), None)
    counts = {awaited: set(), cleared: set()}
    async with open_device(directory, surroundings=runtime(vfs=disk.FLASH_VFS)) as device:
        journal = await open_journal(device)
        for transaction in [awaited, cleared] * (WAL_PAGES_MAX // 10):
            syncs.clear()
            journal.commit(transaction)
            counts[transaction].add(len(syncs))
    assert counts[awaited] == {1, 2}, "the commit after a copy also syncs the WAL's header"
    assert max(counts[cleared]) == 3, "the commit, the WAL before the copy, and the copy"


async def test_checkpoint_takes_a_few_logs_or_one_block_in_each_step(directory, autojump_clock):
    logs = [written(TILL, 1, number=number) for number in range(3 * LOGS_PER_STEP + 1)]
    async with open_device(directory, surroundings=runtime()) as device:
        for log in logs:
            deliver(device, log, run_of(log))
        with calls_by_step(coverage, "CoveredLog") as covered, calls_by_step(BlockIndex, "add") as published:
            await trio.sleep(SAVE_S)
    assert covered.total() == len(logs) and max(covered.values()) == LOGS_PER_STEP
    assert published.total() > 1 and max(published.values()) == 1


async def test_conflicts_are_proven_and_counted_one_wristband_in_each_step(directory, autojump_clock):
    till, bars = LogWriter(TILL), [LogWriter(bar) for bar in BARS[:2]]
    for number in range(10):
        band = Wristband(VENUE, number)
        band.issue(till, 2000)
        band.clone().sell(bars[0], 100)
        band.sell(bars[1], 200)
    async with open_device(directory, surroundings=runtime(1000)) as device:
        for log in (till, *bars):
            deliver(device, log, run_of(log))
        with calls_by_step(WristbandsView, "account") as accounts:
            await trio.sleep(SAVE_S)
            assert await count_conflicts(device) == 10
    assert accounts.total() >= 20 and max(accounts.values()) == 1


@pytest.mark.parametrize(("is_signed", "steps"), [(True, 4), (False, 1)])
async def test_loaded_batch_is_divided_only_at_valid_signatures(directory, autojump_clock, is_signed, steps):
    log = written(TILL, 4 * STEP_ENTRIES_MAX)
    request = encode_request([BatchImported(genesis_of(log), replace(run_of(log), is_signed=is_signed))])
    async with open_device(directory, surroundings=runtime(1000)) as device:
        device.expect_taps()
        with calls_by_step(Ingester, "offer") as offered:
            await import_entries(device, request)
        assert device.node.frontier.logs[log.log_id].highest_seq == log.head_seq
    assert list(offered.values()) == [1] * steps


def meet(device, number, peer):
    device.post(LinkUp(number, peer.certificate))
    hello = Hello(device.root.venue_id, device.node.zone, device.node.frontier.digest())
    device.post(Received(number, encode_message(hello)))


async def test_messages_that_wait_when_their_link_ends_are_handled_in_steps(directory, autojump_clock):
    busy_count = 2 * BUSY_BATCHES_PER_S
    log = written(TILL, busy_count + GROUP_MESSAGES_MAX)
    frames = [encode_message(BatchMessage(log.log_id, 1, run_of(log, seq, seq).blob)) for seq in range(len(log.ids))]
    here, there = trio.testing.memory_stream_pair()
    link = Link(1, TILL.certificate, here, trio.CancelScope())
    async with open_device(directory, surroundings=runtime(1000)) as device:
        device.expect_taps()
        meet(device, link.number, TILL)
        for frame in frames[:busy_count]:
            device.post(Received(link.number, frame))
        await trio.sleep(LOAD_WINDOW_S)
        device.post(Received(link.number, frames[busy_count]))
        await there.send_all(b"".join(frames[busy_count + 1 :]))
        await there.send_eof()
        with calls_by_step(Ingester, "offer") as offered:
            await link.run(device)
            device.link_ended(link.number, link.closing)
        assert device.node.frontier.logs[log.log_id].highest_seq == log.head_seq
    assert max(offered.values()) == STEP_ENTRIES_MAX // (MESSAGE_ENTRIES + 1)


@pytest.mark.parametrize("is_imported", [False, True])
async def test_batch_with_a_cutoff_gets_a_branch_in_a_log_that_a_stolen_key_has_filled(
    directory, autojump_clock, is_imported
):
    """Regression test: the batch was divided, and there was no room for its first part."""
    log = written(TILL, 1)
    rivals = [log.fork() for _ in range(2 * BRANCHES_PER_LOG_MAX)]
    for _ in range(2 * STEP_ENTRIES_MAX):
        log.append(KIND, b"")
    async with open_device(directory, surroundings=runtime(1000)) as device:
        device.expect_taps()
        await device.apply_revocation(VENUE.revocation(TILL, (log, log.head_seq)))
        for number, rival in enumerate(rivals):
            rival.append(KIND, b"rival %d" % number)
            await device.import_batch(BatchImported(genesis_of(log), run_of(rival)))
        state, batch = device.node.frontier.logs[log.log_id], replace(run_of(log, 1), is_signed=True)
        assert len(state.branches) == len(rivals)
        if is_imported:
            await device.import_batch(BatchImported(genesis_of(log), batch))
        else:
            meet(device, 1, BARS[0])
            for message in (Announce(((log.log_id, at(log)),)), BatchMessage(log.log_id, len(batch.ids), batch.blob)):
                device.post(Received(1, encode_message(message)))
        await trio.sleep(1)
        assert at(log) in state.heads()


async def test_heartbeat_measures_one_peer_in_each_step(directory, autojump_clock):
    async with open_device(directory, surroundings=runtime(1000)) as device:
        writer = HeartbeatWriter(device)
        await trio.sleep(HEARTBEAT_INTERVAL_S_MAX)
        for number, peer in enumerate((TILL, *BARS[:2])):
            meet(device, number, peer)
        with calls_by_step(ProgressTracker, "_peer") as measured, trio.move_on_after(1):
            await writer.run()
        (log,) = device.views.heartbeats.logs()
    assert len(log.newest.links) == 3 and set(measured.values()) == {1}


def test_flash_serves_the_syncs_of_all_files_in_one_queue(monkeypatch):
    monkeypatch.setattr(disk, "sample_sync_s", lambda rng: 0.008)
    queue = disk.FlashQueue(seed=1)
    assert queue.submit(2_000_000, 10.0) == pytest.approx(10.208)
    assert queue.submit(0, 10.1) == pytest.approx(10.216)
    assert queue.submit(0, 11.0) == pytest.approx(11.008)
