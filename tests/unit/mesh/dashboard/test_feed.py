"""Reports are read on demand, once for all viewers, within a share of one core."""

import threading

import pytest
import trio

from mesh.dashboard.feed import CPU_SHARE_MAX, PAUSE_S_MIN, ReportFeed
from mesh.errors import StorageError
from tests.support.night.reports import troubled_night


class Device:
    """A source of reports that counts reads and charges each a fixed CPU time."""

    def __init__(self, cost_s=0.0):
        self.reads, self.cost_s, self.error = 0, cost_s, None
        self.feed = ReportFeed(self.read, lambda: self.reads * self.cost_s)

    def read(self):
        self.reads += 1
        if self.error is not None:
            raise self.error
        return troubled_night()


async def advance(clock, seconds):
    clock.jump(seconds)
    await trio.testing.wait_all_tasks_blocked()
    await trio.testing.wait_all_threads_completed()
    await trio.testing.wait_all_tasks_blocked()


async def test_nothing_is_read_while_nobody_watches(nursery, mock_clock):
    device = Device()
    nursery.start_soon(device.feed.run)
    await advance(mock_clock, 3600)
    assert device.reads == 0
    for _ in range(50):
        device.feed.request()
    for _ in range(3):
        await advance(mock_clock, 3600)
    assert device.reads == 1 and device.feed.latest.verdict == troubled_night().verdict


@pytest.mark.parametrize(("cost_s", "period_s"), [(0.05, PAUSE_S_MIN), (3.0, 3.0 / CPU_SHARE_MAX - 3.0)])
async def test_an_expensive_read_is_followed_by_a_longer_pause(nursery, mock_clock, cost_s, period_s):
    device = Device(cost_s)
    nursery.start_soon(device.feed.run)
    device.feed.request()
    await advance(mock_clock, 0)
    device.feed.request()
    await advance(mock_clock, period_s - 0.01)
    assert device.reads == 1 and device.feed.latest.overdue_s > period_s
    await advance(mock_clock, 0.02)
    assert device.reads == 2


@pytest.mark.parametrize(
    ("error", "shown"), [(StorageError("own.db is corrupt"), "own.db is corrupt"), (KeyError(7), "internal error")]
)
async def test_a_failure_is_reported_until_a_read_succeeds(nursery, mock_clock, error, shown):
    device = Device()
    nursery.start_soon(device.feed.run)
    errors = []
    for device.error in (None, error, None):
        device.feed.request()
        await advance(mock_clock, PAUSE_S_MIN)
        errors.append(device.feed.error)
    assert errors[0] is None and shown in errors[1] and errors[2] is None


async def test_a_hanging_read_does_not_prevent_shutdown():
    release = threading.Event()
    feed = ReportFeed(lambda: release.wait() and troubled_night())
    feed.request()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(feed.run)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert feed.latest is None
    release.set()
