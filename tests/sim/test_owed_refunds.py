"""A refund whose guest has left has the books of a completed one, and the closing pays its rest once."""

from copy import replace
from functools import partial

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.office.adjustments.refunds import plan_purchase_refund
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.views.wristbands.cases import branch_name
from reader.orders.intent import next_basket
from reader.payments.handler import Pay
from reader.payments.refunds import plan_refund
from reader.tap import events
from tests.simulators.people.money import adjustments, closing
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.standard_outcomes import close, outcome, sign
from tests.support.register.checkout import greens
from tests.support.register.orders import BEER, CASH, CUP_BACK, FRIES, WRISTBAND, sale_of
from tests.support.settlement.auditor import audit_holdings

pytestmark = pytest.mark.full

TAXED_BEER = replace(BEER, rate=1900, net_minor=420)
ABANDON = events.Cancel(abandons_refund=True)


def buy(event, cash_minor=0):
    """Ann pays for a beer of 5.00 with a cup of 2.00, her wristband, and perhaps some cash."""
    bar, chip = event.devices[-1], event.people[0, ""].chips[-1]
    bar.enter(events.Arm(next_basket(replace(sale_of([TAXED_BEER, CUP_BACK], []), nonce=b"s" * 16))))
    bar.enter(Pay(WRISTBAND, 3_00 - cash_minor))
    bar.present(chip)
    if cash_minor:
        bar.enter(Pay(CASH))
    return bar, chip


def refund_all_but_the_cup(bar, chip):
    refund = plan_refund(bar.checkout.machine.last_sale, b"r" * 16, [TAXED_BEER])
    bar.enter(events.Arm(next_basket(refund)))
    if refund.required_method is CASH:
        bar.enter(Pay(CASH))
    bar.present(chip)


def refund_in_office(event, chip, amount):
    event.venue.sync()
    (band,) = event.truth.guests[0].wristbands
    row = branch_name(record_hash(chip.state.data[:RECORD_BYTES]))
    plan = partial(plan_purchase_refund, wristband=event.number(band), tap=row, amount=amount, version="0")
    assert event.adjust("adjust refund", plan)


def audited_balance_minor(event):
    """Return the sum of all balances, according to the independent audit."""
    return sum(audit_holdings(event.office).balances.values())


@pytest.mark.parametrize("returns", ["never", "at once", "next night", "after the closing"])
def test_only_the_closing_pays_the_rest(returns):
    with after("top_up=20") as event:
        bar, chip = buy(event)
        refund_all_but_the_cup(bar, chip)
        bar.enter(ABANDON)
        bar.restart()
        if returns == "next night":
            bar.close_night()
            bar.open_night()
        if returns in {"at once", "next night"}:
            assert not greens(bar.present(chip))
        assert close(event) == (22, {})
        if returns == "after the closing":
            event.venue.sync()
            assert not greens(bar.present(chip))
        summary = read_journal(event.office).summary
        assert (summary.owed_minor, summary.sold_minor, summary.lost_minor) == (22_00, -2_00, 0)
        assert audited_balance_minor(event) == 22_00


def lose_bar(event):
    event.venue.sync()
    play(event, "lose@C")


def test_closing_pays_the_rest_of_a_lost_register_once():
    with after("top_up=20") as event:
        bar, chip = buy(event)
        refund_all_but_the_cup(bar, chip)
        bar.enter(ABANDON)
        lose_bar(event)
        assert close(event) == (22, {})
        assert audited_balance_minor(event) == 22_00
        play(event, "find")
        closing.gather(event)
        assert event.office.views.closes.unfinished_deposits(bar.certificate.serial)
        assert not sign(event).entries and outcome(event) == (22, {})


@pytest.mark.parametrize("is_present", [True, False], ids=["on the wristband", "in the ledger"])
def test_lost_registers_finished_refund_has_no_rest(is_present):
    with after("top_up=20") as event:
        bar, chip = buy(event, cash_minor=1_00)
        sale = bar.checkout.machine.last_sale
        bar.close_night()
        bar.open_night()
        bar.enter(events.Arm(next_basket(plan_refund(sale, b"r" * 16))))
        bar.enter(Pay(CASH))
        if is_present:
            bar.present(chip)
        else:
            bar.enter(ABANDON)
        lose_bar(event)
        assert close(event) == (20, {})


def test_listed_rest_is_not_taken_for_a_lost_void():
    with after("top_up=20 buy@C=4") as event:
        bar, chip = buy(event)
        refund_all_but_the_cup(bar, chip)
        bar.enter(ABANDON)
        bar.close_night()
        bar.open_night()
        event.venue.sync()
        play(event, "buy@C=3 partition@C void_sale@C lose@C check_balance")
        assert close(event)[0] == 18


def books(*, is_owed, cash_minor, has_traders, is_lost):
    with after("commission:10 top_up=20") as event:
        bar, chip = buy(event, cash_minor)
        refund_all_but_the_cup(bar, chip)
        if is_owed:
            bar.enter(ABANDON)
        else:
            bar.enter(Pay(WRISTBAND))
            assert greens(bar.present(chip))
        if is_lost:
            lose_bar(event)
        assert close(event) == (22, {})
        if has_traders:
            adjustments.assign_traders(event)
        return {account: minor for account, minor in read_journal(event.office).balances().items() if minor}


@pytest.mark.parametrize("has_traders", [False, True], ids=["own bar", "trader's bar"])
@pytest.mark.parametrize("cash_minor", [0, 1_00])
@pytest.mark.parametrize("is_lost", [False, True], ids=["listed", "lost"])
def test_books_are_those_of_a_completed_refund(cash_minor, has_traders, is_lost):
    options = {"cash_minor": cash_minor, "has_traders": has_traders, "is_lost": is_lost}
    assert books(is_owed=True, **options) == books(is_owed=False, **options)


def test_managers_earlier_refund_is_not_paid_on_top():
    with after("top_up=20") as event:
        bar, chip = buy(event)
        refund_in_office(event, chip, "3.00")
        refund_all_but_the_cup(bar, chip)
        bar.enter(ABANDON)
        assert close(event) == (22, {})
        assert audited_balance_minor(event) == 22_00


def test_rest_leaves_a_managers_refund_of_another_purchase_whole():
    with after("top_up=20") as event:
        bar, chip = event.devices[-1], event.people[0, ""].chips[-1]
        bar.enter(events.Arm(next_basket(replace(sale_of([FRIES], []), nonce=b"f" * 16))))
        bar.present(chip)
        refund_in_office(event, chip, "3.00")
        refund_all_but_the_cup(*buy(event))
        bar.enter(ABANDON)
        assert close(event) == (22, {})
        assert audited_balance_minor(event) == 22_00


@pytest.mark.parametrize("is_lost", [False, True], ids=["listed", "lost"])
def test_rest_takes_the_place_of_a_managers_refund_to_the_absent_wristband(is_lost):
    """Ann has paid 6.00 of 8.00, and a manager has refunded them. Of the register's refund, 3.00 are hers."""
    with after("top_up=20 Bob.top_up=20") as event:
        bar, ann, bob = event.devices[-1], event.people[0, ""].chips[-1], event.people[1, ""].chips[-1]
        bar.enter(events.Arm(next_basket(replace(sale_of([BEER, FRIES], []), nonce=b"s" * 16))))
        for chip, amount_minor in ((ann, 6_00), (bob, 2_00)):
            bar.enter(Pay(WRISTBAND, amount_minor))
            bar.present(chip)
        refund_in_office(event, ann, "6.00")
        refund = plan_refund(bar.checkout.machine.last_sale, b"r" * 16, [BEER], has_allowances=True)
        bar.enter(events.Arm(next_basket(refund)))
        bar.present(bob)
        bar.enter(ABANDON)
        bar.enter(ABANDON)
        assert [opened.intent.amount_minor for opened in bar.checkout.machine.open_intents] == [3_00]
        if is_lost:
            lose_bar(event)
        assert close(event) == (20, {})
        assert audited_balance_minor(event) == 40_00


@pytest.mark.parametrize("has_closed", [False, True], ids=["same night", "sale before a close"])
def test_lost_registers_rest_goes_to_the_wristband_that_was_skipped(has_closed):
    """Ann has paid 6.00 of 8.00, and Bob the rest. Of the refund of 5.00, he gets 2.00, and she has left."""
    with after("top_up=20 Bob.top_up=20") as event:
        bar, ann, bob = event.devices[-1], event.people[0, ""].chips[-1], event.people[1, ""].chips[-1]
        bar.enter(events.Arm(next_basket(replace(sale_of([BEER, FRIES], []), nonce=b"s" * 16))))
        for chip, amount_minor in ((ann, 6_00), (bob, 2_00)):
            bar.enter(Pay(WRISTBAND, amount_minor))
            bar.present(chip)
        refund = plan_refund(bar.checkout.machine.last_sale, b"r" * 16, [BEER], has_allowances=True)
        if has_closed:
            bar.close_night()
            bar.open_night()
        bar.enter(events.Arm(next_basket(refund)))
        bar.present(bob)
        bar.enter(ABANDON)
        bar.enter(ABANDON)
        lose_bar(event)
        assert close(event) == (17, {})
        assert audited_balance_minor(event) == 37_00
