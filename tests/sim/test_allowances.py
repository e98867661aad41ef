"""What is own money and what is crew allowance, at tills, at bars and in the office."""

from copy import replace

import pytest

from mesh.core.kinds import Operation
from mesh.payments.entries.adjustment import CreditReason
from reader.orders.intent import next_basket
from reader.payments.handler import Pay
from reader.payments.refunds import plan_refund
from reader.tap.commands import NewOrder
from reader.tap.events import Arm, Green, Remainder
from tests.simulators.people.money import crew
from tests.simulators.people.money.excuses import Excuse
from tests.simulators.people.money.scenes import after
from tests.simulators.people.money.search import parse_history, run_history
from tests.simulators.people.truth import Flow
from tests.support.register.orders import BEER, CASH, CUP, TIP, WRISTBAND, sale_of

CREW = "top_up=10 give_allowance=30"
OWN_TILLS = "place_register#3 place_register@B#3"
STORIES = {
    "unspent_allowance_is_no_sale": f"{CREW} buy=5 Bob.top_up Bob.refund",
    "torn_credit_is_no_refund": "top_up refund@B=50!dc",
    "voided_allowance_is_gone": f"{CREW} void_allowance=20 buy=5",
    "void_follows_a_replacement": f"{CREW} lose_wristband ask_at_till void_allowance pay_out",
    "allowance_is_spent_at_a_lost_bar": f"{CREW} partition@C buy@C=20 lose@C check_balance pay_out",
    "allowance_outlives_its_till": f"{CREW} lose buy@C write_off void_allowance pay_out@B",
    "lost_till_is_found_with_an_allowance": f"{CREW} partition@B give_allowance@B=20 lose@B buy write_off find",
}


@pytest.mark.parametrize("manager", ["informed", "hurried"])
@pytest.mark.parametrize("name", STORIES)
def test_story(name, manager):
    outcome = run_history(parse_history(f"{OWN_TILLS} {STORIES[name]}" + " hurried" * (manager == "hurried")))
    assert not outcome.violations, f"\n{outcome}"


def own_and_allowance(festival):
    festival.venue.sync()
    payable = festival.payable(festival.truth.guests[0].wristbands[-1])
    return payable.amount_minor, payable.crew_allowance_minor


@pytest.mark.parametrize(
    ("story", "expected"),
    [
        (f"{CREW} buy=5", (10_00, 25_00)),
        (f"{CREW} buy=35", (5_00, 0)),
        ("top_up=10 buy=4 give_allowance=30", (6_00, 30_00)),
        ("top_up=10 buy@C=4 give_allowance=30 buy=5 void_sale@C", (10_00, 25_00)),
        (f"{CREW} buy=35 void_sale", (10_00, 30_00)),
        (f"{CREW} buy=5 refund_purchase", (10_00, 30_00)),
        ("top_up=10 buy=4 refund_purchase give_allowance=30 buy=5", (10_00, 25_00)),
        ("top_up=10 buy=4 give_allowance=30 buy_cups void_allowance=20", (4_00, 5_50)),
        (f"{CREW} buy_cups", (8_00, 25_50)),
        (f"{CREW} buy_cups void_sale", (10_00, 30_00)),
        ("partition@C give_allowance=30 buy_cups@C return_cups@C connect_all", (0, 25_50)),
        ("give_allowance=30 top_up=10 void_top_up", (0, 30_00)),
        ("give_allowance=30 pay_by_hand=5", (0, 30_00)),
        (f"{CREW} end_event expire", (0, 30_00)),
        (f"{CREW} buy=5 lose_wristband ask_at_till buy=5", (10_00, 20_00)),
        (f"{CREW} partition@C lose_wristband ask_at_till thief.buy@C=30 connect_all", (10_00, 30_00)),
        (f"{CREW} copy partition@C thief.buy@C=20 buy=5 connect_all ask_at_till", (10_00, 25_00)),
    ],
)
def test_office_splits_the_balance(story, expected):
    with after(story) as festival:
        assert own_and_allowance(festival) == expected


@pytest.mark.parametrize(
    ("story", "paid"),
    [
        (f"{CREW} buy=5", 10_00),
        ("Bob.give_allowance top_up=10 partition@B give_allowance=30", 10_00),
        ("Bob.give_allowance top_up=10 partition@B buy=10 give_allowance=30", 0),
        ("Bob.give_allowance partition@B give_allowance=30 lose_wristband ask_at_till", 0),
        ("top_up=10 partition@B top_up=30", 40_00),
    ],
)
def test_till_pays_only_proven_own_money_once_the_event_has_allowances(story, paid):
    with after(f"{story} pay_out@B pay_out@B") as festival:
        assert -sum(min(0, deal.cents) for deal in festival.truth.guests[0].of(Flow.MONEY)) == paid


@pytest.mark.parametrize("extra", [CUP, TIP], ids=["deposit", "tip"])
def test_deposit_or_tip_is_paid_in_cash_and_stays_so_after_a_refund(extra):
    with after("give_allowance=30") as festival:
        bar = festival.devices[-1]
        (chip,) = festival.people[0, ""].chips
        bar.enter(Arm(next_basket(replace(sale_of([BEER, extra], []), summary="beer"))))
        assert bar.present(chip)[-1].available_minor == 5_00
        bar.enter(Pay(WRISTBAND, 5_00))
        bar.present(chip)
        bar.enter(Pay(CASH))
        assert own_and_allowance(festival) == (0, 25_00)
        bar.enter(Arm(next_basket(plan_refund(bar.checkout.machine.last_sale, b"r" * 16, [BEER], has_allowances=True))))
        assert isinstance(bar.present(chip)[-1], Green)
        assert own_and_allowance(festival) == (0, 30_00)


def test_credit_for_an_order_that_never_came_restores_the_allowance():
    with after(f"{CREW} buy=5") as festival:
        person = festival.people[0, ""]
        credit = NewOrder(Operation.REFUND, 5_00, reason=CreditReason.UNDELIVERED)
        festival.counters.order(festival.devices[0], person, person.chips[0], credit)
        assert own_and_allowance(festival) == (10_00, 30_00)


@pytest.mark.parametrize(
    ("story", "remainder"),
    [
        (CREW, Remainder(allowance_minor=30_00)),
        (f"{CREW} partition@C buy@C=4", Remainder(allowance_minor=26_00, unsynced_minor=4_00)),
        ("Bob.give_allowance top_up=10 partition@B top_up@B=50", Remainder(unsynced_minor=50_00)),
        ("top_up=10", Remainder()),
    ],
)
def test_partial_payout_explains_the_rest(story, remainder):
    with after(story) as festival:
        till, guest = festival.devices[0], festival.people[0, ""]
        till.enter(Arm(NewOrder(Operation.PAYOUT, 0, is_overridden=True).to_basket(b"p" * 16, 0)))
        assert festival.counters.tap(till, guest, guest.chips[0]).remainder == remainder


def test_lost_allowance_is_paid_out_unless_the_manager_deducts_it(monkeypatch):
    """No log tells it from a top-up. The check excuses the hurried manager, but none who knows of the allowance."""
    story = f"{OWN_TILLS} {CREW} partition@B give_allowance@B=20 lose@B buy write_off"
    hurried = run_history(parse_history(f"{story} hurried"))
    assert not hurried.violations and "signs [[3000]]" in str(hurried), f"\n{hurried}"
    assert hurried.excused[Excuse.UNKNOWN_OPERATION] == 20_00
    with monkeypatch.context() as patch:
        patch.setattr(crew, "deduct_lost_allowances", lambda festival, guest: None)
        assert "turned EUR 20.00 of an allowance into money" in str(run_history(parse_history(story)))
    informed = run_history(parse_history(story))
    assert not informed.violations, f"\n{informed}"
