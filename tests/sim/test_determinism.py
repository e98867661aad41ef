"""A scenario and a seed determine a run, regardless of process, Python version, hash seed and earlier runs.

golden.json was written by another process, so the comparisons here and in test_scenarios.py test this too.
"""

from __future__ import annotations

import os
import subprocess
import sys
from typing import Final

import pytest

from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import play
from mesh.testing.scenario import parse_scenario
from tests.sim.golden import committed
from tests.support.paths import TREE
from tests.support.simulator import SHORT

SEED: Final = 3


@pytest.mark.full
def test_run_leaves_nothing_behind_that_changes_the_next() -> None:
    scenario = parse_scenario(SHORT)
    first = play(scenario, 1)
    assert first.holds and first.paid > 5
    assert play(scenario, 2) != first
    assert play(scenario, 1) == first


@pytest.mark.full
def test_tracing_and_progress_do_not_change_the_run() -> None:
    lines: list[str] = []
    parts: list[float] = []
    looked_at = play(
        find_scenario("full-chaos"), SEED, tell=lines.append, progress=lambda part, world: parts.append(part)
    )
    assert looked_at.trace_hash == committed()["full-chaos"][str(SEED)]
    assert len(lines) > 1_000
    assert parts == sorted(parts)


def test_different_seeds_have_different_traces() -> None:
    traces = committed()["full-chaos"].values()
    assert len(set(traces)) == len(traces) > 1


@pytest.mark.full
def test_online_checks_are_answered_in_the_same_order_under_any_hash_seed():
    command = [sys.executable, "-c", "from tests.sim.golden import hash_of; print(hash_of('tight-limits', 1))"]
    first, second = (
        subprocess.check_output(command, cwd=TREE, env=os.environ | {"PYTHONHASHSEED": seed}) for seed in "12"
    )
    assert first == second
