"""Orders paid by cash, bank card or several wristbands, and their refunds."""

import pytest

from mesh.core.kinds import Role
from mesh.limits import SALE_TENDERS_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.register.voucher_number import make_voucher_number
from reader.display.lines import format_line
from reader.payments.handler import Pay
from reader.payments.table import HANDLERS
from reader.tap import events
from reader.tap.events import TapNotice
from reader.tap.machine import DECLINED_ORDER_TIMEOUT_S, ORDER_TIMEOUT_S
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, Idle, Unfinished
from tests.support.register.checkout import EUR, MAC_KEY, Chip, Counter, greens, notices, reds
from tests.support.register.orders import CARD, CASH, WRISTBAND, order, settled, tenders
from tests.support.register.tap_scenarios import balance, scenario

PAYMENTS = (Pay(CASH), Pay(CARD), Pay(WRISTBAND), Pay(PaymentMethod.VOUCHER))


@pytest.mark.proves("S3.3")
@scenario
def test_cash_payment_shows_the_change(world, bar):
    order(bar, 1300)
    [paid] = settled(bar.happens(Pay(CASH, 2000)))
    assert (paid.change_minor, paid.receipt) == (700, 1)
    assert format_line(paid, EUR) == "GREEN  a beer for EUR 13.00, in cash; change EUR 7.00"
    order(bar, 650)
    bar.happens(Pay(CASH))
    assert tenders(bar) == [[(CASH, 1300)], [(CASH, 650)]]
    assert [sale.number for sale in bar.sales] == [1, 2] and isinstance(bar.machine.phase, Idle)


@scenario
def test_without_an_order_nothing_is_paid(world, bar):
    for event in PAYMENTS:
        assert notices(bar.happens(event)) == [TapNotice.NOTHING_TO_PAY]
    for answer in (events.CardCharged(), events.CardNotCharged()):
        assert notices(bar.happens(answer)) == [TapNotice.NOTHING_TO_ANSWER]
    order(bar, 100)
    for answer in (events.CardCharged(), events.CardNotCharged()):
        assert notices(bar.happens(answer)) == [TapNotice.NOTHING_TO_ANSWER]
    assert isinstance(bar.machine.phase, Armed) and not bar.sales


@scenario
def test_wristbands_and_cash_pay_one_order_in_any_mix(world, bar):
    poor, other = world.chip(800), world.chip(2000)
    order(bar, 2000)
    [red] = reds(bar.hold(poor))
    assert red.available_minor == 800
    bar.happens(Pay(WRISTBAND, red.available_minor))
    assert notices(bar.hold(poor)) == [TapNotice.STILL_TO_PAY]
    assert notices(bar.happens(Pay(CASH, 200))) == [TapNotice.STILL_TO_PAY] and not bar.sales
    [green] = greens(bar.hold(other))
    assert (balance(bar, poor), balance(bar, other), green.intent.amount_minor) == (0, 1000, 1000)
    assert tenders(bar) == [[(WRISTBAND, 800), (CASH, 200), (WRISTBAND, 1000)]] and bar.half is None


@scenario
def test_partially_paid_order_survives_a_restart_and_blocks_new_orders(world, bar):
    chip = world.chip(2000)
    order(bar, 1300)
    bar.happens(Pay(WRISTBAND, 300))
    bar.hold(chip)
    assert notices(bar.restart()) == [TapNotice.STILL_TO_PAY]
    for event in (events.Arm(bar.basket(650, 99)), events.VoidLast(bytes(16))):
        assert notices(bar.happens(event)) == [TapNotice.FINISH_FIRST]
    assert notices(bar.mistype()) == [TapNotice.FINISH_FIRST]
    assert greens(bar.hold(world.chip(5000))) == [], "nobody else pays the rest by accident"
    bar.happens(Pay(WRISTBAND))
    for event in (events.Arm(bar.basket(650, 99)), events.VoidLast(bytes(16))):
        assert notices(bar.happens(event)) == [TapNotice.FINISH_FIRST]
    assert notices(bar.mistype()) == [TapNotice.FINISH_FIRST]
    assert notices(bar.not_served()) == notices(bar.served()) == [TapNotice.NOTHING_TO_ANSWER]
    bar.now_us += (ORDER_TIMEOUT_S + 1) * 1_000_000
    assert bar.happens(events.OrderTimedOut()) == [] and isinstance(bar.machine.phase, Idle)
    [paid] = settled(bar.happens(Pay(CASH, 1000)))
    assert paid.change_minor == 0 and tenders(bar) == [[(WRISTBAND, 300), (CASH, 1000)]]


@scenario
def test_a_second_wristband_that_is_torn_is_charged_once(world, bar):
    first, second = world.chip(2000), world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 400))
    bar.hold(first)
    assert notices(bar.hold(second, torn_after=50)) == [TapNotice.HOLD_AGAIN]
    assert notices(bar.happens(Pay(CASH))) == [TapNotice.HOLD_AGAIN]
    assert notices(bar.happens(events.Arm(bar.basket(1, 9)))) == [TapNotice.FINISH_FIRST]
    for event in (events.CardCharged(), events.CardNotCharged(), Pay(CARD), Pay(WRISTBAND), Pay(PaymentMethod.VOUCHER)):
        assert notices(bar.happens(event)) == [TapNotice.HOLD_AGAIN]
    torn = bar.machine.tap_id
    bar.cancel()
    assert isinstance(bar.machine.phase, Idle) and bar.machine.partial is not None
    bar.happens(Pay(WRISTBAND))
    assert bar.machine.tap_id != torn, "the next tap of the same order has an id of its own"
    assert greens(bar.hold(second)) and (balance(bar, first), balance(bar, second)) == (1600, 1400)
    assert tenders(bar) == [[(WRISTBAND, 400), (WRISTBAND, 600)]]


@scenario
def test_while_staff_is_asked_about_a_tap_nothing_else_is_paid(world, bar):
    chip, other = world.chip(2000), world.counter("bar B")
    bar.sale(650)
    bar.hold(chip, away_after_write=True)
    other.sale(100)
    other.hold(chip)
    assert notices(bar.hold(chip)) == [TapNotice.ASK_SERVED]
    for event in (*PAYMENTS, events.CardCharged(), events.CardNotCharged()):
        assert notices(bar.happens(event)) == [TapNotice.ASK_SERVED]


@scenario
def test_late_payment_for_an_abandoned_order_is_refunded(world, bar):
    chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 400))
    bar.hold(chip, away_after_write=True)
    order(bar, 650)
    assert TapNotice.CREDITED in notices(bar.hold(chip))
    assert balance(bar, chip) in {2000, 1350} and all(len(item) == 1 for item in tenders(bar))


@scenario
def test_cancelled_order_refunds_each_wristband(world, bar):
    first, second = world.chip(2000), world.chip(2000)
    order(bar, 1000)
    for chip, amount in ((first, 300), (second, 200)):
        bar.happens(Pay(WRISTBAND, amount))
        bar.hold(chip)
    bar.restart()
    assert notices(bar.happens(Pay(CASH, 100))) == [TapNotice.STILL_TO_PAY]
    bar.restart()
    assert notices(bar.cancel()) == [TapNotice.VOID_ARMED]
    assert notices(bar.hold(first)) == [TapNotice.NOT_THE_ONE_THAT_PAID]
    assert greens(bar.hold(second))
    assert notices(bar.restart()) == [TapNotice.VOID_ARMED]
    green, screen = bar.hold(first)
    assert greens([green]) and (balance(bar, first), balance(bar, second)) == (2000, 2000)
    assert "Refund EUR 1.00 in cash" in format_line(screen, EUR) and bar.machine.phase == Idle()
    bar.served()
    assert not bar.sales and bar.half is None and bar.machine.last_sale is None


def cancel_split_order(bar, chip):
    order(bar, 1000)
    bar.happens(Pay(CASH, 100))
    bar.happens(Pay(WRISTBAND, 300))
    bar.hold(chip)
    return bar.cancel()


@scenario
def test_cancellation_waits_for_its_wristband_whatever_intervenes(world, bar):
    chip = world.chip(2000)
    [prompt] = cancel_split_order(bar, chip)
    assert "Lift and tap the wristband that paid. If it is gone, cancel again." in format_line(prompt, EUR)
    for screens in (bar.restart(), bar.happens(Pay(CASH)), bar.happens(events.Arm(bar.basket(650, 99)))):
        assert notices(screens) == [TapNotice.VOID_ARMED]
    bar.hold(chip, torn_after=50)
    bar.cancel()
    bar.now_us += (ORDER_TIMEOUT_S + 1) * 1_000_000
    bar.happens(events.OrderTimedOut())
    assert "Refund EUR 1.00 in cash" in format_line(bar.hold(chip)[-1], EUR)
    bar.served()
    assert balance(bar, chip) == 2000 and bar.half is None and not bar.sales


@scenario
def test_cash_of_a_cancelled_order_is_asked_for_after_a_power_cut_at_the_last_refund(world, bar):
    chip = world.chip(2000)
    cancel_split_order(bar, chip)
    bar.hold(chip, killed_before=events.Show)
    assert "Refund EUR 1.00 in cash" in format_line(bar.restart()[-1], EUR)
    bar.served()
    assert balance(bar, chip) == 2000 and bar.half is None


@scenario
def test_absent_wristband_is_still_refunded_in_the_ledger_after_a_restart(world, bar):
    chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 300))
    bar.hold(chip)
    bar.happens(Pay(CASH, 100))
    bar.cancel()
    bar.restart()
    [screen] = bar.cancel()
    assert notices([screen]) == [TapNotice.PART_CREDITED] and "Refund EUR 1.00 in cash" in format_line(screen, EUR)
    bar.served()
    assert balance(bar, chip) == 2000 and bar.half is None


@scenario
def test_resumed_order_is_no_longer_cancelled_after_a_restart(world, bar):
    cancel_split_order(bar, world.chip(2000))
    bar.happens(Pay(WRISTBAND))
    assert notices(bar.restart()) == [TapNotice.STILL_TO_PAY] and settled(bar.happens(Pay(CASH)))


@scenario
def test_ledger_refunds_an_absent_wristband(world, bar):
    chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 300))
    bar.hold(chip)
    assert balance(bar, chip) == 1700
    bar.cancel()
    [screen] = bar.cancel()
    assert notices([screen]) == [TapNotice.PART_CREDITED] and "syncs the balance" in format_line(screen, EUR)
    assert balance(bar, chip) == 2000 and isinstance(bar.machine.phase, Idle)
    bar.sale(100)
    assert greens(bar.hold(chip)), "the wristband remains usable"


@scenario
def test_declined_order_awaits_an_explicit_payment_method_until_it_times_out(world, bar):
    poor, rich = world.chip(100), world.chip(5000)
    order(bar, 650)
    bar.hold(poor)
    assert not greens(bar.hold(rich)), "the next guest only looks at his balance"
    bar.happens(Pay(WRISTBAND))
    assert greens(bar.hold(rich))
    for action in (Counter.cancel, Counter.mistype, Counter.void_last):
        order(bar, 650)
        bar.hold(poor)
        action(bar)
        if action is not Counter.void_last:
            assert notices(bar.happens(Pay(CASH))) == [TapNotice.NOTHING_TO_PAY]
        bar.cancel()
    order(bar, 650)
    bar.hold(poor)
    bar.now_us += (DECLINED_ORDER_TIMEOUT_S + 1) * 1_000_000
    assert bar.happens(events.OrderTimedOut()) == []
    assert notices(bar.happens(Pay(CASH))) == [TapNotice.NOTHING_TO_PAY] and len(bar.sales) == 1


@pytest.mark.proves("S3.2")
@scenario
def test_a_card_is_charged_once_whatever_its_terminal_says(world, bar):
    order(bar, 650)
    assert notices(bar.happens(Pay(CARD))) == [TapNotice.AT_TERMINAL]
    request = bar.at_terminal[-1][1]
    for event in (events.Arm(bar.basket(1, 9)), events.VoidLast(bytes(16)), *PAYMENTS):
        assert notices(bar.happens(event)) == [TapNotice.AT_TERMINAL]
    for output in (bar.mistype(), bar.served(), bar.not_served(), bar.hold(world.chip(2000))):
        assert notices(output) == [TapNotice.AT_TERMINAL]
    assert settled(bar.terminal_said(events.CardCharged(b"***1234 77"), request))
    assert bar.terminal_said(events.CardCharged(), request) == [], "a duplicate result is ignored"
    assert bar.at_terminal == [(650, request)] and tenders(bar) == [[(CARD, 650)]]
    assert bar.sales[0].tenders[0].reference == b"***1234 77"
    order(bar, 1000)
    bar.happens(Pay(CASH, 400))
    for _ in range(2):
        bar.happens(Pay(CARD))
        output = bar.happens(events.CardCharged())
        bar.void_last()
    assert notices(output) == [TapNotice.STILL_TO_PAY], "the cash goes back too"


@scenario
def test_a_declined_card_leaves_the_order_to_be_paid_in_another_way(world, bar):
    order(bar, 650)
    bar.happens(Pay(CARD))
    [output] = bar.happens(events.CardNotCharged("it was refused"))
    assert "not charged EUR 6.50: it was refused" in format_line(output, EUR) and bar.half is None
    assert settled(bar.happens(Pay(CASH))) and tenders(bar) == [[(CASH, 650)]]


@scenario
def test_staff_confirm_the_result_of_a_silent_terminal(world, bar):
    order(bar, 1000)
    bar.happens(Pay(CASH, 400))
    bar.happens(Pay(CARD))
    assert notices(bar.happens(events.CardResultUnknown())) == [TapNotice.ASK_TERMINAL]
    assert notices(bar.restart()) == [TapNotice.ASK_TERMINAL], "the power went meanwhile"
    for event in (events.Arm(bar.basket(1, 9)), events.VoidLast(bytes(16)), *PAYMENTS):
        assert notices(bar.happens(event)) == [TapNotice.ASK_TERMINAL]
    for output in (bar.mistype(), bar.served(), bar.not_served(), bar.cancel(), bar.hold(world.chip(2000))):
        assert notices(output) == [TapNotice.ASK_TERMINAL]
    assert len(bar.at_terminal) == 1, "it is not asked again"
    bar.happens(events.CardNotCharged())
    bar.happens(Pay(CARD))
    bar.cancel()
    assert isinstance(bar.machine.phase, ConfirmingCharge)
    assert settled(bar.happens(events.CardCharged())) and tenders(bar) == [[(CASH, 400), (CARD, 600)]]


@scenario
def test_late_terminal_approval_is_reported_after_another_order(world, bar):
    order(bar, 650)
    bar.happens(Pay(CARD))
    request = bar.at_terminal[-1][1]
    assert isinstance(bar.machine.phase, AwaitingTerminal)
    bar.terminal_said(events.CardResultUnknown(), request)
    assert bar.terminal_said(events.CardResultUnknown(), request) == []
    bar.happens(events.CardNotCharged())
    bar.happens(Pay(CASH))
    order(bar, 100)
    bar.happens(Pay(CASH))
    assert notices(bar.terminal_said(events.CardCharged(), request)) == [TapNotice.CHARGED_AFTER_ALL]


@scenario
def test_refund_returns_to_the_original_payments(world, bar):
    chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 300))
    bar.hold(chip)
    bar.happens(Pay(CASH, 200))
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged(b"77"))
    assert notices(bar.void_last()) == notices(bar.void_last()) == [HANDLERS[CARD].refund_notice], "idempotent"
    assert notices(bar.happens(Pay(CASH))) == notices(bar.happens(Pay(WRISTBAND))) == [HANDLERS[CARD].refund_notice]
    assert notices(bar.hold(chip)) == [HANDLERS[CARD].refund_notice]
    bar.happens(Pay(CARD))
    assert bar.at_terminal[-1][0] == -500
    bar.happens(events.CardResultUnknown())
    assert notices(bar.happens(events.CardCharged(b"78"))) == [TapNotice.STILL_TO_PAY]
    assert notices(bar.happens(Pay(CARD))) == [HANDLERS[CASH].refund_notice]
    assert notices(bar.happens(Pay(CASH))) == [TapNotice.STILL_TO_PAY]
    assert notices(bar.happens(Pay(CASH))) == [HANDLERS[WRISTBAND].refund_notice]
    assert greens(bar.hold(chip)) and balance(bar, chip) == 2000
    assert tenders(bar)[1] == [(CARD, -500), (CASH, -200), (WRISTBAND, -300)]
    assert bar.sales[1].about == bar.sales[0].nonce
    assert notices(bar.void_last()) == [TapNotice.NOTHING_TO_VOID]


@scenario
def test_started_refund_must_be_completed(world, bar):
    chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(CASH, 200))
    bar.happens(Pay(WRISTBAND))
    bar.hold(chip)
    bar.void_last()
    assert notices(bar.hold(chip)) == [TapNotice.STILL_TO_PAY]
    assert notices(bar.cancel()) == [TapNotice.FINISH_FIRST]
    bar.happens(Pay(CASH))
    assert tenders(bar)[1] == [(WRISTBAND, -800), (CASH, -200)] and balance(bar, chip) == 2000


@scenario
def test_cups_that_come_back_are_paid_in_cash_or_by_a_till_onto_a_wristband(world, bar):
    chip = world.chip(1000)
    order(bar, 300, -500)
    assert greens(bar.hold(chip)) and balance(bar, chip) == 1200
    order(bar, -400)
    [given] = settled(bar.happens(Pay(CASH)))
    assert format_line(given, EUR) == "GREEN  a beer: EUR 4.00 refunded in cash"
    assert tenders(bar) == [[(WRISTBAND, -200)], [(CASH, -400)]]


@scenario
def test_zero_total_order_completes_immediately(world, bar):
    for _ in range(2):
        assert settled(order(bar, 200, -200)) and isinstance(bar.machine.phase, Idle)
    order(bar, 100)
    assert settled(order(bar, 200, -200))
    bar.sale(100)
    bar.hold(world.chip(1000), torn_after=10)
    assert settled(order(bar, 200, -200))
    assert tenders(bar) == [[]] * 4


@scenario
def test_crash_neither_loses_nor_repeats_a_partial_payment(world, bar):
    chip: Chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 300))
    bar.hold(chip, killed_before=events.CommitEntry)
    assert notices(bar.restart()) == [TapNotice.UNFINISHED_AT_START] and isinstance(bar.machine.phase, Unfinished)
    assert notices(bar.hold(chip)) == [TapNotice.STILL_TO_PAY]
    bar.happens(Pay(WRISTBAND))
    bar.hold(chip, killed_before=events.CommitEntry)
    assert notices(bar.restart()) == [TapNotice.STILL_TO_PAY, TapNotice.UNFINISHED_AT_START]
    assert greens(bar.hold(chip)) and balance(bar, chip) == 1000
    assert tenders(bar) == [[(WRISTBAND, 300), (WRISTBAND, 700)]] and bar.half is None


@pytest.mark.proves("S3.18")
@scenario
def test_cash_that_was_taken_before_the_power_went_is_not_taken_again(world, bar):
    order(bar, 650)
    bar.happens(Pay(CASH, 1000), killed_before=events.RecordSale)
    assert bar.restart() == [] and not bar.sales, "nothing was sold: it is rung up again"
    order(bar, 650)
    bar.happens(Pay(CASH, 1000), killed_before=events.Show)
    [screen] = bar.restart()
    assert "EUR 6.50 was PAID before the restart, EUR 6.50 in cash" in format_line(screen, EUR)
    for event in (events.Arm(bar.basket(650, 99)), events.VoidLast(bytes(16)), *PAYMENTS):
        assert notices(bar.happens(event)) == [TapNotice.SOLD_BEFORE_RESTART]
    for output in (bar.mistype(), bar.cancel(), bar.not_served()):
        assert notices(output) == [TapNotice.SOLD_BEFORE_RESTART]
    assert notices(bar.served()) == [TapNotice.PAID_SEEN] and bar.half is None
    order(bar, 100)
    assert settled(bar.happens(Pay(CASH))) and tenders(bar) == [[(CASH, 650)], [(CASH, 100)]]


def test_bar_returns_a_deposit_to_a_wristband_without_the_till_role(world):
    bar, chip = world.counter("bar", Role.READER), world.chip(1000)
    order(bar, -400)
    assert not reds(bar.hold(chip)) and balance(bar, chip) == 1400


@scenario
def test_payments_per_order_are_bounded(world, bar):
    order(bar, 1000)
    for _ in range(SALE_TENDERS_MAX - 1):
        assert notices(bar.happens(Pay(CASH, 10))) == [TapNotice.STILL_TO_PAY]
    for event in (
        Pay(CASH, 10),
        Pay(WRISTBAND, 10),
        Pay(PaymentMethod.VOUCHER, reference=make_voucher_number(MAC_KEY, 10, 1)),
    ):
        [output] = bar.happens(event)
        assert notices([output]) == [TapNotice.TOO_MANY_PARTS] and "EUR 8.50" in format_line(output, EUR)
    assert settled(bar.happens(Pay(CASH))) and len(bar.sales[0].tenders) == SALE_TENDERS_MAX
