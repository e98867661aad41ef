"""The check of nights. `python -m tests.simulators.people SEED --nights --shrink` explains a failure."""

from dataclasses import replace

import pytest

from mesh.payments.views.night.remedies import Remedies
from tests.simulators.people.nights import bars
from tests.simulators.people.nights.event import Step
from tests.simulators.people.nights.search import History, draw_history, run_history, shrink
from tests.simulators.people.nights.truth import NightAssertion
from tests.support.tiers import seed_sweep
from tools.simulated_mutants import recorded_seeds

MUTANT_SEEDS = recorded_seeds("nights")
"""When the episodes change, update them with `python -m tools.simulated_mutants --record`."""


def assert_no_violation(seed):
    outcome = run_history(draw_history(seed))
    assert not outcome.violations, f"\n{outcome}"


def two_bars(*steps):
    return History(1, ("current", "current"), has_spare=False, steps=steps)


@pytest.mark.parametrize("seed", MUTANT_SEEDS)
def test_seeds_that_detect_the_mutants(seed):
    assert_no_violation(seed)


@pytest.mark.parametrize("seed", seed_sweep(range(1, 201), quick=0))
def test_many_seeds(seed):
    assert_no_violation(seed)


def test_a_seed_tells_the_same_story_every_time():
    assert run_history(draw_history(4)) == run_history(draw_history(4))


@pytest.mark.full
def test_a_stop_that_closes_is_reported_and_shrunk(monkeypatch):
    essential = (Step("close", 0), Step("start", 1), Step("stop", 1))
    history = two_bars(Step("set_clock"), *essential)
    assert not run_history(history).violations
    monkeypatch.setattr(bars.Bar, "stop", bars.Bar.close_night)
    shrunk = shrink(history, NightAssertion.COMPLETE_IS_TRUE)
    assert shrunk == replace(history, steps=essential)
    assert "nobody has closed Bar B for evening 1" in str(run_history(shrunk))


def test_a_remedy_that_does_not_help_is_reported(monkeypatch):
    history = two_bars(Step("open_bars"), Step("lose", 1), Step("close_bars"), Step("finish"))
    assert "The operator reads 'Night 1 is complete'" in run_history(history).story
    monkeypatch.setattr(Remedies, "write_off", lambda *arguments: "wait")
    assert run_history(history).broken == {NightAssertion.REMEDIES_WORK}
