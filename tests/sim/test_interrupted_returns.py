"""A torn refund is divided between its seller and the organiser as its receipt would have been."""

from copy import replace

import pytest

from gateway.settlement.journal.reading import read_journal
from gateway.settlement.journal.text import journal_caveats
from mesh.office.closing.plan import plan_closing
from reader.orders.intent import Intent
from tests.simulators.people.money import adjustments, closing, search
from tests.simulators.people.money.scenes import after, play

pytestmark = pytest.mark.full

# Six cups of 2.00 come back, and the guest takes a beer for 4.50 in a new one. C is a bar, and A is a till.
AT_BAR = "top_up return_cups@C=50#32"
AT_TILL = "top_up return_cups=50#32"
STORIES = {
    "written": f"{AT_BAR}!ac",
    "not written": f"{AT_BAR}!bc",
    "restart": f"{AT_BAR}!dcr",
    "till": f"{AT_TILL}!bc",
    "only cups at a till": "top_up return_cups!bc",
    "credit at a till with cups": "top_up buy_cups refund=50!bc",
    "purchase elsewhere": f"{AT_BAR}!bc buy@B",
    "next night": f"{AT_BAR}!bc next_night buy@B",
    "lost after its close": f"{AT_BAR}!bc next_night lose@C",
    "completed after the decision": f"{AT_BAR}!ac next_night confirm_outcomes check_balance@C",
    "aborted after the decision": f"{AT_BAR}!bc next_night confirm_outcomes check_balance@C",
}


def state_deposits(monkeypatch, deposits_minor):
    listed = Intent.as_unfinished
    monkeypatch.setattr(Intent, "as_unfinished", lambda intent: replace(listed(intent), deposits_minor=deposits_minor))


def decide(event):
    closing.gather(event)
    play(event, "confirm_outcomes")
    adjustments.assign_traders(event)
    return read_journal(event.office)


@pytest.mark.parametrize("story", [*(f"{story} hurried" for story in STORIES.values()), f"{AT_TILL}!bc"])
def test_books_are_exact(story):
    outcome = search.run_history(search.parse_history(story))
    assert not outcome.violations and not outcome.excused, f"\n{outcome}"


@pytest.mark.parametrize("order", [AT_BAR, AT_TILL], ids=["bar", "till"])
def test_books_are_those_of_a_completed_order(order):
    with after(f"commission:10 {order}") as event:
        expected = decide(event).balances()
    with after(f"commission:10 {order}!bc") as event:
        journal = decide(event)
    assert journal.balances() == expected
    assert not list(journal_caveats(journal)) and not journal.interrupted_returns


def test_closing_names_the_deposits_and_the_goods():
    with after(f"{AT_BAR}!bc") as event:
        closing.gather(event)
        [outcome] = plan_closing(event.office).outcomes
    assert "deposits returned EUR 10.00, purchases EUR 4.50" in outcome.detail
    assert outcome.guest_minor == 5_50


def test_cap_applies_to_the_deposits_and_not_to_the_net_refund(monkeypatch):
    state_deposits(monkeypatch, 100_000_00)
    with after(f"{AT_BAR}!bc") as event:
        closing.gather(event)
        [outcome] = plan_closing(event.office).outcomes
    assert outcome.chosen == "reject" and "too many interrupted returns" in outcome.detail


def test_verdict_names_a_return_that_an_earlier_release_listed(monkeypatch):
    state_deposits(monkeypatch, None)
    with after(f"{AT_BAR}!ac") as event:
        assert list(journal_caveats(decide(event))) == [
            "Traders may be owed an unknown amount for goods sold with an interrupted deposit return at Bar A."
        ]


def test_tills_return_that_an_earlier_release_listed_costs_the_trader_nothing(monkeypatch):
    with after("top_up return_cups") as event:
        expected = decide(event).balances()
    state_deposits(monkeypatch, None)
    with after("top_up return_cups!bc") as event:
        assert decide(event).balances() == expected
