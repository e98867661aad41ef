"""Wristband lifecycle scenarios: issue, void, payout, reissue and balance enquiry."""

from copy import replace

import pytest

from mesh.core.entry import decode_entry
from mesh.core.kinds import Operation, Role
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import key_id
from reader.card import ValidWristband, read_card
from reader.display import balance_text
from reader.display.panels import transient_panel
from reader.payments.abilities import Abilities
from reader.tap.events import Balance, DropIntent, TapNotice
from reader.tap.phases import Armed, Idle
from reader.wristbands.authorisation import DeclineReason
from tests.support.register.checkout import EUR, greens, notices, reds
from tests.support.register.tap_scenarios import balance, declined, scenario
from tests.support.rules import make_wristbands_view


@scenario
def test_void_applies_only_to_the_wristband_that_paid(world, bar):
    chip, other = world.chip(2000), world.chip(3000)
    sold = bar.sale(650)
    bar.hold(chip)
    assert notices(bar.void_last()) == [TapNotice.VOID_ARMED]
    before = list(other.slots)
    assert notices(bar.hold(other)) == [TapNotice.NOT_THE_ONE_THAT_PAID] and other.slots == before
    [green] = greens(bar.hold(chip))
    assert (green.intent.operation, green.intent.about, green.balance_minor) == (Operation.VOID, sold, 2000)
    assert balance(bar, chip) == 2000
    assert notices(bar.void_last()) == [TapNotice.NOTHING_TO_VOID], "once is enough"


@scenario
def test_void_needs_a_sale_and_is_idempotent(world, bar):
    assert notices(bar.void_last()) == [TapNotice.NOTHING_TO_VOID]
    bar.sale(650)
    assert greens(bar.hold(world.chip(2000)))
    assert notices(bar.void_last()) == notices(bar.void_last()) == [TapNotice.VOID_ARMED]


@scenario
def test_unfinished_order_blocks_a_void(world, bar):
    other, chip = world.counter("bar B"), world.chip(2000)
    bar.sale(650)
    bar.hold(chip)
    bar.sale(300)
    bar.hold(chip, away_after_write=True)
    assert notices(bar.void_last()) == [TapNotice.HOLD_AGAIN]
    other.sale(100)
    other.hold(chip)
    bar.hold(chip)
    assert notices(bar.void_last()) == [TapNotice.ASK_SERVED]


def test_voided_sale_is_not_reported_as_paid_after_a_restart(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip, killed_before=DropIntent)
    bar.restart(bar.machine.last_sale)
    assert notices(bar.void_last()) == [TapNotice.VOID_ARMED]
    [green] = greens(bar.hold(chip))
    assert not green.already_paid and balance(bar, chip) == 2000 and not bar.stored


@pytest.mark.proves("B5")
@scenario
def test_a_torn_top_up_is_cancelled_only_if_the_wristband_does_not_show_it(world, bar):
    for is_written, left in ((False, 1000), (True, 3000)):
        chip = world.chip(1000)
        bar.ring(Operation.TOP_UP, 2000)
        if is_written:
            bar.hold(chip, away_after_write=True)
        else:
            bar.hold(chip, torn_after=50)
        assert notices(bar.cancel()) == [TapNotice.NOT_WITHOUT_WRISTBAND]
        assert bool(greens(bar.hold(chip))) is is_written
        assert balance(bar, chip) == left and not bar.stored


def test_a_torn_void_is_finished_once(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip)
    bar.void_last()
    assert notices(bar.hold(chip, torn_after=50)) == [TapNotice.HOLD_AGAIN]
    bar.restart()
    assert greens(bar.hold(chip)) and balance(bar, chip) == 2000 and len(bar.taps) == 2


def test_a_torn_void_whose_wristband_was_used_since_needs_no_answer(world, bar):
    other, chip = world.counter("bar B"), world.chip(2000)
    for order in (None, 100):
        bar.sale(650)
        bar.hold(chip)
        bar.void_last()
        bar.hold(chip, away_after_write=True)
        other.sale(100)
        other.hold(chip)
        if order is not None:
            bar.sale(order)
        assert greens(bar.hold(chip))[0].intent.operation is Operation.VOID
    assert isinstance(bar.machine.phase, Armed) and balance(bar, chip) == 1800


def test_payout_empties_the_wristband(world, bar):
    chip = world.chip(1750)
    bar.ring(Operation.PAYOUT, 0)
    [green] = greens(bar.hold(chip))
    assert (green.intent.amount_minor, green.balance_minor, balance(bar, chip)) == (1750, 0, 0)
    bar.ring(Operation.PAYOUT, 0)
    assert reds(bar.hold(chip))[0].refusal.reason is DeclineReason.NOTHING_TO_PAY_OUT
    bar.ring(Operation.PAYOUT, 0)
    assert reds(bar.hold(world.chip(0)))[0].refusal.reason is DeclineReason.NO_BALANCE_YET


def test_repeated_payout_resumes_the_torn_tap(world, bar):
    chip = world.chip(1750)
    first = bar.ring(Operation.PAYOUT, 0)
    bar.hold(chip, away_after_write=True)
    bar.ring(Operation.PAYOUT, 0)
    assert greens(bar.hold(chip))[0].intent.tap_id == first
    assert isinstance(bar.machine.phase, Idle) and bar.taps == [first]


def test_a_lost_wristband_is_replaced_and_dead(world, bar):
    lost, new = world.chip(2000), world.chip(0)
    bar.sale(650)
    bar.hold(lost)
    record = read_card((lost.slots[0], lost.slots[1]), world.keys_by_id)
    assert isinstance(record, ValidWristband)
    bar.ring(Operation.REISSUE, 1350, record.record.encode())
    assert notices(bar.hold(lost)) == [TapNotice.NOT_THE_OLD_ONE], "it lies there while staff type"
    assert greens(bar.hold(new))[0].balance_minor == 1350
    assert (balance(bar, lost), balance(bar, new), world.conflicts()) == (0, 1350, 0)
    assert declined(bar, lost, 100) is DeclineReason.REPLACED
    assert "EUR 13.50 at bar A" in reds(bar.screens)[-1].refusal.detail


@pytest.mark.parametrize("is_small", [False, True])
@pytest.mark.parametrize("amount_minor", [0, 2000])
def test_a_new_wristband_is_issued_once_with_money_or_without(world, amount_minor, is_small):
    bar, chip = world.counter("bar A"), world.chip(0, is_small=is_small)
    bar.ring(Operation.ISSUE, amount_minor)
    [green] = greens(bar.hold(chip))
    assert (green.intent.operation, green.balance_minor) == (Operation.ISSUE, amount_minor)
    before = list(chip.slots)
    bar.ring(Operation.ISSUE, 500)
    [red] = reds(bar.hold(chip))
    assert red.refusal.reason is DeclineReason.ISSUED_ALREADY and "top this one up" in red.refusal.staff
    assert chip.slots == before and balance(bar, chip) == amount_minor
    bar.ring(Operation.TOP_UP, 1000)
    assert greens(bar.hold(chip))[0].balance_minor == amount_minor + 1000
    assert world.conflicts() == 0


def test_issue_on_another_events_wristband_reports_the_wrong_event(world, bar):
    chip = world.chip(2000)
    assert world.terms is not None
    world.terms = replace(world.terms, event=b"2030")
    bar.ring(Operation.ISSUE, 0)
    assert reds(bar.hold(chip))[0].refusal.reason is DeclineReason.WRONG_EVENT


@pytest.mark.parametrize("torn", [{"torn_after": 50}, {"away_after_write": True}])
def test_a_torn_issue_is_finished_when_the_wristband_is_held_again(world, bar, torn):
    chip = world.chip(0)
    bar.ring(Operation.ISSUE, 0)
    assert notices(bar.hold(chip, **torn)) == [TapNotice.HOLD_AGAIN]
    assert greens(bar.hold(chip)) and len(bar.taps) == 1 and world.conflicts() == 0


@pytest.mark.parametrize("amount_minor", [0, 2000])
def test_a_torn_issue_used_since_asks_for_the_cash_only_where_there_was_some(world, bar, amount_minor):
    other, chip = world.counter("bar B"), world.chip(0)
    bar.ring(Operation.ISSUE, amount_minor)
    bar.hold(chip, away_after_write=True)
    other.ring(Operation.TOP_UP, 1000)
    other.hold(chip)
    seen = bar.hold(chip)
    assert notices(seen) == ([TapNotice.ASK_SERVED] if amount_minor else [])
    if amount_minor:
        seen = bar.served()
    assert greens(seen) and balance(bar, chip) == amount_minor + 1000


@pytest.mark.parametrize(
    "operation", [Operation.REFUND, Operation.PAYOUT, Operation.REISSUE, Operation.TOP_UP, Operation.ISSUE]
)
def test_till_operations_require_the_till_role(world, operation):
    bar, chip = world.counter("bar B", Role.READER), world.chip(2000)
    bar.ring(operation, 500, b"\x01" + bytes(41) if operation is Operation.REISSUE else b"")
    [red] = reds(bar.hold(chip))
    assert red.refusal.reason is DeclineReason.NOT_THIS_DEVICES_ROLE


@pytest.mark.proves("B5")
@pytest.mark.parametrize("is_small", [False, True])
def test_aborted_sale_is_credited_and_a_till_corrects_the_wristband(world, bar, is_small):
    chip = world.chip(2000, is_small=is_small)
    bar.sale(650)
    bar.hold(chip, away_after_write=True)
    bar.cancel()
    [seen] = bar.hold(chip)
    assert isinstance(seen, Balance)
    assert (seen.balance_minor, seen.account.shortfall_minor) == (1350, 650)
    assert "EUR 6.50 too little" in balance_text.sentence(seen.card, seen.account, EUR)
    for role, commands in {Role.TILL: ["correct", "code"], Role.READER: ["code"]}.items():
        panel, _ = transient_panel(seen, EUR, Abilities(roles=frozenset({role})))
        assert [command for _, command in panel.offers] == commands
    bar.ring(Operation.REISSUE, 2000, seen.account.signed_record[:42], seen.card)
    [green] = greens(bar.hold(chip))
    assert (green.intent.amount_minor, green.balance_minor, balance(bar, chip)) == (650, 2000, 2000)
    bar.ring(Operation.REISSUE, 2000, seen.account.signed_record[:42], seen.card)
    assert reds(bar.hold(chip))[0].refusal.reason is DeclineReason.USED_SINCE
    [seen] = bar.hold(chip)
    assert isinstance(seen, Balance) and seen.account.shortfall_minor == 0
    bar.ring(Operation.REISSUE, 2000, seen.account.signed_record[:42], seen.card)
    assert reds(bar.hold(chip))[0].refusal.reason is DeclineReason.NOTHING_TO_CORRECT


@pytest.mark.proves("S2.16")
def test_the_last_five_lines_are_shown_newest_first_and_nothing_is_written(world, bar):
    chip = world.chip(2000)
    for amount in (100, 200, 300, 400, 500):
        bar.sale(amount)
        bar.hold(chip)
    before = list(chip.slots)
    [seen] = bar.hold(chip)
    assert isinstance(seen, Balance) and chip.slots == before
    assert [(line.change_minor, line.device_name) for line in seen.account.lines] == [
        (-amount, "bar A") for amount in (500, 400, 300, 200, 100)
    ]
    signed = [decode_tap(decode_entry(bar.log.entries[line.seq]).body).amount_minor for line in seen.account.lines]
    assert signed == [500, 400, 300, 200, 100], "each line names the signed entry that it is"


def test_statement_includes_an_unreplicated_payment_from_the_wristband(world, bar):
    apart = make_wristbands_view()
    world.fold(world._bank_log, 0, apart)
    chip, dead = world.chip(2000), world.counter("dead", view=apart)
    world.fold(world._bank_log, len(world._bank_log.entries) - 1, apart)
    dead.sale(650)
    dead.hold(chip)
    [seen] = bar.hold(chip)
    assert isinstance(seen, Balance)
    newest, top_up = seen.account.lines
    assert (newest.operation, newest.change_minor) == (None, -650)
    assert newest.device_name == key_id(dead.signer.public_key).hex()
    assert (top_up.change_minor, seen.account.shortfall_minor) == (2000, 0)
