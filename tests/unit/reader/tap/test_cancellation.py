"""The ways out of a started refund, and what staff are told after a cancellation."""

import pytest

from mesh.core.kinds import Operation, Role
from mesh.payments.views.wristbands.number import wristband_number
from reader.display.panel_parts import Choice, Light
from reader.display.panels import steady_panel
from reader.orders.intent import next_basket
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.payments.refunds import plan_refund
from reader.tap import events
from reader.tap.events import TapNotice
from tests.support.register.checkout import EUR, greens, notices, reds
from tests.support.register.orders import (
    BEER,
    CARD,
    CASH,
    CUP_BACK,
    FRIES,
    WRISTBAND,
    refund_lines,
    ring,
    sale_of,
    settled,
    shown,
    tenders,
    told,
)
from tests.support.register.tap_scenarios import balance, scenario

ABANDON = events.Cancel(abandons_refund=True)


def panel(bar, **abilities):
    return steady_panel(bar.machine, EUR, Abilities(**abilities))


def pay(bar, payer, amount_minor=None):
    """Pay or refund the next part by a wristband or another method, and return the last screens."""
    if payer is CARD:
        bar.happens(Pay(CARD))
        return bar.happens(events.CardCharged())
    if payer is CASH:
        return bar.happens(Pay(CASH, amount_minor))
    bar.happens(Pay(WRISTBAND, amount_minor))
    return bar.hold(payer)


def sell(bar, first, second):
    """Sell 8.00, of which `first` pays 6.00."""
    ring(bar, BEER, FRIES)
    pay(bar, first, 600)
    pay(bar, second)


def start_refund(bar, first, second, **options):
    """Refund 5.00 of that sale, up to the 3.00 that are due to `first`."""
    sell(bar, first, second)
    bar.happens(events.Arm(next_basket(plan_refund(bar.machine.last_sale, b"r" * 16, [BEER], **options))))
    pay(bar, second)


@scenario
def test_refund_that_waits_for_part_of_a_tap_is_taken_back(world, bar):
    for method, manner in ((CASH, "in cash"), (CARD, "by card")):
        chip = world.chip(2000)
        start_refund(bar, chip, method)
        assert "type 'abandon'" in told(bar.cancel())
        bar.restart()
        assert panel(bar, has_antenna=False).choices == (Choice.ABANDON,)
        assert panel(bar).abandon_label == "Cancel, take back EUR 2.00"
        sales = len(bar.sales)
        assert told(bar.happens(ABANDON)) == f"AMBER  refund of EUR 5.00 cancelled. Take back EUR 2.00 {manner}."
        assert (panel(bar).amount, panel(bar).attendee) == ("EUR 2.00", "Please return this amount.")
        bar.served()
        assert Choice.SALE in panel(bar).choices and len(bar.sales) == sales and balance(bar, chip) == 1400


@scenario
def test_part_of_a_tap_is_refunded_first_so_that_either_wristband_may_be_absent(world, bar):
    first, second = world.chip(2000), world.chip(2000)
    start_refund(bar, first, second)
    assert Choice.CANCEL in panel(bar).choices and balance(bar, second) == 1800
    bar.hold(first)
    assert panel(bar).staff == "Tap the wristband that paid."
    assert settled(bar.happens(ABANDON)) and (balance(bar, first), balance(bar, second)) == (1700, 2000)


@scenario
def test_rest_goes_another_way_once_a_wristband_has_had_its_part(world, bar):
    absent, present = world.chip(2000), world.chip(2000)
    start_refund(bar, absent, present, has_allowances=True)
    assert panel(bar).abandon_label == "Refund EUR 3.00 another way"
    bar.happens(ABANDON)
    bar.restart()
    assert {"cash", "card", "wristband"} <= {*panel(bar).choices}
    assert settled(pay(bar, CASH)) and tenders(bar)[-1] == [(WRISTBAND, -200), (CASH, -300)]
    assert (balance(bar, absent), balance(bar, present)) == (1400, 2000)


def test_bar_without_cash_or_cards_finishes_on_the_wristband_that_is_there(world):
    bar, absent, present = world.counter("bar", Role.READER), world.chip(2000), world.chip(2000)
    start_refund(bar, absent, present, has_allowances=True)
    bar.happens(ABANDON)
    assert greens(bar.hold(present)) and (balance(bar, absent), balance(bar, present)) == (1400, 2300)


@scenario
def test_rest_is_owed_to_the_absent_wristband_while_other_guests_are_served(world, bar):
    absent, present, next_guest = world.chip(2000), world.chip(2000), world.chip(2000)
    start_refund(bar, absent, present, has_allowances=True)
    stuck = {"methods": frozenset({WRISTBAND}), "has_antenna": False, "has_open_drawer": False}
    assert panel(bar, **stuck).abandon_label == "Refund EUR 3.00 another way"
    bar.happens(ABANDON)
    bar.restart(last_sale=bar.machine.last_sale)
    assert panel(bar, **stuck).abandon_label == "Refund EUR 3.00 later"
    owed = f"Do not pay the EUR 3.00: the office credits wristband {wristband_number(absent.card)} at the closing."
    assert owed in told(bar.happens(ABANDON))
    assert tenders(bar)[-1] == [(WRISTBAND, -200), (WRISTBAND, -300)]
    assert bar.machine.last_sale is None, "a void of the sale would pay twice"
    assert bar.restart() == []
    for chip in (next_guest, absent):
        bar.sale(100)
        assert greens(bar.hold(chip))
    assert not greens(bar.hold(present)) and not greens(bar.hold(absent))
    assert [balance(bar, chip) for chip in (absent, present, next_guest)] == [1300, 2000, 1900]
    assert [opened.intent.as_unfinished().card for opened in bar.machine.open_intents] == [absent.card]


def test_what_returned_cups_paid_is_owed(world):
    bar, chip = world.counter("bar", Role.READER), world.chip(2000)
    ring(bar, BEER, CUP_BACK)
    bar.hold(chip)
    refund_lines(bar, BEER)
    bar.hold(chip)
    assert notices(bar.happens(ABANDON)) == [TapNotice.REST_OWED] and Choice.SALE in panel(bar).choices
    assert tenders(bar)[-1] == [(WRISTBAND, -300), (WRISTBAND, -200)]
    assert not greens(bar.hold(chip)) and balance(bar, chip) == 2000


@scenario
def test_card_that_declines_its_refund_does_not_block_the_register(world, bar):
    sale = sale_of([BEER, FRIES], [(CARD, 600), (CASH, 200)])
    bar.restart(last_sale=sale)
    bar.void_last()
    pay(bar, CASH)
    bar.happens(Pay(CARD))
    bar.happens(events.CardNotCharged())
    assert panel(bar).choices == ("card", Choice.ABANDON)
    assert "Take back EUR 2.00 in cash" in told(bar.happens(ABANDON)) and bar.machine.last_sale == sale


@scenario
def test_cash_that_is_due_needs_a_way_out_only_if_the_bar_has_none(world, bar):
    ring(bar, BEER, FRIES)
    pay(bar, CASH, 200)
    pay(bar, CARD)
    bar.void_last()
    pay(bar, CARD)
    assert panel(bar).choices == ("cash",), "handing over cash cannot fail"
    no_cash = panel(bar, methods=frozenset({CARD}), has_open_drawer=False)
    assert no_cash.abandon_label == "Cancel, take back EUR 6.00"


@scenario
def test_abandoning_aborts_a_torn_part_so_that_it_is_not_paid_twice(world, bar):
    for is_armed in (False, True):
        chip = world.chip(2000)
        start_refund(bar, chip, CASH)
        bar.hold(chip, away_after_write=True)
        assert "before you return any more money" in (text := told(bar.cancel())) and "other guests" not in text
        if is_armed:
            bar.happens(Pay(WRISTBAND))
        sales = len(bar.sales)
        assert "Take back EUR 2.00 in cash" in told(bar.happens(ABANDON))
        assert not greens(bar.hold(chip)) and not bar.stored
        assert len(bar.sales) == sales and balance(bar, chip) == 1400
        bar.sale(100)
        assert greens(bar.hold(chip))[0].balance_minor == 1300


@scenario
def test_refund_to_an_account_is_never_green(world, bar):
    chip, lacks = world.chip(2000), "The wristband lacks EUR 6.00 until a till uses Sync balance."
    sell(bar, chip, CASH)
    bar.void_last()
    pay(bar, CASH)
    assert (panel(bar).choices, panel(bar).abandon_label) == ((Choice.ABANDON,), "Credit EUR 6.00 to account")
    [result] = settled(bar.happens(ABANDON))
    assert shown(result).light is Light.AMBER and lacks in told([result]) and balance(bar, chip) == 2000
    assert shown(result).staff == f"Refunded: EUR 2.00 in cash, EUR 6.00 to the account. {lacks}"

    sell(bar, world.chip(2000), CASH)
    bar.void_last()
    pay(bar, CASH)
    bar.restart()
    bar.happens(ABANDON, killed_before=events.Show)
    assert lacks in told(bar.restart()) and lacks in panel(bar).staff


@scenario
def test_last_tap_of_a_refund_names_an_earlier_part_that_only_an_account_got(world, bar):
    present = world.chip(2000)
    ring(bar, BEER, FRIES)
    pay(bar, present, 300)
    pay(bar, world.chip(2000), 400)
    pay(bar, CASH)
    bar.void_last()
    pay(bar, CASH)
    absent = wristband_number(bar.machine.last_sale.payments[1].card)
    bar.happens(ABANDON)
    [result] = greens(bar.hold(present))
    assert shown(result).light is Light.AMBER and f"is needed for {absent}: EUR 4.00." in shown(result).staff


@scenario
def test_cash_to_hand_back_stays_until_it_is_confirmed_or_another_order_is_typed(world, bar):
    for go_on in (bar.served, lambda: ring(bar, BEER)):
        ring(bar, BEER, FRIES)
        pay(bar, CASH, 500)
        assert told(bar.cancel()) == "AMBER  sale of EUR 8.00 cancelled. Refund EUR 5.00 in cash."
        assert notices(bar.restart()) == [TapNotice.CANCELLED]
        assert (panel(bar).light, panel(bar).amount, panel(bar).choices) == (Light.AMBER, "EUR 5.00", (Choice.SERVED,))
        go_on()
        assert bar.restart() == [] and bar.half is None


@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.ISSUE])
def test_cash_of_a_top_up_that_fails_goes_back(world, bar, operation):
    bar.ring(operation, 90_000)
    assert reds(bar.hold(world.chip(0)))[0].refusal.staff.startswith("Return any cash taken.")
    for ending in (events.Cancel(), events.OrderTimedOut()):
        bar.ring(operation, 2000)
        assert "Return any cash taken." in told(bar.happens(ending))


@scenario
def test_payment_after_a_cancelled_write_says_that_the_chip_shows_too_little(world, bar):
    for trouble, shortfall_minor in (({"away_after_write": True}, 500), ({"torn_after": 10}, 0)):
        chip = world.chip(2000)
        ring(bar, BEER)
        bar.hold(chip, **trouble)
        bar.cancel()
        ring(bar, BEER)
        [green] = greens(bar.hold(chip))
        assert (green.balance_minor, balance(bar, chip)) == (1500 - shortfall_minor, 1500)
        assert ("shows EUR 5.00 too little" in shown(green).staff) == bool(shortfall_minor)


@pytest.mark.parametrize("ending", [events.Cancel(), events.OrderTimedOut()])
def test_order_that_ends_before_its_first_share_is_named_whole(bar, ending):
    ring(bar, BEER, FRIES)
    bar.happens(Pay(WRISTBAND, 100))
    (notice,) = bar.happens(ending)
    assert notice.amount_minor == 800
