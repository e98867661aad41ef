"""A till commits a torn credit once its wristband is replaced. That forks the history, but proves no second chip."""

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
COSTS = {
    "own payout beside a torn void": (
        "give_allowance return_cups buy@B void_sale@B!bcx pay_out lose_wristband refund_purchase ask_at_till",
        2_00,
    ),
    "own purchase before the tear": (f"top_up=10 buy@C=5 partition@A top_up=50#4!bc {REPLACED}", 0),
    "own purchase that the till knew": (ONE_CHIP["purchase before the replacement"], 5_00),
    "own purchase that the till lacked": (ONE_CHIP["own purchase"], 5_00),
    "own purchases above the cap": (f"top_up=50 partition@A top_up=5#4!bc buy@C=20 buy@C=20 {REPLACED}", 30_00),
    "a finder's purchase too": (f"{KEPT} partition@C buy@C=2 {REPLACED} thief.buy@C=5", 7_00),
    "clone beside an ordinary top-up": (f"top_up=50 copy partition@C thief.buy@C=20 top_up {REPLACED}", 20_00),
    "clone beside a torn top-up that was seen": (
        f"{TORN_OFFLINE}!ac check_balance@B partition@C thief.buy@C=20 {REPLACED}",
        20_00,
    ),
    "clone before a torn top-up": (f"{CLONE_FIRST}!ac {REPLACED}", 20_00),
    "clone before a lost write": (f"{CLONE_FIRST}!bc {REPLACED}", 20_00),
    "own purchase after a lost write": (f"{TORN_OFFLINE}!bc buy@C=20 {REPLACED}", 20_00),
    "clone after a torn top-up": (f"{TORN_OFFLINE}!ac thief.buy@C=20 {REPLACED}", 20_00),
}


@pytest.mark.parametrize(("story", "cost"), COSTS.values(), ids=COSTS)
def test_venue_bears_the_spending_beside_a_torn_credit_up_to_the_cap(story, cost):
    with after(story) as event:
        closing.gather(event)
        plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings())
    assert sum(row.cost_minor for row in plan.outcomes) == cost


@pytest.mark.parametrize("manager", ["hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("story", [story for story, _ in COSTS.values()], ids=COSTS)
def test_no_guest_lacks_anything(story, manager):
    outcome = run_history(parse_history(f"{story} {manager}"))
    assert not outcome.violations and Excuse.UNREIMBURSED_THEFT not in outcome.excused, f"\n{outcome}"


def test_purchase_after_an_unread_torn_credit_has_two_histories():
    """The write was lost and the guest buys, or it arrived and a clone buys."""
    evidence = []
    for name in ("own purchase after a lost write", "clone after a torn top-up"):
        with after(COSTS[name][0]) as event:
            closing.gather(event)
            cards = event.office.views.cards
            evidence.append([(cards.taps(card), cards.sightings.records(card)) for card in sorted(cards.cards())])
    assert evidence[0] == evidence[1]
