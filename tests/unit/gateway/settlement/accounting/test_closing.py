"""The end-of-night reports: cash by till, exceeded caps, reimbursements and takings."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import pytest

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.takings import TakingsReport
from gateway.settlement.audit import audit
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.reports.show import format_ledger
from gateway.settlement.reports.takings_report import (
    cashier_lines,
    payment_lines,
    product_lines,
    product_rows,
    takings_rows,
    wristband_rows,
)
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.rules import RULES_DECISIONS, RULES_LATEST
from mesh.payments.entries.sale import Order, SaleBody, Tender, open_amount_line
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import ConfiguredLimits, Limit
from mesh.payments.formats.online_check import CheckRequest, CheckVerdict
from mesh.payments.service.status_text import format_duration
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.payments.views.register.sales import OPEN_AMOUNT_LABEL
from mesh.payments.views.sales.takings import Takings, sum_takings
from mesh.payments.views.wristbands.number import wristband_number
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.pricing import PricedOrder
from reader.payments.refunds import plan_refund
from tests.support.factory import NOON_MS, LogWriter, Venue, Wristband
from tests.support.rules import make_config
from tests.support.settlement.report_text import section
from tests.support.wording import Figure

NOW_MS: Final = NOON_MS + 7_200_000


class Night:
    """A ledger with two tills, two bars, and an office that sets caps."""

    def __init__(self, directory: Path) -> None:
        self.venue = Venue()
        self.directory = directory
        self.ledger = SqliteLedger(directory / "settlement.db", self.venue.root)
        self.tills = [LogWriter(self.venue.device(f"Till {number}", Role.TILL)) for number in (1, 2)]
        self.bars = [LogWriter(self.venue.device(f"Bar {number}", Role.READER)) for number in (1, 2)]
        self.office = LogWriter(self.venue.device("Office", Role.MANAGER), Lane.CONTROL)
        self.control = LogWriter(self.bars[0].device, Lane.CONTROL)

    def configure(self, limits: ConfiguredLimits, rules: int = RULES_LATEST) -> None:
        fields = make_config("Night", zones=("Main",), event=self.venue.root.venue_id[:4], limits=limits, rules=rules)
        self.office.append(Kind.VENUE_CHANGE, make_initial_change(self.office.log_id, fields))

    def settle(self) -> list[str]:
        """Upload all logs and return the text report."""
        logs = [*self.tills, *self.bars, self.control, self.office]
        self.ledger.accept([OfferedBatch(*run) for log in logs for run in log.runs()])
        assert self.ledger.totals().balanced
        return self.report_lines()

    def report_lines(self) -> list[str]:
        return list(format_ledger(self.ledger, NOW_MS))


@pytest.fixture
def night(tmp_path: Path) -> Iterator[Night]:
    night = Night(tmp_path)
    with closing(night.ledger):
        yield night


def test_cash_by_till_uses_the_venue_currency_and_sums_to_the_account(night):
    night.configure(ConfiguredLimits())
    bands = [Wristband(night.venue, number) for number in range(2)]
    for till, band in zip(night.tills, bands, strict=True):
        band.issue(till, 2000)
    bands[0].top_up(night.tills[1], 500)
    bands[0].sell(night.bars[0], 300)
    bands[1].tap(night.tills[0], Operation.PAYOUT, 1500)
    lines = night.settle()
    assert section(lines, "Expected cash per drawer") == [
        ["Drawer", "Cash top-ups", "Cash sales", "Payouts", "Expected"],
        ["Till 1", "20.00", "0.00", "15.00", "5.00"],
        ["Till 2", "25.00", "0.00", "0.00", "25.00"],
        ["Total", "45.00", "0.00", "15.00", "30.00"],
    ]
    assert section(lines, "Summary")[:2] == [[Figure.OWED_TO_GUESTS, "EUR 27.00"], ["Owed to bars", "EUR 3.00"]]
    report: dict[str, Any] = ledger_report(night.ledger)
    assert sum(till["box_minor"] for till in report["cash"]) == report["accounts"]["top_up_cash"] == 3000


@pytest.mark.parametrize("direction", [1, -1])
def test_last_activity_of_a_forked_log_is_independent_of_arrival_order(night, direction):
    early = LogWriter(night.venue.device("Bar 3", Role.READER))
    late = early.fork()
    latest_ms = late.time_ms = early.time_ms + 60_000
    for branch in [early, late][::direction]:
        branch.abort(bytes(16), b"")
        night.ledger.accept([OfferedBatch(*batch) for batch in branch.runs()])
    assert [bar.heard_ms for bar in night.ledger.reports.open_bars() if bar.device.name == "Bar 3"] == [latest_ms]


def test_untrusted_and_quarantined_entries_are_reported_without_log_positions(night):
    night.configure(ConfiguredLimits())
    for _ in range(2):
        night.bars[0].append(Kind.TAP, b"not a tap")
    night.office.append(Kind.REVOCATION, night.venue.revocation(night.bars[1].device, (night.bars[1], 0)))
    assert section(night.settle(), "Warnings") == [
        ["Bar 2 is revoked. Any taps after its cutoff are in suspense."],
        ["Check Bar 1: 2 entries are quarantined (the entry is malformed)."],
    ]


def test_open_bars_and_duplicated_devices_are_reported(night):
    never = night.venue.device("Bar 3", Role.READER)
    night.office.append(Kind.DEVICE, never.certificate.der)
    night.control.append(Kind.CLOSE, CloseBody(True, (), False, b"").encode())
    night.control.append(Kind.END, EndBody(None, ()).encode())
    copies = [LogWriter(night.bars[1].device, number=number) for number in (1, 2)]
    for copy in copies:
        copy.abort(bytes(16), b"")
    night.ledger.accept([OfferedBatch(*run) for copy in copies for run in copy.runs()])
    lines = night.settle()
    assert not any("Bar 1" in line for line in lines), "it closed"
    assert ["Bar 3", "Silent", "never"] in section(lines, "Bars not closed")
    assert ["Till 1", "Silent", f"{format_duration(7200)} ago"] in section(lines, "Bars not closed")
    assert section(lines, "Warnings") == [["TWO MACHINES RUN AS Bar 2: stop the copy, and keep both directories"]]
    report: dict[str, Any] = ledger_report(night.ledger)
    assert [bar["device"] for bar in report["open"] if bar["heard_ms"] is None] == ["Bar 3"]


def test_a_till_that_signed_more_than_its_caps_is_named(night):
    Wristband(night.venue, 1).issue(night.tills[0], 1000)
    Wristband(night.venue, 2).issue(night.tills[1], 1_000_000)
    assert not section(night.settle(), "Warnings"), "no caps are known here yet"
    night.configure(ConfiguredLimits(top_up_cap_minor=1000, till_top_ups_cap_minor=2000))
    (first,), (second,) = section(night.settle(), "Warnings")
    assert "Till 2" in first and "topped up EUR 10000.00 in one tap" in first
    assert "tapmesh venue revoke 'Till 2'" in second


def test_online_check_caps_payouts_of_a_forged_balance(night):
    band = Wristband(night.venue, 1)
    band.issue(night.tills[0], 1_000_000)
    asked = record_hash(band.sealed)
    night.control.append(Kind.CHECK_REQUEST, CheckRequest(band.card, asked, Limit.CEILING).encode())
    night.settle()
    assert verdict(night) == (CheckVerdict.ALLOWED, 1_000_000), "no caps are known here yet"
    night.configure(ConfiguredLimits(payout_cap_minor=8000))
    night.settle()
    assert verdict(night) == (CheckVerdict.ALLOWED, 8000)


def verdict(night: Night) -> tuple[CheckVerdict, int]:
    (question,) = night.ledger.answered(0, 9).questions
    assert question.judgement is not None
    return question.judgement.verdict, question.judgement.allowed_minor


def test_missing_taps_are_reported_but_not_posted(night):
    night.configure(ConfiguredLimits())
    dead_till, dead_bar = LogWriter(night.tills[1].device, number=1), LogWriter(night.bars[1].device, number=1)
    band = Wristband(night.venue, 1)
    band.issue(night.tills[0], 1000)
    band.top_up(dead_till, 500)
    band.sell(night.bars[0], 300)
    band.sell(dead_bar, 200)
    band.sell(dead_bar, 250)
    band.sell(night.bars[0], 10)
    aborted = band.propose(night.bars[0].device, Operation.SALE, 100)
    night.bars[0].abort(aborted.tap_id, aborted.written)
    band.sealed = aborted.written
    band.sell(night.bars[0], 20)
    assert section(night.settle(), "Taps not synced")[:3] == [
        ["Last tapped at", "Taps", "Debited", "Credited"],
        ["Bar 2", "2", "4.50", "0.00"],
        ["Till 2", "1", "0.00", "5.00"],
    ]
    night.ledger.accept([OfferedBatch(*run) for log in (dead_till, dead_bar) for run in log.runs()])
    assert not section(night.report_lines(), "Taps not synced")


def test_reimbursement_is_posted_and_reported_with_wristband_till_and_purchase(night):
    night.configure(ConfiguredLimits(copy_cap_minor=200))
    band = Wristband(night.venue, 1)
    band.issue(night.tills[0], 1000)
    consumed, copy = record_hash(band.sealed)[:16], band.clone()
    band.sell(night.bars[0], 300)
    clone_sale = copy.sell(night.bars[1], 400)
    night.settle()
    night.tills[0].append(Kind.BORNE, ReimbursementBody(band.card, consumed, clone_sale.tap_id, 400).encode())
    Wristband(night.venue, 2).reissue(night.tills[0], band, 700)
    lines, accounts = night.settle(), night.ledger.totals().accounts
    assert (accounts[Account.BORNE_BY_VENUE], accounts[Account.CARD_LIABILITY], accounts[Account.LOSS]) == (
        400,
        -700,
        0,
    )
    number = wristband_number(band.card)
    assert section(lines, "Reimbursed by the venue")[1:] == [[number, "Till 1", "4.00", "4.00 at Bar 2"]]
    assert section(lines, "Warnings") == [
        [f"Check Till 1: wristband {number} was reimbursed EUR 4.00, but the limit is EUR 2.00 per wristband."]
    ]
    night.tills[0].abort(night.tills[0].ids[-2][:16], b"")
    night.settle()
    assert Account.BORNE_BY_VENUE not in {a for a, amount in night.ledger.totals().accounts.items() if amount}
    assert audit(night.directory, night.venue.root).differences == ()


def test_reused_tap_id_does_not_misattribute_a_clone_purchase(night):
    night.configure(ConfiguredLimits())
    for number in range(4):
        band = Wristband(night.venue, number)
        band.issue(night.tills[0], 1000)
        tap_id = band.sell(night.bars[0], 200).tap_id
        consumed = record_hash(band.sealed)[:16]
        band.clone().tap(night.bars[1], Operation.SALE, 400, tap_id=tap_id)
        band.sell(night.bars[0], 100)
        night.tills[0].append(Kind.BORNE, ReimbursementBody(band.card, consumed, tap_id, 400).encode())
    night.settle()
    assert {(item.bar, item.bought_minor) for item in night.ledger.reports.borne_by_venue(9)} == {("Bar 2", 400)}


def test_under_rules_3_a_tap_id_on_both_branches_names_the_one_that_it_starts(night):
    """Later rules accept any tap of a branch, so that such an id can name either."""
    night.configure(ConfiguredLimits(), RULES_DECISIONS)
    for number in range(4):
        band = Wristband(night.venue, number)
        band.issue(night.tills[0], 1000)
        consumed, copy = record_hash(band.sealed)[:16], band.clone()
        band.sell(night.bars[0], 100)
        clone_sale = copy.sell(night.bars[1], 400)
        band.tap(night.bars[0], Operation.SALE, 200, tap_id=clone_sale.tap_id)
        night.tills[0].append(Kind.BORNE, ReimbursementBody(band.card, consumed, clone_sale.tap_id, 400).encode())
    night.settle()
    assert {(item.bar, item.bought_minor) for item in night.ledger.reports.borne_by_venue(9)} == {("Bar 2", 400)}


def test_each_bar_is_paid_for_what_it_sold_whatever_became_of_the_wristbands(night):
    night.configure(ConfiguredLimits())
    first, second = Wristband(night.venue, 1), Wristband(night.venue, 2)
    first.issue(night.tills[0], 2000)
    second.issue(night.tills[1], 1000)
    copy = first.clone()
    first.sell(night.bars[0], 555)
    copy.sell(night.bars[1], 777)  # a double spend: both bars are paid
    second.void(night.bars[1], second.sell(night.bars[1], 200))
    night.bars[0].time_ms += 3_600_000
    second.sell(night.bars[0], 100)
    lines = night.settle()
    assert section(lines, "Owed to each bar")[:4] == [
        ["Bar", "Wristband sales", "Refunds", "Owed"],
        ["Bar 1", "6.55", "0.00", "6.55"],
        ["Bar 2", "9.77", "2.00", "7.77"],
        ["Total", "16.32", "2.00", "14.32"],
    ]
    report: dict[str, Any] = ledger_report(night.ledger)
    assert sum(item["owed_minor"] for item in report["sold"]) == report["sales_minor"] == 1432
    assert report["left"][0] == {
        "card": second.card.hex(),
        "wristband": wristband_number(second.card),
        "left_minor": 900,
    }

    hours = night.ledger.reports.takings(lambda time_ms: time_ms - time_ms % 3_600_000)
    totals = {device.name: (item.sales, item.owed_minor, item.topped_up_minor) for device, item in hours.by_device()}
    assert totals == {"Bar 1": (2, 655, 0), "Bar 2": (2, 777, 0), "Till 1": (0, 0, 2000), "Till 2": (0, 0, 1000)}
    assert len({began_ms for _, began_ms in hours.hours}) == 2
    assert sum_takings(hours.hours.values()).owed_minor == report["sales_minor"]


def test_takings_go_into_a_spreadsheet_as_text_and_amounts(night):
    night.configure(ConfiguredLimits())
    night.settle()
    bar = Venue().device("=HYPERLINK(1)", Role.READER).certificate
    report = TakingsReport({bar.serial: bar})
    report.add_hour(bar, 0, "", Takings(sold_minor=650))
    config, table = night.ledger.document(), [*takings_rows(report, Currency("EUR", 2), str)]
    assert table[1] == ["'=HYPERLINK(1)", "0", 0, "6.50", "0.00", "6.50", "0.00", "0.00", *["0.00"] * 8]
    assert [*wristband_rows({bytes(8): 1350}, {}, config)][1] == [wristband_number(bytes(8)), "13.50", "0.00"]


def test_products_are_summed_with_their_vat_and_come_to_what_was_sold(night):
    night.configure(ConfiguredLimits())
    beer, fries = Product(1, "Beer", "", 350, 2000), Product(2, "Fries", "", 435, 1000)
    catalogue = Catalogue((beer, fries)).encode()
    night.office.append(Kind.CATALOGUE, catalogue)
    digest, band, bar = decode_catalogue(catalogue).digest, Wristband(night.venue, 1), night.bars[0]
    band.issue(night.tills[0], 5000)

    def sell(*items: tuple[Product, int]) -> tuple[TapBody, CheckoutOrder]:
        order = PricedOrder(digest, items)
        tap = band.sell(bar, order.total_minor)
        checkout = CheckoutOrder(tap.tap_id, order.to_order(0))
        tender = Tender(PaymentMethod.WRISTBAND, order.total_minor, tap.tap_id)
        bar.append(Kind.SALE, SaleBody(len(bar.entries), checkout.nonce, checkout.content, (tender,)).encode())
        return tap, checkout

    sell((beer, 3))
    tap, checkout = sell((beer, 1), (fries, 2))
    void = band.void(bar, tap)
    refund = OrderPayment(PaymentMethod.WRISTBAND, -void.amount_minor, void.tap_id)
    bar.append(Kind.SALE, plan_refund(checkout, void.tap_id).with_payment(refund).sale_body(99))
    band.sell(bar, 200)  # an amount that was typed
    night.settle()
    sold = night.ledger.reports.takings().products
    assert {name: (item.quantity, item.gross_minor) for name, item in sold.by_name.items()} == {
        "Beer": (3, 1050),
        "Fries": (0, 0),
        OPEN_AMOUNT_LABEL: (0, 200),
    }
    assert (sold.by_rate[2000].gross_minor, sold.by_rate[2000].net_minor) == (1050, 875)
    assert sum(item.gross_minor for item in sold.by_rate.values()) == ledger_report(night.ledger)["sales_minor"]
    assert [*product_rows(sold, Currency("EUR", 2))][1] == ("Beer", 3, "10.50", "8.75", "1.75")
    assert any("20 %" in line and "1.75" in line for line in product_lines(sold, Currency("EUR", 2)))


def test_cash_and_card_payments_are_reported_by_bar_and_cashier(night):
    night.configure(ConfiguredLimits())
    band, bar = Wristband(night.venue, 1), night.bars[0]
    band.issue(night.tills[0], 5000)
    night.office.append(Kind.STAFF, StaffList(bytes(16), (Cashier(1, "Anna", bytes(16)),)).encode())
    tap = band.sell(bar, 300)
    for number, (cashier, *tenders) in enumerate(
        (
            (1, Tender(PaymentMethod.WRISTBAND, 300, tap.tap_id), Tender(PaymentMethod.CASH, 700, b"")),
            (0, Tender(PaymentMethod.CARD, 450, b"")),
            (1, Tender(PaymentMethod.CASH, -200, b"")),
        ),
        1,
    ):
        order = Order(b"", cashier, 0, 0, (open_amount_line(sum(tender.amount_minor for tender in tenders)),))
        bar.append(Kind.SALE, SaleBody(number, bytes([number]) * 16, order, tuple(tenders)).encode())
    night.settle()
    report = night.ledger.reports.takings()
    totals = sum_takings(report.hours.values())
    assert (totals.owed_minor, totals.sales) == (300, 2), "the bar has the rest already"
    assert section(payment_lines(report, str), "Sales by other payment methods") == [
        ["Bar or till", "Cash", "Card", "Voucher"],
        ["Bar 1", "500", "450", "0"],
    ]
    cashiers = section(cashier_lines(report, str, night.ledger.reports.cashier_names()), "By cashier")
    assert [(row[0], row[-1]) for row in cashiers[1:3]] == [("Not signed in, Bar 1", "450"), ("Anna, Bar 1", "800")]


def test_reused_voucher_is_reported_unless_refunded(night):
    night.configure(ConfiguredLimits())

    def pay(bar: LogWriter, number: bytes, amount_minor: int, nonce: int, about: bytes = b"") -> None:
        order, tender = (
            Order(b"", 0, 0, 0, (open_amount_line(amount_minor),)),
            Tender(PaymentMethod.VOUCHER, amount_minor, number),
        )
        bar.append(Kind.SALE, SaleBody(nonce, bytes([nonce]) * 16, order, (tender,), about).encode())

    twice, again = b"1" * 20, b"2" * 20
    pay(night.bars[0], twice, 650, 1)
    pay(night.bars[1], twice, 1000, 2)
    pay(night.bars[0], again, 500, 3)
    pay(night.bars[0], again, -500, 4, bytes([3]) * 16)
    pay(night.bars[1], again, 500, 5)
    assert sorted(section(night.settle(), "Vouchers used more than once")[1:-1]) == [
        ["1111-1111-1111-1111-1111", "Bar 1", "1", "6.50"],
        ["1111-1111-1111-1111-1111", "Bar 2", "2", "10.00"],
    ]
    [output] = ledger_report(night.ledger)["vouchers_used_twice"]
    assert sorted(sale["amount_minor"] for sale in output["sales"]) == [650, 1000]
    report = night.ledger.reports.takings()
    assert sum_takings(report.hours.values()).by_method[PaymentMethod.VOUCHER] == 650 + 1000 + 500


@pytest.mark.parametrize("method", PAYMENT_METHODS)
def test_every_payment_method_appears_in_the_takings(night, method):
    band, bar, euro = Wristband(night.venue, 1), night.bars[0], Currency("EUR", 2)
    band.issue(night.tills[0], 5000)
    is_tap = method is PaymentMethod.WRISTBAND
    tender = Tender(method, 450, band.sell(bar, 450).tap_id if is_tap else b"")
    bar.append(Kind.SALE, SaleBody(1, bytes(16), Order(b"", 0, 0, 0, (open_amount_line(450),)), (tender,)).encode())
    night.settle()
    report = night.ledger.reports.takings()
    header, *rows = takings_rows(report, euro, str)
    (row,) = [row for row in rows if row[0] == "Bar 1"]
    columns = [heading for heading, cell in zip(header, row, strict=True) if cell == "4.50"]
    owed = {PaymentMethod.WRISTBAND: ["sold", "to be paid"], PaymentMethod.VOUCHER: ["to be paid", "voucher"]}
    assert columns == owed.get(method, [method.name.lower()])
    assert header[8:11] == ("cash", "card", "voucher") and ("given" in header) == (method is PaymentMethod.GIVEN)
    assert sum(total.gross_minor for total in report.products.by_name.values()) == 450
    if not is_tap:
        headings, amounts = section(payment_lines(report, euro.format), "Sales by other payment methods")
        assert (PAYMENT_LABELS[method], "EUR 4.50") in zip(headings, amounts, strict=True)
