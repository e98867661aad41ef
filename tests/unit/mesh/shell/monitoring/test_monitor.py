"""Scrapes of collectors that are slow, fail or are asked too often."""

import pytest
import trio

from mesh.errors import StorageError
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.monitoring.monitor import COLLECT_S_MAX, SAMPLES_REUSED_S, STARTING, Monitor
from mesh.shell.monitoring.samples import Histogram, Metric

RUNS = Metric("runs", "The number of the collector's run.")


class Source:
    def __init__(self):
        self.runs, self.before = 0, trio.lowlevel.checkpoint

    async def collect(self):
        self.runs += 1
        await self.before()
        return [RUNS.sample(self.runs)]


def monitored(source):
    monitor = Monitor()
    monitor.add_collector("source", source.collect)
    return monitor


async def scrape(monitor):
    """Return the source's value and whether it is current."""
    values = {sample.metric.name: sample.value for sample in await monitor.scrape()}
    return values.get("runs"), values["tapmesh_collector_success"]


async def test_hung_collector_delays_a_scrape_by_the_limit_and_is_not_started_again(autojump_clock):
    source, released = Source(), trio.Event()
    monitor = monitored(source)
    async with monitor.collecting():
        assert await scrape(monitor) == (1, True)
        await trio.sleep(SAMPLES_REUSED_S)
        source.before, began = released.wait, trio.current_time()
        assert [await scrape(monitor) for _ in range(3)] == [(1, False)] * 3
        assert (source.runs, trio.current_time() - began) == (2, 3 * COLLECT_S_MAX)
        released.set()
        assert await scrape(monitor) == (2, True)


@pytest.mark.parametrize(("error", "logged"), [(StorageError("no disk"), "no disk"), (KeyError("secret"), "KeyError")])
async def test_failing_collector_is_logged_once_and_stops_nothing(autojump_clock, capsys, error, logged):
    async def fail():
        raise error

    source = Source()
    monitor = monitored(source)
    async with monitor.collecting():
        for step, expected in ((fail, (None, False)), (fail, (None, False)), (trio.lowlevel.checkpoint, (3, True))):
            source.before = step
            assert await scrape(monitor) == expected
            await trio.sleep(SAMPLES_REUSED_S)
    (line,) = capsys.readouterr().err.splitlines()
    assert logged in line and "secret" not in line


async def test_frequent_scrapes_share_one_run(autojump_clock):
    source = Source()
    monitor = monitored(source)
    async with monitor.collecting():
        async with trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(scrape, monitor)
        assert await scrape(monitor) == (1, True)


async def test_scrape_waits_for_a_tap(nursery, mock_clock):
    source, priority = Source(), TapPriority()
    monitor = monitored(source)
    monitor.yield_to_tap = priority.yield_to_tap
    async with monitor.collecting():
        priority.begin()
        nursery.start_soon(scrape, monitor)
        await trio.testing.wait_all_tasks_blocked()
        runs_during_tap = source.runs
        priority.end()
        await trio.testing.wait_all_tasks_blocked()
    assert (runs_during_tap, source.runs) == (0, 1)


def test_program_is_ready_once_it_has_started_and_no_check_objects():
    monitor, reasons = Monitor(), [None]
    monitor.add_check(lambda: reasons[-1])
    assert monitor.obstacle() == STARTING
    monitor.has_started = True
    assert monitor.obstacle() is None
    reasons.append("the disk is full")
    assert monitor.obstacle() == "the disk is full"


def test_histogram_bounds_are_inclusive():
    histogram = Histogram((0.1, 0.2))
    for value in (0.05, 0.2, 0.2001, 9):
        histogram.observe(value)
    assert (histogram.cumulative_counts(), histogram.sum) == ([1, 2, 4], pytest.approx(9.4501))
