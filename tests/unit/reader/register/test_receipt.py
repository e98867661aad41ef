"""Customer receipts on paper and on screen."""

import re
from collections.abc import Mapping
from copy import replace
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.cells import cell_len

from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.formats.currency import Currency
from mesh.payments.views.register.vat import net_amounts
from reader.display.translation import load_translator
from reader.register.receipt import CustomerReceipt, ReceiptHeading, build_receipt

EUR: Final = Currency("EUR", 2)
HEADING: Final = ReceiptHeading(
    "Forest Festival", "B07 Main stage bar", "2026-07-04 21:10:05", bytes.fromhex("3fa4b2c1" * 8)
)
GOODS, CUP_OUT, CUP_BACK, TIP = LineKind
WRISTBAND, CARD, CASH, VOUCHER, GIVEN = sorted(PAYMENT_METHODS)
NAMES: Final = ("", "Beer", "Wine", "Fries", "Lemonade", "Lager 25 cl", "Wheat 25 cl", "IPA 25 cl")
BEER, WINE, FRIES, LEMONADE, LAGER, WHEAT, IPA = range(1, 8)

LineSpec = tuple[LineKind, int, int, int, int | None]
"""Kind, product, quantity, price of one, rate."""


def sale(
    number: int, lines: list[LineSpec], paid: Mapping[PaymentMethod, int], *, discount: int = 0, is_refund: bool = False
) -> SaleBody:
    """A sale as a register writes it; the discount is of its first line."""
    grosses = [quantity * unit for _, _, quantity, unit, _ in lines]
    grosses[0] -= discount
    net = net_amounts([(gross, line[4]) for gross, line in zip(grosses, lines, strict=True)])
    written = tuple(
        OrderLine(kind, product, quantity, unit, 0 if at else discount, 0, rate, grosses[at], net[at])
        for at, (kind, product, quantity, unit, rate) in enumerate(lines)
    )
    tenders = tuple(Tender(kind, amount, b"") for kind, amount in paid.items())
    return SaleBody(number, bytes(16), Order(b"", 1, 0, 0, written), tenders, bytes(16) if is_refund else b"")


def name_of(line: OrderLine) -> str:
    return NAMES[line.product]


def receipt_of(sold: SaleBody, heading: ReceiptHeading = HEADING, *, corrects: int = 0) -> CustomerReceipt:
    return build_receipt(sold, heading, name_of, EUR, corrects)


def receipt_named(name: str, heading: ReceiptHeading = HEADING) -> CustomerReceipt:
    """Return a receipt for two units of a product with this name."""
    return build_receipt(sale(7, [(GOODS, BEER, 2, 650, 2000)], {CASH: 1300}), heading, lambda line: name, EUR)


DRINKS: Final = [(GOODS, product, 1, 350, 2000) for product in (LAGER, WHEAT, IPA)]
WORKED_EXAMPLE: Final = sale(
    31, [*DRINKS, (GOODS, LEMONADE, 1, 320, 1000), (GOODS, FRIES, 1, 435, 1000)], {WRISTBAND: 1805}
)


def test_lines_rates_and_total_agree_to_the_cent():
    receipt = receipt_of(WORKED_EXAMPLE)
    amounts = [(item.line.gross_minor, item.line.net_minor) for item in receipt.items]
    assert amounts == [(350, 292), (350, 292), (350, 291), (320, 291), (435, 395)]
    assert [(one.rate, one.net_minor, one.vat_minor) for one in receipt.vat] == [(2000, 875, 175), (1000, 686, 69)]
    assert (receipt.total_minor, receipt.net_minor, receipt.vat_minor) == (1805, 1561, 244)


def test_paper_has_everything_that_a_ticket_needs():
    assert receipt_of(WORKED_EXAMPLE).text(42) == (
        "Forest Festival\n"
        "B07 Main stage bar\n"
        "2026-07-04 21:10:05\n"
        "Receipt 31\n"
        "------------------------------------------\n"
        "1 Lager 25 cl                         3.50\n"
        "VAT 20%, net 2.92\n"
        "1 Wheat 25 cl                         3.50\n"
        "VAT 20%, net 2.92\n"
        "1 IPA 25 cl                           3.50\n"
        "VAT 20%, net 2.91\n"
        "1 Lemonade                            3.20\n"
        "VAT 10%, net 2.91\n"
        "1 Fries                               4.35\n"
        "VAT 10%, net 3.95\n"
        "------------------------------------------\n"
        "TOTAL EUR                            18.05\n"
        "VAT 20% on 8.75                       1.75\n"
        "VAT 10% on 6.86                       0.69\n"
        "Total VAT on 15.61                    2.44\n"
        "------------------------------------------\n"
        "Wristband                            18.05\n"
        "Ref. 3fa4b2c1"
    )


NIGHT: Final = (
    (
        sale(406, [(GOODS, BEER, 2, 650, 2000), (CUP_OUT, 0, 2, 100, None)], {WRISTBAND: 1500}),
        ["2 Beer 13.00", "6.50 each, VAT 20%, net 10.83", "2 Cup deposit 2.00", "1.00 each"],
        ["TOTAL EUR 15.00", "VAT 20% on 10.83 2.17"],
        ["Wristband 15.00"],
    ),
    (
        sale(407, [(GOODS, WINE, 1, 450, 2000), (GOODS, FRIES, 1, 435, 1000)], {CASH: 885}),
        ["1 Wine 4.50", "VAT 20%, net 3.75", "1 Fries 4.35", "VAT 10%, net 3.95"],
        ["TOTAL EUR 8.85", "VAT 20% on 3.75 0.75", "VAT 10% on 3.95 0.40", "Total VAT on 7.70 1.15"],
        ["Cash 8.85"],
    ),
    (
        sale(
            408,
            [(GOODS, BEER, 1, 650, 2000), (CUP_OUT, 0, 1, 100, None), (CUP_BACK, 0, -2, 100, None)],
            {WRISTBAND: 550},
        ),
        ["1 Beer 6.50", "VAT 20%, net 5.42", "1 Cup deposit 1.00", "-2 Cup returned -2.00", "1.00 each"],
        ["TOTAL EUR 5.50", "VAT 20% on 5.42 1.08"],
        ["Wristband 5.50"],
    ),
    (
        sale(409, [(GOODS, LEMONADE, 3, 320, 1000), (CUP_OUT, 0, 3, 100, None)], {WRISTBAND: 800, CARD: 460}),
        ["3 Lemonade 9.60", "3.20 each, VAT 10%, net 8.73", "3 Cup deposit 3.00", "1.00 each"],
        ["TOTAL EUR 12.60", "VAT 10% on 8.73 0.87"],
        ["Wristband 8.00", "Card 4.60"],
    ),
    (
        sale(410, [(GOODS, BEER, 2, 650, 2000), (CUP_OUT, 0, 2, 100, None)], {CASH: 850}, discount=650),
        ["2 Beer 6.50", "6.50 each, discount 6.50, VAT 20%, net 5.42", "2 Cup deposit 2.00", "1.00 each"],
        ["TOTAL EUR 8.50", "VAT 20% on 5.42 1.08"],
        ["Cash 8.50"],
    ),
    (
        sale(411, [(GOODS, BEER, 1, 650, 2000)], {GIVEN: 0}, discount=650),
        ["1 Beer 0.00", "6.50 each, discount 6.50, VAT 20%, net 0.00"],
        ["TOTAL EUR 0.00", "VAT 20% on 0.00 0.00"],
        ["Complimentary 0.00"],
    ),
    (
        sale(412, [(GOODS, FRIES, -1, 435, 1000)], {CASH: -435}, is_refund=True),
        ["-1 Fries -4.35", "4.35 each, VAT 10%, net -3.95"],
        ["TOTAL EUR -4.35", "VAT 10% on -3.95 -0.40"],
        ["Cash -4.35"],
    ),
)
"""The receipts of one evening at one bar: lines, sums, and how they were paid."""


@pytest.mark.parametrize(("sold", "lines", "sums", "paid"), NIGHT, ids=lambda one: getattr(one, "number", ""))
def test_receipt_says_what_was_sold_and_how_it_was_paid(sold, lines, sums, paid):
    rows = [re.sub(" +", " ", row) for row in receipt_of(sold).text(50).split("\n")]
    rule = "-" * 50
    assert rows[rows.index(rule) :] == [rule, *lines, rule, *sums, rule, *paid, "Ref. 3fa4b2c1"]


def test_every_line_kind_and_payment_method_has_a_label():
    lines: list[LineSpec] = [(kind, 0, 1, 100, None) for kind in LineKind]
    receipt = receipt_of(sale(1, lines, dict.fromkeys(sorted(PAYMENT_METHODS), 80)))
    assert [item.name for item in receipt.items] == ["Goods", "Cup deposit", "Cup returned", "Tip"]
    assert [name for name, _ in receipt.tenders][:5] == ["Wristband", "Card", "Cash", "Voucher", "Complimentary"]
    assert len(receipt.tenders) == len(PAYMENT_METHODS)


def test_cup_with_a_name_still_says_which_way_it_goes():
    receipt = build_receipt(
        sale(1, [(CUP_BACK, 9, -1, 100, None)], {CASH: -100}), HEADING, lambda line: "Cup 0.5 l", EUR
    )
    assert receipt.items[0].name == "Cup returned: Cup 0.5 l"


def test_change_is_left_out():
    sold = sale(1, [(GOODS, BEER, 1, 650, 2000)], {CASH: 2000})
    sold = replace(sold, tenders=(*sold.tenders, Tender(CASH, -1350, b"")))
    assert receipt_of(sold).tenders == (("Cash", 650),)


def test_refund_receipt_references_the_original():
    *_, (refund, *_) = NIGHT
    assert "\nRefund of receipt 407\n" in receipt_of(refund, corrects=407).text(42)
    assert "\nRefund of an earlier receipt\n" in receipt_of(refund).text(42)
    assert "back" not in receipt_of(WORKED_EXAMPLE, corrects=407).text(42), "a sale is none"


def test_copies_and_sales_without_a_network_say_so():
    assert "COPY" not in receipt_of(WORKED_EXAMPLE).text(42) and "offline" not in receipt_of(WORKED_EXAMPLE).text(42)
    second = receipt_of(WORKED_EXAMPLE, replace(HEADING, copy=2, offline=True))
    for text in (second.text(42), second.text(32)):
        assert "\nCOPY 2\n" in text and "\nSold offline\n" in text


@pytest.mark.parametrize(
    ("name", "rows"),
    [
        ("Bière blonde pression du pays 50 cl", ["2 Bière blonde pression du", "pays 50 cl                 13.00"]),
        ("生ビール", ["2 生ビール                 13.00"]),
        ("季節限定特製生ビール大ジョッキ", ["2", "季節限定特製生ビール大ジョ", "ッキ                       13.00"]),
        ("قهوة", ["2 قهوة\u200e                     13.00"]),
        ("🍺 Beer", ["2 🍺 Beer                  13.00"]),
        ("Beer\n\x1bp\x00\u202e1", ["2 Beer \ufffdp\ufffd\ufffd1               13.00"]),
    ],
    ids=["long", "Japanese", "long Japanese", "Arabic", "emoji", "control characters"],
)
def test_names_in_any_script_leave_the_amount_in_its_column(name, rows):
    text = receipt_named(name).text(32).split("\n")
    assert text[5 : 5 + len(rows)] == rows
    assert {cell_len(row) for row in text if row.endswith("13.00")} == {32}


names = st.text(max_size=80)


@given(names, names, names, st.sampled_from((32, 42)), st.integers(-AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX))
def test_no_row_is_wider_than_the_paper_and_no_amount_is_broken(name, seller, register, width, amount):
    sold = sale(1, [(GOODS, BEER, 1, amount, 2000)], {CASH: amount})
    receipt = build_receipt(sold, replace(HEADING, seller=seller, register=register), lambda line: name, EUR)
    rows = receipt.text(width).split("\n")
    assert max(map(cell_len, rows)) <= width
    assert sum(row.endswith(" " + EUR.format(amount)[4:]) for row in rows) >= 3, "line, total and tender"


def test_cash_rounding_has_its_own_line_and_leaves_total_and_vat_alone():
    sold = sale(7, [(GOODS, FRIES, 1, 433, 1000)], {CARD: 100, CASH: 333})
    receipt = build_receipt(sold, HEADING, name_of, EUR, rounding_minor=2)
    assert (receipt.total_minor, receipt.vat) == (433, receipt_of(sold).vat)
    assert re.search(r"Rounding +0\.02\nCard +1\.00\nCash +3\.35\n", receipt.text(42))


def test_amounts_and_rates_have_the_decimal_comma_but_names_keep_their_point(tmp_path):
    sold = sale(7, [(GOODS, BEER, 2, 450, 550)], {CASH: 900})
    german = load_translator("de", tmp_path).translate
    text = build_receipt(sold, HEADING, lambda line: "Helles 0.50", EUR, translate=german).text(32)
    assert re.findall(r"\d\.\d+", text) == ["0.50"]
    assert all(number in text for number in ("4,50", "9,00", "5,5%"))
