"""A torn reissue counts as paid, whether or not it reached the new wristband."""

from mesh.core.kinds import Operation
from mesh.payments.entries.ticket import CreditPart
from mesh.payments.views.wristbands.number import wristband_number
from reader.card import read_card
from reader.display.lines import format_line
from reader.display.panel_parts import Choice
from reader.display.panels import steady_panel
from reader.orders.intent import Basket
from reader.payments.abilities import Abilities
from reader.tap.events import Arm, TapNotice
from reader.tap.phases import Idle
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.offline_limits import SettlementStatus
from tests.support.register.checkout import EUR, greens, notices, reds
from tests.support.register.tap_scenarios import balance, declined, scenario


def reissue(world, bar, chip, amount_minor):
    record = read_card((chip.slots[0], chip.slots[1]), world.keys_by_id).record
    bar.ring(Operation.REISSUE, amount_minor, record.encode())


@scenario
def test_cancelled_reissue_has_moved_the_balance(world, bar):
    lost, first, second = world.chip(2000), world.chip(0), world.chip(0)
    reissue(world, bar, lost, 2000)
    bar.hold(first, away_after_write=True)
    [notice] = bar.cancel()
    assert f"reissue {wristband_number(first.card)}" in format_line(notice, EUR)
    assert (balance(bar, lost), balance(bar, first)) == (0, 2000)
    other = world.counter("bar B")
    other.sale(500)
    assert greens(other.hold(first))
    reissue(world, bar, first, 1500)
    assert greens(bar.hold(second))[0].balance_minor == 1500
    assert reds(bar.hold(first))[0].refusal.reason is declined(other, first, 100) is DeclineReason.REPLACED
    assert world.conflicts() == 0


@scenario
def test_wristband_that_missed_a_cancelled_reissue_gets_it_once_on_its_return(world, bar):
    lost, new = world.chip(2000), world.chip(300)
    bar.backing = SettlementStatus(inherits_from=lambda old: old == lost.card)
    reissue(world, bar, lost, 2000)
    bar.hold(new, torn_after=10)
    assert notices(bar.cancel()) == [TapNotice.COUNTS_AS_PAID]
    bar.restart()
    assert notices(bar.hold(new, torn_after=10)) == [TapNotice.COUNTS_AS_PAID]
    unwritten = list(new.slots)
    for trouble in ("away_after_write", "misread"):
        assert notices(bar.hold(new, **{trouble: True})) == [TapNotice.COUNTS_AS_PAID]
        new.slots[:] = unwritten
    assert greens(bar.hold(new))[0].balance_minor == balance(bar, new) == 2300
    assert len(bar.taps) == 1 and not bar.stored and isinstance(bar.machine.phase, Idle)
    bar.sale(2300)
    assert greens(bar.hold(new))


@scenario
def test_replacement_that_missed_its_reissue_is_not_called_a_copy(world, bar):
    lost, new = world.chip(2000), world.chip(0)
    reissue(world, bar, lost, 2000)
    bar.hold(new, torn_after=0)
    bar.cancel()
    bar.ring(Operation.TOP_UP, 500)
    (red,) = reds(bar.hold(new))
    assert red.refusal.explanation.startswith("Return any cash taken. Tap this wristband without an order first")
    assert greens(bar.hold(new))[0].balance_minor == 2000
    bar.ring(Operation.TOP_UP, 500)
    assert greens(bar.hold(new))[0].balance_minor == 2500


@scenario
def test_confirmed_write_is_committed_without_a_read_back_and_only_once(world, bar):
    lost, new = world.chip(2000), world.chip(0)
    reissue(world, bar, lost, 2000)
    bar.hold(new, torn_after=10)
    bar.cancel()
    assert greens(bar.hold(new, confirms=True, misread=True))[0].already_paid
    bar.sale(500)
    assert greens(bar.hold(new, confirms=True, misread=True))[0].balance_minor == balance(bar, new) == 1500
    assert len(bar.taps) == 2 and not bar.stored


@scenario
def test_no_order_starts_before_a_torn_reissue_is_settled(world, bar):
    lost, first, second = world.chip(2000), world.chip(0), world.chip(0)
    reissue(world, bar, lost, 2000)
    bar.hold(first, away_after_write=True)
    bar.restart()
    reissue(world, bar, lost, 2000)
    assert notices(bar.screens[-1:]) == [TapNotice.HOLD_AGAIN]
    assert notices(bar.hold(second)) == [TapNotice.ANOTHER_WRISTBAND] and balance(bar, second) == 0


@scenario
def test_reissue_that_an_older_version_left_open_is_not_repeated(world, bar):
    lost, first, guest = world.chip(2000), world.chip(0), world.chip(2000)
    reissue(world, bar, lost, 2000)
    bar.hold(first, away_after_write=True)
    left_open = dict(bar.stored)
    for is_armed in (False, True):
        bar.stored.clear()
        bar.restart()
        bar.sale(100)
        bar.hold(guest, torn_after=10)
        torn_sale = dict(bar.stored)
        bar.stored.clear()
        bar.stored.update({**left_open, **torn_sale})
        bar.restart()
        bar.cancel()
        if is_armed:
            bar.sale(100)
        reissue(world, bar, lost, 2000)
        assert notices(bar.screens[-1:]) == [TapNotice.HOLD_AGAIN]
    assert notices(bar.cancel()) == [TapNotice.COUNTS_AS_PAID] and balance(bar, first) == 2000


@scenario
def test_torn_void_and_top_up_reach_the_account_of_a_replaced_wristband(world, bar):
    till = world.counter("till")
    for operation, notice, owed_minor in (
        (Operation.VOID, TapNotice.COUNTS_AS_PAID, 500),
        (Operation.TOP_UP, TapNotice.ASK_SERVED, 700),
    ):
        chip = world.chip(2000)
        bar.sale(500)
        bar.hold(chip)
        known = chip.clone()
        bar.void_last() if operation is Operation.VOID else bar.ring(operation, 700)
        bar.hold(chip, away_after_write=True)
        bar.cancel()
        assert not bar.tick()
        reissue(world, till, known, 1500)
        replacement = world.chip(0)
        till.hold(replacement)
        assert notices(bar.tick()) == [notice]
        bar.served()
        assert (balance(bar, chip), balance(bar, replacement)) == (0, 1500 + owed_minor)
        assert not bar.stored and not bar.tick()


@scenario
def test_completed_top_up_is_forgotten_if_its_wristband_was_written_and_then_replaced(world, bar):
    till, chip = world.counter("till"), world.chip(2000)
    cancel_top_up(bar, chip, torn_after=10)
    bar.served()
    (torn,) = bar.machine.torn_intents
    bar.interrupted.credited[torn.tap_id] = None
    till.sale(500)
    till.hold(chip)
    reissue(world, till, chip, 1500)
    till.hold(world.chip(0))
    assert not bar.tick() and not bar.stored and not world.conflicts()
    assert not bar.view.is_tap_aborted(torn.tap_id) and not bar.view.has_tap(chip.card, torn.tap_id)


@scenario
def test_torn_ticket_load_reaches_a_replaced_wristband_unless_another_tap_took_its_place(world, bar):
    till = world.counter("till")
    for spent_minor, notice in ((0, TapNotice.COUNTS_AS_PAID), (500, TapNotice.EARLIER_ORDER_NOT_CHARGED)):
        chip, tap_id = world.chip(2000), spent_minor.to_bytes(16, "little")
        bar.happens(Arm(Basket(Operation.TOP_UP, 700, tap_id, credit=CreditPart(tap_id, 0))))
        bar.hold(chip.clone(), away_after_write=True)
        bar.cancel()
        if spent_minor:
            till.sale(spent_minor)
            till.hold(chip)
        reissue(world, till, chip, 2000 - spent_minor)
        replacement = world.chip(0)
        till.hold(replacement)
        assert notices(bar.tick()) == [notice]
        loaded_minor = 0 if spent_minor else 700
        assert (balance(bar, chip), balance(bar, replacement)) == (0, 2000 - spent_minor + loaded_minor)


def cancel_top_up(bar, chip, **trouble):
    bar.ring(Operation.TOP_UP, 5000)
    bar.hold(chip, **trouble)
    assert "did you keep the money? Type 'kept' or 'not-kept'." in format_line(bar.cancel()[0], EUR)


@scenario
def test_kept_cash_is_remembered_until_the_wristband_returns(world, bar):
    written, unwritten, other = world.chip(100), world.chip(100), world.counter("bar B")
    for chip, trouble in ((written, {"away_after_write": True}), (unwritten, {"torn_after": 10})):
        cancel_top_up(bar, chip, **trouble)
        assert notices(bar.served()) == [TapNotice.MONEY_KEPT] and not bar.restart()
        other.sale(50)
        assert greens(other.hold(chip))
    assert greens(bar.hold(written)) and balance(bar, written) == 5050 and not bar.tick()
    bar.ring(Operation.PAYOUT, 0)
    assert "Top up EUR 50.00 again without payment" in reds(bar.hold(unwritten))[0].refusal.staff
    assert balance(bar, unwritten) == 50 and not bar.stored and not world.conflicts()


@scenario
def test_no_order_starts_before_the_question_about_the_money_is_answered(world, bar):
    first, second, other = world.chip(100), world.chip(100), world.counter("bar B")
    cancel_top_up(bar, first, away_after_write=True)
    for interlude in (bar.cancel, lambda: bar.hold(second), bar.restart):
        interlude()
        (refusal,) = bar.happens(Arm(Basket(Operation.SALE, 50, bytes(16))))
        assert "first say whether you kept" in format_line(refusal, EUR) and not greens(bar.hold(second))
        assert steady_panel(bar.machine, EUR, Abilities()).choices == (Choice.SERVED, Choice.NOT_SERVED)
    assert bar.void_last() == [refusal]
    assert notices(bar.served()) == [TapNotice.MONEY_KEPT]
    bar.sale(50)
    assert greens(bar.hold(second)) and notices(bar.not_served()) == [TapNotice.NOTHING_TO_ANSWER]
    cancel_top_up(bar, second, away_after_write=True)
    bar.mistype()
    assert notices(bar.not_served()) == [TapNotice.MONEY_RETURNED]
    other.sale(50)
    other.hold(first)
    assert notices(bar.tick()) == [TapNotice.CREDIT_POSTED] and not bar.stored


def test_older_copy_does_not_disprove_a_top_up_that_was_spent(world, bar):
    other, chip = world.counter("bar B"), world.chip(100)
    older = chip.clone()
    bar.ring(Operation.TOP_UP, 5000)
    bar.hold(chip, away_after_write=True)
    bar.cancel()
    other.sale(3000)
    assert greens(other.hold(chip))
    assert notices(bar.hold(older)) == [TapNotice.ASK_SERVED]
    bar.served()
    assert balance(bar, chip) == 2100 and not bar.aborts
