"""Paper vouchers: number verification, single use and refunds."""

import pytest

from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.register.voucher_number import (
    group_digits,
    make_voucher_number,
    strip_separators,
    voucher_value,
)
from reader.display.lines import format_line
from reader.display.panels import steady_panel, transient_panel
from reader.payments import voucher
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.payments.table import HANDLERS
from reader.screen.command_parser import parse_command
from reader.tap.events import CardCharged, RecordSale, Screen, Show, TapNotice
from reader.tap.phases import Armed, Idle
from tests.support.register.checkout import EUR, MAC_KEY, Counter, World, greens, notices
from tests.support.register.orders import (
    BEER,
    CARD,
    CASH,
    CUP,
    CUPS_BACK,
    TIP,
    WRISTBAND,
    order,
    ring,
    settled,
    tenders,
)
from tests.support.register.tap_scenarios import balance, scenario
from tests.support.rules import make_wristbands_view

VOUCHER = PaymentMethod.VOUCHER
KEY = b"k" * 16
FIVE, TEN = make_voucher_number(MAC_KEY, 500, 1), make_voucher_number(MAC_KEY, 1000, 1)


def redeem(bar: Counter, number: str) -> list[Screen]:
    return bar.happens(Pay(VOUCHER, reference=number))


def test_voucher_value_verifies_only_with_the_right_key():
    vectors = {
        650: "6500-0482-9301-6529-5926",
        1000: "1001-0482-9301-6577-7605",
        50_000_000: "5005-0482-9301-6588-1873",
    }
    assert {value: group_digits(make_voucher_number(KEY, value, 482_930_165)) for value in vectors} == vectors
    for value, number in vectors.items():
        assert voucher_value(KEY, strip_separators(number)) == value
        assert voucher_value(MAC_KEY, strip_separators(number)) is None
    for value in (0, -5, 12_345):
        with pytest.raises(LocalError):
            make_voucher_number(KEY, value, 1)


def test_wrong_or_transposed_digits_are_detected():
    number = make_voucher_number(KEY, 650, 482_930_165)
    places = range(len(number))
    wrong = {number[:at] + digit + number[at + 1 :] for at in places for digit in "0123456789"}
    wrong |= {number[:at] + number[at : at + 2][::-1] + number[at + 2 :] for at in places}
    assert {one for one in wrong if voucher_value(KEY, one) is not None} == {number}
    assert voucher_value(KEY, number[:-1]) is None and voucher_value(KEY, "²" * 20) is None


def test_a_voucher_is_typed_in_groups_or_by_a_scanner():
    for output in (f"voucher {group_digits(TEN)}", f"VOUCHER {TEN[:10]} {TEN[10:]}", TEN, group_digits(TEN)):
        assert parse_command(output, EUR) == Pay(VOUCHER, reference=TEN)
    assert parse_command("voucher", EUR) == Pay(VOUCHER)


@scenario
def test_voucher_pays_its_value_and_other_methods_pay_the_rest(world, bar):
    order(bar, 1300)
    assert notices(redeem(bar, FIVE)) == [TapNotice.STILL_TO_PAY]
    assert notices(redeem(bar, FIVE)) == [voucher.ALREADY_APPLIED]
    assert notices(bar.restart()) == [TapNotice.STILL_TO_PAY], "the power went"
    assert notices(redeem(bar, make_voucher_number(MAC_KEY, 500, 2))) == [TapNotice.STILL_TO_PAY]
    [paid] = settled(bar.happens(Pay(CASH, 500)))
    assert format_line(paid, EUR).endswith(
        "EUR 5.00 by voucher, EUR 5.00 by voucher, EUR 3.00 in cash; change EUR 2.00"
    )
    assert tenders(bar) == [[(VOUCHER, 500), (VOUCHER, 500), (CASH, 300)]]
    assert bar.sales[0].tenders[0].reference == FIVE.encode()
    order(bar, 1000)
    assert settled(redeem(bar, TEN)) and isinstance(bar.machine.phase, Idle)


@scenario
def test_forfeiting_part_of_a_voucher_needs_confirmation(world, bar):
    order(bar, 650)
    [prompt] = redeem(bar, TEN)
    assert notices([prompt]) == [voucher.WORTH_MORE] and "EUR 10.00" in format_line(prompt, EUR)
    panel = steady_panel(bar.machine, EUR, Abilities())
    assert panel.choices[0] == "voucher" and "lose EUR 3.50" in panel.staff
    bar.happens(Pay(CASH, 100))
    assert notices(bar.happens(Pay(VOUCHER))) == [voucher.WRONG_LENGTH], "more would be lost now"
    redeem(bar, TEN)
    assert settled(bar.happens(Pay(VOUCHER))) and tenders(bar) == [[(CASH, 100), (VOUCHER, 550)]]


@scenario
def test_invalid_voucher_number_changes_nothing(world, bar):
    assert notices(redeem(bar, TEN)) == [TapNotice.NOTHING_TO_PAY]
    order(bar, 1000)
    for number, notice in (
        (TEN[:-1], voucher.WRONG_LENGTH),
        (f"{TEN[:-1]}{(int(TEN[-1]) + 1) % 10}", voucher.INVALID),
        (make_voucher_number(KEY, 1000, 1), voucher.INVALID),
    ):
        [output] = redeem(bar, number)
        shown = transient_panel(output, EUR)
        assert notices([output]) == [notice] and "EUR 10.00 still to pay" in format_line(output, EUR)
        assert shown is not None and isinstance(bar.machine.phase, Armed)
    assert settled(redeem(bar, TEN))
    order(bar, -400)
    assert notices(redeem(bar, FIVE)) == [TapNotice.NOTHING_TO_PAY], "a deposit cannot be refunded to a voucher"


@scenario
def test_voucher_is_rejected_where_its_redemption_is_known(world, bar):
    other, partitioned = world.counter("Bar B"), world.counter("Bar C", view=make_wristbands_view())

    def pay(counter: Counter) -> list[Screen]:
        order(counter, 1000)
        return redeem(counter, TEN)

    assert settled(pay(bar))
    for counter in (bar, other):
        [output] = pay(counter)
        assert notices([output]) == [voucher.SPENT] and "already been used (bar A, " in format_line(output, EUR)
        assert settled(counter.happens(Pay(CASH)))
    assert settled(pay(partitioned)), "it cannot know"
    assert not world.vouchers(world.view).used_twice()
    world.fold(partitioned.log, 0)
    ((number, uses),) = world.vouchers(world.view).used_twice().items()
    assert number == TEN.encode() and [(use.receipt, use.amount_minor) for use in uses] == [(1, 1000)] * 2
    assert {world.names[use.log_id] for use in uses} == {"bar A", "Bar C"}


@scenario
def test_voucher_is_valid_again_after_a_refund(world, bar):
    order(bar, 1300)
    redeem(bar, TEN)
    bar.happens(Pay(CASH))
    assert notices(bar.void_last()) == [HANDLERS[PaymentMethod.CASH].refund_notice]
    assert notices(bar.happens(Pay(CASH))) == [TapNotice.STILL_TO_PAY]
    assert notices(bar.happens(Pay(CASH))) == [HANDLERS[PaymentMethod.VOUCHER].refund_notice]
    assert steady_panel(bar.machine, EUR, Abilities()).choices == ("voucher",), "a started refund cannot be cancelled"
    assert settled(bar.happens(Pay(VOUCHER))) and tenders(bar)[1] == [(CASH, -300), (VOUCHER, -1000)]
    order(bar, 1300)
    assert notices(redeem(bar, TEN)) == [TapNotice.STILL_TO_PAY]
    [screen] = bar.cancel()
    assert "Return the voucher." in format_line(screen, EUR)
    order(bar, 1000)
    bar.happens(Pay(VOUCHER, reference=TEN), killed_before=RecordSale)
    assert bar.restart() == [] and not bar.half, "nothing was sold"
    order(bar, 1000)
    bar.happens(Pay(VOUCHER, reference=TEN), killed_before=Show)
    assert notices(bar.restart()) == [TapNotice.SOLD_BEFORE_RESTART]
    assert bar.machine.partial is not None and bar.machine.partial.order.total_minor == 1000
    assert notices(redeem(bar, TEN)) == [TapNotice.SOLD_BEFORE_RESTART]


def test_voucher_is_rejected_without_the_key(world):
    world.terms = None if world.terms is None else type(world.terms)(world.event, bytes(16), EUR, 5000, bytes(32))
    bar = world.counter("bar A")
    bar.ring(Operation.SALE, 1000)
    order(bar, 1000)
    assert notices(redeem(bar, TEN)) == [voucher.NO_KEY]


@scenario
def test_vouchers_pay_for_goods_but_not_for_deposits_or_tips(world, bar):
    ring(bar, CUP, CUP)
    bar.happens(Pay(WRISTBAND, 50))
    [refusal] = redeem(bar, FIVE)
    assert notices([refusal]) == [voucher.GOODS_ONLY] and "remaining EUR 4.00" in format_line(refusal, EUR)
    assert "voucher number" not in steady_panel(bar.machine, EUR, Abilities()).choices
    ring(bar, BEER, CUP, TIP)
    assert notices(redeem(bar, TEN)) == [voucher.WORTH_MORE_THAN_GOODS]
    assert "lose EUR 5.00" in steady_panel(bar.machine, EUR, Abilities()).staff
    [rest] = bar.happens(Pay(VOUCHER))
    assert "EUR 3.00 still to pay" in format_line(rest, EUR) and "do not cover deposits" in format_line(rest, EUR)
    assert notices(redeem(bar, FIVE)) == [voucher.GOODS_ONLY], "the goods are paid already"
    bar.happens(Pay(CASH))
    ring(bar, BEER, CUPS_BACK)
    assert notices(redeem(bar, FIVE)) == [TapNotice.NOTHING_TO_PAY], "the guest gets only the net amount"
    assert tenders(bar) == [[(VOUCHER, 500), (CASH, 300)]]


def spend_elsewhere(world: World, number: str) -> None:
    other = world.counter("Bar B")
    order(other, 1000)
    assert settled(redeem(other, number))


@pytest.mark.parametrize("step", ["cash", "card", "part", "tap", "restart"])
def test_voucher_that_was_spent_meanwhile_is_removed_before_anything_is_charged(world, bar, step):
    chip = world.chip(2000)
    order(bar, 1300)
    bar.happens(Pay(CASH, 100))
    redeem(bar, TEN)
    spend_elsewhere(world, TEN)
    payments = {"cash": Pay(CASH, 200), "card": Pay(CARD), "part": Pay(WRISTBAND, 100)}
    [screen] = bar.happens(payments[step]) if step in payments else bar.hold(chip) if step == "tap" else bar.restart()
    assert notices([screen]) == [voucher.REMOVED]
    assert "Bar B" in format_line(screen, EUR) and "EUR 12.00 still to pay" in format_line(screen, EUR)
    assert not bar.at_terminal and balance(bar, chip) == 2000
    assert notices(bar.restart()) == [TapNotice.STILL_TO_PAY]
    assert settled(bar.happens(Pay(CASH))) and tenders(bar) == [[(CASH, 100), (CASH, 1200)]]


@scenario
def test_order_whose_only_voucher_was_removed_is_no_longer_saved(world, bar):
    order(bar, 1300)
    redeem(bar, TEN)
    spend_elsewhere(world, TEN)
    assert notices(bar.happens(Pay(CASH))) == [voucher.REMOVED] and bar.half is None
    assert greens(bar.hold(world.chip(2000))) and tenders(bar) == [[(WRISTBAND, 1300)]]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("method", [CARD, WRISTBAND])
def test_payment_that_was_charged_is_kept_when_a_voucher_is_removed(world, bar, method, restarts):
    chip = world.chip(2000)
    order(bar, 1300)
    redeem(bar, TEN)
    bar.happens(Pay(CARD)) if method is CARD else bar.hold(chip, away_after_write=True)
    spend_elsewhere(world, TEN)
    if restarts:
        bar.restart()
    [screen] = bar.happens(CardCharged()) if method is CARD else bar.hold(chip)
    assert notices([screen]) == [voucher.REMOVED] and "EUR 10.00 still to pay" in format_line(screen, EUR)
    assert notices(bar.restart()) == [TapNotice.STILL_TO_PAY]
    assert settled(bar.happens(Pay(CASH))) and tenders(bar) == [[(method, 300), (CASH, 1000)]]
