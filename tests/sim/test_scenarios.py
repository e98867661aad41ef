"""Seeds of the packaged scenarios violate no invariant. Regression seeds are listed in failed_seeds.toml."""

import tomllib
from collections.abc import Sequence
from copy import replace
from pathlib import Path
from typing import Any, Final

import pytest

from mesh.payments.entries.rules import RULES_LATEST
from mesh.shell.system.process import available_cores
from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import SimulationResult, play
from mesh.testing.scenario import Adversary, Fault, Scenario, parse_scenario, sample_scenario
from mesh.testing.sweep import SeedResult, replay_command, sweep
from tests.support.tiers import seed_sweep

FAILED: Final = tomllib.loads(Path(__file__).with_name("failed_seeds.toml").read_text(encoding="utf-8"))
SEEDS: Final = range(1, 201)
SEEDS_IN_A_TEST: Final = 10
"""Each test runs its seeds sequentially; pytest runs the tests in parallel."""
SOAK_SEEDS: Final = range(1_001, 2_001)
SEEDS_OF_OTHERS: Final = range(1, 11)
OTHERS: Final = ("two-zones", "couriers-only", "slow-links", "one-bar", "tight-limits")


def played(name: str, seeds: Sequence[int]) -> list[SimulationResult]:
    """Run the seeds in this process and assert that they pass."""
    outcomes = []
    for seed in seeds:
        try:
            outcomes.append(play(find_scenario(name), seed))
        except BaseException as error:
            error.add_note(replay_command(name, seed))
            raise
    return all_hold(name, [SeedResult(outcome.seed, outcome) for outcome in outcomes])


def swept(name: str, seeds: range) -> list[SimulationResult]:
    """Run the seeds in parallel and assert that they pass."""
    return all_hold(name, list(sweep(find_scenario(name), seeds, at_once=available_cores())))


def all_hold(name: str, found: list[SeedResult]) -> list[SimulationResult]:
    failed = [result for result in found if not result.holds]
    messages = [
        "\n".join([f"{replay_command(name, result.seed)}     (--shrink looks for a smaller one)", *result.sentences()])
        for result in failed
    ]
    assert not failed, f"{len(failed)} of {len(found)} seeds failed:\n" + "\n".join(messages)
    return [result.outcome for result in found if result.outcome is not None]


@pytest.mark.proves("B8", "M4", "M5", "M6", "S1.16", "S1.17", "S1.18", "S1.19")
@pytest.mark.parametrize(("seed", "adversary"), list(enumerate((kind.value for kind in Adversary), start=1)))
@pytest.mark.full
def test_full_chaos_with_each_adversary_violates_nothing(full_chaos, seed, adversary):
    outcome = play(replace(full_chaos, adversaries={adversary: 1}), seed)
    assert outcome.violations == ()
    assert {kind for kind, count in outcome.fired.items() if count} >= {*full_chaos.faults, adversary}
    assert outcome.rules == RULES_LATEST


@pytest.mark.parametrize("seed", seed_sweep(range(1, 31), quick=0, in_ci=0))
def test_upgrade_of_the_rules_in_full_chaos_violates_nothing(full_chaos, seed):
    assert play(replace(full_chaos, actions={"upgrade_rules": 1}), seed).violations == ()


@pytest.mark.parametrize(
    "seeds", [range(first, first + SEEDS_IN_A_TEST) for first in SEEDS[::SEEDS_IN_A_TEST]], ids=str
)
@pytest.mark.soak
def test_venues_in_full_chaos_violate_nothing(seeds: Sequence[int]) -> None:
    outcomes = played("full-chaos", seeds)
    for outcome in outcomes:
        asked = sample_scenario(find_scenario("full-chaos"), outcome.seed)
        assert {kind for kind, count in outcome.fired.items() if count} >= set(asked.faults) | set(asked.adversaries)
    assert sum(outcome.conflicts for outcome in outcomes) > len(outcomes) / 10
    assert min(outcome.paid for outcome in outcomes) > 20


@pytest.mark.soak
def test_a_thousand_venues_in_full_chaos_violate_nothing() -> None:
    swept("full-chaos", SOAK_SEEDS)


@pytest.mark.soak
def test_fifty_venues_with_every_adversary_at_once_violate_nothing() -> None:
    swept("bad-company", range(1, 51))


@pytest.mark.parametrize("name", OTHERS)
@pytest.mark.parametrize("seed", seed_sweep(SEEDS_OF_OTHERS, quick=0))
def test_smaller_scenario_violates_nothing(name: str, seed: int) -> None:
    outcomes = played(name, [seed])
    assert all(outcome.paid for outcome in outcomes)


@pytest.mark.parametrize("regression", [pytest.param(seed, id=seed["name"]) for seed in FAILED["seeds"]])
@pytest.mark.full
def test_regression_seed_passes(regression: dict[str, Any]) -> None:
    text = FAILED["scenarios"].get(regression["scenario"], regression["scenario"])
    scenario = parse_scenario(text) if "\n" in text else find_scenario(text)
    outcome = play(replace(scenario, rules=regression["rules"]), regression["seed"])
    assert outcome.violations == (), f"it was once wrong because: {regression['was_wrong']}"


def test_failed_seeds_have_names_and_say_what_was_wrong() -> None:
    found = FAILED["seeds"]
    assert len({seed["name"] for seed in found}) == len(found)
    assert all(seed.keys() == {"name", "scenario", "seed", "rules", "was_wrong"} for seed in found)
    assert all(len(seed["was_wrong"].split()) > 8 for seed in found)


def test_a_regression_seed_has_every_adversary_at_once():
    """The other runs with every adversary are soaks. An adversary that never attacks violates an invariant."""
    (regression,) = (seed for seed in FAILED["seeds"] if seed["name"] == "puppet_withheld_the_lowest_fork")
    assert set(parse_scenario(regression["scenario"]).adversaries) == {kind.value for kind in Adversary}


# -- Coverage of full-chaos --------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def full_chaos() -> Scenario:
    return find_scenario("full-chaos")


def test_full_chaos_has_every_kind_of_fault_and_adversary(full_chaos: Scenario) -> None:
    assert {kind.value for kind in Fault} == set(full_chaos.faults)
    assert {kind.value for kind in Adversary} == set(full_chaos.adversaries)


@pytest.mark.soak
def test_two_hundred_seeds_draw_every_adversary_often(full_chaos: Scenario) -> None:
    drawn = [kind for seed in SEEDS for kind in sample_scenario(full_chaos, seed).adversaries]
    assert min(drawn.count(kind) for kind in full_chaos.adversaries) >= 5


def test_scenario_sampling_is_deterministic_and_idempotent(full_chaos: Scenario) -> None:
    assert [sample_scenario(full_chaos, seed) for seed in SEEDS] == [
        sample_scenario(full_chaos, seed) for seed in SEEDS
    ]
    assert sample_scenario(sample_scenario(full_chaos, 5), 5) == sample_scenario(full_chaos, 5)
