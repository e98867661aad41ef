"""A bar that is no till credits returned deposits to wristbands, and nothing else."""

from copy import replace

import pytest

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.wristbands.caps import TillTotals
from reader.display.panel_parts import Choice, order_choices
from reader.display.panels import steady_panel
from reader.orders.intent import decode_intent
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.program.closing import unfinished_taps
from reader.tap import events
from reader.wristbands.offline_limits import SettlementStatus
from reader.wristbands.refusal import DeclineReason
from tests.support.register.checkout import EUR, World, greens, reds
from tests.support.register.orders import (
    BEER,
    CASH,
    CUP_BACK,
    CUPS_BACK,
    WRISTBAND,
    refund_lines,
    ring,
    shown,
    tenders,
)
from tests.support.register.tap_scenarios import balance
from tests.support.wording import Headline, Prompt


@pytest.fixture
def world():
    return World()


@pytest.fixture
def bar(world):
    return world.counter("bar", Role.READER)


def signed(bar):
    taps = (decode_tap(entry.body) for entry in map(decode_entry, bar.log.entries) if entry.kind == Kind.TAP)
    return [(tap.operation, tap.amount_minor) for tap in taps]


def refusal(screens):
    [red] = reds(screens)
    return red.refusal


@pytest.mark.parametrize("is_small", [False, True])
@pytest.mark.parametrize(("lines", "amount"), [([CUP_BACK], 200), ([BEER, CUPS_BACK], 700)])
def test_a_negative_order_is_credited_to_any_wristband(world, bar, lines, amount, is_small):
    chip = world.chip(1000, is_small=is_small)
    ring(bar, *lines)
    [green] = greens(bar.hold(chip))
    assert green.balance_minor == balance(bar, chip) == 1000 + amount
    assert (signed(bar), tenders(bar)) == ([(Operation.DEPOSIT_RETURN, amount)], [[(WRISTBAND, -amount)]])
    instruction = Prompt.SERVE.format(items="beer") if BEER in lines else ""
    assert (shown(green).title, shown(green).staff) == (Headline.REFUNDED, instruction)


def test_a_till_still_signs_a_refund(world):
    till = world.counter("till")
    ring(till, CUP_BACK)
    till.hold(world.chip())
    assert signed(till) == [(Operation.REFUND, 200)]


@pytest.mark.parametrize("operation", [Operation.REFUND, Operation.TOP_UP, Operation.ISSUE, Operation.PAYOUT])
def test_a_bar_gains_no_other_right(world, bar, operation):
    bar.ring(operation, 200)
    assert refusal(bar.hold(world.chip())).reason is DeclineReason.NOT_THIS_DEVICES_ROLE and not signed(bar)
    abilities = Abilities(frozenset({Role.READER}), terms=world.terms)
    assert abilities.tap_obstacle(operation) and order_choices(abilities) == (Choice.SALE,)


def test_a_bar_issues_no_wristband(world, bar):
    ring(bar, CUP_BACK)
    declined = refusal(bar.hold(world.chip(0)))
    assert declined.reason is DeclineReason.NO_BALANCE_YET and "to a till" in declined.staff and not signed(bar)


def test_a_cash_sale_is_not_refunded_to_a_wristband(world, bar):
    ring(bar, BEER)
    bar.happens(Pay(CASH))
    refund_lines(bar, BEER)
    assert not greens(bar.hold(world.chip())) and not signed(bar)


def test_a_replaced_wristband_gets_nothing(world, bar):
    old, till = world.chip(), world.counter("till")
    till.ring(Operation.REISSUE, 2000, about=till.presented(old).view.record.encode())
    assert greens(till.hold(world.chip(0)))
    ring(bar, CUP_BACK)
    assert refusal(bar.hold(old)).reason is DeclineReason.REPLACED and not signed(bar)


def test_the_cap_stops_returns_but_not_exchanges(world, bar):
    world.terms = replace(world.terms, stated=ConfiguredLimits(bar_returns_cap_minor=1000))
    chip, bar.signed = world.chip(), {0: TillTotals(bar_returns_minor=801)}
    abilities = Abilities(frozenset({Role.READER}), terms=world.terms, till_totals=lambda: bar.signed)
    ring(bar, CUP_BACK)
    assert "EUR 1.99 left of its EUR 10.00 limit" in steady_panel(bar.machine, EUR, abilities).staff
    assert "another bar" in steady_panel(bar.machine, EUR, replace(abilities, methods={WRISTBAND})).attendee
    assert refusal(bar.hold(chip)).reason is DeclineReason.OVER_TILL_CAP
    ring(bar, BEER, CUP_BACK)
    assert greens(bar.hold(chip))
    bar.signed = {0: TillTotals(bar_returns_minor=800)}
    ring(bar, CUP_BACK)
    assert greens(bar.hold(chip))


def test_a_torn_return_uses_up_the_cap(world, bar):
    world.terms = replace(world.terms, stated=ConfiguredLimits(bar_returns_cap_minor=399))
    torn = world.chip()
    ring(bar, CUP_BACK)
    bar.hold(torn, away_after_write=True)
    bar.cancel()
    ring(bar, CUP_BACK)
    abilities = Abilities(frozenset({Role.READER}), terms=world.terms, torn_intents=lambda: bar.machine.torn_intents)
    assert "EUR 1.99 left" in abilities.limit_obstacle(bar.machine.phase.basket)
    assert "EUR 1.99 left" in refusal(bar.hold(world.chip())).staff
    bar.cancel()
    assert greens(bar.hold(torn)) and signed(bar) == [(Operation.DEPOSIT_RETURN, 200)]


def test_a_sale_does_not_wait_for_the_totals(world, bar, monkeypatch):
    chip = world.chip()
    monkeypatch.setattr("tests.support.register.checkout._FakeVenue.till_totals", lambda _: pytest.fail("looked up"))
    ring(bar, BEER, CUP_BACK)
    assert greens(bar.hold(chip))


@pytest.mark.parametrize("trouble", [{"torn_after": 20}, {"away_after_write": True}])
def test_a_torn_return_survives_a_cancel_and_a_restart_and_counts_once(world, bar, trouble):
    chip = world.chip(1000)
    ring(bar, CUP_BACK)
    bar.hold(chip, **trouble)
    bar.cancel()
    assert not bar.aborts
    # Released devices decode the operations in a shutdown strictly.
    assert [tap.operation for tap in unfinished_taps(list(bar.stored.values()))] == [Operation.REFUND]
    bar.stored = {key: replace(one, intent=decode_intent(one.intent.encode())) for key, one in bar.stored.items()}
    bar.restart()
    assert greens(bar.hold(chip))
    assert (signed(bar), balance(bar, chip), len(bar.sales)) == ([(Operation.DEPOSIT_RETURN, 200)], 1200, 1)


def test_a_voided_return_is_repaid(world, bar):
    chip = world.chip(1000)
    ring(bar, CUP_BACK)
    bar.hold(chip)
    bar.happens(events.VoidLast(b"v" * 16))
    assert greens(bar.hold(chip))
    assert (balance(bar, chip), tenders(bar)) == (1000, [[(WRISTBAND, -200)], [(WRISTBAND, 200)]])


def test_goods_that_a_cup_paid_for_are_refunded_in_full(world, bar):
    chip = world.chip(1000)
    ring(bar, BEER, CUP_BACK)
    bar.hold(chip)
    refund_lines(bar, BEER)
    bar.hold(chip)
    assert greens(bar.hold(chip))
    assert signed(bar)[1:] == [(Operation.VOID, 300), (Operation.DEPOSIT_RETURN, 200)] and balance(bar, chip) == 1200


def test_a_till_pays_nothing_out_that_a_bar_above_its_cap_has_credited(world):
    till, chip = world.counter("till"), world.chip()
    till.backing = SettlementStatus(has_excess_return=lambda: True)
    till.ring(Operation.PAYOUT, 0)
    assert "more deposits than it may" in refusal(till.hold(chip)).staff
    till.sale(500)
    assert greens(till.hold(chip))
