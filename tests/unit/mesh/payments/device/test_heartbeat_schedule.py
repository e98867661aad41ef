"""The rate of heartbeats, and the storage that they take."""

import math

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.quota import Usage, quota_of
from mesh.limits import QUOTA_WARN_SHARE
from mesh.payments.device.heartbeat_schedule import EARLY_DELAY_S, FIRST_DELAY_S, HeartbeatSchedule
from mesh.payments.entries.heartbeat import Heartbeat, PeerLink
from tests.support.factory import LogWriter, Venue

BAR = Venue().device("bar", Role.READER)
TYPICAL = Heartbeat(600, "main stage", links=(PeerLink(b"peer", 3),) * 6)
ENTRY_BYTES = len(LogWriter(BAR, Lane.TELEMETRY).append(Kind.HEARTBEAT, TYPICAL.encode())) + 1
DAY_S = 86_400


def new_usage():
    return Usage(BAR.certificate, Lane.TELEMETRY, quota_of(BAR.certificate.roles, Lane.TELEMETRY))


def run_process(usage, duration_s, devices, *, is_flapping=False):
    """Return the times of one process's heartbeats, and check that each keeps the previous promise."""
    schedule, times, promised_s = HeartbeatSchedule(usage, 0), [], math.inf
    log_id = len(usage.logs).to_bytes(16)
    while (now_s := schedule.due_s) < duration_s:
        assert now_s <= promised_s
        promised_s = now_s + schedule.advance(devices, now_s)
        schedule.set_changed(is_flapping, now_s)
        times.append(now_s)
        usage.logs.add(log_id)
        usage.used_logs.add(log_id)
        usage.size_bytes += ENTRY_BYTES
    return times


@pytest.mark.parametrize(("is_flapping", "megabytes"), [(False, 10.5), (True, 12)])
def test_reference_event_stays_within_its_budget(is_flapping, megabytes):
    usage = new_usage()
    for _ in range(3):
        run_process(usage, DAY_S / 2, 201, is_flapping=is_flapping)
    assert 201 * usage.size_bytes < megabytes * 1e6


def test_tiny_venue_keeps_beating_for_a_year_within_its_quota():
    usage = new_usage()
    times = run_process(usage, 365 * DAY_S, 1)
    assert times[-1] > 364 * DAY_S
    assert usage.share < QUOTA_WARN_SHARE


def test_crash_loop_writes_nothing_and_slower_restarts_soon_stop_opening_logs():
    usage = new_usage()
    assert run_process(usage, FIRST_DELAY_S, 7) == []
    for _ in range(1000):
        run_process(usage, 60, 7)
    assert len(usage.logs) == 100


def test_full_quota_stops_heartbeats():
    usage = new_usage()
    usage.size_bytes = int(QUOTA_WARN_SHARE * usage.quota.size_bytes)
    assert HeartbeatSchedule(usage, 0).due_s == math.inf


def test_change_brings_a_heartbeat_forward_unless_it_is_undone():
    schedule = HeartbeatSchedule(new_usage(), 0)
    schedule.set_changed(True, 0)
    assert schedule.due_s == FIRST_DELAY_S
    next_s = 5 + schedule.advance(200, 5)
    for now_s in (6, 7):
        schedule.set_changed(True, now_s)
    assert schedule.due_s == 6 + EARLY_DELAY_S
    schedule.set_changed(False, 8)
    assert schedule.due_s == next_s
