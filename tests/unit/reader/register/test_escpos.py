"""ESC/POS output, including resistance to command injection through product names."""

import re
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.formats.currency import Currency
from reader.register.escpos import encode_drawer_kick, encode_receipt, encode_report, transliterate
from reader.register.receipt import CustomerReceipt, ReceiptHeading, build_receipt

COMMANDS: Final = re.compile(
    rb"\x1b@|\x1c\.|\x1b[tEad].|\x1dVB.",
    re.DOTALL,
)


def receipt_for(name: str) -> CustomerReceipt:
    line = OrderLine(LineKind.GOODS, 1, 2, 450, 0, 0, 2000, 900, 750)
    sale = SaleBody(7, bytes(16), Order(b"", 0, 0, 0, (line,)), (Tender(PaymentMethod.CASH, 900, b""),))
    heading = ReceiptHeading("Fête", "Bar 2", "2026-07-04 21:10:05", bytes.fromhex("3fa4b2c1" * 8))
    return build_receipt(sale, heading, lambda line: name, Currency("EUR", 2))


def test_receipt_is_text_with_a_bold_total_then_a_cut() -> None:
    assert encode_receipt(receipt_for("Bière")) == (
        b"\x1b@\x1c.\x1bt\x13"
        b"F\x88te\n"
        b"Bar 2\n"
        b"2026-07-04 21:10:05\n"
        b"Receipt 7\n"
        b"--------------------------------\n"
        b"2 Bi\x8are                     9.00\n"
        b"4.50 each, VAT 20%, net 7.50\n"
        b"--------------------------------\n"
        b"\x1bE\x01TOTAL EUR                   9.00\n\x1bE\x00"
        b"VAT 20% on 7.50             1.50\n"
        b"--------------------------------\n"
        b"Cash                        9.00\n"
        b"Ref. 3fa4b2c1\n"
        b"\x1bd\x03\x1dVB\x00"
    )


def test_link_is_printed_as_a_centred_qr_code() -> None:
    content = b"https://guests.example/#code"
    assert encode_report([], content.decode()).endswith(
        b"\x1ba\x01"
        b"\x1d(k\x04\x001A2\x00\x1d(k\x03\x001C\x05\x1d(k\x03\x001E0"
        b"\x1d(k" + bytes([len(content) + 3, 0]) + b"1P0" + content + b"\x1d(k\x03\x001Q0"
        b"\x1ba\x00\x1bd\x03\x1dVB\x00"
    )


def test_drawer_opens_by_itself() -> None:
    assert encode_drawer_kick() == b"\x1b@\x1bp\x00\x19\xfa"


@pytest.mark.parametrize(
    ("name", "paper"),
    [
        ("Bœuf à 5 €", "Boeuf à 5 €"),
        ("Żywiec, Plzeň, Łódź", "Zywiec, Plzen, Lódz"),
        ("“Spéciale” – 50 ㎝…", '"Spéciale" - 50 cm...'),
        ("e\u0301te\u0301", "été"),
        ("生ビール", "????"),
        ("قهوة", "????"),
        ("맥주 🍺", "?? ?"),
        ("\x1bp\x00", "?p?"),
    ],
)
def test_letter_that_the_printer_lacks_is_written_with_others_or_marked(name: str, paper: str) -> None:
    assert transliterate(name) == paper


@given(st.text(max_size=60))
@pytest.mark.full
def test_no_name_becomes_a_command_or_moves_an_amount(name: str) -> None:
    text = COMMANDS.sub(b"", encode_receipt(receipt_for(name)))
    assert not re.search(rb"[\x00-\x09\x0b-\x1f\x7f]", text)
    rows = text.split(b"\n")
    assert max(map(len, rows)) <= 32
    assert [len(row) for row in rows if row.endswith(b" 9.00")] == [32] * 3
