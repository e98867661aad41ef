"""Whole venues from a seed: no seed of a packaged scenario violates a check.

The failing message is the command that plays a seed again. A seed that once failed is a test of its own, by name, in
failed_seeds.toml.
"""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import Any, Final

import pytest

from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import SimulationResult, play
from mesh.testing.scenario import Adversary, Fault, Scenario, parse_scenario, sample_scenario
from mesh.testing.sweep import SeedResult, available_cores, replay_command, sweep
from tests.sim.golden import PLAYED, committed

FAILED: Final = Path(__file__).with_name("failed_seeds.toml")
SEEDS: Final = range(1, 201)
SEEDS_IN_EVERY_RUN: Final = range(1, 101)
"""Of full chaos in `make test-full`; `make soak` plays all of `SEEDS`."""
SEEDS_IN_A_TEST: Final = 10
"""They are played on every core: a test is what one core plays, one seed after the other."""
SOAK_SEEDS: Final = range(1_001, 2_001)
SEEDS_OF_OTHERS: Final = range(1, 11)
MOVED: Final = (
    "a seed of golden.json is another run than it was; if that is meant: python -m tests.sim.golden, and say why when "
    "you commit"
)
OTHERS: Final = ("two-zones", "couriers-only", "slow-links", "one-bar", "tight-limits")


def played(name: str, seeds: range) -> list[SimulationResult]:
    """The outcomes of these seeds, played here, if every check holds in all of them."""
    outcomes = []
    for seed in seeds:
        try:
            outcomes.append(play(find_scenario(name), seed))
        except BaseException as error:
            error.add_note(replay_command(name, seed))
            raise
    return all_hold(name, [SeedResult(outcome.seed, outcome) for outcome in outcomes])


def swept(name: str, seeds: range) -> list[SimulationResult]:
    """The same on every core at once, for many seeds in one test."""
    return all_hold(name, list(sweep(find_scenario(name), seeds, at_once=available_cores())))


def are_golden(name: str, outcomes: list[SimulationResult]) -> bool:
    """Whether the seeds whose trace is committed play the run that they always played."""
    golden = committed()[name]
    traces = {str(outcome.seed): outcome.trace_hash for outcome in outcomes}
    return {seed: traces[seed] for seed in golden.keys() & traces.keys()}.items() <= golden.items()


def all_hold(name: str, found: list[SeedResult]) -> list[SimulationResult]:
    failed = [one for one in found if not one.holds]
    said = [
        "\n".join([f"{replay_command(name, one.seed)}     (--shrink looks for a smaller one)", *one.sentences()])
        for one in failed
    ]
    assert not failed, f"{len(failed)} of {len(found)} seeds failed:\n" + "\n".join(said)
    return [one.outcome for one in found if one.outcome is not None]


def test_first_seed_of_full_chaos_violates_nothing_and_matches_its_golden_trace():
    assert are_golden("full-chaos", played("full-chaos", SEEDS[:1])), MOVED


@pytest.mark.long
@pytest.mark.proves("B8", "M4", "M5", "M6", "S1.16", "S1.17", "S1.18", "S1.19")
@pytest.mark.parametrize(
    "first",
    [
        pytest.param(first, marks=[] if first in SEEDS_IN_EVERY_RUN else pytest.mark.soak)
        for first in SEEDS[::SEEDS_IN_A_TEST]
    ],
)
@pytest.mark.full
def test_ten_of_two_hundred_venues_in_full_chaos_violate_nothing(first: int) -> None:
    outcomes = played("full-chaos", range(first, first + SEEDS_IN_A_TEST))
    for outcome in outcomes:
        asked = sample_scenario(find_scenario("full-chaos"), outcome.seed)
        assert {kind for kind, count in outcome.fired.items() if count} >= set(asked.faults) | set(asked.adversaries)
    assert sum(outcome.conflicts for outcome in outcomes) > len(outcomes) / 10
    assert min(outcome.paid for outcome in outcomes) > 20
    assert are_golden("full-chaos", outcomes), MOVED


@pytest.mark.soak
def test_a_thousand_venues_in_full_chaos_violate_nothing() -> None:
    swept("full-chaos", SOAK_SEEDS)


@pytest.mark.soak
def test_fifty_venues_with_every_adversary_at_once_violate_nothing() -> None:
    swept("bad-company", range(1, 51))


@pytest.mark.long
@pytest.mark.parametrize("name", OTHERS)
@pytest.mark.full
def test_ten_seeds_of_each_smaller_scenario_violate_nothing(name: str) -> None:
    outcomes = played(name, SEEDS_OF_OTHERS)
    assert all(outcome.paid for outcome in outcomes)
    assert name not in PLAYED or are_golden(name, outcomes), MOVED


def test_every_golden_seed_is_played_here() -> None:
    here = dict.fromkeys(OTHERS, SEEDS_OF_OTHERS) | {"full-chaos": SEEDS_IN_EVERY_RUN}
    assert all(set(seeds) <= set(here[name]) for name, seeds in PLAYED.items())
    assert {name: tuple(map(int, seeds)) for name, seeds in committed().items()} == PLAYED


def failed_seeds() -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = tomllib.loads(FAILED.read_text(encoding="utf-8"))["seeds"]
    return found


@pytest.mark.parametrize("once", [pytest.param(seed, id=seed["name"]) for seed in failed_seeds()])
@pytest.mark.full
def test_seed_that_once_failed_holds(once: dict[str, Any]) -> None:
    text = once["scenario"]
    scenario = parse_scenario(text) if "\n" in text else find_scenario(text)
    outcome = play(scenario, once["seed"])
    assert outcome.violations == (), f"it was once wrong because: {once['was_wrong']}"


def test_failed_seeds_have_names_and_say_what_was_wrong() -> None:
    found = failed_seeds()
    assert len({seed["name"] for seed in found}) == len(found)
    assert all(seed.keys() == {"name", "scenario", "seed", "was_wrong"} for seed in found)
    assert all(len(seed["was_wrong"].split()) > 8 for seed in found)


# -- Coverage of full-chaos --------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def full_chaos() -> Scenario:
    return find_scenario("full-chaos")


def test_full_chaos_has_every_kind_of_fault_and_adversary(full_chaos: Scenario) -> None:
    assert {kind.value for kind in Fault} == set(full_chaos.faults)
    assert {kind.value for kind in Adversary} == set(full_chaos.adversaries)


def test_every_adversary_comes_often_in_two_hundred_seeds(full_chaos: Scenario) -> None:
    come = [kind for seed in SEEDS for kind in sample_scenario(full_chaos, seed).adversaries]
    assert min(come.count(kind) for kind in full_chaos.adversaries) >= 5
    assert {kind for seed in SEEDS_IN_EVERY_RUN for kind in sample_scenario(full_chaos, seed).adversaries} == {*come}


def test_who_comes_follows_from_name_and_seed(full_chaos: Scenario) -> None:
    assert [sample_scenario(full_chaos, seed) for seed in SEEDS] == [
        sample_scenario(full_chaos, seed) for seed in SEEDS
    ]
    assert sample_scenario(sample_scenario(full_chaos, 5), 5) == sample_scenario(full_chaos, 5)
