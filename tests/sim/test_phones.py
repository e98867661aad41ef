"""Phones deliver every entry between disconnected zones, within the time that `tapmesh plan` predicts."""

from copy import replace
from operator import le
from typing import Final

import pytest

from mesh.office.planning.plan import CONTACT_SETUP_S
from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import play
from mesh.testing.scenario import Scenario, parse_scenario
from tests.sim.phones_evening import evening, evenings, planned, together

INTERRUPTED: Final = """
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
"""At 20 kbit/s a chunk takes seconds, so most stays end during a transfer."""


@pytest.mark.full
def test_interrupted_transfers_and_cleared_storage_lose_no_payment() -> None:
    outcome = play(parse_scenario(INTERRUPTED), 1)
    assert outcome.violations == ()
    assert outcome.paid > 50
    assert all(outcome.fired[what] > 5 for what in ("phone_left", "phone_killed", "phone_emptied"))


@pytest.mark.full
def test_sales_settle_although_phones_hold_only_a_part_of_the_history() -> None:
    scenario = parse_scenario(INTERRUPTED)
    phones = replace(scenario.phones, rate_kbit_s=2000.0, load_bytes=40_000)
    outcome = play(replace(scenario, phones=phones), 1)
    assert outcome.violations == ()
    assert outcome.paid > 50


def scale_down(scenario: Scenario) -> Scenario:
    """Scale down to one hour, six zones and two phones, without faults that the planner does not model."""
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
    """The planner allows 2 s per contact. Phones need less, so taps arrive slightly earlier than predicted."""
    scenario = scale_down(find_scenario("phones-only"))
    found = evening(scenario, 1)
    assert found.outcome.violations == ()
    assert len(found.later) == found.outcome.paid
    assert len(found.simulated.refused) == found.outcome.conflicts > 3
    assert -5 * CONTACT_SETUP_S < min(found.later) <= max(found.later) <= 0
    assert all(map(le, found.simulated.refused, found.predicted.refused, strict=True))
    assert all(
        measured.p99 <= plan.p99
        for measured, plan in zip(found.simulated.figures, planned(scenario).figures, strict=True)
    )


@pytest.mark.soak
@pytest.mark.proves("C6")
def test_delays_without_faults_match_the_plan_for_the_same_routes() -> None:
    """Over four hours with twenty zones and five phones, the p99 delay is within one stay of the prediction."""
    scenario = find_scenario("phones-only")
    calm = replace(scenario, faults={"card_cloned": 40}, phones=replace(scenario.phones, emptied=0.0))
    found = evenings(calm, range(1, 5))
    assert [measured.outcome.seed for measured in found if not measured.outcome.holds] == []
    simulated, predicted = (
        together(measured.simulated for measured in found),
        together(measured.predicted for measured in found),
    )
    for measured, same_walks in zip(simulated.figures, predicted.figures, strict=True):
        assert measured.p99 <= same_walks.p99 + scenario.phones.dwell_s


@pytest.mark.soak
def test_delays_with_faults_are_close_to_the_plan() -> None:
    """The planner models neither faults nor the actual routes, so compare only the median and the worst case."""
    scenario = find_scenario("phones-only")
    found = evenings(scenario, range(1, 9))
    assert [measured.outcome.seed for measured in found if not measured.outcome.holds] == []
    for measured, plan in zip(
        together(measured.simulated for measured in found).figures, planned(scenario).figures, strict=True
    ):
        assert measured.p50 == pytest.approx(plan.p50, rel=0.1)
        assert measured.worst <= plan.worst
