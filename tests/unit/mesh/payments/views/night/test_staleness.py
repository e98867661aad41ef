"""When a report says that it is out of date, and when a zone that couriers serve is overdue."""

import pytest

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.heartbeat import Heartbeat, UplinkState
from mesh.payments.entries.night_mark import NightEvent, NightMark, SignOffType
from mesh.payments.entries.release import encode_release_report
from mesh.payments.service.night import open_holdings, read_night
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.report import Severity
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from mesh.payments.views.night.undelivered import uplink_zones
from tests.support.devices.telemetry import (
    GATE,
    HOUR_S,
    SERVICE,
    SPARE_GATE,
    VENUE,
    A,
    B,
    Site,
    at,
    lost,
    serial,
    status,
)
from tests.support.night.closing import ClosingNight
from tests.support.wording import NightVerdict

UP = UplinkState(None, 0)


def codes(site, seconds, live, *, is_complete=True):
    problems = site.problems(seconds, live, is_complete=is_complete)
    assert not is_complete or all(severity is Severity.WARNING for *_, severity in problems)
    return {code for code, *_ in problems}


def switched_off(observer=GATE):
    site = Site(observer)
    site.beat(A, 0, GATE, next_s=10)
    site.beat(GATE, 3, next_s=10, uplink=UP, contacts=(lost(A),))
    return site


def test_closing_routine_has_no_warning_but_the_next_day_has():
    site = switched_off()
    assert codes(site, 300, status(GATE)) == set()
    assert codes(site, 300, status(GATE), is_complete=False) == {"observer_cut_off"}
    assert codes(site, 20 * HOUR_S, status(GATE)) == {"observer_cut_off"}
    assert codes(site, 20 * HOUR_S, status(GATE, A)) == set()


def test_restarted_observer_is_cut_off_although_its_clock_resumed_where_it_stopped():
    for site in (switched_off(), forest()):
        assert codes(site, 300, status(GATE, has_had_contact=False)) == {"observer_cut_off"}


@pytest.mark.parametrize(
    ("live", "code"), [(None, "observer_stopped"), (status(GATE, A, catch_up={"percent": 4}), "observer_behind")]
)
def test_complete_night_keeps_the_observers_warnings(live, code):
    assert codes(switched_off(), 60, live) == {code}


def test_observer_that_hears_the_bars_through_the_ledger_is_not_cut_off():
    site, ledger = Site(), {"upstream": "https://ledger.example", "reached": True, "trouble": None}
    site.beat(A, 0, next_s=10, uplink=UP)
    for seconds, trouble, is_cut_off in ((5, None, False), (5, "timeout", True), (HOUR_S, None, True)):
        live = status(GATE, upstreams=[ledger | {"trouble": trouble}])
        assert ("observer_cut_off" in codes(site, seconds, live, is_complete=False)) is is_cut_off


def test_couriers_may_deliver_to_a_bar_with_a_working_uplink():
    site = Site()
    site.beat(A, 0, uplink=UP)
    site.beat(B, 0, uplink=UplinkState(60, 1))
    site.load()
    assert uplink_zones(site.views, {serial(A): "a", serial(B): "b", serial(GATE): "gate"}) == {"a", "gate"}


def test_gateways_that_reach_only_each_other_are_stale():
    site = switched_off()
    site.beat(SPARE_GATE, 20 * HOUR_S, GATE, uplink=UP)
    assert codes(site, 20 * HOUR_S, status(GATE, SPARE_GATE)) == {"no_recent_contact"}


def test_ledger_is_stale_without_its_gateways_or_without_their_bars():
    site, live = switched_off(SERVICE), status(SERVICE)
    assert codes(site, 10, live) == set()
    assert codes(site, 10, None) == {"observer_stopped"}
    assert codes(site, 20 * HOUR_S, live) == {"observer_cut_off", "gateway_silent"}
    site.beat(GATE, 20 * HOUR_S, uplink=UP)
    assert codes(site, 20 * HOUR_S, live) == {"no_recent_contact"}


def forest(observer=GATE):
    site = Site(observer, courier_zones=(("forest", 30),))
    site.beat(GATE, 0, next_s=10, zone="gate", uplink=UP)
    site.beat(A, 0, B, next_s=10, zone="forest")
    site.beat(B, 0, A, next_s=10, zone="forest")
    return site


def test_courier_zone_is_overdue_only_after_its_interval():
    site, live = forest(), status(GATE)
    for seconds, is_in_time in ((29 * 60, True), (31 * 60, False)):
        bar = site.section(seconds, live).devices[serial(A)]
        assert (bar.is_active, bar.awaits_courier, bar.courier_due_ms) == (False, is_in_time, at(30 * 60))
        assert codes(site, seconds, live, is_complete=False) == (set() if is_in_time else {"observer_cut_off"})


def test_bar_that_failed_before_the_courier_left_is_not_excused():
    site = forest()
    site.beat(A, 60, next_s=10, zone="forest", contacts=(lost(B, 30),))
    devices = site.section(600, status(GATE)).devices
    assert (devices[serial(A)].awaits_courier, devices[serial(B)].awaits_courier) == (True, False)


def test_observer_in_a_courier_zone_waits_for_other_zones_but_not_for_its_own():
    site, live = forest(A), status(A, zone="forest")
    devices = site.section(600, live).devices
    assert (devices[serial(GATE)].awaits_courier, devices[serial(B)].awaits_courier) == (True, False)
    assert codes(site, 600, live, is_complete=False) == set()


def test_office_is_not_in_the_courier_zone_that_it_announces():
    office = VENUE.device("office", Role.MANAGER)
    assert forest(office).section(600, status(office, GATE, zone="forest")).devices[serial(A)].awaits_courier
    assert "observer_cut_off" in codes(forest(office), 600, status(office), is_complete=False)


def test_report_has_no_problem_until_the_courier_is_overdue(tmp_path):
    event = ClosingNight(tmp_path)
    first, edit = decode_entry(event.office.entries[1]).body, ConfigEdit(courier_zones=(("main", 30),))
    event.office.append(Kind.VENUE_CHANGE, make_change([first], event.office.log_id, edit))
    for log in (event.till, event.bar):
        telemetry = event.open(log.device, Lane.TELEMETRY)
        telemetry.append(Kind.RELEASE, encode_release_report({}))
        telemetry.append(Kind.HEARTBEAT, Heartbeat(10, "main").encode())
    with open_holdings(event.replica()) as holdings:
        heard_ms = max(holdings.last_ms.values())
        in_time, overdue = (night_report(holdings, heard_ms + 60_000 * late, status(event.gate)) for late in (20, 40))
    assert (in_time.verdict, in_time.problems) == (NightVerdict.OPEN.format(count=2, total=2), ())
    silent = [problem.text for problem in overdue.problems if problem.code == "silent"]
    assert len(silent) == 2 and all("A courier was due by" in text for text in silent)


def test_retired_gateway_is_not_reported_as_silent():
    site, office = switched_off(A), VENUE.device("office", Role.MANAGER)
    assert codes(site, 600, status(A, B)) == {"gateway_silent"}
    for kind, body in sign_off_entries(draft_sign_off(site.views, GATE.certificate, SignOffType.RETIRED, None)):
        site.write(office, 600, kind, body, Lane.CONTROL)
    assert codes(site, 600, status(A, B)) == set()


def test_gateway_may_be_switched_off_after_a_complete_and_ended_event():
    site, office = switched_off(A), VENUE.device("office", Role.MANAGER)
    site.write(office, 600, Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 1).encode(), Lane.CONTROL)
    assert codes(site, 600, status(A, B)) == set()
    assert codes(site, 600, status(A, B), is_complete=False) == {"gateway_silent"}


def test_retired_ledger_is_reported_until_it_is_revoked(tmp_path):
    night = ClosingNight(tmp_path)
    night.acknowledge()

    def remedies():
        return [problem.remedy for problem in read_night(night.replica()).problems if problem.code == "retired_ledger"]

    assert not remedies()
    with open_holdings(night.replica()) as holdings:
        retirement = draft_sign_off(holdings.views, night.service.certificate, SignOffType.RETIRED, None)
    for kind, body in sign_off_entries(retirement):
        night.office.append(kind, body)
    (remedy,) = remedies()
    assert remedy.endswith(f"tapmesh venue revoke '{night.service.certificate.fingerprint}'")
    night.office.append(Kind.REVOCATION, night.venue.revocation(night.service))
    assert not remedies()
