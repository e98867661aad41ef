"""Conversion of signed sales into fiscal API records and payments."""

import re
from copy import replace
from types import SimpleNamespace
from typing import Final

import pytest

from gateway.fiscal.closings import CLOSING_COLUMNS, SALE_COLUMNS, Signed, closing_rows, sale_rows
from gateway.fiscal.formats import canonical_json, document_number, format_euros, format_timestamp
from gateway.fiscal.payments import PAYMENTS_MAX, build_payments
from gateway.fiscal.receipt import VatCodes
from gateway.fiscal.records import (
    TEXT_CHARS_MAX,
    FiscalRecord,
    NoPriceList,
    RecordOperation,
    records_of,
)
from gateway.fiscal.settings import WristbandPayment
from gateway.fiscal_schema import first_violation
from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.limits import AMOUNT_MINOR_MAX, PRODUCT_NAME_CHARS_MAX, SALE_LINES_MAX, SALE_TENDERS_MAX
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, SaleBody, Tender, open_amount_line
from tests.support.fiscal.sales import BEERS, DECLARED, PARIS, PRICES, SOLD_MS, records, sold

AT: Final = "2026-07-04T21:10:21+02:00"


def golden(record: FiscalRecord, about_id: str = "") -> str:
    return canonical_json(record.operation(AT, about_id)).decode()


BEER: Final = (
    '{"data":{"text":"Bière 50 cl","type":"ITEM","unit":{"price":{"exclusive":"5.42","inclusive":"6.50"},'
    '"quantity":"2"},"value":{"base":"10.83"},"vat":{"amount":"2.17","code":"STANDARD","exclusive":"10.83",'
    '"inclusive":"13.00","percentage":"20","type":"VAT_RATE"}},"details":{"concept":"GOOD","number":"1",'
    '"purpose":"STANDARD"},"type":"SALE"}'
)
CUP: Final = (
    '{"data":{"text":"Gobelet","type":"ITEM","unit":{"price":{"exclusive":"1.00","inclusive":"1.00"},"quantity":"2"},'
    '"value":{"base":"2.00"},"vat":{"code":"NOT_SUBJECT","type":"VAT_EXEMPTION"}},"details":{"concept":"GOOD",'
    '"number":"2","purpose":"STANDARD"},"type":"SALE"}'
)


def test_a_sale_is_an_intention_and_a_receipt():
    intention, receipt = records(sold(*BEERS, by={PaymentMethod.WRISTBAND: 1500}))
    assert (intention.time_ms, receipt.time_ms) == (SOLD_MS - 16_000, SOLD_MS)
    assert golden(intention) == (
        '{"details":{"creators":[{"label":"C1","type":"PERSON"}],"properties":{"begun_at":"2026-07-04T21:10:05+02:00",'
        '"receipt":"B07-AAAAAAAA-000412","sold_at":"2026-07-04T21:10:21+02:00"}},"type":"TRANSACTION"}'
    )
    assert golden(receipt) == (
        '{"breakdown":[{"amount":"2.17","code":"STANDARD","exclusive":"10.83","inclusive":"13.00","percentage":"20",'
        '"type":"VAT_RATE"},{"code":"NOT_SUBJECT","exclusive":"2.00","type":"VAT_EXEMPTION"}],'
        '"document":{"issued_at":"2026-07-04T21:10:21+02:00","number":"B07-AAAAAAAA-000412"},'
        f'"entries":[{BEER},{CUP}],'
        '"payments":[{"details":{"amount":"15.00","currency":"EUR"},"name":"Cashless","type":"OTHER"}],'
        '"totals":{"vat":{"amount":"2.17","exclusive":"12.83","inclusive":"15.00"}},"type":"RECEIPT"}'
    )


def test_sales_of_a_test_event_are_marked_as_training():
    entry = Entry(bytes(16), 7, b"", SOLD_MS, Kind.SALE, b"", b"")
    intention, _ = records_of(entry, sold(*BEERS), replace(DECLARED, is_training=True), PRICES)
    assert '"training":true' in golden(intention) and "training" not in golden(records(sold(*BEERS))[0])


def refund_of(sale: SaleBody, lines: int) -> SaleBody:
    back = [
        replace(
            line,
            quantity=-line.quantity,
            gross_minor=-line.gross_minor,
            net_minor=None if line.net_minor is None else -line.net_minor,
        )
        for line in sale.order.lines[-lines:]
    ]
    total = sum(line.gross_minor for line in back)
    order = replace(sale.order, lines=tuple(back))
    return SaleBody(413, b"\1" * 16, order, (Tender(PaymentMethod.CASH, total, b""),), sale.nonce)


def test_full_refund_is_a_cancellation():
    sale = sold(*BEERS)
    intention, cancellation = records(refund_of(sale, 2), sale)
    assert intention.time_ms == SOLD_MS, "its order repeats when the first sale was begun"
    assert cancellation.original_nonce == sale.nonce
    assert (
        golden(cancellation, "id-of-412") == '{"reason":"Annulation","record":{"id":"id-of-412"},"type":"CANCELLATION"}'
    )


def test_partial_refund_is_a_correction_with_original_line_numbers():
    sale = sold(*BEERS)
    _, correction = records(refund_of(sale, 1), sale)
    assert golden(correction, "id-of-412") == (
        '{"data":{"breakdown":[{"code":"NOT_SUBJECT","exclusive":"-2.00","type":"VAT_EXEMPTION"}],'
        '"document":{"issued_at":"2026-07-04T21:10:21+02:00","number":"B07-AAAAAAAA-000413"},'
        f'"entries":[{CUP.replace("SALE", "RETURN")}],'
        '"payments":[{"details":{"amount":"-2.00","currency":"EUR"},"type":"CASH"}],'
        '"totals":{"vat":{"amount":"0.00","exclusive":"-2.00","inclusive":"-2.00"}},"type":"RECEIPT"},'
        '"reason":"Retour","record":{"id":"id-of-412"},"type":"CORRECTION"}'
    )


def test_refunded_lines_of_one_product_get_distinct_numbers():
    sale = sold(BEERS[1], BEERS[0], BEERS[0])
    _, correction = records(refund_of(sale, 2), sale)
    assert [entry["details"]["number"] for entry in correction.body["entries"]] == ["2", "3"]


def test_refund_of_an_undeclared_sale_is_a_receipt():
    _, receipt = records(refund_of(sold(*BEERS), 2))
    assert (receipt.kind, receipt.original_nonce) == (RecordOperation.RECEIPT, b"")


def entry_of(sale: SaleBody, at: int = 0) -> str:
    body = records(sale)[1].body["entries"]
    assert isinstance(body, list)
    return canonical_json(body[at]).decode()


def test_gifts_staff_prices_and_tips_are_labelled():
    gift, staff = (sold((LineKind.GOODS, 1, 1, 650, 2000), discount=discount) for discount in (650, 325))
    assert '"purpose":"GIFT"' in entry_of(gift) and '"value":{"base":"0.00","discount":"6.50"}' in entry_of(gift)
    assert '"purpose":"STANDARD"' in entry_of(staff) and '"value":{"base":"2.71","discount":"3.25"}' in entry_of(staff)
    tip = entry_of(sold((LineKind.TIP, 0, 1, 100, None)))
    assert '"concept":"SERVICE"' in tip and '"text":"Pourboire"' in tip


def test_cups_that_come_back_are_returns_and_lower_the_sums():
    _, receipt = records(sold((LineKind.GOODS, 1, 1, 650, 2000), (LineKind.CUP_BACK, 3, -3, 100, None)))
    body = canonical_json(receipt.body).decode()
    assert '"quantity":"3"' in body and '"type":"RETURN"' in body
    assert receipt.body["totals"] == {"vat": {"amount": "1.08", "exclusive": "2.42", "inclusive": "3.50"}}


def test_lines_rates_and_totals_agree_to_the_cent():
    _, receipt = records(
        sold(
            *[(LineKind.GOODS, 1, 1, 350, 2000)] * 3,
            (LineKind.GOODS, 2, 1, 320, 1000),
            (LineKind.GOODS, 2, 1, 435, 1000),
        )
    )
    assert receipt.body["totals"] == {"vat": {"amount": "2.44", "exclusive": "15.61", "inclusive": "18.05"}}
    counts = [entry_of(sold(*[(LineKind.GOODS, 1, 1, 350, 2000)] * 3), at).count('"2.91"') for at in range(3)]
    assert counts == [0, 0, 2]


# --- Texts, price lists, rates ----------------------------------------------------------------------------------


def test_a_name_is_cleaned_and_never_refused():
    assert '"text":"Fish + chips"' in entry_of(sold((LineKind.GOODS, 2, 1, 435, 1000)))
    assert '"text":"Article 5"' in entry_of(sold((LineKind.GOODS, 5, 1, 100, 550)))


def test_manual_amount_is_declared_as_the_open_product():
    sale = SaleBody(
        1, bytes(16), Order(b"", 0, 0, 0, (open_amount_line(650),)), (Tender(PaymentMethod.CASH, 650, b""),)
    )
    entry = Entry(bytes(16), 1, b"", SOLD_MS, Kind.SALE, sale.encode(), b"")
    intention, receipt = records_of(entry, sale, DECLARED, PRICES)
    assert intention.time_ms == SOLD_MS and '"label":"STAFF"' in golden(intention)
    assert '"text":"Bar"' in golden(receipt) and '"exclusive":"5.42"' in golden(receipt)
    with pytest.raises(NoPriceList, match="'Bar'"):
        records_of(entry, sale, DECLARED, None)


def test_manual_amount_beside_products_is_declared_as_the_open_product():
    sale = sold((LineKind.GOODS, 2, 1, 435, 1000), (LineKind.GOODS, 0, 1, 650, None), (LineKind.TIP, 0, 1, 100, None))
    entries = [entry["data"] for entry in records(sale)[1].body["entries"]]
    assert [entry["vat"].get("percentage") for entry in entries] == ["10", "20", None]
    assert (entries[1]["text"], entries[1]["vat"]["exclusive"]) == ("Bar", "5.42")


def test_a_sale_waits_for_the_price_list_that_it_names():
    sale = sold(*BEERS)
    entry = Entry(bytes(16), 1, b"", SOLD_MS, Kind.SALE, sale.encode(), b"")
    with pytest.raises(NoPriceList, match="has not arrived"):
        records_of(entry, sale, DECLARED, None)


def test_unknown_vat_rate_is_rejected():
    assert all("no VAT rate of 19 %" in record.problem for record in records(sold((LineKind.GOODS, 1, 1, 500, 1900))))


# --- Payments ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("tender", "payment"),
    [
        (Tender(PaymentMethod.WRISTBAND, 650, bytes(16)), {"type": "OTHER", "name": "Cashless"}),
        (Tender(PaymentMethod.CASH, 650, b""), {"type": "CASH"}),
        (Tender(PaymentMethod.CARD, 650, b""), {"type": "OTHER", "name": "Card"}),
        (
            Tender(PaymentMethod.CARD, 650, b"************1234 A1B2"),
            {"type": "CARD", "number": "************1234", "kind": "DEBIT"},
        ),
        (
            Tender(PaymentMethod.CARD, 650, b"4970101234561234 "),
            {"type": "CARD", "number": "************1234", "kind": "DEBIT"},
        ),
        (
            Tender(PaymentMethod.VOUCHER, 650, b"65000482930165295926"),
            {"type": "VOUCHER", "number": "65000482930165****", "kind": "SINGLE"},
        ),
        (Tender(PaymentMethod.VOUCHER, 650, b"V17"), {"type": "OTHER", "name": "Voucher"}),
        (Tender(PaymentMethod.VOUCHER, 650, b""), {"type": "OTHER", "name": "Voucher"}),
        (Tender(PaymentMethod.GIVEN, 650, b""), {"type": "OTHER", "name": "Free"}),
    ],
)
def test_each_tender_is_a_payment(tender, payment):
    details = {"amount": "6.50", "currency": "EUR"}
    assert build_payments([tender], WristbandPayment.OTHER) == [{**payment, "details": details}]


@pytest.mark.parametrize("method", PAYMENT_METHODS)
def test_every_payment_method_is_declared_as_the_table_says(method):
    row = PAYMENT_METHODS[method]
    (payment,) = build_payments([Tender(method, -100, b"")] * (PAYMENTS_MAX + 1), WristbandPayment.OTHER)
    assert (payment["type"], payment.get("name")) == (row.fiscal_type, row.fiscal_name)
    assert payment["details"] == {"amount": "-11.00", "currency": "EUR"}
    _, record = records(sold(*BEERS, by={method: 1500}))
    reference = {"id": "01900000-0000-7000-8000-000000000001"}
    content = {"type": "TRANSACTION", "record": reference, "operation": record.operation(AT, "")}
    assert first_violation("record", content) is None


@pytest.mark.parametrize("method", PAYMENT_METHODS)
def test_export_tables_include_every_payment_method(method):
    sale = sold(*BEERS, by={method: 1500})
    entry = Entry(bytes(16), 7, b"", SOLD_MS, Kind.SALE, sale.encode(), b"")
    sales = [Signed(SimpleNamespace(name="Bar A", serial=1), entry, sale)]
    assert [row[SALE_COLUMNS.index("with VAT")] for row in sale_rows(sales, {}, PARIS)] == ["13.00", "2.00"]
    assert [row[CLOSING_COLUMNS.index("with VAT")] for row in closing_rows(sales, PARIS)] == ["15.00"] * 3


def test_a_wristband_can_be_declared_as_a_card_or_a_voucher():
    paid = [Tender(PaymentMethod.WRISTBAND, 650, bytes(16))]
    (card,), (voucher,) = build_payments(paid, WristbandPayment.PREPAID), build_payments(paid, WristbandPayment.VOUCHER)
    assert (card["type"], card["number"], card["kind"]) == ("CARD", "****", "PREPAID")
    assert (voucher["type"], voucher["number"], voucher["kind"]) == ("VOUCHER", "****", "MULTIPLE")


def test_a_free_drink_has_a_payment_too():
    assert build_payments([], WristbandPayment.OTHER) == [
        {"type": "OTHER", "name": "Free", "details": {"amount": "0.00", "currency": "EUR"}}
    ]


def test_excess_payments_are_merged_by_method():
    cards = [Tender(PaymentMethod.CARD, 100, b"************%04d " % at) for at in range(SALE_TENDERS_MAX - 1)]
    found = build_payments([*cards, Tender(PaymentMethod.CASH, 50, b"")], WristbandPayment.OTHER)
    assert [one["details"] for one in found] == [
        {"amount": "15.00", "currency": "EUR"},
        {"amount": "0.50", "currency": "EUR"},
    ]


# --- Limits and formats -----------------------------------------------------------------------------------------


def test_our_own_limits_are_narrower_than_those_of_the_api():
    assert SALE_LINES_MAX <= 1000
    assert PRODUCT_NAME_CHARS_MAX <= TEXT_CHARS_MAX
    assert len(PaymentMethod) <= PAYMENTS_MAX, "added up by kind, they always fit"
    largest = -AMOUNT_MINOR_MAX * max(SALE_LINES_MAX, SALE_TENDERS_MAX)
    assert re.fullmatch(r"(-)?\d{1,12}(\.\d{1,8})?", format_euros(2 * largest))


NUMBER: Final = re.compile(r"[0-9A-Z_/\-.]{1,20}")


@pytest.mark.parametrize("name", ["B07", "Bar à vin", "Главная сцена", "🍺", "x" * 64, "Straße 7", "-"])
@pytest.mark.parametrize("receipt", [1, 999_999, 1_000_000, 2**32 - 1])
def test_every_register_has_document_numbers(name, receipt):
    assert NUMBER.fullmatch(document_number(name, b"\xff" * 16, receipt))


def test_a_register_that_counts_from_one_again_repeats_no_number():
    assert document_number("B07", b"first" + bytes(11), 1) != document_number("B07", b"later" + bytes(11), 1)


def test_times_have_25_characters_also_when_clocks_go_back():
    half_past_two = 1_792_888_200_000
    assert [format_timestamp(half_past_two + hour * 3_600_000, PARIS) for hour in (0, 1)] == [
        "2026-10-25T02:30:00+02:00",
        "2026-10-25T02:30:00+01:00",
    ]
    assert {len(format_timestamp(time_ms, PARIS)) for time_ms in (0, SOLD_MS, 2**53)} == {25}


def test_exempt_items_need_no_rate_code():
    assert VatCodes({}, "NOT_SUBJECT").code_for(None) is VatCodes({}, "NOT_SUBJECT").code_for(0) is None
