"""Daily totals and Z reports: a worked example, and their invariants."""

import random

import pytest

from mesh.core.codec import encode
from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.payments.entries.till import ClosingTotals, TillAction, decode_till
from mesh.payments.views.register.day import add_entry, business_days
from mesh.payments.views.register.z_report import z_report_fields, z_report_lines
from tests.support.factory import Wristband
from tests.support.register.business_day import (
    BACK,
    BAND,
    CARD,
    CASH,
    EUR,
    HEADING,
    OUT,
    Register,
    cups,
    goods,
    worked_example,
)


@pytest.mark.proves("S3.12")
def test_the_worked_z_report_comes_out_to_the_cent() -> None:
    register, day = worked_example()
    register.record_action(TillAction.CLOSE, 8250, closing=day.closing)
    assert add_entry(day, register.entries[-1]) == ClosingTotals(31, 406, 412, 8300, 128_066, 130_136)
    report = "\n".join(z_report_lines(day, HEADING, EUR))
    assert "6.00 8 sold" in report, "a wider row shrinks the whole report on a screen"
    for row in (
        ("Z 31", "B07 Main stage bar"),
        ("20 %", "30.50", "25.42", "5.08"),
        ("10 %", "9.60", "8.73", "0.87"),
        ("Total", "40.10", "34.15", "5.95"),
        ("Deposits", "6.00", "8 sold, 2 returned"),
        ("RECEIPTS", "46.10", "7"),
        ("Wristband", "28.50"),
        ("Cash", "13.00", "17.35 in, 4.35 out"),
        ("Card", "4.60"),
        ("Staff", "6.50", "2"),
        ("On the house", "6.50", "1"),
        ("Float", "100.00"),
        ("To the safe", "-50.00"),
        ("Expected", "83.00"),
        ("Counted", "82.50"),
        ("DIFFERENCE", "-0.50"),
        ("Opening", "1234.56", "1246.56"),
        ("Closing", "1280.66", "1301.36"),
    ):
        assert any(all(cell in line for cell in row) for line in report.splitlines()), (row, report)
    assert max(map(len, report.splitlines())) <= 60
    assert z_report_fields(day, HEADING)["sold_minor"] == 4610


@pytest.mark.proves("S3.12")
def test_count_is_blind_and_an_x_report_closes_nothing() -> None:
    _, day = worked_example()
    report = "\n".join(z_report_lines(day, HEADING, EUR))
    assert "X report (interim)" in report and "83.00" not in report and "Expected" not in report
    drawer = z_report_fields(day, HEADING)["drawer"]
    assert isinstance(drawer, dict) and drawer["expected_minor"] is None


def test_counted_cash_and_totals_carry_over_to_the_next_day() -> None:
    register, day = worked_example()
    register.record_action(TillAction.CLOSE, 8250, closing=day.closing)
    register.sell(1, goods(1, 650, 2000), by={CASH: 650})
    (first, signed), (second, open_yet) = business_days(register.entries)
    assert signed == day.closing and open_yet is None and first.z == 1
    assert (second.z, second.expected_minor, second.closing.total_minor) == (32, 8900, 128_716)


@pytest.mark.full
def test_totals_agree_for_random_sales() -> None:
    rng = random.Random(7)
    for _ in range(50):
        register = Register()
        for _ in range(rng.randint(1, 12)):
            sold = [goods(rng.choice((-2, 1, 3)), rng.randint(1, 900), rng.choice((550, 1000, 2000)))]
            sold += [cups(*rng.choice(((OUT, 1), (BACK, -1))))] * rng.randint(0, 2)
            total = sum(quantity * unit for _, quantity, unit, *_ in sold)
            part = rng.randint(0, abs(total)) * (1 if total > 0 else -1)
            register.sell(rng.randint(0, 2), *sold, by={rng.choice((BAND, CARD)): part, CASH: total - part})
        ((day, _),) = business_days(register.entries)
        turnover = sum(subtotal.gross_minor for subtotal in day.rates.values())
        assert (
            turnover + day.deposits_minor == day.sold_minor == sum(subtotal.minor for subtotal in day.cashiers.values())
        )
        cash = day.tenders[CASH]
        assert day.expected_minor == cash.in_minor - cash.back_minor
        assert day.last_receipt - day.first_receipt + 1 == day.receipts
        assert day.closing.absolute_minor >= abs(day.closing.total_minor)


@pytest.mark.parametrize(
    "body",
    [
        [1, 5, 0, 0, "", []],
        [1, 4, 0, 0, "", []],
        [1, 1, 0, 0, "", [1, 1, 1, 0, 0, 0]],
        [1, 1, 0, -1, "", []],
        [1, 1, 0, 0, "x" * 65, []],
        [1, 4, 0, 0, "", [0, 1, 1, 0, 0, 0]],
        [2, 1, 0, 0, "", []],
    ],
)
def test_malformed_till_body_is_rejected(body: list[object]) -> None:
    with pytest.raises(PeerError):
        decode_till(encode(body))  # type: ignore[arg-type]


def test_cash_that_guests_put_on_wristbands_is_in_the_drawer() -> None:
    register = Register()
    band = Wristband(register.venue, 1)
    band.top_up(register.log, 2000)
    band.sealed = (tap := band.propose(register.log.device, Operation.PAYOUT, 500)).written
    register.log.append(Kind.TAP, tap.encode())
    ((day, _),) = business_days(register.entries)
    assert day.expected_minor == 1500 and not day.is_empty
    register.record_action(TillAction.FLOAT, 10_000)
    band.top_up(register.log, 300)
    ((day, _),) = business_days(register.entries)
    assert day.expected_minor == 10_300, "what was there before was counted with the float"
