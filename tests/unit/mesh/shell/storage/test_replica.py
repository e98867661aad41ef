"""When the replica's write-behind queue commits and syncs."""

from contextlib import asynccontextmanager, contextmanager
from functools import partial

import pytest
import trio
import trio.testing

from mesh.limits import BACKGROUND_WRITE_BYTES, REPLICA_SYNC_S
from mesh.shell.storage.replica import PROMPT_COMMITS, Replica
from mesh.shell.storage.store import BatchStore, Durability
from tests.support.inline_threads import run_inline

LOG = bytes(16)
WRITES_PER_S = 100


class TimedStore(BatchStore):
    """A store that records the times of its commits."""

    def __init__(self, path):
        super().__init__(path, Durability.PROCESS)
        self.commits = []

    @contextmanager
    def transaction(self):
        with super().transaction():
            yield
        self.commits.append(trio.current_time())


class Traffic:
    """Numbered writes, with the time at which each was queued and reported as durable."""

    def __init__(self, store):
        self.store, self.replica = store, Replica(store, store, run_inline)
        self.queued_at, self.durable_at, self.written = [], [], 0

    def changed_heights(self):
        return {LOG: len(self.queued_at)} if self.queued_at else {}

    def on_durable(self, heights):
        assert heights[LOG] <= self.written
        self.durable_at += [trio.current_time()] * (heights[LOG] - len(self.durable_at))

    def _write(self, store):
        self.written += 1

    def put(self):
        self.queued_at.append(trio.current_time())
        self.replica.put(self._write, 700)

    async def run_for(self, seconds):
        for _ in range(round(seconds * WRITES_PER_S)):
            self.put()
            await trio.sleep(1 / WRITES_PER_S)


@asynccontextmanager
async def busy_replica(tmp_path):
    """Run a replica that has used up its prompt commits."""
    traffic = Traffic(TimedStore(tmp_path / "replica.db"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(traffic.replica.run, traffic.changed_heights, traffic.on_durable, trio.lowlevel.checkpoint)
        await traffic.run_for(5)
        yield traffic
        nursery.cancel_scope.cancel()
    traffic.replica.close()


async def test_steady_traffic_is_committed_once_per_sync_and_is_durable_no_later(tmp_path, autojump_clock):
    async with busy_replica(tmp_path) as traffic:
        traffic.store.commits.clear()
        await traffic.run_for(10 * REPLICA_SYNC_S)
        assert len(traffic.store.commits) == 10
        await trio.sleep(REPLICA_SYNC_S + 0.01)
        delays = [durable - queued for queued, durable in zip(traffic.queued_at, traffic.durable_at, strict=True)]
        assert max(delays) <= REPLICA_SYNC_S + 0.051


@pytest.mark.parametrize(("hurry", "delay_s"), [(True, 0), (False, 0.05)])
async def test_read_does_not_wait_for_the_next_sync(tmp_path, autojump_clock, hurry, delay_s):
    async with busy_replica(tmp_path) as traffic:
        for _ in range(3):
            traffic.put()
            await trio.sleep(0.1)
            began = trio.current_time()
            assert await traffic.replica.read(lambda store: traffic.written, hurry=hurry) == len(traffic.queued_at)
            assert trio.current_time() - began == pytest.approx(delay_s)


async def test_waiting_for_a_commit_does_not_bring_it_forward(tmp_path, autojump_clock):
    async with busy_replica(tmp_path) as traffic:
        for _ in range(2):
            traffic.put()
            await traffic.replica.committed()
            assert traffic.written == len(traffic.queued_at)
        assert traffic.store.commits[-1] - traffic.store.commits[-2] == pytest.approx(REPLICA_SYNC_S)


async def test_commits_are_prompt_again_after_a_pause(tmp_path, autojump_clock):
    async with busy_replica(tmp_path) as traffic:
        await trio.sleep((PROMPT_COMMITS + 2) * REPLICA_SYNC_S)
        for _ in range(PROMPT_COMMITS):
            traffic.put()
            await trio.sleep(0.06)
            assert traffic.written == len(traffic.queued_at)


async def test_register_commits_each_log_in_few_parts_and_a_read_waits_for_all(tmp_path, autojump_clock):
    """Each part rewrites the index page of every log in it."""
    store, written = TimedStore(tmp_path / "replica.db"), []
    replica = Replica(store, store, run_inline)
    replica.limit_writes(BACKGROUND_WRITE_BYTES)
    logs, seqs = [bytes([number]) * 16 for number in reversed(range(50))], range(8)

    def write(log, seq, store):
        written.append((log, seq, len(store.commits)))

    async def read_first_entries():
        await replica.committed()
        assert {(log, 0) for log in logs} <= {row[:2] for row in written}

    async with trio.open_nursery() as nursery:
        for seq in seqs:
            for log in logs:
                replica.put(partial(write, log, seq), 700, log)
            nursery.start_soon(read_first_entries)
            await trio.testing.wait_all_tasks_blocked()
        nursery.start_soon(replica.run, dict, lambda heights: None, partial(trio.sleep, 0.01))
        await replica.flushed()
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    replica.close()
    assert [row[:2] for row in written] == [(log, seq) for log in logs for seq in seqs]
    assert 5 < len(store.commits) < 10
