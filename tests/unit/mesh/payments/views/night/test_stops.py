"""Which places are behind, according to the heartbeats that an observer has."""

from copy import replace

import pytest

from mesh.payments.entries.heartbeat import ContactType, PastContact, UplinkState
from mesh.payments.views.night.liveness import Liveness
from mesh.payments.views.night.network import Observer, survey_network
from mesh.payments.views.night.stops import find_stops
from mesh.payments.views.night.undelivered import locate_devices
from tests.support.devices.telemetry import (
    GATE,
    HOUR_S,
    PHONE,
    SERVICE,
    SPARE_GATE,
    TO_1970_S,
    A,
    B,
    C,
    Site,
    at,
    serial,
)

VISITED = (PastContact(ContactType.PHONE, PHONE, 0),)
WORKING = UplinkState(None, 0)


def stops(site, seconds, *peers, reaches_ledger=True):
    observer = Observer(site.certificate.serial, site.now_ms(seconds), set(map(serial, peers)), reaches_ledger)
    liveness = Liveness(site.views, observer.serial, observer.now_ms, observer.linked, ())
    network = survey_network(site.views, liveness, observer, locate_devices(site.views, {}))
    return [(stop.bar or stop.zone, stop.reason, stop.heard_ms) for stop in find_stops(site.views, network, ())]


def test_cut_off_zones_are_listed_whether_never_heard_overdue_or_in_time():
    site = Site(courier_zones=(("east", 30), ("west", 1)))
    site.beat(A, 0, zone="east")
    site.beat(B, 10, zone="west")
    site.config = replace(site.config, zones=("north", "east", "west"))
    site.load().views.devices.add(C.certificate)
    assert stops(site, 100) == [("north", "no_contact", None), ("west", "overdue", at(10)), ("east", "waiting", at(0))]


def test_zone_is_connected_until_the_later_report_lacks_the_link():
    site = Site()
    site.beat(A, 0, GATE, B)
    site.beat(B, 1, A, zone="east")
    assert stops(site.load(), 5, A) == []
    site.beat(A, 20, GATE)
    assert stops(site.load(), 25, A) == [("east", "waiting", at(1))]


def test_link_to_a_device_without_heartbeats_ends_when_its_reporter_falls_silent():
    site = Site()
    site.beat(A, 0, SERVICE)
    site.load().views.devices.add(SERVICE.certificate)
    assert stops(site, 5, SERVICE) == []
    assert stops(site, HOUR_S, SERVICE) == [("north", "waiting", at(0))]


def test_gateways_without_an_uplink_do_not_reach_each_other():
    site = Site()
    site.beat(A, 0, SPARE_GATE)
    site.beat(SPARE_GATE, 0, A)
    site.beat(GATE, 0, zone="gate")
    assert stops(site.load(), 5, reaches_ledger=False) == [("north", "waiting", at(0))]


def test_silent_uplink_counts_only_for_an_observer_that_could_not_hear_it():
    site = Site(A)
    site.beat(A, 0)
    site.beat(B, 0, zone="east", uplink=WORKING)
    assert stops(site.load(), 5) == stops(site, HOUR_S, reaches_ledger=False) == []
    assert stops(site, HOUR_S) == [("east", "waiting", at(0))]


def test_cut_off_bar_of_a_connected_zone_is_a_stop_only_if_it_serves_phones():
    site = Site()
    site.beat(A, 0, GATE)
    site.beat(B, 0, contacts=VISITED)
    site.beat(C, 0)
    assert stops(site.load(), 5, A) == [("bar B", "waiting", at(0))]


@pytest.mark.parametrize("error_s", [HOUR_S, TO_1970_S])
def test_wrong_clock_is_corrected_or_else_proves_no_contact(error_s):
    site = Site(clocks={"bar A": error_s, "bar B": error_s})
    site.beat(A, 0)
    site.beat(B, 0, zone="east", knows_skew=False)
    assert stops(site.load(), 5) == [("east", "no_contact", None), ("north", "waiting", at(0))]
