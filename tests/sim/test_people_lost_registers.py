"""Stories in which a lost or stolen register leaves money in doubt, and no guest or trader pays for that."""

import pytest

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.reading import read_journal
from mesh.office.closing.open_items import Risk
from mesh.payments.views.adjusting.search import TapSearch
from tests.simulators.people.money import adjustments, closing, search
from tests.simulators.people.money.festival import Assertion
from tests.simulators.people.money.scenes import after, play

LOST_TOP_UP = "place_register#3 place_register@B#3 top_up@B=40 partition top_up=50 lose"
TWO_REVOKED_TILLS = (
    "partition@C next_night Bob.top_up@C=100 Bob.top_up@B=30 lose@C revoke Bob.credit_top_ups partition@B "
    "Bob.return_cups@B#30 lose@B revoke Bob.buy=50 find tills:3 bars:0"
)

STORIES = {
    # The story, the debt to unknown guests, and what the bank pays to guests, in euros.
    "surplus": (LOST_TOP_UP, 50, 40),
    "shortage_hides_part_of_the_surplus": (f"{LOST_TOP_UP} pocket_cash@B=30", 20, 40),
    "return_equals_a_gift": ("top_up partition@B return_cups@B=50#27 lose@B give_to_guest buy", 0, 20),
    "credit_belongs_to_its_own_till": (TWO_REVOKED_TILLS, 0, 80),
    "cups_after_a_cutoff": ("top_up=50 buy_cups@B#2 partition return_cups=2 lose revoke buy find", 0, None),
}


def close(story):
    with after("") as festival:
        outcome = search.play(festival, search.parse_history(story))
        assert not outcome.violations, f"\n{outcome}"
        return read_journal(festival.office, festival.claims), outcome


@pytest.mark.parametrize("name", STORIES)
def test_story(name):
    story, debt, paid = STORIES[name]
    journal, outcome = close(f"{story} hurried")
    assert journal.unattributed_minor == 100 * debt
    if paid is None:
        assert not any(outcome.excused.values())
    else:
        assert journal.balances()[Account.BANK] == -100 * paid


@pytest.mark.parametrize(("manager", "cost"), [(" hurried", 10_00), ("", 0)], ids=["hurried", "informed"])
def test_lost_balance_sync_costs_the_venue_at_most_its_amount(manager, cost):
    journal, _ = close("top_up give_to_guest partition@B ask_at_till@B lose@B buy" + manager)
    assert journal.balances()[Account.DRAWERS] == cost


def test_lost_tills_approved_payout_is_no_sale():
    with after("top_up=300 pay_out@B!x lose@B top_up write_off") as festival:
        (found,) = TapSearch.of(festival.office).find()
    assert (found.draft.sales_minor, found.draft.top_ups_minor) == (0, -300_00)


def test_surplus_as_income_breaks_the_verdict(monkeypatch):
    monkeypatch.setattr("gateway.settlement.journal.entries.has_lost_till", lambda _: False)
    assert Assertion.VERDICT_TRUE in search.run_history(search.parse_history(LOST_TOP_UP)).broken


def test_replacement_that_shares_a_gap_with_a_ticket_load_counts_as_ticket_credit():
    story = "top_up order_credit import_list partition lose_wristband ask_at_till load buy@B lose"
    outcome = search.run_history(search.parse_history(story))
    assert not outcome.violations, f"\n{outcome}"


def test_sale_beside_an_unseen_move_has_two_histories():
    """The office moves a bar to another trader. A courier brings the news before its last sale, or nobody does."""
    evidence, sellers = [], []
    for news in ("courier@C#1", ""):
        story = f"place_register@C top_up=50 buy@C partition@C move_register@C#2 {news} buy@C=5 lose@C check_balance"
        with after(story) as festival:
            closing.gather(festival)
            adjustments.assign_traders(festival)
            play(festival, "confirm_outcomes")
            sellers.append(festival.truth.guests[0].deals[-1].trader)
            evidence.append(
                [(signed.body.amounts, signed.body.bar) for signed in festival.office.views.cards.adjustments()]
            )
            assert read_journal(festival.office).risks[Risk.GUESSED] == 5_00
    assert evidence[0] == evidence[1]
    assert sellers == ["Ben", "Marie"]
