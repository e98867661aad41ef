"""The full-scale scenario: three days, 80,000 people, 395,000 taps, 300 readers and long network outages.

It takes about an hour and several gigabytes, so it runs in `make soak`. `make test-full` runs one simulated hour in two
zones, with a tenth of their readers.
"""

from copy import replace
from typing import Final

import pytest

from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import SimulationResult, play
from mesh.testing.scenario import Scenario

EXPECTED_DECLINES: Final = frozenset({"not_enough_balance", "no_balance_yet", "held", "older_state", "copy"})
"""Legitimate reasons for a decline. None of them is caused by a network outage."""


def scale_down(scenario: Scenario, zone_count: int) -> Scenario:
    """Scale the scenario down to one hour, with the same outage pattern."""
    zones = tuple(replace(zone, readers=max(1, zone.readers // 10), tills=1) for zone in scenario.zones[:zone_count])
    people = replace(scenario.people, count=300, taps_per_s=0.5, by_hour=(), orders_max=0)
    faults = {"power_cut": 3, "uplink_down": 2, "link_reset": 5, "card_cloned": 4, "card_rolled_back": 1}
    return replace(
        scenario,
        zones=zones,
        people=people,
        faults=faults,
        duration_s=3600.0,
        settle_s=1800.0,
        fault_lasts_s=(60.0, 300.0),
    )


def holds(outcome: SimulationResult) -> None:
    assert [str(violation) for violation in outcome.violations] == []
    assert set(outcome.declined) <= EXPECTED_DECLINES
    assert outcome.checked == 0, "the usual limits stop nobody while a zone is without a network"
    assert outcome.fired["zone_down"] > 0


@pytest.mark.proves("S1.22", "S1.23")
@pytest.mark.parametrize("zones", [pytest.param(2, marks=pytest.mark.full), pytest.param(4, marks=pytest.mark.soak)])
def test_an_hour_with_zones_down_for_minutes_is_settled_exactly_once_and_no_tap_is_refused_for_it(zones: int) -> None:
    outcome = play(scale_down(find_scenario("festival"), zones), 1)
    holds(outcome)
    assert outcome.paid > 1_000
    assert outcome.conflicts > 0


@pytest.mark.soak
@pytest.mark.proves("S1.22", "S1.23")
def test_three_days_of_a_festival_are_settled_exactly_once_and_every_clone_is_found() -> None:
    outcome = play(find_scenario("festival"), 1)
    holds(outcome)
    assert outcome.paid >= 395_000
    assert outcome.conflicts > 0
