import re
import zipfile
from decimal import Decimal

import pytest

from mesh.errors import LocalError
from mesh.limits import STATEMENT_BYTES_MAX, STATEMENT_FILES_MAX, STATEMENT_TAGS_MAX
from mesh.office.payouts.return_list import read_returns
from tests.support.bank_statements import FORMATS, Detail, Entry, single, statement, whole_statement, zipped
from tests.support.wording import Effect

FIRST, SECOND = "ab" * 16, "cd" * 16
SAMPLE = statement(single(FIRST, "20.00", "AC04"))
WITH_DTD = SAMPLE.replace(b"<Document", b'<!DOCTYPE Document [<!ENTITY a "b">]><Document')


def read(data):
    return read_returns(data, lambda sentence: None)


def in_utf16(data):
    return data.decode().replace("UTF-8", "UTF-16").encode("utf-16")


@pytest.mark.parametrize("camt", FORMATS)
def test_credits_reversals_and_debits_are_read_from_a_whole_statement(camt):
    notes = []
    *returns, first, second = read_returns(whole_statement(camt), notes.append)
    assert [(one.payment[0], *one.amounts, one.currency, one.reason, one.is_reversal) for one in returns] == [
        ("a", 10, "EUR", "AC04 account closed", False),
        ("b", 2, "EUR", "AC01 wrong account number", False),
        ("c", 3, "EUR", "XY99", False),
        ("d", 17, "EUR", "MS03 the bank gave no reason", False),
        ("e", 20, "EUR", "AC04 account closed", False),
        ("f", 4, "EUR", "", False),
        ("1", 7, "CHF", "", False),
        ("1", 7, "CHF", "", True),
    ]
    assert [one.payment[0] for one in returns if one.is_pending] == ["e"]
    assert [(*debit.ids, debit.amount) for debit in (first, second)] == [("a" * 32, 10), ("e" * 32, 20)]
    assert len(notes) == 1 and "import their camt.054" in notes[0]


def test_a_batch_lends_its_details_neither_direction_nor_amount():
    details = [Detail(FIRST, "5.00", direction="DBIT"), Detail(SECOND, None)]
    outgoing = Entry("5.00", [Detail(FIRST, "5.00", direction="CRDT")], "DBIT")
    found, _debit = read(statement(Entry("5.00", details), outgoing))
    assert (found.payment, found.amounts) == (SECOND, [])


@pytest.mark.parametrize(
    "data",
    [
        b"\xef\xbb\xbf" + SAMPLE,
        b"\r\n" + SAMPLE.replace(b"><", b">\r\n\t<"),
        in_utf16(SAMPLE),
        SAMPLE.replace(b"UTF-8", b"ISO-8859-1").replace(b"<Id>1", b"<Id>\xe4"),
        re.sub(rb"<(/?)(?=[A-Z])", rb"<\1c:", SAMPLE).replace(b"xmlns", b"xmlns:c"),
        zipped({"a/1.XML": SAMPLE, "2.xml": statement(), "__MACOSX/a/._1.XML": b"\0\5", "1.pdf": b"%PDF"}),
    ],
    ids=["byte order mark", "indented", "UTF-16", "Latin-1", "prefixes", "zipped"],
)
def test_statements_are_read_as_banks_write_them(data):
    assert [(one.payment, one.amounts) for one in read(data)] == [(FIRST, [Decimal(20)])]


@pytest.mark.parametrize(("total", "amounts"), [("5.00", [[2], [3]]), ("4.00", [[], []])])
def test_instructed_amounts_count_if_they_add_up_to_the_batch(total, amounts):
    data = statement(Entry(total, [Detail(FIRST, "2.00"), Detail(SECOND, "3.00")]), camt="053.02")
    assert [one.amounts for one in read(data.replace(b"TxAmt", b"InstdAmt"))] == amounts


def test_whatever_is_skipped_is_noted():
    notes = []
    archive = zipped({"1.xml": statement(single("NOTPROVIDED", "20.00", "AC04"), single("", "1")), "1.pdf": b"%PDF"})
    assert read_returns(archive, notes.append) == []
    assert "'1.pdf' is not read" in notes[0] and "without a payment id are skipped: 1" in notes[3]
    assert "these returns have no payment id: 1" in notes[1]
    assert notes[2] == "EUR 20.00, booked on 2031-08-01: AC04 account closed."


REFUSED = {
    "DTD": (lambda: WITH_DTD, "DTD"),
    "DTD in UTF-16": (lambda: in_utf16(WITH_DTD), "DTD"),
    "zipped DTD": (lambda: zipped({"1.xml": WITH_DTD}), "DTD"),
    "truncated": (lambda: SAMPLE[:-30], "damaged or incomplete"),
    "unknown encoding": (lambda: SAMPLE.replace(b"UTF-8", b"UTF-9"), "damaged or incomplete"),
    "pain.001": (lambda: b"<Document><CstmrCdtTrfInitn/></Document>", "not camt"),
    "many tags": (lambda: b"<a>" * (STATEMENT_TAGS_MAX + 1), "too large"),
    "zip bomb": (lambda: zipped({"1.xml": bytes(STATEMENT_BYTES_MAX + 1)}), "too large"),
    "many files": (lambda: zipped({f"{n}.xml": b"" for n in range(STATEMENT_FILES_MAX + 1)}), "more than 2,048"),
    "bzip2": (lambda: zipped({"1.xml": SAMPLE}, zipfile.ZIP_BZIP2), "unpack it"),
    "zipped list": (lambda: zipped({"1.csv": FIRST}), "no XML files"),
    "inner zip": (lambda: zipped({"1.xml": SAMPLE, "2.zip": zipped({"2.xml": SAMPLE})}), "'2.zip' may have returns"),
    "truncated zip": (lambda: zipped({"1.xml": SAMPLE})[:-30], "damaged"),
    "MT940": (lambda: b":20:STARTUMS\r\n:25:12030000/202051\r\n:28C:1/1\r\n:60F:C310801EUR9,00\r\n", "MT940.*camt.053"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_other_files_are_refused_with_their_cause(name):
    make, cause = REFUSED[name]
    with pytest.raises(LocalError, match=f"{cause}.*{Effect.NOTHING_CHANGED}"):
        read(make())
