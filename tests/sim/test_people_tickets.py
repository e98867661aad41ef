"""The check that follows ticket credit. `python -m tests.simulators.people SEED --tickets` explains."""

from dataclasses import replace

import pytest

from tests.simulators.people.counter import Mishap
from tests.simulators.people.evening import Step
from tests.simulators.people.station import Tear
from tests.simulators.people.tickets.search import draw_history, run_history
from tests.support.tiers import seed_sweep

GUEST, FRIEND = 0, 2
A, B = range(2)
BOUGHT = Step("order_credit", choice=1, amount=30_00), Step("import_list")
LOADED_TWICE = Step("partition", device=A), Step("load", GUEST, A), Step("load", FRIEND, B)
CANCELLED = Step("cancel"), Step("import_list")


def assert_no_violation(history):
    outcome = run_history(history)
    assert not outcome.violations, f"\n{outcome}"
    return str(outcome)


def play(*steps, seed=1):
    history = draw_history(seed)
    return assert_no_violation(replace(history, layout=replace(history.layout, tills=2), steps=(*BOUGHT, *steps)))


@pytest.mark.parametrize("seed", seed_sweep(range(1, 301)))
def test_many_seeds(seed):
    assert_no_violation(draw_history(seed))


def test_ticket_that_is_used_loads_only_what_was_bought_since():
    story = play(Step("load", GUEST, A), Step("load", FRIEND, B), *BOUGHT, Step("load", GUEST, B))
    assert "credit is used" in story and "signs [6000]" in story


def test_known_duplicate_is_paid_neither_in_cash_nor_by_bank():
    story = play(*LOADED_TWICE, Step("reconnect"), Step("pay_out", FRIEND, B), Step("pay_out", GUEST, A), seed=1)
    assert "declined (duplicate_credit)" in story
    assert story.index("Hold.DUPLICATE_CREDIT") < story.index("tickets charge: posts [(-3000, 0, -3000)]")


def test_withdrawal_is_not_refunded_while_a_till_may_load_it():
    assert "refunds" not in play(Step("partition", device=A), *CANCELLED, Step("refund"), Step("load", GUEST, A))


def test_withdrawal_is_refunded_during_the_event_once_every_till_has_confirmed_it():
    story = play(*CANCELLED, Step("refund"), Step("load", GUEST, A))
    assert story.index("refunds 3000") < story.index("cancelled in the ticket shop")


def test_only_one_of_two_loads_is_paid_in_cash():
    swap = Step("partition", device=B), Step("connect", device=A)
    play(*LOADED_TWICE, *swap, Step("pay_out", GUEST, A), Step("pay_out", FRIEND, B))


def test_load_that_was_not_written_is_no_duplicate_after_a_reissue():
    torn = Step("load", GUEST, B, mishap=Mishap(Tear.BEFORE, cancels=True))
    play(torn, Step("load", GUEST, A), Step("replace_wristband", GUEST, A))
