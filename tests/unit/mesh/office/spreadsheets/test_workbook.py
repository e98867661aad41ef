"""Lists in .xlsx and .ods workbooks."""

import re
import subprocess
import sys

import pytest

from mesh.limits import WORKBOOK_PARTS_MAX, WORKBOOK_ROWS_MAX, WORKBOOK_XML_BYTES_MAX
from mesh.office.spreadsheets.devices import read_device_list
from mesh.office.spreadsheets.prices import BadPrices, PriceRow, read_prices
from mesh.office.spreadsheets.staff import read_staff
from mesh.office.spreadsheets.stock import read_stock
from mesh.payments.formats.currency import Currency
from tests.support.deadline import DEADLINE_S
from tests.support.workbooks import DIRECTORY, altered, parts_of, with_rows, workbook, zipped

EUR = Currency("EUR", 2)
PRICES = [
    PriceRow("Beer", "Drinks", 650, 2000, hours=((17 * 60, 19 * 60, 540),)),
    PriceRow("Cidre bouché", "Drinks", 650, 2000),
    PriceRow("Crêpe sucre", "Food", 330, 550),
]
XLSX, ODS, SHEET = workbook("mistakes.xlsx"), workbook("mistakes.ods"), "xl/worksheets/sheet1.xml"
both_formats = pytest.mark.parametrize("suffix", ["xlsx", "ods"])


@pytest.mark.proves("C19")
@both_formats
def test_prices_are_read_as_the_sheet_shows_them(suffix):
    """The table begins in B4, and has merged cells, percentages, formulas, a line break and a total."""
    notes = []
    assert read_prices(workbook(f"event.{suffix}"), EUR, note=notes.append) == PRICES
    for expected in ("hidden sheet 'Last year'", "Sheet 'Staff' is not used", "rounded", "'Total' in row 8", "row 2"):
        assert expected in " ".join(notes)


@both_formats
def test_each_list_finds_its_own_sheet(suffix):
    data = workbook(f"event.{suffix}")
    assert [person.pin for person in read_staff(data)] == ["0712", "004711", "00012345"]
    assert read_stock(data, {"Beer": 1, "Fries": 2}, []) == {("Bar A", 1): 1000, ("Bar A", 2): -24}
    assert [(device.name, device.zone) for device in read_device_list(data, ["north"])] == [("7", "north")]


@both_formats
def test_errors_dates_times_and_percentages_are_not_amounts(suffix):
    expected = r"row 3: .*'#DIV/0!' in column C.*; row 4: '2031-05-06'.*row 5: '50%'.*row 6: '02:50:00'"
    with pytest.raises(BadPrices, match=expected):
        read_prices(workbook(f"mistakes.{suffix}"), EUR)


@pytest.mark.parametrize("result", [b"", b"<v></v>", b"<v>0</v>"])
def test_formula_that_was_never_calculated_is_refused(result):
    data = with_rows(["product", "price"], ["Wine", b"<c><f>5+1</f>%s</c>" % result])
    data = altered(data, "xl/workbook.xml", "<calcPr ", '<calcPr fullCalcOnLoad="1" ')
    with pytest.raises(BadPrices, match=r"row 2: '=5\+1' is a formula without a result"):
        read_prices(data, EUR)


def test_csv_file_opened_with_the_wrong_separator_is_recovered():
    notes = []
    data = with_rows(["product;price"], ["Crêpe;3", 50], ["Tea;2"])
    assert read_prices(data, EUR, note=notes.append) == [
        PriceRow("Crêpe", "", 350, None),
        PriceRow("Tea", "", 200, None),
    ]
    assert len(notes) == 1
    with pytest.raises(BadPrices, match="row 2: the spreadsheet split a number"):
        read_prices(with_rows(["product;price"], ["Tea;3", 5]), EUR)


def ods_with(rows, columns, cell):
    row = (
        f'<table:table-row table:number-rows-repeated="{rows}">'
        f'<table:table-cell table:number-columns-repeated="{columns}" {cell}/></table:table-row>'
    )
    return altered(ODS, "content.xml", "</table:table>", f"{row}</table:table>")


COMPOUND_FILE = bytes.fromhex("d0cf11e0a1b11ae1")
REFUSED = {
    "zip bomb": (lambda: zipped({"xl/workbook.xml": bytes(WORKBOOK_XML_BYTES_MAX + 1)}), "too large when unpacked"),
    "many parts": (lambda: zipped(dict.fromkeys(map(str, range(WORKBOOK_PARTS_MAX + 1)), "")), "too many sheets"),
    "distant cell": (lambda: with_rows(["product"], [b'<c r="CA1048576"><v>1</v></c>']), "reach to row 1048576"),
    "repeated cells": (lambda: ods_with(10**6, 90, 'office:value="1"'), "filled cells"),
    "many rows": (lambda: with_rows(*[[1]] * (WORKBOOK_ROWS_MAX + 1)), f"limit is {WORKBOOK_ROWS_MAX} rows"),
    "entities": (lambda: altered(XLSX, SHEET, "<worksheet", '<!DOCTYPE a [<!ENTITY b "c">]><worksheet'), "damaged"),
    "truncated": (lambda: XLSX[:2000], "damaged"),
    "malformed": (lambda: altered(ODS, "content.xml", "</table:table>", ""), "damaged"),
    "xlsx password": (lambda: COMPOUND_FILE + "EncryptedPackage".encode("utf-16-le"), "password"),
    "ods password": (lambda: zipped({"META-INF/manifest.xml": "<manifest:encryption-data/>"}), "password"),
    "xls": (lambda: COMPOUND_FILE + bytes(504), "save it as .xlsx"),
    "text document": (lambda: zipped({"word/document.xml": "<a/>"}), "neither an .xlsx nor an .ods"),
    "empty": (with_rows, "no visible sheet"),
}


@pytest.mark.parametrize("case", REFUSED)
def test_unusable_workbook_is_refused_with_the_cause(case):
    make, cause = REFUSED[case]
    with pytest.raises(BadPrices, match=cause):
        read_prices(make(), EUR)


def test_formatted_empty_cells_do_not_count_towards_the_size():
    with pytest.raises(BadPrices, match=r"^row 3: the cell has the error"):
        read_prices(ods_with(10**6, 1024, ""), EUR)


@pytest.mark.full
def test_workbook_library_is_not_loaded_at_start_up():
    code = "import sys, mesh.office.spreadsheets.prices; assert 'python_calamine' not in sys.modules"
    subprocess.run([sys.executable, "-c", code], check=True)


@pytest.mark.full
@both_formats
def test_installed_libreoffice_saves_what_we_read(suffix, tmp_path, require_program):
    profile = f"-env:UserInstallation={(tmp_path / 'profile').as_uri()}"
    command = [require_program("soffice"), profile, "--headless", "--convert-to", suffix, DIRECTORY / "event.fods"]
    subprocess.run(command, cwd=tmp_path, check=True, capture_output=True, timeout=DEADLINE_S)
    assert read_prices((tmp_path / f"event.{suffix}").read_bytes(), EUR) == PRICES


@pytest.mark.parametrize(
    ("suffix", "old", "new"),
    [
        ("xlsx", 'hidden="false" customHeight', 'hidden="true" customHeight'),
        ("ods", "<table:table-row ", '<table:table-row table:visibility="filter" '),
    ],
)
def test_hidden_rows_are_read_and_reported(suffix, old, new):
    parts, notes = parts_of(workbook(f"event.{suffix}")), []
    parts = {name: content.replace(old.encode(), new.encode()) for name, content in parts.items()}
    assert read_prices(zipped(parts), EUR, note=notes.append) == PRICES
    assert re.search("Hidden rows are read.*: row 5, row 6", " ".join(notes))
