"""A shrunk scenario still fails and is locally minimal."""

from collections.abc import Callable
from copy import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.payments.entries.rules import RULES_LATEST
from mesh.testing.command.packaged import find_scenario
from mesh.testing.command.scenario_text import as_toml
from mesh.testing.command.shrink import reductions, shrink
from mesh.testing.scenario import BadScenario, Fault, Scenario, parse_scenario, validate_scenario

Breaks = Callable[[Scenario], bool]


def full_chaos() -> Scenario:
    return find_scenario("full-chaos")


@pytest.mark.parametrize(
    "breaks",
    [
        lambda scenario: "power_cut" in scenario.faults,
        lambda scenario: scenario.faults.get("link_reset", 0) >= 2 and "crash" in scenario.faults,
        lambda scenario: "brancher" in scenario.adversaries,
        lambda scenario: bool(scenario.couriers) and any(zone.name == "forest" for zone in scenario.zones),
        lambda scenario: scenario.people.count >= 7,
        lambda scenario: scenario.duration_s > 50,
    ],
)
def test_shrunk_scenario_is_locally_minimal(breaks: Breaks) -> None:
    found = shrink(full_chaos(), breaks, tries=1_000)
    assert not found.out_of_tries
    assert breaks(found.scenario)
    for reduction in reductions(found.scenario):
        smaller = reduction.change(found.scenario)
        assert smaller == found.scenario or not (breaks(smaller) and is_valid(smaller)), reduction.description


def is_valid(scenario: Scenario) -> bool:
    try:
        validate_scenario(scenario)
    except BadScenario:
        return False
    return True


def test_fault_that_matters_is_all_that_is_left() -> None:
    found = shrink(full_chaos(), lambda scenario: "power_cut" in scenario.faults, tries=1_000).scenario
    assert found.faults == {"power_cut": 1}
    assert (found.adversaries, found.couriers, len(found.zones)) == ({}, (), 1)
    assert found.people.count == 1
    assert found.duration_s < 20


@pytest.mark.parametrize("rules", [1, RULES_LATEST])
def test_shrunk_scenario_names_its_rules(rules):
    found = shrink(replace(full_chaos(), rules=rules), lambda scenario: True)
    assert f"rules = {rules}" in as_toml(found.scenario).splitlines()


def test_irreducible_scenario_is_unchanged() -> None:
    whole = full_chaos()
    found = shrink(whole, lambda scenario: scenario == whole, tries=1_000)
    assert (found.scenario, found.applied, found.out_of_tries) == (whole, (), False)


def test_run_limit_ends_the_search() -> None:
    runs: list[Scenario] = []

    def breaks(scenario: Scenario) -> bool:
        runs.append(scenario)
        return "power_cut" in scenario.faults

    found = shrink(full_chaos(), breaks, tries=9)
    assert found.out_of_tries
    assert found.tried == len(runs) == 9
    assert breaks(found.scenario)


def test_every_candidate_round_trips_through_toml() -> None:
    tried: list[Scenario] = []

    def breaks(scenario: Scenario) -> bool:
        tried.append(scenario)
        return "crash" in scenario.faults

    shrink(full_chaos(), breaks, tries=200)
    assert len(tried) > 20
    assert all(parse_scenario(as_toml(scenario)) == scenario for scenario in tried)


def test_every_attempt_is_reported() -> None:
    attempts: list[tuple[int, str]] = []
    found = shrink(
        full_chaos(),
        lambda scenario: True,
        tries=30,
        on_attempt=lambda tried, description: attempts.append((tried, description)),
    )
    assert [number for number, _ in attempts] == list(range(1, found.tried + 1))
    assert [description for _, description in attempts] == list(found.applied)


@given(st.sets(st.sampled_from([kind.value for kind in Fault if kind.value in full_chaos().faults])))
def test_any_set_of_faults_that_matters_together_is_found(needed: set[str]) -> None:
    found = shrink(full_chaos(), lambda scenario: needed <= set(scenario.faults), tries=2_000)
    assert set(found.scenario.faults) == needed
