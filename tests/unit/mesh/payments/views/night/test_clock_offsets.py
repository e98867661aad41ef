"""Signs of life where whole groups of clocks are wrong, so that no device can tell from its neighbours."""

import pytest

from mesh.payments.entries.clocks import LEDGER
from mesh.payments.entries.heartbeat import ContactType, PastContact, UplinkState
from tests.support.devices.telemetry import (
    GATE,
    HOUR_S,
    PHONE,
    SERVICE,
    TO_1970_S,
    A,
    B,
    C,
    Site,
    party,
    serial,
    status,
)

UP = UplinkState(None, 0)
ERRORS_S = [TO_1970_S, -3 * HOUR_S, -60, 3 * HOUR_S]


@pytest.mark.parametrize("error_s", ERRORS_S)
def test_ledger_allows_for_a_venue_whose_clocks_are_all_wrong(error_s):
    site = Site(SERVICE, clocks=dict.fromkeys(("gate", "bar A", "bar B"), error_s))
    site.beat(GATE, 0, A, knows_skew=False, uplink=UP, reads={LEDGER: 0, party(A): error_s})
    site.beat(A, 5, GATE, knows_skew=False)
    site.beat(B, 9, A, knows_skew=False, next_s=20)
    assert site.active(20) == {"gate", "bar A", "bar B"}
    assert site.active(60) == {"gate", "bar A"}
    section = site.section(60)
    assert section.devices[serial(B)].heard_ms == site.now_ms(9)
    assert set(section.wrong_clocks) == (set() if error_s == -60 else {"gate", "bar A"})


@pytest.mark.parametrize("error_s", ERRORS_S)
def test_link_between_zones_carries_the_difference_of_their_clocks(error_s):
    site = Site(clocks={"bar B": error_s, "bar C": error_s})
    site.beat(A, 0, GATE, B, knows_skew=False, reads={party(GATE): 0, party(B): error_s})
    site.beat(B, 0, A, C, knows_skew=False, reads={party(A): 0, party(C): error_s})
    site.beat(C, 0, B, knows_skew=False)
    assert site.active(100, status(GATE, A)) == {"gate", "bar A", "bar B", "bar C"}
    assert site.active(700, status(GATE, A)) == {"gate", "bar A"}


@pytest.mark.parametrize("phone_error_s", [0, 2 * HOUR_S])
@pytest.mark.parametrize("error_s", ERRORS_S)
def test_phone_carries_the_difference_to_a_courier_zone(error_s, phone_error_s):
    site, visit = Site(clocks={"bar A": error_s}, courier_zones=(("forest", 30),)), (ContactType.PHONE, PHONE, 0)
    site.beat(A, 0, knows_skew=False, zone="forest", contacts=(PastContact(*visit),), reads={PHONE: phone_error_s})
    site.beat(GATE, 900, contacts=(PastContact(*visit),), reads={PHONE: phone_error_s} if phone_error_s else None)
    bar = site.section(1000, status(GATE)).devices[serial(A)]
    assert (bar.is_active, bar.heard_ms, bar.awaits_courier) == (False, site.now_ms(0), True)
    assert not site.section(2000, status(GATE)).devices[serial(A)].awaits_courier


def test_readings_end_when_the_clock_is_set():
    site = Site(SERVICE, clocks={"gate": -3 * HOUR_S})
    site.beat(GATE, 0, knows_skew=False, uplink=UP, reads={LEDGER: 0})
    site.clocks.clear()
    site.beat(GATE, 1000, uplink=UP)
    assert site.section(1005).devices[serial(GATE)].heard_ms == site.now_ms(1000)


def test_gateway_that_lost_a_day_while_it_was_off_does_not_revive_yesterdays_bars():
    site = Site(SERVICE)
    site.beat(GATE, 0, A, uplink=UP)
    site.beat(A, 0, GATE)
    site.restart(GATE)
    site.clocks["gate"] = -20 * HOUR_S
    site.beat(GATE, 20 * HOUR_S + 10, knows_skew=False, uplink=UP, reads={LEDGER: 0})
    assert site.active(20 * HOUR_S + 20) == {"gate"}
