"""Any file is either read as a list or refused with a `LocalError`. Lists come from operators, not from peers."""

import re
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.errors import LocalError
from mesh.office.spreadsheets.devices import read_device_list
from mesh.office.spreadsheets.prices import read_prices
from mesh.office.spreadsheets.staff import read_staff
from mesh.office.spreadsheets.stock import read_stock
from mesh.payments.formats.currency import Currency
from tests.support.workbooks import parts_of, workbook, zipped

READERS = (
    lambda data: read_prices(data, Currency("EUR", 2)),
    read_staff,
    lambda data: read_stock(data, {"Beer": 1}, ["Bar A"]),
    lambda data: read_device_list(data, ["north"]),
)
HEADERS = ["product price", "Artikel Preis", "name", "Vorname", "bar product number", "name roles", ""]
HEADINGS = "vat category deposit staff bars pin zone Variation Status Tax(20%) MwSt 17-19 price x".split()
CELLS = st.sampled_from(
    [
        "",
        "",
        "Beer",
        "Bar A",
        "DRINKS",
        "Total",
        "reader",
        "6",
        "50",
        "6.50",
        "1.000",
        "0.2",
        "-",
        "Y",
        '"',
        "Ã©",
        "9E+9",
    ]
) | st.text(max_size=4)
PARTS = [parts_of(workbook(name)) for name in ("event.xlsx", "event.ods")]
VALUE = re.compile(rb'(?<==")[^"]*|(?<=>)[^<]+')
ODD_VALUES = [b"", b"0", b"-1", b"4294967296", b"1e999", b"nan", b"A0", b"XFD1048576", b"C9:A1", b"e", b"s", b"d", b"<"]


def read_all(data):
    for read in READERS:
        with suppress(LocalError):
            assert read(data)


@pytest.mark.full
@given(
    header=st.sampled_from(HEADERS),
    more=st.lists(st.sampled_from(HEADINGS), max_size=3),
    rows=st.lists(st.lists(CELLS, max_size=5), max_size=6),
    separator=st.sampled_from(",;\t"),
    encoding=st.sampled_from(["utf-8", "cp1252", "utf-16-le"]),
)
def test_any_table_is_read_or_refused(header, more, rows, separator, encoding):
    text = "\n".join(separator.join(cells) for cells in [header.split() + more, *rows])
    read_all(text.encode(encoding, "replace"))


@pytest.mark.full
@given(draw=st.data(), parts=st.sampled_from(PARTS))
def test_workbook_with_a_damaged_value_is_read_or_refused(draw, parts):
    name = draw.draw(st.sampled_from([name for name in parts if re.search("content|xl/[sw_]", name)]))
    start, end = draw.draw(st.sampled_from([match.span() for match in VALUE.finditer(parts[name])]))
    read_all(zipped(parts | {name: parts[name][:start] + draw.draw(st.sampled_from(ODD_VALUES)) + parts[name][end:]}))
