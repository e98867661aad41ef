"""Top-ups by bank card: once the card is charged, the money reaches a wristband or staff are told to refund it."""

import pytest

from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.supplement import Supplement
from reader.display.lines import fields
from reader.display.panel_parts import Choice
from reader.display.panels import steady_panel
from reader.payments import top_ups
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.commands import NewOrder
from reader.tap.events import TapNotice
from reader.tap.machine import ORDER_TIMEOUT_S
from tests.support.register.checkout import EUR, Counter, greens, notices, reds
from tests.support.register.orders import CARD, CASH, WRISTBAND, order, settled, told
from tests.support.register.tap_scenarios import balance, scenario
from tests.support.wording import Effect

REFUND_THE_CARD = "The card was charged: refund it on the card terminal."


def charge_card(bar: Counter, operation: Operation = Operation.TOP_UP) -> list[events.Screen]:
    bar.ring(operation, 2000)
    bar.happens(Pay(CARD))
    return bar.happens(events.CardCharged(b"77"))


def assert_paid_by_card_once(bar: Counter) -> None:
    assert [amount for amount, _request in bar.at_terminal] == [2000]
    assert [supplement.method for supplement in bar.supplements] == [CARD]
    assert bar.transactions[-1] == [Kind.SUPPLEMENT, Kind.TAP] and bar.half is None and not bar.stored


@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.ISSUE])
def test_tap_follows_a_supplement_and_has_no_receipt(world, bar, operation):
    chip = world.chip(0)
    world.round_cash_to(5)
    bar.happens(events.Arm(NewOrder(operation, 2002, cashier=7).to_basket(b"n" * 16, 0)))
    assert steady_panel(bar.machine, EUR, Abilities()).choices == ("card", Choice.CANCEL)
    bar.happens(Pay(CARD))
    assert notices(bar.hold(chip)) == [TapNotice.AT_TERMINAL]
    assert notices(bar.happens(events.CardCharged(b"77"))) == [TapNotice.TOP_UP_PAID]
    [green] = greens(bar.hold(chip))
    assert fields(green)[1]["method"] == "card" and "paid by card" in told([green])
    assert bar.supplements == [Supplement(7, CARD, b"77")] and bar.transactions == [[Kind.SUPPLEMENT, Kind.TAP]]
    assert balance(bar, chip) == 2002 and notices(bar.void_last()) == [TapNotice.NOTHING_TO_VOID]
    order(bar, 100)
    assert settled(bar.happens(Pay(CASH)))[0].receipt == 1


@scenario
def test_paid_top_up_survives_commands_timeouts_declines_and_restarts(world, bar):
    used, new = world.chip(100), world.chip(0)
    charge_card(bar, Operation.ISSUE)
    for event in (events.Arm(bar.basket(1, 9)), events.VoidLast(bytes(16)), Pay(CARD), Pay(CASH), Pay(WRISTBAND, 1)):
        assert notices(bar.happens(event)) == [TapNotice.TOP_UP_PAID]
    assert notices(bar.mistype()) == [TapNotice.TOP_UP_PAID]
    bar.now_us += (ORDER_TIMEOUT_S + 1) * 1_000_000
    assert notices(bar.hold(new)) == [TapNotice.TOP_UP_WAITS] and balance(bar, new) == 0
    bar.happens(Pay(WRISTBAND))
    [red] = reds(bar.hold(used))
    assert "The card was charged" in told([red]) and Effect.NOTHING_CHARGED not in told([red])
    assert notices(bar.restart()) == [TapNotice.TOP_UP_WAITS]
    assert steady_panel(bar.machine, EUR, Abilities()).choices == ("wristband", Choice.CANCEL)
    bar.happens(Pay(WRISTBAND))
    assert greens(bar.hold(new)) and balance(bar, new) == 2000
    assert_paid_by_card_once(bar)


@pytest.mark.parametrize(
    "effect",
    [events.StoreIntent, events.WriteSlot, events.ReadBack, events.CommitEntry, events.Show, events.DropIntent],
)
def test_power_cut_during_the_tap_credits_the_wristband_once(world, bar, effect):
    chip = world.chip(100)
    charge_card(bar)
    bar.hold(chip, killed_before=effect)
    assert bar.restart()
    bar.happens(Pay(WRISTBAND))
    assert greens(bar.hold(chip)) and balance(bar, chip) == 2100
    assert_paid_by_card_once(bar)


@scenario
def test_cancelling_asks_for_a_card_refund_even_across_a_restart(world, bar):
    charge_card(bar)
    bar.happens(events.Cancel(), killed_before=events.Show)
    assert REFUND_THE_CARD in told(bar.restart())
    assert notices(bar.happens(Pay(WRISTBAND))) == [TapNotice.NOTHING_TO_PAY]
    bar.served()
    assert bar.restart() == [] and not bar.transactions


@scenario
def test_cancelled_torn_top_up_that_reached_the_wristband_is_committed_later(world, bar):
    chip = world.chip(100)
    charge_card(bar)
    bar.hold(chip, away_after_write=True)
    assert notices(bar.cancel()) == [TapNotice.NOT_WITHOUT_WRISTBAND]
    assert notices(bar.cancel()) == [TapNotice.NOTHING_TO_CANCEL], "the card must not be refunded yet"
    bar.served()
    order(bar, 100)
    assert settled(bar.happens(Pay(CASH)))
    assert greens(bar.hold(chip)) and balance(bar, chip) == 2100
    assert_paid_by_card_once(bar)


@scenario
def test_cancelled_torn_top_up_that_missed_the_wristband_is_refunded(world, bar):
    chip = world.chip(100)
    charge_card(bar)
    bar.hold(chip, torn_after=10)
    bar.cancel(), bar.served()
    order(bar, 300)
    bar.happens(Pay(CASH, 100))
    assert notices(bar.hold(chip)) == [TapNotice.FINISH_FIRST]
    bar.happens(Pay(CASH))
    assert REFUND_THE_CARD in told(bar.hold(chip))
    assert notices(bar.happens(Pay(WRISTBAND))) == [TapNotice.NOTHING_TO_PAY]
    bar.served()
    assert bar.restart() == [] and balance(bar, chip) == 100 and not bar.supplements


@scenario
def test_top_up_whose_card_was_declined_can_be_paid_in_cash(world, bar):
    chip = world.chip(100)
    bar.ring(Operation.TOP_UP, 2000)
    bar.happens(Pay(CARD))
    assert notices(bar.restart()) == notices(bar.hold(chip)) == [TapNotice.ASK_TERMINAL]
    bar.happens(events.CardNotCharged())
    assert not greens(bar.hold(chip)) and bar.half is None
    assert steady_panel(bar.machine, EUR, Abilities()).choices[:3] == ("card", "wristband", Choice.CANCEL)
    assert notices(bar.happens(Pay(CASH))) == [TapNotice.ARMED]
    assert greens(bar.hold(chip)) and bar.transactions == [[Kind.TAP]]


@scenario
def test_tap_confirms_only_a_recent_top_up_on_a_manual_terminal(world, bar):
    chip = world.chip(100)
    for is_top_up, is_manual, waits_s in ((False, True, 0), (True, False, 0), (True, True, ORDER_TIMEOUT_S + 1)):
        bar.ring(Operation.TOP_UP, 2000) if is_top_up else order(bar, 50)
        bar.happens(Pay(CARD))
        bar.happens(events.CardResultUnknown(is_manual))
        bar.now_us += waits_s * 1_000_000
        assert notices(bar.hold(chip)) == [TapNotice.ASK_TERMINAL]
        bar.happens(events.CardNotCharged())
    bar.at_terminal.clear()
    bar.happens(Pay(CARD))
    assert top_ups.TAP_CONFIRMS in told(bar.happens(events.CardResultUnknown(is_manual=True)))
    assert greens(bar.hold(chip)) and balance(bar, chip) == 2100
    assert_paid_by_card_once(bar)


def test_card_is_not_charged_for_a_top_up_that_cannot_succeed(world, bar):
    reader, above_cap = world.counter("bar B", Role.READER), world.terms.caps.top_up_minor + 1
    for counter, operation, amount, notice in (
        (reader, Operation.TOP_UP, 2000, top_ups.NOT_POSSIBLE),
        (bar, Operation.TOP_UP, above_cap, top_ups.NOT_POSSIBLE),
        (bar, Operation.ISSUE, 0, TapNotice.NOTHING_TO_PAY),
        (bar, Operation.REFUND, 2000, TapNotice.NOTHING_TO_PAY),
    ):
        counter.ring(operation, amount)
        assert notices(counter.happens(Pay(CARD))) == [notice] and not counter.at_terminal
