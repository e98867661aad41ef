"""The presence of devices, as one observer derives it from heartbeats."""

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.courier_pickup import Pickup, encode_pickup
from mesh.payments.entries.heartbeat import ContactType, Heartbeat, PastContact, UplinkState
from mesh.payments.entries.latency_body import Measure, TapTimes, summarise_taps
from mesh.payments.views.night.presence import presence_section
from mesh.payments.views.night.report import Contact, Courier, Link, Severity
from tests.support.devices.telemetry import (
    GATE,
    HOUR_S,
    PHONE,
    SPARE_GATE,
    TO_1970_S,
    VENUE,
    A,
    B,
    C,
    Site,
    at,
    lost,
    serial,
    status,
)
from tests.support.factory import LogWriter


def test_idle_bar_is_active_until_its_own_promise_is_overdue():
    site = Site()
    site.beat(A, 0, next_s=20)
    site.beat(B, 0, next_s=600)
    assert site.active(30) == {"bar A", "bar B"}
    assert site.active(35) == site.active(610) == {"bar B"}
    assert site.active(615) == set()
    assert site.section(615).devices[serial(B)].heard_ms == at(0)


def test_neighbour_reveals_a_dead_bar_long_before_its_heartbeat_is_due():
    site = Site()
    site.beat(A, 0, B)
    site.beat(B, 0, A)
    site.beat(A, 103, contacts=(lost(B),))
    site.beat(A, 700)
    dead = site.section(720).devices[serial(B)]
    assert (dead.is_active, dead.heard_ms, dead.reached_by) == (False, at(100), Contact("bar A", False, at(100)))
    del site.logs["bar A", Lane.TELEMETRY].entries[-1]
    assert site.active(105) == {"bar A", "bar B"}, "it may be about to report the same loss"
    assert site.active(115) == {"bar A"}


def test_bar_that_survives_the_loss_of_a_link_stays_active():
    site = Site()
    site.beat(A, 103, C, contacts=(lost(B),))
    site.beat(B, 104, C, contacts=(lost(A),))
    assert site.active(300) == {"bar A", "bar B"}


def test_released_device_is_active_while_it_is_linked_or_selling():
    site = Site()
    site.write(B, 0, Kind.SALE, b"", Lane.MONEY)
    assert (site.active(10), site.active(60)) == ({"bar B"}, set())
    assert site.active(60, status(GATE, B)) == {"gate", "bar B"}
    site.beat(A, 100, B)
    assert site.active(500) == {"bar A", "bar B"}


@pytest.mark.parametrize("error_s", [TO_1970_S, -3 * HOUR_S, 120, 3 * HOUR_S])
@pytest.mark.parametrize("name", ["bar A", "bar B", "gate"])
def test_one_wrong_clock_changes_no_answer(name, error_s):
    site = Site(clocks={name: error_s})
    for device, peer in ((A, B), (B, A), (GATE, A)):
        site.beat(device, 0, peer)
    assert site.active(50) == {"bar A", "bar B"}
    site.beat(A, 103, contacts=(lost(B),))
    for seconds in (120, 130, 500):
        assert site.active(seconds) == {"bar A"}
        assert site.section(seconds).devices[serial(B)].heard_ms == site.now_ms(100)


@pytest.mark.parametrize("error_s", [TO_1970_S, 3 * HOUR_S])
def test_isolated_bar_with_a_wrong_clock_proves_nothing(error_s):
    site = Site(clocks={"bar A": error_s})
    site.beat(A, 0, knows_skew=False)
    presence = site.section(5).devices[serial(A)]
    assert (presence.is_active, presence.heard_ms) == (False, at(error_s))
    assert ("wrong_clock", "bar A", Severity.WARNING) in site.problems(5, None)


def test_newest_process_counts_even_if_the_clock_went_back():
    site = Site()
    site.beat(A, 50, uplink=UplinkState(None, 0))
    site.restart(A)
    site.beat(A, 40, uplink=UplinkState(5, 9))
    (bar, _) = site.section(60).gateways
    assert (bar.name, bar.uplink_up, bar.uplink_down_since_ms, bar.unforwarded_entries) == ("bar A", False, at(35), 9)


def test_revoked_device_cannot_vouch_for_others_or_report_latency():
    site = Site()
    site.write(B, -HOUR_S, Kind.SALE, b"", Lane.MONEY)
    site.beat(A, 0, B)
    site.write(A, 0, Kind.LATENCY, summarise_taps([TapTimes(bytes(16), {Measure.TOTAL: 9})]).encode())
    site.load().views.trust.revoke(parse_revocation(VENUE.revocation(A), VENUE.root))
    section = presence_section(site, at(5), None)
    assert (section.devices[serial(B)].is_active, section.latency) == (False, None)


def test_settlement_service_judges_its_clients_by_their_last_request():
    service = VENUE.device("ledger", Role.SETTLEMENT)
    site = Site(service)
    site.beat(A, 0)
    site.beat(B, 0)
    polls = [{"serial": str(serial(A)), "unix_ms": at(60)}, {"serial": str(serial(B)), "unix_ms": at(47)}]
    assert site.active(100, status(service, settlement={"contacts": polls})) == {"ledger", "bar A"}


def test_link_is_shown_as_the_later_of_its_ends_reported_it():
    site = Site()
    site.beat(A, 0, B, C, GATE)
    site.beat(B, 5, A)
    site.beat(C, 5)
    links = site.section(10, status(GATE, C)).links
    expected = [(A, B, 7, at(5)), (GATE, C, 4, at(10))]
    assert set(links) == {Link(*map(str, sorted(map(serial, ends))), lag, ms) for *ends, lag, ms in expected}


def test_phone_is_placed_by_its_last_visit_and_carries_what_is_unsettled():
    site = Site()
    sales = site.write(A, 0, Kind.SALE, b"", Lane.MONEY)
    site.write(A, 10, Kind.CARRIED, encode_pickup(Pickup(PHONE, ((sales.log_id, 1),))), Lane.CONTROL)
    site.beat(B, 40, contacts=(PastContact(ContactType.PHONE, PHONE, 10),))
    section = site.section(50)
    assert section.couriers == (Courier("phone 3f9a", "north", at(30), ("bar A",)),)
    assert section.devices[serial(A)].reached_by == Contact("phone 3f9a", True, at(10))
    site.settled[sales.log_id] = 1
    assert site.section(50).couriers[0].carrying_from == ()


def test_latency_counts_each_tap_once_and_ignores_malformed_entries():
    site = Site()
    for device, milliseconds in ((A, [50] * 60), (A, [50] * 30), (B, [200] * 10)):
        taps = [TapTimes(bytes(16), {Measure.READ: 9, Measure.TOTAL: 1000 * ms}) for ms in milliseconds]
        site.write(device, 0, Kind.LATENCY, summarise_taps(taps).encode())
    for kind in (Kind.LATENCY, Kind.HEARTBEAT):
        for body in (b"", b"\x83\x01\x81\x81\x18\x40\xf6"):
            site.write(C, 0, kind, body)
    latency = site.section(0).latency
    assert (latency.taps, latency.slowest_device) == (100, "bar B")
    assert (latency.p50_ms, latency.p99_ms) == pytest.approx((50, 200), rel=0.021)


@pytest.mark.parametrize("is_reached", [True, False])
def test_running_gateway_knows_its_uplink_better_than_its_last_heartbeat(is_reached):
    site = Site(GATE)
    site.beat(GATE, 0, uplink=UplinkState(30 if is_reached else None, 12))
    upstreams = [
        {"upstream": "https://ledger:7443", "reached": is_reached, "trouble": "" if is_reached else "refused"},
        {"upstream": "json+https://shop/taps", "reached": False, "trouble": "a backend is not the uplink"},
    ]
    (gateway,) = site.section(5, status(GATE, A, upstreams=upstreams)).gateways
    assert gateway.uplink_up is is_reached


def test_gateway_failure_blocks_only_without_another_uplink():
    site, live = Site(A), status(A, B)
    site.beat(GATE, 0, uplink=UplinkState(30, 12))
    site.beat(SPARE_GATE, 0, next_s=10, uplink=UplinkState(None, 0))
    assert site.problems(5, live) == {("uplink_down", "gate", Severity.WARNING)}
    failures = {("uplink_down", "gate", Severity.BLOCKING), ("gateway_silent", "spare gate", Severity.BLOCKING)}
    assert site.problems(60, live) == failures
    assert site.problems(60, live, is_complete=True) == {(*failure[:2], Severity.WARNING) for failure in failures}


@pytest.mark.parametrize(
    ("live", "code"),
    [
        (None, "observer_stopped"),
        (status(A), "observer_cut_off"),
        (status(A, B, catch_up={"percent": 40}), "observer_behind"),
    ],
)
def test_observer_admits_that_its_information_is_old(live, code):
    site = Site(A)
    assert site.problems(0, live) == set(), "a lone stall has nobody to hear from"
    site.beat(B, 0)
    assert site.problems(5, live) == {(code, "bar A", Severity.WARNING)}


def test_heartbeats_expose_an_idle_copy_of_a_device():
    site, live = Site(B), status(B, A)
    site.beat(A, 0)
    site.beat(A, 20)
    copy = site.logs["copy"] = LogWriter(A, Lane.TELEMETRY, number=99, time_ms=at(5))
    copy.append(Kind.HEARTBEAT, Heartbeat(10, "south").encode())
    assert site.problems(25, live) == {("runs_twice", "bar A", Severity.WARNING)}


def test_failing_uplink_of_a_bar_is_no_problem_while_a_linked_bar_uploads():
    site, live = Site(), status(GATE, SPARE_GATE)
    site.beat(A, 0, B, next_s=10, uplink=UplinkState(None, 0))
    site.beat(B, 0, A, C, next_s=10, uplink=UplinkState(30, 12))
    site.beat(C, 0, B, uplink=UplinkState(30, 12))
    assert site.problems(5, live) == set()
    assert {gateway.name for gateway in site.section(5, live).gateways if gateway.is_standby} == {"bar B", "bar C"}
    site.beat(C, 6, uplink=UplinkState(36, 12))
    assert site.problems(7, live) == {("uplink_down", "bar C", Severity.WARNING)}, "the same zone is not enough"
