"""Split payments across restarts, torn taps and late card terminal results."""

from mesh.core.kinds import Operation
from reader.display.lines import format_line
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.events import TapNotice
from reader.tap.phases import AwaitingTerminal, ConfirmingCharge
from tests.support.register.checkout import EUR, greens, notices
from tests.support.register.orders import CARD, CASH, WRISTBAND, order, settled, tenders
from tests.support.register.tap_scenarios import balance, scenario


@scenario
def test_unknown_card_result_takes_priority_over_an_open_tap(world, bar):
    chip = world.chip(2000)
    bar.sale(300)
    bar.hold(chip, away_after_write=True)
    order(bar, 1000)
    bar.happens(Pay(CARD))
    assert notices(bar.restart()) == [TapNotice.ASK_TERMINAL]
    assert isinstance(bar.machine.phase, ConfirmingCharge)
    assert notices(bar.happens(Pay(CASH))) == [TapNotice.ASK_TERMINAL], "nobody pays what the card may have paid"
    assert settled(bar.happens(events.CardCharged())) and tenders(bar) == [[(CARD, 1000)]]
    assert greens(bar.hold(chip)), "the wristband settles the tap before"


@scenario
def test_cancel_keeps_completed_card_and_cash_refunds(world, bar):
    order(bar, 1000)
    bar.happens(Pay(CASH, 400))
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged())
    bar.void_last()
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged())
    assert notices(bar.cancel()) == [TapNotice.FINISH_FIRST], "or the card would get its money a second time"
    assert settled(bar.happens(Pay(CASH)))
    assert tenders(bar) == [[(CASH, 400), (CARD, 600)], [(CARD, -600), (CASH, -400)]]
    order(bar, -400)
    bar.happens(Pay(WRISTBAND, 100))
    [green] = greens(bar.hold(world.chip(100)))
    assert green.intent.amount_minor == 400, "a credit to a wristband cannot be split"


@scenario
def test_late_terminal_approval_after_a_cash_payment_is_reported(world, bar):
    order(bar, 650)
    bar.happens(Pay(CARD))
    request = bar.at_terminal[-1][1]
    bar.happens(events.CardResultUnknown())
    bar.happens(events.CardNotCharged())
    bar.happens(Pay(CASH))
    assert notices(bar.terminal_said(events.CardCharged(), request)) == [TapNotice.CHARGED_AFTER_ALL]


@scenario
def test_late_result_is_reported_only_if_it_casts_doubt_on_the_entered_outcome(world, bar):
    charged, not_charged = events.CardCharged(), events.CardNotCharged()
    unclear, timeout = events.CardResultUnknown(has_responded=True), events.CardResultUnknown()
    for entered, late, expected in [
        (charged, not_charged, [TapNotice.CHECK_LAST_CARD]),
        (not_charged, unclear, [TapNotice.CHECK_LAST_CARD]),
        (charged, charged, []),
        (charged, unclear, []),
        (charged, timeout, []),
        (not_charged, not_charged, []),
        (not_charged, timeout, []),
    ]:
        order(bar, 650)
        bar.happens(Pay(CARD))
        bar.cancel()
        bar.happens(entered)
        sales = len(bar.sales)
        assert notices(bar.terminal_said(late, bar.at_terminal[-1][1])) == expected
        assert len(bar.sales) == sales


@scenario
def test_late_answer_is_not_taken_for_that_of_the_next_request(world, bar):
    order(bar, 650)
    bar.happens(Pay(CARD))
    first = bar.at_terminal[-1][1]
    bar.cancel()
    bar.happens(events.CardNotCharged())
    bar.happens(Pay(CARD))
    second = bar.at_terminal[-1][1]
    assert notices(bar.terminal_said(events.CardCharged(b"1"), first)) == [TapNotice.CHARGED_AFTER_ALL]
    assert isinstance(bar.machine.phase, AwaitingTerminal) and not bar.sales
    assert settled(bar.terminal_said(events.CardCharged(b"2"), second))
    assert bar.terminal_said(events.CardCharged(b"2"), second) == []


@scenario
def test_torn_payment_of_an_abandoned_order_does_not_displace_the_current_one(world, bar):
    chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 400))
    bar.hold(chip, away_after_write=True)
    order(bar, 650)
    bar.happens(Pay(CASH, 200))
    bar.restart()
    assert TapNotice.CREDITED in notices(bar.hold(chip)) and balance(bar, chip) == 2000
    assert bar.half is not None and bar.half.order.total_minor == 650
    assert settled(bar.happens(Pay(CASH))) and tenders(bar) == [[(CASH, 200), (CASH, 450)]]


@scenario
def test_written_partial_refund_is_committed_before_the_rest_is_refunded(world, bar):
    chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(CASH, 200))
    bar.happens(Pay(WRISTBAND))
    bar.hold(chip)
    bar.void_last()
    bar.hold(chip, away_after_write=True)
    assert notices(bar.cancel()) == [TapNotice.NOT_WITHOUT_WRISTBAND]
    order(bar, 650)
    bar.happens(Pay(CASH, 100))
    assert notices(bar.hold(chip)) == [TapNotice.FINISH_FIRST], "a register has one half-paid order at a time"
    bar.happens(Pay(CASH))
    order(bar, 300)
    assert notices(bar.hold(chip)) == [TapNotice.STILL_TO_PAY] and balance(bar, chip) == 2000
    assert settled(bar.happens(Pay(CASH))) and tenders(bar)[-1] == [(WRISTBAND, -800), (CASH, -200)]
    bar.sale(2000)
    assert greens(bar.hold(chip)) and balance(bar, chip) == 0


@scenario
def test_aborted_tap_id_is_not_reused(world, bar):
    first, second = world.chip(2000), world.chip(2000)
    order(bar, 1000)
    for chip, amount in ((first, 300), (second, 200)):
        bar.happens(Pay(WRISTBAND, amount))
        bar.hold(chip)
    bar.cancel()
    bar.hold(second, torn_after=10)
    bar.cancel()
    assert greens(bar.hold(second)) and greens(bar.hold(first))
    assert not set(bar.taps) & set(bar.aborts)
    assert (balance(bar, first), balance(bar, second)) == (2000, 2000)


@scenario
def test_cash_refund_instruction_survives_a_crash(world, bar):
    order(bar, 1000)
    bar.happens(Pay(CASH, 400))
    assert bar.happens(events.Cancel(), killed_before=events.Show) == []
    [screen] = bar.restart()
    assert notices([screen]) == [TapNotice.CANCELLED] and "Refund EUR 4.00 in cash" in format_line(screen, EUR)
    bar.served()
    assert bar.restart() == [] and bar.half is None and not bar.sales


@scenario
def test_refund_completes_without_an_absent_wristband(world, bar):
    first, second = world.chip(2000), world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 300))
    bar.hold(first)
    bar.happens(Pay(WRISTBAND))
    bar.hold(second)
    bar.void_last()
    assert notices(bar.hold(second)) == [TapNotice.STILL_TO_PAY]
    bar.hold(first, torn_after=10)
    assert notices(bar.cancel()) == [TapNotice.NOT_WITHOUT_WRISTBAND]
    assert notices(bar.cancel()) == [TapNotice.FINISH_FIRST], "staff says once more that it is awaited"
    bar.happens(Pay(WRISTBAND))
    screens = bar.cancel()
    assert notices(screens) == [TapNotice.CREDITED] and settled(screens)
    assert tenders(bar)[1] == [(WRISTBAND, -700), (WRISTBAND, -300)]
    assert (balance(bar, first), balance(bar, second)) == (2000, 2000) and bar.half is None and not bar.stored
    bar.sale(100)
    assert greens(bar.hold(first)), "the wristband remains usable"


@scenario
def test_refund_continues_after_a_ledger_refund(world, bar):
    chip = world.chip(2000)
    order(bar, 1000)
    bar.happens(Pay(CASH, 200))
    bar.happens(Pay(WRISTBAND, 300))
    bar.hold(chip)
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged())
    bar.void_last()
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged())
    assert notices(bar.cancel()) == [TapNotice.CREDITED, TapNotice.STILL_TO_PAY] and balance(bar, chip) == 2000
    assert notices(bar.restart()) == [TapNotice.STILL_TO_PAY]
    assert settled(bar.happens(Pay(CASH)))
    assert tenders(bar)[1] == [(CARD, -500), (WRISTBAND, -300), (CASH, -200)]


@scenario
def test_aborting_one_tap_keeps_the_other_payments(world, bar):
    order(bar, 1000)
    bar.happens(Pay(CASH, 200))
    bar.happens(Pay(WRISTBAND))
    bar.hold(world.chip(2000), torn_after=50)
    screens = bar.cancel()
    assert notices(screens) == [TapNotice.CANCELLED, TapNotice.STILL_TO_PAY]
    assert not any("Refund" in format_line(screen, EUR) for screen in screens), "the order still counts it as paid"
    assert settled(bar.happens(Pay(CASH))) and tenders(bar) == [[(CASH, 200), (CASH, 800)]]


@scenario
def test_late_commit_of_a_top_up_keeps_the_cash_of_a_partially_paid_order(world, bar):
    chip = world.chip(2000)
    bar.ring(Operation.TOP_UP, 500)
    bar.hold(chip, away_after_write=True)
    bar.cancel(), bar.served()
    order(bar, 1000)
    bar.happens(Pay(CASH, 400))
    assert greens(bar.hold(chip)) and balance(bar, chip) == 2500
    bar.restart()
    assert settled(bar.happens(Pay(CASH))) and tenders(bar) == [[(CASH, 400), (CASH, 600)]]
