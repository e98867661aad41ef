"""A till commits a torn credit once its wristband is replaced. That forks the history, but is no second chip."""

import pytest

from mesh.office.closing.plan import plan_closing
from tests.simulators.people.money import closing
from tests.simulators.people.money.excuses import Excuse
from tests.simulators.people.money.scenes import after
from tests.simulators.people.money.search import parse_history, run_history

KEPT = "top_up=10 top_up=50#4!bc"
ONE_CHIP = {
    "finder": f"{KEPT} partition@C lose_wristband thief.buy@C=5 ask_at_till@B",
    "own purchase": f"{KEPT} partition@C buy@C=5 lose_wristband ask_at_till@B",
    "purchase before the replacement": "top_up=10 partition@A top_up=50#4!bc buy@C=5 lose_wristband ask_at_till@B",
    "replaced twice": f"{KEPT} partition@C buy@C=5 lose_wristband ask_at_till@B lose_wristband ask_at_till@B",
}
TWO_CHIPS = {
    "not replaced": "top_up=50 copy partition@B thief.top_up@B=20 buy=10",
    "used again": "top_up=50 copy partition@B thief.top_up@B=20 thief.buy@B=5 buy=10 lose_wristband ask_at_till",
}


def read(story):
    """Return whether any wristband counts as cloned, and the closing's rows."""
    with after(story) as event:
        closing.gather(event)
        cards = event.office.views.cards
        assert any(cards.account(card).conflicts for card in cards.cards())
        is_cloned = any(cards.account(card).is_cloned for card in cards.cards())
        plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings())
    return is_cloned, " ".join(f"{row.topic}: {row.detail}" for row in plan.outcomes)


@pytest.mark.parametrize("story", ONE_CHIP.values(), ids=ONE_CHIP)
def test_late_commit_is_no_clone(story):
    is_cloned, rows = read(story)
    assert not is_cloned and "Cloned" not in rows
    assert "EUR 50.00 credited at Till A" in rows and "EUR 0.00" not in rows


@pytest.mark.parametrize("story", TWO_CHIPS.values(), ids=TWO_CHIPS)
def test_top_up_on_a_copy_is_a_clone(story):
    is_cloned, rows = read(story)
    assert is_cloned and "Cloned wristbands" in rows


REPLACED = "lose_wristband ask_at_till@B"
TORN_OFFLINE = "top_up=50 copy partition@A top_up=50#4"
CLONE_FIRST = "top_up=50 copy partition@A partition@C thief.buy@C=20 top_up=50#4"
CHARGES = {
    "own payout beside a torn void": (
        "give_allowance return_cups buy@B void_sale@B!bcx pay_out lose_wristband refund_purchase ask_at_till",
        0,
    ),
    "own purchase that the till knew": (ONE_CHIP["purchase before the replacement"], 0),
    "own purchase that the till lacked": (ONE_CHIP["own purchase"], 0),
    "only the finder's purchase": (f"{KEPT} partition@C buy@C=2 {REPLACED} thief.buy@C=5", 5_00),
    "clone beside an ordinary top-up": (f"top_up=50 copy partition@C thief.buy@C=20 top_up {REPLACED}", 20_00),
    "clone beside a torn top-up that was seen": (
        f"{TORN_OFFLINE}!ac check_balance@B partition@C thief.buy@C=20 {REPLACED}",
        20_00,
    ),
    "clone before a torn top-up": (f"{CLONE_FIRST}!ac {REPLACED}", 20_00),
    "clone before a lost write": (f"{CLONE_FIRST}!bc {REPLACED}", 20_00),
    # The next two leave the same entries.
    "own purchase after a lost write": (f"{TORN_OFFLINE}!bc buy@C=20 {REPLACED}", 0),
    "clone beside a torn top-up that nobody saw": (f"{TORN_OFFLINE}!ac thief.buy@C=20 {REPLACED}", 0),
}


@pytest.mark.parametrize(("story", "cost"), CHARGES.values(), ids=CHARGES)
def test_torn_credit_gets_no_own_spending_reimbursed(story, cost):
    with after(story) as event:
        closing.gather(event)
        plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings())
    assert sum(row.cost_minor for row in plan.outcomes) == cost


@pytest.mark.parametrize("story", [story for story, _ in CHARGES.values()][:-1], ids=list(CHARGES)[:-1])
def test_everyone_gets_the_right_amount(story):
    outcome = run_history(parse_history(f"{story} hurried"))
    assert not outcome.violations, f"\n{outcome}"


def test_purchase_after_an_unread_torn_credit_has_two_histories():
    """The write was lost and the guest buys, or it arrived and a clone buys. The manager can name the second."""
    evidence = []
    for story, _ in list(CHARGES.values())[-2:]:
        with after(story) as event:
            closing.gather(event)
            cards = event.office.views.cards
            evidence.append([(cards.taps(card), cards.sightings.records(card)) for card in sorted(cards.cards())])
    assert evidence[0] == evidence[1]
    outcome = run_history(parse_history(story))
    assert not outcome.violations and Excuse.UNREIMBURSED_THEFT not in outcome.excused, f"\n{outcome}"
