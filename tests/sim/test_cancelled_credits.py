"""A credit that was taken back is not paid out, although a till that had not heard of that moved it."""

import pytest

from mesh.payments.views.wristbands.cancelled_credits import cancelled_on_chip_minor
from mesh.payments.views.wristbands.replacements import held_back_minor
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import TICKET, after
from tests.simulators.people.money.search import parse_history, run_history

APART = "top_up@B=30 partition@B"
CANCELLED = "top_up=50#14!ac"
REPLACED = "lose_wristband ask_at_till@B"
STORIES = {
    "paid out before": (f"top_up@B=300 partition@B pay_out {CANCELLED} buy@B {REPLACED}", 50_00),
    "only seen": (f"{APART} {CANCELLED} check_balance@B {REPLACED}", 50_00),
    "beside a late purchase": (f"{APART} {CANCELLED} buy@B buy=5 {REPLACED}", 55_00),
    "never on the chip": (f"{APART} top_up=50#14!bc top_up=50 buy@B {REPLACED}", 0),
    "repeated at a lost till": (f"{APART} top_up=50#14!bc partition top_up=50 lose buy@B {REPLACED}", 50_00),
    "voided top-up": (f"top_up@B=30 top_up=50 partition@B void_top_up {REPLACED}", 50_00),
    "ticket load": (f"{TICKET} {APART} load#14!ac buy@B=5 {REPLACED}", 0),
    "ticket cancelled in the shop": (f"{TICKET} top_up@B=30 load partition@B cancel_credit import_list {REPLACED}", 0),
    "torn refund counts as paid": (f"{APART} refund=50!ac buy@B=5 {REPLACED}", 0),
}


def held_back(event):
    return held_back_minor(event.office.views.cards, list(event.counters.cards.values())[-1])


@pytest.mark.parametrize(("story", "cents"), STORIES.values(), ids=STORIES)
def test_moved_credit_is_held_back(story, cents):
    with after(story) as event:
        closing.gather(event)
        assert held_back(event) == cents


@pytest.mark.parametrize("manager", ["", "hurried"])
@pytest.mark.parametrize("story", [story for story, _ in STORIES.values()], ids=STORIES)
def test_everyone_gets_the_right_amount(story, manager):
    outcome = run_history(parse_history(f"{story} {manager}"))
    assert not outcome.violations, f"\n{outcome}"


def test_missing_top_up_is_not_taken_for_a_cancelled_one():
    with after(f"{APART} top_up=50#14!bc partition top_up=20 buy@B {REPLACED} connect@B") as event:
        assert event.office.views.cards.account(next(iter(event.counters.cards.values()))).balance_minor < 0
        assert held_back(event) == 0


def test_repeated_top_up_is_not_cancelled_although_it_has_the_same_record():
    with after("top_up=30 top_up=50#14!bc top_up=50 buy") as event:
        cards, (card,) = event.office.views.cards, event.counters.cards.values()
        assert cancelled_on_chip_minor(cards, card, cards.account(card)) == 0
