"""Cash rounding at the checkout: the amounts that staff are told, and the supplements that record the difference."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.kinds import Kind, Operation
from mesh.payments.formats.cash_rounding import NO_ROUNDING, parse_increment, round_cash
from mesh.payments.formats.currency import BadAmount
from reader.display.lines import fields
from reader.display.panels import steady_panel
from reader.payments import cash
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.tap import events
from tests.support.register.checkout import EUR, Counter, greens, notices
from tests.support.register.orders import CARD, CASH, WRISTBAND, order, refund_lines, settled, shown, tenders, told
from tests.support.register.tap_scenarios import balance, scenario


def roundings(bar: Counter) -> list[int]:
    return [supplement.rounding_minor for supplement in bar.supplements]


@given(st.integers(-100_000, 100_000), st.sampled_from([1, 5, 10, 25, 50, 100, 500]))
def test_rounding_is_to_the_nearest_multiple_and_symmetric(amount, increment):
    rounded = round_cash(amount, increment)
    assert rounded % increment == 0 and 2 * abs(rounded - amount) <= increment
    assert round_cash(-amount, increment) == -rounded


def test_increment_is_an_amount_or_none():
    assert [parse_increment(text, EUR) for text in ("0,05", "1", "None", "0")] == [5, 100, NO_ROUNDING, NO_ROUNDING]
    for text in ("-0.05", "0.005", "five", "5000"):
        with pytest.raises(BadAmount):
            parse_increment(text, EUR)


@pytest.mark.parametrize(
    ("due", "tendered", "rounding", "change"),
    [
        (298, 500, 2, 200),
        (297, 295, -2, 0),
        (298, 298, 2, 0),
        (297, None, -2, 0),
        (2, None, -2, 0),
        (-298, 500, -2, 300),
    ],
)
def test_sale_keeps_the_exact_tender_and_its_void_cancels_the_rounding(world, bar, due, tendered, rounding, change):
    world.round_cash_to(5)
    [armed] = order(bar, due)
    assert (
        fields(armed)[1]["cash_minor"] == abs(due + rounding) == steady_panel(bar.machine, EUR, Abilities()).cash_minor
    )
    assert f"In cash, rounded: {EUR.format(abs(due + rounding))}" in told([armed])
    [paid] = settled(bar.happens(Pay(CASH, tendered)))
    expected = {"amount_minor": due, "rounding_minor": rounding, "cash_minor": due + rounding, "change_minor": change}
    assert expected.items() <= fields(paid)[1].items()
    assert shown(paid).amount == EUR.format(abs(due + rounding))
    assert f"{shown(paid).amount} (rounded from {EUR.format(abs(due))})" in told([paid])
    assert shown(paid).amount in told(bar.void_last())
    bar.happens(Pay(CASH))
    assert tenders(bar) == [[(CASH, due)], [(CASH, -due)]] and roundings(bar) == [rounding, -rounding]
    sale, paid_out = [Kind.SUPPLEMENT, Kind.SALE], [Kind.GIVEAWAY, Kind.SUPPLEMENT, Kind.SALE]
    assert bar.transactions == [sale if due > 0 else paid_out, paid_out]


@scenario
def test_only_the_cash_that_completes_an_order_is_rounded(world, bar):
    world.round_cash_to(5)
    order(bar, 998)
    assert notices(bar.happens(Pay(CASH, 2))) == [cash.BELOW_SMALLEST_COIN]
    bar.happens(Pay(CASH, 202))
    assert "Refund EUR 2.00 in cash" in told(bar.cancel())
    order(bar, 998)
    bar.happens(Pay(CASH, 200))
    bar.happens(Pay(CARD))
    assert "In cash, rounded: EUR 8.00" in told(bar.happens(events.CardNotCharged()))
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged())
    assert tenders(bar) == [[(CASH, 200), (CARD, 798)]] and not bar.supplements


@scenario
def test_rounding_survives_restarts_and_an_edit_of_the_setting(world, bar):
    chip = world.chip(2000)
    world.round_cash_to(5)
    order(bar, 1000)
    bar.happens(Pay(WRISTBAND, 302))
    bar.hold(chip)
    world.round_cash_to(100)
    assert "In cash, rounded: EUR 7.00" in told(bar.restart())
    bar.happens(Pay(CASH), killed_before=events.Show)
    assert "EUR 7.00 in cash" in told(bar.restart())
    bar.served()
    bar.restart(last_sale=bar.screens[-1].order)
    bar.void_last()
    bar.happens(Pay(CASH))
    bar.restart()
    bar.happens(Pay(WRISTBAND))
    bar.hold(chip, killed_before=events.CommitEntry)
    bar.restart()
    assert greens(bar.hold(chip)) and roundings(bar) == [2, -2]
    assert bar.transactions[-1] == [Kind.GIVEAWAY, Kind.TAP, Kind.SUPPLEMENT, Kind.SALE]


@scenario
def test_top_up_and_payout_round_the_cash_but_not_the_balance(world, bar):
    chip = world.chip(1000)
    world.round_cash_to(5)
    bar.ring(Operation.TOP_UP, 1002)
    assert "In cash, rounded: EUR 10.00" in told(bar.screens)
    bar.hold(chip, killed_before=events.CommitEntry)
    bar.restart()
    [green] = greens(bar.hold(chip))
    assert fields(green)[1]["cash_minor"] == 1000 and balance(bar, chip) == 2002
    bar.ring(Operation.REFUND, 101)
    bar.hold(chip)
    bar.ring(Operation.PAYOUT, 0)
    bar.hold(chip, killed_before=events.Show)
    assert "In cash, rounded: EUR 21.05" in told(bar.restart())
    [green] = greens(bar.hold(chip))
    assert shown(green).amount == "EUR 21.05" and roundings(bar) == [-2, -2]
    assert bar.transactions == [[Kind.SUPPLEMENT, Kind.TAP], [Kind.GIVEAWAY, Kind.TAP], [Kind.SUPPLEMENT, Kind.TAP]]


@scenario
def test_refund_with_an_uncovered_rest_is_rounded_as_one_sum(world, bar):
    world.round_cash_to(5)
    order(bar, 306, -283)
    bar.happens(Pay(CASH))
    refund_lines(bar, bar.sales[0].order.lines[0])
    assert "In cash, rounded: EUR 2.80" in told(bar.happens(Pay(CASH)))
    [paid] = settled(bar.happens(Pay(CASH)))
    assert (fields(paid)[1]["cash_minor"], paid.change_minor, roundings(bar)) == (-305, 280, [2, 1])
