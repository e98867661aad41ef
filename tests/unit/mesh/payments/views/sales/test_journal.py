"""The sales journal, and the business days that group it."""

from collections import Counter
from copy import replace

import pytest

from mesh.core.codec import encode
from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Tender
from mesh.payments.entries.supplement import Supplement, decode_supplement
from mesh.payments.entries.till import TillAction
from mesh.payments.formats.currency import Currency
from mesh.payments.views.register.day import BusinessDay, CashierTotal, add_entry, business_days
from mesh.payments.views.register.z_report import ReportHeading, z_report_fields, z_report_lines
from mesh.payments.views.sales.allocation import split_lines
from mesh.payments.views.sales.journal import Journal, Shift, fields_of, post_shifts
from tests.support.factory import Venue, Wristband
from tests.support.register.money_log import RegisterLog, by_tap, cash, line

VENUE = Venue()
HEADING = ReportHeading("Bar", str, lambda number: {1: "Anna", 2: "Ben"}.get(number, ""))


@pytest.fixture
def bar():
    return RegisterLog(VENUE)


@pytest.fixture
def band():
    return Wristband(VENUE, 1)


def balances(bar, **options):
    """Return the nonzero balances of each shift, after checking that every record balances."""
    journal, shifts = Journal(**options), []
    *closed, last = post_shifts(map(fields_of, bar.entries), journal)
    for records in (*closed, last + journal.unposted()):
        totals = Counter()
        for record in records:
            assert sum(posting.amount_minor for posting in record.postings) == 0
            for posting in record.postings:
                totals[posting.account] += posting.amount_minor
        shifts.append({account.name.lower(): amount for account, amount in totals.items() if amount})
    return shifts


def report(day):
    return [" ".join(text.split()) for text in z_report_lines(day, HEADING, Currency("EUR", 2))]


def test_each_kind_of_money_has_its_account(bar, band):
    band.top_up(bar.log, 2000)
    bar.supplement(method=PaymentMethod.CARD)
    band.top_up(bar.log, 1000)
    discounted = replace(line(450, 2000), discount_minor=50, reason=1)
    lines = [discounted, line(200, kind=LineKind.CUP_OUT), line(-100, kind=LineKind.CUP_BACK)]
    voucher, tap = Tender(PaymentMethod.VOUCHER, 300, b"1"), band.sell(bar.log, 100)
    bar.supplement(rounding_minor=2)
    sale = bar.sell([*lines, line(48, kind=LineKind.TIP)], voucher, by_tap(tap), cash(198))
    bar.sell([line(-150, 2000)], cash(-150), refunds=sale)
    band.tap(bar.log, Operation.REFUND, 90)
    band.tap(bar.log, Operation.PAYOUT, 700)
    bar.till(TillAction.TAKE_OUT, 30)
    assert balances(bar) == [
        {
            "goods": -450,
            "refunds": 150,
            "deposits_charged": -200,
            "deposits_returned": 100,
            "tips": -48,
            "gifts": 50,
            "waived": -50,
            "credits": 90,
            "top_ups": -3000,
            "payouts": 700,
            "cash_movements": 30,
            "rounding": -2,
            "drawer": 1320,
            "cards": 1000,
            "vouchers": 300,
            "wristbands": 10,
        }
    ]
    (day,) = bar.days()
    assert day.expected_minor == 1320
    assert {"Rounding 0.02", "Top-ups by card 10.00", "Wristband credits -0.90", "Top-ups 20.00"} <= {*report(day)}


def test_records_are_tagged_with_the_shift_and_the_cashier(bar, band):
    bar.till(TillAction.SIGN_IN, cashier=1)
    band.top_up(bar.log, 500)
    bar.count(500)
    bar.sell([line(100)], cash(100), cashier=2)
    first, second = post_shifts(map(fields_of, bar.entries), Journal("Bar", 7))
    assert [(record.shift, record.cashier) for record in (first[0], second[0])] == [
        (Shift("Bar", 7, 1), 1),
        (Shift("Bar", 7, 2), 2),
    ]


@pytest.mark.parametrize("has_supplement", [False, True])
def test_refund_belongs_to_the_cashier_who_made_it(bar, has_supplement):
    bar.till(TillAction.SIGN_IN, cashier=1)
    sale = bar.sell([line(8000)], cash(8000), cashier=1)
    if has_supplement:
        bar.supplement(cashier=2)
    else:
        bar.till(TillAction.SIGN_IN, cashier=2)
    bar.sell([line(-8000)], cash(-8000), cashier=1, refunds=sale)
    assert bar.days()[0].cashiers == {1: CashierTotal(1, 8000), 2: CashierTotal(1, -8000, refunds_minor=8000)}


def test_refund_and_payout_at_a_till_name_their_cashier(bar, band):
    bar.till(TillAction.FLOAT, 50_000, cashier=2)
    band.tap(bar.log, Operation.REFUND, 9000)
    band.tap(bar.log, Operation.PAYOUT, 9000)
    text = report(bar.days()[0])
    assert text[text.index("CASHIERS") + 1 :][:3] == ["Ben 0.00 0", "Wristband credits -90.00", "Payouts -90.00"]


def test_supplement_describes_only_the_entry_that_follows_it(bar):
    bar.supplement(rounding_minor=2)
    bar.till(TillAction.SIGN_IN)
    bar.sell([line(98)], cash(98))
    bar.supplement(rounding_minor=2)
    bar.sell([line(98)], cash(98))
    bar.sell([line(98)], cash(98))
    entries = bar.entries
    del entries[4]  # The second supplement's sale has not arrived.
    ((day, _),) = business_days(entries)
    assert day.drawer.rounding_minor == 0


def test_drawer_amounts_can_exceed_the_limit_of_one_tap(bar):
    bar.supplement(excess_minor=10**12)
    bar.till(TillAction.FLOAT, AMOUNT_MINOR_MAX)
    bar.supplement(excess_minor=10**12 - 5)
    bar.count(AMOUNT_MINOR_MAX)
    closed, following = bar.days()
    assert (closed.difference_minor, following.expected_minor) == (-5, 10**12 + AMOUNT_MINOR_MAX - 5)
    assert "Closing 0.00 0.00" in report(closed)


def test_tap_without_a_receipt_is_reversed_by_the_shift_that_has_the_receipt(bar, band):
    tap = band.sell(bar.log, 800)
    bar.count(0)
    bar.sell([line(1000)], by_tap(tap), cash(200))
    assert balances(bar) == [
        {"wristbands": 800, "unitemised": -800},
        {"unitemised": 800, "drawer": 200, "goods": -1000},
    ]


@pytest.mark.parametrize("counts_between", [False, True])
def test_cancelled_partial_payments_leave_nothing(bar, band, counts_between):
    voided, aborted = band.sell(bar.log, 800), band.sell(bar.log, 300)
    if counts_between:
        bar.count(0)
    band.void(bar.log, voided)
    bar.log.abort(aborted.tap_id, aborted.written)
    total = Counter()
    for shift in balances(bar):
        total.update(shift)
    assert not any(total.values())


def test_sale_that_is_refunded_in_the_ledger_has_no_unposted_amount(bar, band):
    tap = band.sell(bar.log, 800)
    sale = bar.sell([line(800)], by_tap(tap))
    bar.log.abort(tap.tap_id, tap.written)
    bar.sell([line(-800)], by_tap(tap, -1), refunds=sale)
    assert balances(bar) == [{"goods": -800, "refunds": 800}]


def test_entries_that_were_signed_again_are_posted_once(bar, band):
    top_up = band.top_up(bar.log, 500)
    sale = bar.sell([line(100)], cash(100))
    bar.log.append(Kind.TAP, top_up.encode())
    bar.log.append(Kind.SALE, replace(sale, number=9).encode())
    assert balances(bar, deduplicate=True) == [{"drawer": 600, "top_ups": -500, "goods": -100}]


def test_adding_entries_one_by_one_gives_the_same_day(bar, band):
    bar.till(TillAction.FLOAT, 1000, cashier=1)
    bar.sell([line(650, 2000)], by_tap(band.sell(bar.log, 650)), cashier=1)
    bar.sell([line(-200, kind=LineKind.CUP_BACK)], by_tap(band.tap(bar.log, Operation.REFUND, 200), -1), cashier=1)
    band.tap(bar.log, Operation.REFUND, 90)
    day = BusinessDay()
    for entry in bar.entries:
        add_entry(day, entry)
    assert z_report_fields(day, HEADING) == z_report_fields(bar.days()[0], HEADING)
    assert (day.credits_minor, day.unitemised_minor) == (90, 0)


def test_cash_that_moves_before_the_float_is_on_the_next_report(bar, band):
    bar.till(TillAction.FLOAT, 10_500)
    bar.count(10_500)
    band.top_up(bar.log, 9500)
    band.tap(bar.log, Operation.PAYOUT, 500)
    bar.till(TillAction.FLOAT, 10_000)
    bar.count(10_000)
    _, day, _ = bar.days()
    assert (day.drawer.top_ups_minor, day.drawer.paid_out_minor, day.difference_minor) == (9500, 500, 0)
    assert {"Before the float -90.00", "Previous count 105.00", "Float 100.00"} <= {*report(day)}
    assert day.drawer.opening_difference_minor == -9500


def test_earlier_releases_tie_out_although_they_expected_a_sale_before_the_float_twice(bar):
    bar.sell([line(4000)], cash(4000))
    bar.till(TillAction.FLOAT, 14_000)
    (day,) = bar.days()
    assert day.expected_minor == 14_000
    assert [day.ties_out(replace(day.closing, expected_minor=signed)) for signed in (14_000, 18_000, 16_000)] == [
        True,
        True,
        False,
    ]


def test_vat_includes_taxed_deposits_and_excludes_untaxed_lines(bar):
    lines = [line(50_000, 1900), line(20_000, 1900, LineKind.CUP_OUT), line(300), line(100, kind=LineKind.TIP)]
    bar.sell(lines, cash(70_400))
    (day,) = bar.days()
    assert day.turnover.vat_minor == 11_176
    assert day.turnover.gross_minor + day.deposits_minor + day.tips_minor - day.taxed_extras_minor == day.sold_minor
    assert {"19 % 700.00 588.24 111.76", "Total 703.00 591.24 111.76", "Included in sales -200.00"} <= {*report(day)}
    row = report(day).index("Included in sales -200.00")
    assert [text.split()[0] for text in report(day)[row - 1 : row + 2]] == ["Deposits", "Included", "Tips"]


@pytest.mark.parametrize("order", [1, -1])
def test_voucher_is_allocated_to_goods(bar, order):
    tenders = [Tender(PaymentMethod.VOUCHER, 500, b"1"), cash(200)][::order]
    sale = bar.sell([line(500), line(200, kind=LineKind.CUP_OUT)], *tenders)
    shares = split_lines(sale.order.lines, [(tender.kind, tender.amount_minor) for tender in sale.tenders])
    assert [(item.kind, method) for item, method, _ in shares] == [
        (LineKind.GOODS, PaymentMethod.VOUCHER),
        (LineKind.CUP_OUT, PaymentMethod.CASH),
    ]


def test_receipt_whose_tap_is_missing_is_not_owed(bar, band):
    bar.sell([line(800)], by_tap(band.propose(bar.log.device, Operation.SALE, 800)))
    assert balances(bar) == [{"goods": -800, "unposted": 800}]


def test_supplement_round_trips_and_ignores_further_fields():
    supplement = Supplement(3, PaymentMethod.CARD, b"ok", -2, 5)
    assert (
        decode_supplement(supplement.encode()) == decode_supplement(encode([3, 1, b"ok", -2, 5, "new"])) == supplement
    )


@pytest.mark.parametrize(
    "body", [[], [0, 2, b"", 0], [-1, 2, b"", 0, 0], [0, 3, b"", 0, 0], [0, True, b"", 0, 0], [0, 2, b"", 2**31, 0]]
)
def test_malformed_supplement_is_rejected(body):
    with pytest.raises(PeerError):
        decode_supplement(encode(body))


@pytest.mark.parametrize("amount", [0, 23, 24, 255, 256, 65_535, 65_536, AMOUNT_MINOR_MAX])
def test_top_up_is_posted_at_every_integer_width(bar, band, amount):
    band.top_up(bar.log, amount)
    assert bar.days()[0].drawer.top_ups_minor == amount
