"""A scenario and a seed determine a run, regardless of process, hash seed, tracing and earlier runs."""

import json
from copy import replace

import pytest

from mesh.testing.command.packaged import find_scenario
from mesh.testing.command.scenario_text import as_toml
from mesh.testing.run import play
from mesh.testing.scenario import parse_scenario
from tests.support.processes.hash_seed import run_with_another_hash_seed
from tests.support.simulator import SHORT

SIM = ["-c", "from mesh.testing.command.cli import sim; sim()"]
SOAKED = ("full-chaos", "bad-company", "two-zones", "one-bar", "couriers-only", "slow-links", "three-nights")


@pytest.mark.full
def test_run_leaves_nothing_behind_that_changes_the_next() -> None:
    scenario = parse_scenario(SHORT)
    first = play(scenario, 1)
    assert first.holds and first.paid > 5
    assert play(scenario, 2).trace_hash != first.trace_hash
    assert play(scenario, 1) == first


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        pytest.param("full-chaos", {"real_signatures": 1.0}, marks=pytest.mark.full, id="every fault"),
        pytest.param("operator-actions", {"actions_at_once": 0}, marks=pytest.mark.full, id="every action"),
        pytest.param("tight-limits", {}, marks=pytest.mark.full, id="online checks"),
        *(pytest.param(name, {}, marks=pytest.mark.soak, id=name) for name in SOAKED),
    ],
)
def test_traced_run_passes_and_repeats_in_a_process_with_another_hash_seed(name, settings, tmp_path):
    scenario = replace(find_scenario(name), seed=1, **settings)
    lines = []
    fractions = []
    here = play(scenario, scenario.seed, tell=lines.append, progress=lambda fraction, world: fractions.append(fraction))
    assert here.violations == ()
    assert len(lines) > here.entries > 0
    assert fractions == sorted(fractions)

    path = tmp_path / "scenario.toml"
    path.write_text(as_toml(scenario), encoding="utf-8")
    output = run_with_another_hash_seed(*SIM, path, "--json")
    (there,) = json.loads(output)["runs"]
    assert (there["trace_hash"], there["fired"]) == (here.trace_hash, here.fired)
