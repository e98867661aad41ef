"""A torn top-up follows the cashier's answer: what the guest is paid, and which shift is blamed.

In a top-up, `#4` answers "kept" for cash and `#1` for a bank card. `count_drawer#1` also empties the drawer.
"""

import pytest

from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import plan_closing
from mesh.payments.views.night.assemble import night_report
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import after

OPEN = "enter_float enter_float@B top_up=50"
KEPT = f"{OPEN} top_up=20#4!bc"
COUNT = "count_drawer#1 count_drawer@B#1"
NEXT_SHIFT = "count_drawer#1 enter_float"


def differences(event):
    """Return by how many euros each counted shift is over, the first till's first."""
    drawers = night_report(event.office, 0).drawers
    return [drawer.difference_minor / 100 for drawer in drawers if drawer.z]


def close(story):
    """Accept every default. Return the euros that the guest is owed, and the shifts' differences."""
    with after(story) as event:
        closing.gather(event)
        plan_closing(event.office)
        [(_, wristband)] = event.wristbands()
        return event.payable(wristband).amount_minor / 100, differences(event)


STORIES = {
    "paid_twice": (f"{KEPT} top_up@B=20 {COUNT}", 90, [0, 0]),
    "paid_twice_and_not_counted": (f"{KEPT} top_up@B=20", 90, []),
    "paid_twice_first_by_card": (f"{OPEN} top_up=20#1!bc top_up@B=20 {COUNT}", 90, [0, 0]),
    "paid_twice_and_torn_twice": (f"{KEPT} top_up@B=20#4!bc {COUNT}", 90, [0, 0]),
    "paid_twice_and_coins_are_missing": (f"{KEPT} top_up@B=20 pocket_cash=1.5 {COUNT}", 90, [-1.5, 0]),
    "paid_twice_and_more_is_missing": (f"{KEPT} top_up@B=20 pocket_cash=50 {COUNT}", 90, [-50, 0]),
    "paid_twice_and_the_next_shift_is_short": (
        f"{KEPT} {NEXT_SHIFT} top_up@B=20 pocket_cash=20 {COUNT}",
        90,
        [0, -20, 0],
    ),
    "first_drawer_lacks_it": (f"{KEPT} pocket_cash=20 top_up@B=20 {COUNT}", 70, [0, 0]),
    "first_drawer_lacks_it_and_coins": (f"{KEPT} pocket_cash=21 top_up@B=20 {COUNT}", 70, [-1, 0]),
    "second_drawer_lacks_it": (f"{KEPT} top_up@B=20 pocket_cash@B=20 {COUNT}", 70, [20, -20]),
    "gift_of_the_same_amount": (f"{KEPT} give_to_guest=20 {COUNT}", 90, [0, 0]),
    "unanswered_and_paid_twice": (f"{OPEN} top_up=20!bc top_up@B=20 {COUNT}", 90, [0, 0]),
    "unanswered_and_not_counted": (f"{OPEN} top_up=20!bc top_up@B=20", 90, []),
    "unanswered_and_returned": (f"{OPEN} top_up=20!bc pocket_cash=20 top_up@B=20 {COUNT}", 70, [0, 0]),
    "unanswered_and_entered_again": (f"{OPEN} top_up=20!bc top_up@B=20 pocket_cash@B=20 {COUNT}", 70, [20, -20]),
    "false_answer": (f"{OPEN} answer_falsely=400 {COUNT}", 450, [-400, 0]),
    "false_answer_committed_in_the_next_shift": (
        f"{OPEN} answer_falsely=20#2 {NEXT_SHIFT} check_balance@C {COUNT}",
        70,
        [-20, 0, 0],
    ),
    "committed_in_that_shift": (f"{OPEN} top_up=20#4!ac check_balance@C {COUNT}", 70, [0, 0]),
    "committed_in_the_next_shift": (f"{OPEN} top_up=20#4!ac {NEXT_SHIFT} check_balance@C {COUNT}", 70, [0, 0, 0]),
    "completed_in_the_next_shift": (f"{KEPT} {NEXT_SHIFT} check_balance {COUNT}", 70, [0, 0, 0]),
    "till_dies_before_it_closes": ("top_up=50 top_up@B=20#4!bc lose@B", 70, []),
}


@pytest.mark.parametrize("name", STORIES)
def test_guest_and_cashiers_get_what_the_answer_and_the_counts_show(name):
    story, euros, over = STORIES[name]
    assert close(story) == (euros, over)


@pytest.mark.parametrize("story", ["top_up=20#4!bc top_up@B=20!bc", "top_up=20!bc top_up@B=20#4!bc"])
def test_two_torn_top_ups_of_one_amount_are_both_accepted(story):
    with after(f"top_up=50 {story}") as event:
        closing.gather(event)
        rows = plan_closing(event.office).outcomes
    assert [(row.chosen, "kept the payment" in row.detail) for row in rows] == [("accept", True), ("accept", False)]


def test_false_answer_is_reported_in_its_night_until_a_manager_rejects_it():
    with after(f"{OPEN} answer_falsely=400 {COUNT}") as event:
        problems = {problem.code: problem.amount_minor for problem in night_report(event.office, 0).problems}
        assert (problems["drawer_difference"], problems["unfinished_top_up"]) == (-400_00, 400_00)
        closing.gather(event)
        [row] = plan_closing(event.copy_office("Office", event.venue.office).as_holdings()).outcomes
        plan_closing(event.office, Answers(changes={row.id: "reject"}))
        assert differences(event) == [0, 0]


def test_rejection_names_the_drawer_that_lacks_a_payment():
    with after(STORIES["second_drawer_lacks_it"][0]) as event:
        closing.gather(event)
        [row] = plan_closing(event.office).outcomes
    assert row.detail.endswith("credited that amount, and the cash drawer at Till B lacks one payment.")
    assert row.risk_minor == 20_00
