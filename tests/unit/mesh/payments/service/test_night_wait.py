"""`night show --wait` on real stores, with a clock that advances only while it sleeps."""

from unittest.mock import Mock

import pytest

from mesh.core.kinds import Kind
from mesh.payments.service import night, night_wait
from mesh.payments.service.night_wait import REPORT_AGE_S_MAX, wait_for_night
from mesh.payments.views.night.liveness import DEFAULT_PROMISE_S, GRACE_MS
from mesh.payments.views.night.terms import DeviceState
from tests.support.devices.replicas import store_logs
from tests.support.night.closing import ClosingNight


class Clock:
    def __init__(self, start_ms):
        self.start_ms, self.elapsed_s, self.events, self.reported_at = start_ms, 0, {}, []

    def monotonic(self):
        return self.elapsed_s

    def unix_ms(self):
        return self.start_ms + round(1000 * self.elapsed_s)

    def sleep(self, seconds):
        self.elapsed_s += seconds
        self.events.pop(self.elapsed_s, Mock())()


@pytest.fixture
def event(tmp_path):
    return ClosingNight(tmp_path)


@pytest.fixture
def clock(event, monkeypatch):
    """It starts long after the last entry, when every device is silent."""
    clock = Clock(event.bar.time_ms + 3_600_000)

    def read_night(*arguments, **options):
        clock.reported_at.append(clock.elapsed_s)
        return night.read_night(*arguments, **options)

    monkeypatch.setattr(night_wait, "time", clock)
    monkeypatch.setattr(night_wait, "read_night", read_night)
    monkeypatch.setattr(night, "unix_ms", clock.unix_ms)
    return clock


@pytest.mark.parametrize("store", [ClosingNight.replica, ClosingNight.upload])
def test_unchanged_night_is_reported_rarely_and_at_the_end_of_the_wait(event, clock, store):
    report = wait_for_night(store(event), None, REPORT_AGE_S_MAX + 5, closing=True)
    assert clock.reported_at == [0, REPORT_AGE_S_MAX, REPORT_AGE_S_MAX + 5]
    assert (report.is_complete, report.unix_ms) == (False, clock.unix_ms())


def test_wait_ends_when_the_ledger_receives_the_closes(event, clock):
    directory = event.upload()
    event.close(event.till, event.bar)
    clock.events[7] = event.upload
    assert wait_for_night(directory, None, 90, closing=True).is_complete
    assert clock.reported_at == [0, 7]


def test_wait_ends_when_a_device_receives_the_closes(event, clock):
    directory, earlier = event.replica(), len(event.logs)
    event.close(event.till, event.bar)
    event.acknowledge()
    clock.events[7] = lambda: store_logs(directory, *event.logs[earlier:])
    assert wait_for_night(directory, None, 90, closing=True).is_complete
    assert clock.reported_at == [0, 7]


def test_night_is_reported_again_when_a_promise_expires(event, clock):
    event.till.time_ms = event.bar.time_ms = event.office.time_ms = signed_ms = clock.start_ms
    for log in (event.till, event.bar, event.office):
        log.append(Kind.TILL, b"")
    clock.start_ms = signed_ms + 1000 * DEFAULT_PROMISE_S + GRACE_MS - 4500
    assert [device.state for device in night.read_night(event.upload()).devices] == [DeviceState.ACTIVE] * 2
    report = wait_for_night(event.ledger, None, 10, closing=True)
    assert [device.state for device in report.devices] == [DeviceState.SILENT] * 2
    assert clock.reported_at == [0, 5, 10]


def test_ledger_outside_the_directory_is_followed_through_its_service(event, clock, monkeypatch):
    ledger = {"entries": 1}
    status = {"serial": "1", "zone": "", "peers": [], "held": {"entries": 0}}
    monkeypatch.setattr(night_wait, "live_status", lambda _: status | {"settlement": {"ledger": dict(ledger)}})
    clock.events[3] = lambda: ledger.update(entries=2)
    wait_for_night(event.upload(), None, 10, closing=True)
    assert clock.reported_at == [0, 3, 10]
