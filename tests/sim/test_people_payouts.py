"""The check that follows people after the event. `python -m simulators.people SEED --payouts --shrink` explains."""

import pytest

from tests.simulators.people.payouts.aftermath import PayoutStep
from tests.simulators.people.payouts.search import History, draw_history, run_history
from tests.support.tiers import seed_sweep
from tools.simulated_mutants import recorded_seeds


def assert_no_violation(history):
    outcome = run_history(history)
    assert not outcome.violations, f"\n{outcome}"
    return str(outcome)


@pytest.mark.parametrize("seed", recorded_seeds("payouts"))
def test_seeds_that_detect_the_mutants(seed):
    assert_no_violation(draw_history(seed))


@pytest.mark.parametrize("seed", seed_sweep(range(1, 31), quick=0))
def test_many_seeds(seed):
    assert_no_violation(draw_history(seed))


@pytest.mark.full
@pytest.mark.parametrize("after_calls", range(7))
def test_a_crash_at_each_step_of_an_export_is_made_up_for_by_a_restored_office(after_calls, monkeypatch):
    monkeypatch.setattr("mesh.payments.entries.bank_payout.RELEASED_PER_ENTRY_MAX", 1)
    crash = PayoutStep("export", interruption="crash", after_calls=after_calls)
    claims = PayoutStep("claim", 0, choice=1), PayoutStep("claim", 1)
    steps = *claims, PayoutStep("sign"), crash, PayoutStep("returned"), PayoutStep("restore"), PayoutStep("export")
    before_the_end = assert_no_violation(History(1, steps)).partition("Everything is connected")[0]
    assert "crashes" in before_the_end and "submits run" in before_the_end.partition("restored")[2]
