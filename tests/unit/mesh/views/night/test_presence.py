"""The presence of devices, as one observer derives it from heartbeats."""

import random

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.currency import Currency
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.entries.courier_pickup import Pickup, encode_pickup
from mesh.entries.heartbeat import ContactType, Heartbeat, PastContact, PeerLink, UplinkState
from mesh.entries.latency_body import Measure, TapTimes, summarise_taps
from mesh.entries.wristband_record import key_id
from mesh.views.device_views import DeviceViews
from mesh.views.night.presence import presence_section
from mesh.views.night.presence_problems import presence_problems
from mesh.views.night.report import Contact, Courier, Link, Severity
from mesh.views.night.wording import Wording
from tests.factory import NOON_MS, LogWriter, Venue

VENUE = Venue()
GATE = VENUE.device("gate", Role.GATEWAY)
SPARE_GATE = VENUE.device("spare gate", Role.GATEWAY)
A, B, C = (VENUE.device(f"bar {letter}", Role.READER) for letter in "ABC")
PHONE = bytes.fromhex("3f9a000000000000")
HOUR_S = 3600
TO_1970_S = -NOON_MS // 1000 + 1000


def at(seconds):
    return NOON_MS + 1000 * seconds


def serial(device):
    return device.certificate.serial


def lost(device, age_s=3):
    return PastContact(ContactType.LOST, key_id(device.certificate.log_key), age_s)


def status(device, *peers, **fields):
    backlog = {"entries": 2}
    linked = [{"serial": str(serial(peer)), "zone": "x", "they_lack": backlog, "we_lack": backlog} for peer in peers]
    return {"serial": str(serial(device)), "zone": "gate", "peers": linked, **fields}


class Site:
    """Logs, and the `Holdings` of an observer that has them all. `clocks` has the error of each clock in seconds."""

    def __init__(self, observer=GATE, clocks=()):
        self.certificate, self.clocks, self.logs = observer.certificate, dict(clocks), {}
        self.settled = {}

    def write(self, device, seconds, kind, body, lane=Lane.TELEMETRY):
        time_ms, name = at(seconds + self.clocks.get(device.certificate.name, 0)), device.certificate.name
        if (name, lane) not in self.logs:
            known = [log for log in self.logs.values() if log.device is device]
            self.logs[name, lane] = LogWriter(device, lane, number=len(self.logs), known=known, time_ms=time_ms)
        log = self.logs[name, lane]
        log.time_ms = time_ms
        log.append(kind, body)
        return log

    def beat(self, device, seconds, *peers, next_s=600, knows_skew=True, **fields):
        links = tuple(PeerLink(key_id(peer.certificate.log_key), 7) for peer in peers)
        skew_s = self.clocks.get(device.certificate.name, 0) if knows_skew else 0
        self.write(device, seconds, Kind.HEARTBEAT, Heartbeat(next_s, "north", skew_s, links=links, **fields).encode())

    def restart(self, device):
        for key in [key for key, log in self.logs.items() if log.device is device]:
            self.logs[key, len(self.logs)] = self.logs.pop(key)

    def settled_seq(self, log_id):
        return self.settled.get(log_id, -1)

    def load(self):
        """Fold every entry twice, in random order."""
        self.views, logs = DeviceViews(VENUE.root), self.logs.values()
        self.views.devices.add(self.certificate)
        self.geneses = {log.log_id: parse_genesis(log.entries[0], VENUE.root) for log in logs}
        self.last_ms = {log.log_id: decode_entry(log.entries[-1]).time_ms for log in logs}
        entries = 2 * [(log.log_id, entry) for log in logs for entry in log.entries[1:]]
        random.Random(1).shuffle(entries)
        for log_id, entry in (*((log.log_id, log.entries[0]) for log in logs), *entries):
            self.views.fold(validate_batch(log_id, [entry]), self.geneses[log_id], None)
        return self

    def now_ms(self, seconds):
        return at(seconds + self.clocks.get(self.certificate.name, 0))

    def section(self, seconds, live=None):
        return presence_section(self.load(), self.now_ms(seconds), live)

    def active(self, seconds, live=None):
        devices = self.section(seconds, live).devices
        return {device.name for device in self.views.devices.all() if devices[device.serial].is_active}

    def problems(self, seconds, live, *, is_complete=False):
        section, wording = self.section(seconds, live), Wording(Currency("EUR", 2), self.now_ms(seconds))
        problems = presence_problems(self, section, live, wording, is_complete=is_complete)
        return {(problem.code, problem.subject, problem.severity) for problem in problems}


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
    polls = [{"serial": str(serial(A)), "unix_ms": at(99)}, {"serial": str(serial(B)), "unix_ms": at(50)}]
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
    site.beat(GATE, 0, uplink=UplinkState(30, 12))
    (gateway,) = site.section(5, status(GATE, A, upstreams=[{"reached": is_reached}])).gateways
    assert gateway.uplink_up is is_reached


def test_gateway_failure_blocks_only_without_another_uplink():
    site, live = Site(A), status(A, B)
    site.beat(GATE, 0, uplink=UplinkState(30, 12))
    site.beat(SPARE_GATE, 0, next_s=10, uplink=UplinkState(None, 0))
    assert site.problems(5, live) == {("uplink_down", "gate", Severity.WARNING)}
    failures = {("uplink_down", "gate", Severity.BLOCKING), ("gateway_silent", "spare gate", Severity.BLOCKING)}
    assert site.problems(60, live) == failures
    assert site.problems(60, live, is_complete=True) == set()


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
