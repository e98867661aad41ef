"""Which bars of a courier zone are reported after the whole zone has lost power."""

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.night import CloseBody
from tests.support.devices.telemetry import GATE, PHONE, A, B, C, Site, serial, status

RESTART_S = 200


def forest(*, is_linked=True):
    """A is linked to B, and B to C. Each promises a heartbeat within ten minutes, as at a large event."""
    site = Site(courier_zones=(("north", 45),))
    for seconds in (0, 100):
        for bar, peers in ((A, [B]), (B, [A, C]), (C, [B])):
            site.beat(bar, seconds, *peers if is_linked else ())
    return site


def restart(site, bar, *peers, at_s=RESTART_S, runs_s=70, **fields):
    site.restart(bar)
    for seconds in (at_s, at_s + runs_s):
        site.beat(bar, seconds, *peers, **fields)


def reported(site, seconds=500):
    devices = site.section(seconds, status(GATE)).devices
    return [bar for bar in (A, B, C) if not (devices[serial(bar)].is_active or devices[serial(bar)].awaits_courier)]


def test_dark_bars_are_reported_until_they_return():
    site = forest()
    restart(site, A)
    assert reported(site) == [B, C]
    restart(site, A, at_s=300, runs_s=10)
    assert reported(site) == [B, C], "another restart of the neighbour changes nothing"
    restart(site, C, A, at_s=400, runs_s=10)
    assert reported(site) == [B]


@pytest.mark.parametrize(("is_linked", "runs_s"), [(True, 50), (False, 250)])
def test_bars_that_may_be_booting_or_had_no_link_are_not_reported(is_linked, runs_s):
    site = forest(is_linked=is_linked)
    restart(site, A, runs_s=runs_s)
    assert reported(site, 2000) == []


def test_closed_bar_may_stay_off():
    site = forest()
    site.write(C, 110, Kind.CLOSE, CloseBody(True, (), was_selling=True, seen=b"").encode(), Lane.CONTROL)
    restart(site, A)
    assert reported(site) == [B]


def test_neighbour_that_restarts_in_another_zone_proves_nothing():
    site = forest()
    restart(site, A, zone="south")
    assert reported(site) == []


def test_neighbours_clock_may_resume_where_it_stopped():
    site = forest()
    site.clocks[A.certificate.name] = -900
    restart(site, A, at_s=1010, knows_skew=False, reads={PHONE: 0})
    site.beat(GATE, 1200, zone="gate", reads={PHONE: 0})
    assert reported(site, 1200) == [B, C]
