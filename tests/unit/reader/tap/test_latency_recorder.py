"""Tap timing: stages, waits and paint reports."""

import gc
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from mesh.payments.entries.latency_body import Measure
from mesh.shell.devices.tap_priority import YIELD_S_MAX, TapPriority
from mesh.shell.system.tap_delays import TAP_DELAYS, TapDelays, timed_commit, timed_lock
from reader.tap.latency_recorder import LatencyRecorder

TAP = bytes(15) + b"\x01"


class Clock:
    """Microseconds that only the test moves."""

    def __init__(self) -> None:
        self.us = 1_000
        self.was_read = False

    def __call__(self) -> int:
        self.was_read = True
        return self.us


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def recorder(clock):
    return LatencyRecorder(clock)


def record_tap(recorder: LatencyRecorder, clock: Clock, ended: Measure = Measure.TOTAL) -> None:
    """50 ms, of which 30 the antenna was busy and 8 the disk."""
    delays = recorder.begin(clock.us)
    clock.us += 30_000
    recorder.mark(Measure.READ)
    recorder.add_radio_time(30_000)
    clock.us += 20_000
    delays.disk_us += 8_000
    recorder.mark(Measure.COMMIT)
    recorder.mark_decided(TAP, ended)
    recorder.mark_shown()
    recorder.end()


@pytest.mark.proves("S2.10")
def test_stages_sum_to_the_total_and_own_time_excludes_chip_and_disk(clock, recorder):
    record_tap(recorder, clock)
    (tap,) = recorder.take()
    assert tap.tap_id == TAP
    assert tap.durations_us == {
        Measure.READ: 30_000,
        Measure.COMMIT: 20_000,
        Measure.PAINTED: 0,
        Measure.DISK: 8_000,
        Measure.STORE: 0,
        Measure.LOOP: 0,
        Measure.COLLECTOR: 0,
        Measure.VIEWS: 0,
        Measure.TOTAL: 50_000,
        Measure.OWN: 12_000,
    }
    assert recorder.take() == []


@pytest.mark.parametrize("ended", [Measure.REFUSED, Measure.UNFINISHED])
def test_unapproved_tap_is_measured_separately(clock, recorder, ended):
    record_tap(recorder, clock, ended)
    (tap,) = recorder.take()
    assert tap.durations_us[ended] == 50_000
    assert Measure.TOTAL not in tap.durations_us and Measure.OWN not in tap.durations_us


@pytest.mark.parametrize(("later_us", "painted_us"), [(15_000, 15_000), (-1, 0), (90_000, 0)])
def test_paint_report_is_used_unless_its_time_is_impossible(clock, recorder, later_us, painted_us):
    record_tap(recorder, clock)
    shown_us, clock.us = clock.us, clock.us + 60_000
    recorder.mark_painted(TAP, shown_us + later_us)
    recorder.mark_painted(bytes(16), shown_us + 1)
    (tap,) = recorder.take()
    assert tap.durations_us[Measure.PAINTED] == painted_us
    assert tap.total_us == 50_000 + painted_us


def test_action_without_a_wristband_is_not_timed(clock, recorder):
    recorder.begin(clock.us)
    recorder.end()
    recorder.mark(Measure.COMMIT)
    recorder.mark_decided(TAP, Measure.TOTAL)
    recorder.mark_shown()
    assert recorder.take() == []


def test_tap_records_only_its_own_waits():
    clock, lock = Clock(), threading.Lock()
    delays = TapDelays(clock)

    def tap() -> None:
        TAP_DELAYS.set(delays)
        with timed_lock(lock, "store_us"):
            clock.us += 5_000
        with timed_commit():
            clock.us += 300
        with timed_lock(lock, "views_us"):
            clock.us += 5_000

    def another_write() -> None:
        with timed_lock(lock, "store_us"), timed_commit():
            clock.us += 40_000
        with timed_lock(lock, "views_us"):
            clock.us += 40_000

    copy_context().run(another_write)
    assert (delays.store_us, delays.disk_us, delays.views_us) == (0, 0, 0)
    with lock, ThreadPoolExecutor() as threads:
        waiting = threads.submit(copy_context().run, tap)
        while not clock.was_read:
            pass
        clock.us += 2_000
        lock.release()
        waiting.result()
        lock.acquire()
    assert (delays.store_us, delays.disk_us) == (2_000, 300)
    assert TAP_DELAYS.get() is None


@pytest.fixture
def priority() -> Iterator[TapPriority]:
    priority = TapPriority()
    yield priority
    priority.end()


async def test_others_wait_while_a_tap_is_under_way_and_no_garbage_is_collected(priority):
    done = []

    async def replicate() -> None:
        await priority.yield_to_tap()
        done.append(True)

    priority.begin()
    assert not gc.isenabled()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(replicate)
        await wait_all_tasks_blocked()
        assert not done
        priority.end()
    assert done and gc.isenabled()


async def test_stuck_tap_delays_other_tasks_for_a_bounded_time(priority, autojump_clock):
    priority.begin()
    began = trio.current_time()
    for _ in range(5):
        await priority.yield_to_tap()
    assert trio.current_time() - began == YIELD_S_MAX


def test_histograms_count_each_tap_once_whether_it_is_scraped_or_logged_first(clock, recorder):
    record_tap(recorder, clock)
    recorder.histograms()
    record_tap(recorder, clock)
    record_tap(recorder, clock, Measure.REFUSED)
    recorder.take()
    approved, declined = recorder.histograms()[Measure.TOTAL], recorder.histograms()[Measure.REFUSED]
    assert (approved.cumulative_counts()[:2], approved.sum) == ([0, 2], 0.1)
    assert declined.cumulative_counts()[-1] == 1
