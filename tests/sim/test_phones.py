"""Phones that walk between zones which nothing else joins: all arrives, and as soon as `tapmesh plan` says."""

from __future__ import annotations

from dataclasses import replace
from operator import le
from typing import Final

import pytest

from mesh.planning.plan import CONTACT_SETUP_S
from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import play
from mesh.testing.scenario import Scenario, parse_scenario
from tests.sim.phones_evening import evening, evenings, planned, together

BROKEN_OFF: Final = """
name = "broken-off"
duration_s = 600
settle_s = 3600
gateway_poll_s = 10
phones = { count = 2, dwell_s = 10, walk_s = 5, rate_kbit_s = 20, killed = 0.3, emptied = 0.3 }
people = { count = 20, taps_per_s = 0.2 }
zones = [
    { name = "gate", readers = 0, gateways = 1, connected = false },
    { name = "forest", readers = 1, tills = 0, connected = false },
    { name = "lake", readers = 1, tills = 0, connected = false },
]
"""
"""At 20 kbit/s a piece takes seconds, and most stays end in the middle of one."""


def test_pieces_that_broke_off_and_stores_that_were_emptied_delay_money_and_lose_none() -> None:
    outcome = play(parse_scenario(BROKEN_OFF), 1)
    assert outcome.violations == ()
    assert outcome.paid > 50
    assert all(outcome.fired[what] > 5 for what in ("phone_left", "phone_killed", "phone_emptied"))


def part_of_it(scenario: Scenario) -> Scenario:
    """An hour in six of the zones with two of the phones, and nothing that the plan knows nothing of."""
    zones = tuple(replace(zone, tills=zone.gateways) for zone in scenario.zones[:6])
    return replace(
        scenario,
        duration_s=3600.0,
        zones=zones,
        phones=replace(scenario.phones, count=2, emptied=0.0),
        people=replace(scenario.people, count=60, taps_per_s=0.1),
        faults={"card_cloned": 12},
    )


@pytest.mark.full
def test_no_tap_comes_later_to_the_gateway_than_the_plan_computes_for_the_same_walks() -> None:
    """The plan allows 2 s for each meeting. Phones take less: taps come a little sooner, never by a whole stay."""
    scenario = part_of_it(find_scenario("phones-only"))
    found = evening(scenario, 1)
    assert found.outcome.violations == ()
    assert len(found.later) == found.outcome.paid
    assert len(found.simulated.refused) == found.outcome.conflicts > 3
    assert -5 * CONTACT_SETUP_S < min(found.later) <= max(found.later) <= 0
    assert all(map(le, found.simulated.refused, found.foreseen.refused))
    assert all(
        one.p99 <= plan.p99 for one, plan in zip(found.simulated.figures, planned(scenario).figures, strict=True)
    )


@pytest.mark.soak
@pytest.mark.proves("C6")
def test_whole_evenings_without_faults_are_as_soon_as_the_plan_computes_for_the_same_walks() -> None:
    """Four hours, twenty zones, five phones on a slow line: 99 of 100 taps and clones, but for one stay."""
    scenario = find_scenario("phones-only")
    calm = replace(scenario, faults={"card_cloned": 40}, phones=replace(scenario.phones, emptied=0.0))
    found = evenings(calm, range(1, 5))
    assert [one.outcome.seed for one in found if not one.outcome.holds] == []
    simulated, foreseen = together(one.simulated for one in found), together(one.foreseen for one in found)
    for one, same_walks in zip(simulated.figures, foreseen.figures, strict=True):
        assert one.p99 <= same_walks.p99 + scenario.phones.dwell_s


@pytest.mark.soak
def test_whole_evenings_with_faults_hold_and_are_about_as_soon_as_planned() -> None:
    """The plan knows of no crash and no emptied store, and of no evening's luck: half are as soon, none later than the
    worst that it draws."""
    scenario = find_scenario("phones-only")
    found = evenings(scenario, range(1, 9))
    assert [one.outcome.seed for one in found if not one.outcome.holds] == []
    for one, plan in zip(together(one.simulated for one in found).figures, planned(scenario).figures, strict=True):
        assert one.p50 == pytest.approx(plan.p50, rel=0.1)
        assert one.worst <= plan.worst
