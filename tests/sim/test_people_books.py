"""The check that follows people until the books close. `python -m tests.simulators.people SEED --books` explains."""

from dataclasses import replace

import pytest

from tests.simulators.people.books.search import draw_history, run_history
from tests.simulators.people.evening import Step
from tests.simulators.people.search import MARKS
from tests.support.tiers import seed_sweep
from tools.simulated_mutants import recorded_seeds

TOP_UP = Step("top_up", amount=50_00)
BUY = Step("buy", device=2, amount=8_00)


def assert_no_violation(history):
    outcome = run_history(history)
    assert not outcome.violations, f"\n{outcome}"
    return str(outcome)


def play(guest, *steps):
    history = draw_history(1)
    steps = tuple(replace(step, guest=guest) for step in steps)
    return assert_no_violation(replace(history, layout=replace(history.layout, tills=2, bars=1), steps=steps))


@pytest.mark.parametrize("seed", sorted({325, *recorded_seeds("books")}))
def test_regression_seeds(seed):
    assert_no_violation(draw_history(seed))


@pytest.mark.parametrize("seed", seed_sweep(range(1, 1001)))
def test_many_seeds(seed):
    assert_no_violation(draw_history(seed))


@pytest.mark.parametrize("guest", range(2))
def test_wristband_that_only_a_till_has_seen_is_paid(guest):
    assert "signs [15000]" in play(guest, Step("partition"), TOP_UP, Step("lose"), Step("check_balance"))


@pytest.mark.parametrize(("guest", "cancelled", "then"), [(0, 2, "lose"), (1, 2, "lose"), (0, 3, "reconnect")])
def test_cancelled_sales_in_a_row_need_no_decision(guest, cancelled, then):
    story = play(guest, TOP_UP, *[replace(BUY, mishap=MARKS["!"])] * cancelled, BUY, Step(then))
    assert "signs [14200]" in story and "adjust cancel" not in story


def test_top_up_that_was_returned_after_a_cutoff_is_not_credited():
    returned = replace(TOP_UP, choice=2, mishap=MARKS["!"])
    assert "signs [14200]" in play(0, TOP_UP, Step("partition"), returned, BUY, *map(Step, ("lose", "revoke", "find")))
