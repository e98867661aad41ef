"""The choice of VAT codes, and the limits of a receipt's body."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.fiscal.payments import build_payments
from gateway.fiscal.receipt import NamedLine, NoVatCode, VatCodes, build_receipt, system_vat_codes, vat_codes
from gateway.fiscal.settings import WristbandPayment
from gateway.fiscal_schema import first_violation
from mesh.limits import AMOUNT_MINOR_MAX, SALE_TENDERS_MAX
from mesh.payments.entries.payment_methods import PAYMENT_METHODS
from mesh.payments.entries.sale import LineKind, OrderLine, Tender

CODES = VatCodes({2000: "STANDARD", 1000: "REDUCED_1"}, "NOT_SUBJECT")
BEER = OrderLine(LineKind.GOODS, 1, 1, 650, 0, 0, 2000, 650, 542)
GIFT = OrderLine(LineKind.GOODS, 1, 1, 650, 650, 2, 2000, 0, 0)
CUP_OUT = OrderLine(LineKind.CUP_OUT, 3, 1, 100, 0, 0, None, 100, None)
CUP_BACK = OrderLine(LineKind.CUP_BACK, 3, -1, 100, 0, 0, None, -100, None)
TIP = OrderLine(LineKind.TIP, 0, 1, 50, 0, 0, None, 50, None)


def receipt(*lines, codes=CODES):
    return build_receipt([NamedLine(line, "Item", number) for number, line in enumerate(lines, 1)], codes)


@pytest.mark.parametrize("order", [list, reversed])
@pytest.mark.parametrize("mainland", [{}, {"fiscal_location": {"country": "FR"}}])
def test_regional_foreign_and_historic_rates_are_ignored(order, mainland):
    rates = [
        {"code": "REDUCED_1", "percentage": "10.00", **mainland},
        {"code": "REDUCED_7", "percentage": "10", "fiscal_location": {"country": "FR", "region": "CORSICA"}},
        {"code": "REDUCED_8", "percentage": "8.5", "fiscal_location": {"country": "FR", "region": "REUNION"}},
        {"code": "REDUCED_9", "percentage": "10", "fiscal_location": {"country": "MC"}},
        {"code": "REDUCED_10", "percentage": "10", "historic": True},
    ]
    assert vat_codes(order(rates), "").by_rate == {1000: "REDUCED_1"}


@pytest.mark.parametrize(
    ("listed", "setting", "chosen"),
    [
        (["CAUSE_1", "NOT_TAXABLE", "NOT_SUBJECT"], "", "NOT_SUBJECT"),
        (["CAUSE_1", "NOT_TAXABLE"], "", "NOT_TAXABLE"),
        (["CAUSE_2", "CAUSE_1"], "", "CAUSE_2"),
        (["CAUSE_1", "NOT_SUBJECT"], "CAUSE_1", "CAUSE_1"),
    ],
)
def test_most_general_exemption_is_the_default(listed, setting, chosen):
    rates = json.dumps({"vat_rates": [], "vat_exemptions": [{"code": code} for code in listed]})
    assert system_vat_codes(rates, setting).exemption == chosen


def test_system_without_exemptions_refuses_only_exempt_lines():
    codes = VatCodes({2000: "STANDARD"}, "")
    assert receipt(BEER, codes=codes)["breakdown"][0]["code"] == "STANDARD"
    with pytest.raises(NoVatCode, match="no VAT exemption"):
        receipt(BEER, CUP_OUT, codes=codes)


@pytest.mark.parametrize(
    ("lines", "rows"),
    [
        ((BEER, CUP_OUT, TIP), [("STANDARD", "5.42"), ("NOT_SUBJECT", "1.50")]),
        ((CUP_BACK,), [("NOT_SUBJECT", "-1.00")]),
        ((CUP_OUT, CUP_BACK), [("NOT_SUBJECT", "0.00")]),
        ((GIFT,), [("STANDARD", "0.00")]),
    ],
)
def test_breakdown_has_one_row_per_code_even_for_zero_totals(lines, rows):
    assert [(row["code"], row["exclusive"]) for row in receipt(*lines)["breakdown"]] == rows


AMOUNTS = st.integers(-AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX)
LINES = st.builds(
    OrderLine,
    kind=st.sampled_from(LineKind),
    product=st.just(1),
    quantity=AMOUNTS,
    unit_minor=AMOUNTS,
    discount_minor=st.integers(0, AMOUNT_MINOR_MAX),
    reason=st.just(0),
    rate=st.sampled_from([None, 0, 1000, 2000]),
    gross_minor=AMOUNTS,
    net_minor=st.none() | AMOUNTS,
)
REFERENCES = st.binary() | st.from_regex(rb"[*0-9]{0,21}( A1)?", fullmatch=True) | st.just(b"6" * 20)
TENDERS = st.builds(Tender, st.sampled_from(sorted(PAYMENT_METHODS)), AMOUNTS, REFERENCES)


@pytest.mark.full
@given(st.lists(LINES, min_size=1), st.lists(TENDERS, max_size=SALE_TENDERS_MAX), st.sampled_from(WristbandPayment))
def test_every_sale_that_a_log_can_hold_satisfies_the_schema(lines, tenders, wristband):
    body = {**receipt(*lines), "payments": build_payments(tenders, wristband)}
    assert first_violation("receipt", {"type": "RECEIPT", "document": {"number": "1"}, **body}) is None
