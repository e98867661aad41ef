"""Under "Finished", the money has been counted, and what people lack through a lost device is named."""

import pytest

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.reading import read_journal
from gateway.settlement.journal.text import FINISHED, journal_verdict
from mesh.payments.views.night.lost_devices import lost_devices
from tests.simulators.people.money import adjustments, closing, search
from tests.simulators.people.money.excuses import Excuse
from tests.simulators.people.money.festival import Assertion
from tests.simulators.people.money.scenes import after
from tests.simulators.people.money.table import DECLINED_REMAINDERS

OWN_TILLS = "place_register#3 place_register@B#3"
LOST_TOP_UP = f"{OWN_TILLS} top_up@B=40 partition top_up=50 lose"
LOST_SALE = "top_up partition@C buy@C lose@C"

STORIES = {
    # The story, the risks that Summary names, and the organiser's shortage, in euros.
    "declined_top_up": (f"{OWN_TILLS} enter_float top_up confirm_declined_top_up=100 count_drawer", {}, 100),
    "declined_sale": (f"{OWN_TILLS} enter_float top_up confirm_declined_sale=8 count_drawer", {}, 8),
    "declined_top_up_is_refunded": (f"{OWN_TILLS} confirm_declined_top_up=30 void_top_up", {}, 30),
    "trader_bears_its_declined_top_up": ("confirm_declined_top_up", {}, 0),
    "lost_top_up": (LOST_TOP_UP, {}, 0),
    "shortage_hides_part_of_a_lost_top_up": (f"{LOST_TOP_UP} pocket_cash@B=30", {}, 0),
    "declined_card_hides_a_lost_top_up": (f"{LOST_TOP_UP} Bob.confirm_declined_top_up@B=50", {}, 0),
    "trader_keeps_a_lost_top_up": ("top_up@B partition top_up=50 lose", {}, 0),
    "trader_lacks_a_lost_sale": (LOST_SALE, {}, 0),
    "lost_sales_are_no_risk_beside_an_earlier_cancelled_one": (
        "top_up=50 buy=5!ac buy partition@C buy@C=7 buy@C=2 lose@C buy",
        {},
        0,
    ),
    "lost_payout_of_a_charged_replacement_looks_like_a_sale": (
        "top_up=50 partition buy@C=20 lose_wristband ask_at_till connect_all partition pay_out lose check_balance",
        {"guessed": 30},
        0,
    ),
    "lost_sale_may_be_a_payout": ("top_up=50 buy=40 partition buy lose buy", {"guessed": 10}, 0),
}


def close(story):
    """Play a story to its end, and return the organiser's journal."""
    with after("") as festival:
        outcome = search.play(festival, search.parse_history(story))
        assert not outcome.violations, f"\n{outcome}"
        return read_journal(festival.office, festival.claims)


@pytest.mark.parametrize("manager", ["hurried", pytest.param("informed", marks=pytest.mark.full)])
@pytest.mark.parametrize("name", STORIES)
def test_story(name, manager):
    story, risks, shortage = STORIES[name]
    journal = close(story + " hurried" * (manager == "hurried"))
    assert {risk: minor / 100 for risk, minor in journal.risks.items() if minor} == risks
    assert journal.balances()[Account.DRAWERS] / 100 == shortage
    if story.startswith(OWN_TILLS):
        assert journal_verdict(journal).startswith(FINISHED)


def test_rejected_top_up_is_named():
    assert close("top_up top_up@B=20 steal@B#2 hurried").risks["rejected"] == 20_00


def test_organiser_bears_a_declined_top_up_at_a_traders_lost_till():
    journal = close("top_up@B partition confirm_declined_top_up=30 lose buy hurried")
    assert journal.balances()[Account.DRAWERS] == 30_00


@pytest.mark.parametrize(
    ("story", "lost"),
    [
        ("top_up end_event lose write_off", ["Till A"]),
        ("top_up end_event lose write_off find", []),
        ("top_up end_event lose write_off find partition top_up lose", ["Till A"]),
        ("top_up end_event lose revoke find", ["Till A"]),
    ],
    ids=["missing", "found", "lost again", "revoked"],
)
def test_till_that_closed_before_it_went_missing_is_lost_until_it_starts_again(story, lost):
    assert [device.name for device, _ in close(f"{story} hurried").lost_devices] == lost


@pytest.mark.parametrize(("end", "lost"), [("", []), ("lose@B write_off", ["Till B"])], ids=["offline", "lost again"])
def test_found_till_is_not_lost_while_it_sells_in_a_later_night(end, lost):
    with after(f"top_up buy@B=2 lose@B write_off find next_night partition@B buy@B=2 buy=2 {end}") as festival:
        assert [device.name for device, _ in lost_devices(festival.office)] == lost


@pytest.mark.parametrize("clock", ["", "stop_clock@B"], ids=["right clock", "stopped clock"])
@pytest.mark.parametrize(("end", "lost"), [("", ["Till B"]), ("find", [])], ids=["missing", "found"])
def test_statements_and_summary_call_the_same_tills_lost(clock, end, lost):
    with after(f"top_up buy@B end_event {clock} lose@B write_off {end}") as festival:
        closing.gather(festival)
        adjustments.assign_traders(festival)
        stated = [name for statement in closing.trader_statements(festival) for name in statement.lost_devices]
        assert stated == [device.name for device, _ in lost_devices(festival.office)] == lost


@pytest.mark.parametrize(
    ("story", "omitted"),
    [
        (f"{LOST_TOP_UP} pocket_cash@B=30", "find_unknown_amounts"),
        (LOST_SALE, "find_unknown_amounts"),
    ],
    ids=["hidden top-up", "trader's sale"],
)
def test_unproven_tap_excuses_no_silence(monkeypatch, story, omitted):
    monkeypatch.setattr(f"gateway.settlement.journal.entries.{omitted}", lambda *_: {})
    outcome = search.run_history(search.parse_history(story))
    assert outcome.excused[Excuse.UNPROVEN_TAP]
    assert set(outcome.broken) == {Assertion.VERDICT_TRUE}


@pytest.mark.parametrize("is_hurried", [False, True])
def test_seeds_have_declined_card_payments(is_hurried):
    histories = (search.draw_history(seed, is_hurried=is_hurried) for seed in DECLINED_REMAINDERS)
    actions = {step.action for history in histories for step in history.steps}
    assert {"confirm_declined_top_up", "confirm_declined_sale"} <= actions
