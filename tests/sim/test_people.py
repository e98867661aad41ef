"""The check that follows people. `python -m tests.simulators.people SEED --shrink` explains a failure."""

from dataclasses import replace

import pytest

from tests.simulators.people import closing
from tests.simulators.people.evening import Step
from tests.simulators.people.manager import Remedy
from tests.simulators.people.search import History, draw_history, run_history, shrink
from tests.simulators.people.truth import Assertion
from tests.simulators.people.venue import Layout
from tests.support.tiers import seed_sweep
from tools.simulated_mutants import recorded_seeds

MUTANT_SEEDS = recorded_seeds("people")
"""When the episodes change, update them with `python -m tools.simulated_mutants --record`."""
TWO_TILLS = Layout(tills=2, bars=0, ceiling=100_00, copy_cap=150_00)
DOUBLE_SPEND = (
    Step("top_up", amount=10_00),
    Step("copy"),
    Step("partition", device=1),
    Step("spree", device=1),
    Step("pay_out"),
)


def assert_no_violation(seed):
    outcome = run_history(draw_history(seed))
    assert not outcome.violations, f"\n{outcome}"


@pytest.mark.full
@pytest.mark.parametrize("seed", MUTANT_SEEDS)
def test_seeds_that_detect_the_mutants(seed):
    assert_no_violation(seed)


@pytest.mark.parametrize("seed", seed_sweep(range(1, 401), quick=0))
def test_many_seeds(seed):
    assert_no_violation(seed)


def test_credit_that_a_till_posts_by_itself_was_paid_for():
    assert_no_violation(158)


def test_a_seed_tells_the_same_story_every_time():
    assert run_history(draw_history(4)) == run_history(draw_history(4))


@pytest.mark.full
def test_a_loss_above_the_printed_exposure_is_reported_and_shrunk(monkeypatch):
    history = History(1, TWO_TILLS, (*DOUBLE_SPEND, Step("restart")), remedy=None)
    assert not run_history(history).violations
    monkeypatch.setattr(closing, "printed_exposure", lambda layout, wristbands: 99_99)
    shrunk = shrink(history, Assertion.LOSS_BOUNDED)
    assert shrunk == replace(history, steps=DOUBLE_SPEND)
    assert "the venue lost EUR 100.00 on Ann's money" in str(run_history(shrunk))


def test_a_framed_guest_is_blocked_only_until_the_stolen_device_is_revoked(monkeypatch):
    steps = (
        Step("top_up", amount=10_00),
        Step("steal_device", device=1),
        Step("forge", amount=5_00),
    )
    history = History(1, TWO_TILLS, steps, Remedy.TILL)
    assert not run_history(history).violations
    monkeypatch.setattr("tests.simulators.people.manager.Manager.revoke", lambda *arguments: None)
    assert Assertion.NOBODY_BLOCKED in run_history(history).broken
