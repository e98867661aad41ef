"""A cell is read as the spreadsheet shows it, or refused."""

import re
import subprocess

import pytest

from mesh.errors import LocalError
from mesh.office.spreadsheets.devices import read_device_list
from mesh.office.spreadsheets.prices import BadPrices, read_prices
from mesh.office.spreadsheets.staff import read_staff
from mesh.office.spreadsheets.stock import read_stock
from mesh.office.spreadsheets.workbook import read_workbook
from mesh.payments.formats.currency import currency_of
from tests.support.deadline import DEADLINE_S
from tests.support.workbooks import ods_with_rows, with_rows


def prices(data, code="EUR"):
    return read_prices(data, currency_of(code))


def stock(data):
    return read_stock(data, {"Beer": 1}, ["A", "B"])


def csv(*rows):
    return "\n".join(map(";".join, rows)).encode()


LISTS = [
    (prices, "product price vat category deposit staff bars 17-19", "Beer 6 20 Ale 2 3 A 5", "Gin 7 20 Dry 2 3 A 5"),
    (prices, "name price Tax(20%) Status", "Beer 6 Y active", "Gin 7 Y active"),
    (read_staff, "name pin", "Ana 1234", "Ben 2345"),
    (stock, "bar product number", "A Beer 24", "B Beer 48"),
    (lambda data: read_device_list(data, ["north"]), "name roles zone", "A reader north", "B till north"),
]
ZERO = 'office:value-type="float" office:value="0" table:formula="of:=[.Z1]"'
UNUSABLE = {
    "xlsx error": (with_rows, b'<c t="e"><f>Z1</f><v>#REF!</v></c>'),
    "xlsx from a script": (with_rows, b"<c><f>Z1</f><v/></c>"),
    "ods from Excel": (ods_with_rows, (ZERO, "#N/A")),
    "ods from Excel in Polish": (ods_with_rows, (ZERO, "#ADR!")),
    "ods without extensions": (ods_with_rows, ('office:value-type="string" office:string-value=""', "#ADR!")),
    "ods from a script": (ods_with_rows, ('table:formula="of:=[.Z1]"', None)),
    "ods with a placeholder": (ods_with_rows, (ZERO, None)),
    "csv": (csv, "#BEZUG!"),
}


@pytest.mark.parametrize("case", UNUSABLE)
def test_unusable_cell_is_refused_in_every_column_that_is_used(case):
    build, cell = UNUSABLE[case]
    for read, *lines in LISTS:
        header, first, last = (line.split() for line in lines)
        assert len(read(build([*header, "notes"], [*first, "new"], [*last, cell]))) >= 2
        for index in range(len(header)):
            with pytest.raises(LocalError, match=rf"^(row|line) 3: [^;]* in column {'ABCDEFGH'[index]} "):
                read(build(header, first, [*last[:index], cell, *last[index + 1 :]]))


@pytest.mark.parametrize("case", UNUSABLE)
def test_unusable_cell_is_no_heading_but_may_be_a_total(case):
    build, cell = UNUSABLE[case]
    assert len(prices(build(["product", "price"], ["Beer", "6"], ["Total", cell]))) == 1
    with pytest.raises(BadPrices, match=r"^(row|line) 2: .* in column A"):
        prices(build(["product", "price"], [cell], ["Beer", "6"]))


@pytest.mark.parametrize("build", [with_rows, ods_with_rows, csv])
def test_text_may_resemble_a_formula_or_an_error(build):
    names = ["=1+1", "#1 Burger", "#YOLO!"]
    assert [row.name for row in prices(build(["product", "price"], *([name, "5"] for name in names)))] == names


FORMATS = {
    (6.5, "[$CHF-807]\\ #,##0.00"): "CHF 6.5",
    (6.5, '0.00" CHF"'): "6.5 CHF",
    (6.5, "\\C\\H\\F 0.00"): "CHF 6.5",
    (6.5, '_ "£"* #,##0.00_ ;_ "£"* \\-#,##0.00_ ;_ "£"* "-"??_ ;_ @_ '): "£6.5",
    (6.5, "[$$-409]0.00"): "USD 6.5",
    (6.5, '[>100]0 "CHF";0.00 "Ft"'): "6.5 Ft",
    (6.5, "0.00E+00"): "6.5",
    (6.666, "[Red]0.00"): "6.67",
    (1250, "#,##0"): "1250",
    (0.5, "#.00"): "0.5",
    (6, '0".-"'): "6",
    (-24, "0;(0)"): "-24",
    (0, '0;-0;"-"'): "0",
    (0, '0;;"free"'): "free",
    (0, "0.00;;"): "",
    (0, "#,###"): "",
    (712, "00\\-00"): "0712",
    (1, '"Bar "0'): "Bar 1",
    (0.055, "0%"): "5.5%",
    (6.5, "0"): None,
    (2, '\\-0.00 "€"'): None,
    (650, '0"."00'): None,
    (6500, "0.0,"): None,
}
"""The text of each number in its format, or None if it is refused."""
FORMATTED = with_rows(*(["x", cell] for cell in FORMATS))


def assert_formats_are_applied(data):
    (grid,) = read_workbook(data, lambda sentence: None)
    texts = [None if grid.problem(line, cells, 1) else cells[1] for line, cells in grid.rows]
    assert dict(zip(FORMATS, texts, strict=True)) == FORMATS


def test_number_formats_are_applied():
    assert_formats_are_applied(FORMATTED)


@pytest.mark.full
@pytest.mark.parametrize("suffix", ["xlsx", "ods"])
def test_number_formats_survive_libreoffice(suffix, tmp_path, require_program):
    (tmp_path / "in.xlsx").write_bytes(FORMATTED)
    profile = f"-env:UserInstallation={(tmp_path / 'profile').as_uri()}"
    command = [require_program("soffice"), profile, "--headless", "--convert-to", suffix, "--outdir", "out", "in.xlsx"]
    subprocess.run(command, cwd=tmp_path, check=True, capture_output=True, timeout=DEADLINE_S)
    assert_formats_are_applied((tmp_path / "out" / f"in.{suffix}").read_bytes())


@pytest.mark.parametrize("column", ["price", "staff", "deposit", "17-19"])
@pytest.mark.parametrize(
    ("build", "cell"),
    [
        (with_rows, (2, "[$CHF-807] 0.00")),
        (ods_with_rows, ('office:value-type="float" office:value="2"', "2,00 CHF")),
        (ods_with_rows, ('office:value-type="currency" office:currency="CHF" office:value="2"', None)),
    ],
)
def test_amount_must_be_in_the_venues_currency(column, build, cell):
    cells = {"product": "Beer", "price": "6", column: cell}
    data = build(cells.keys(), cells.values())
    assert prices(data, "CHF")
    with pytest.raises(BadPrices, match=r"row 2: .*CHF"):
        prices(data)


@pytest.mark.parametrize("heading", ["Staff price (CHF)", "Deposit CHF", "17-19 CHF"])
def test_heading_must_be_in_the_venues_currency(heading):
    with pytest.raises(BadPrices, match=f"{re.escape(heading)}.* is not in the venue's currency"):
        prices(csv(["product", "price", heading], ["Beer", "6", "2"]))


@pytest.mark.parametrize(
    ("code", "pattern"),
    [
        ("EUR", "#,##0.00\\ [$€-407]"),
        ("EUR", '0",- €"'),
        ("HUF", '0 "Ft"'),
        ("CAD", '"$"0.00'),
        ("CAD", "[$$-1009]0.00"),
        ("USD", '"US$"0.00 "USD"'),
        ("DKK", "[$kr.-406] 0.00"),
    ],
)
def test_venues_own_currency_is_accepted(code, pattern):
    assert prices(with_rows(["product", "price"], ["Beer", (6, pattern)]), code)[0].price_minor == 600


def test_quantity_may_be_in_pieces_but_not_in_crates():
    header = ["bar", "product", "number"]
    assert stock(with_rows(header, ["A", "Beer", (24, '0 "Stk."')])) == {("A", 1): 24}
    with pytest.raises(LocalError, match="row 2: '24 crates'"):
        stock(with_rows(header, ["A", "Beer", (24, '0 "crates"')]))


@pytest.mark.parametrize(
    "rows", ["6.50;1.08", "12;2", "6.50;1.30 9;1.80", "30;5 42;7", "12;2 10.70;0.70 6.50;1.08", "1.50;0.25 1.20;0.20"]
)
@pytest.mark.parametrize("heading", ["VAT", "MwSt"])
def test_tax_amounts_are_not_rates(heading, rows):
    lines = [f"product;price;{heading}", *(f"Item {n};{row}" for n, row in enumerate(rows.split()))]
    with pytest.raises(BadPrices, match=f"line 1: column '{heading}' holds amounts of tax"):
        prices("\n".join(lines).encode())


@pytest.mark.parametrize("rows", ["30;5", "6.50;19 42;7 3;7", "49.50;8.25 5;8.25 7;8.25", "12.60;2.1", "5;0"])
def test_rates_that_happen_to_equal_a_tax_amount_are_rates(rows):
    lines = ["product;price;VAT", *(f"Item {n};{row}" for n, row in enumerate(rows.split()))]
    assert len(prices("\n".join(lines).encode())) == len(rows.split())


@pytest.mark.parametrize(
    "row", ["Average;5;20", "Average price;5.3333;", "Avg. per item;5;", "Durchschnitt;5;", "Moyenne;5;", "Max;6;"]
)
def test_average_is_not_a_product(row):
    assert len(prices(f"product;price;vat\nBeer;6;20\nCola;4;20\n{row}".encode())) == 2


@pytest.mark.parametrize("row", ["Average Joe;5;20", "Average Joe;7;", "Moyenne;5;20", "Pizza moyenne;5;", "Max;9;"])
def test_product_may_be_named_like_an_average(row):
    assert len(prices(f"product;price;vat\nBeer;6;20\nCola;4;20\n{row}".encode())) == 3


@pytest.mark.parametrize("edge", ["|", ""])
@pytest.mark.parametrize("rule", ["---", " :-: ", "--:"])
def test_markdown_table_is_read(edge, rule):
    for read, *lines in LISTS:
        rows = [line.split() for line in lines]
        table = [f"{edge} {' | '.join(row)} {edge}" for row in rows]
        table.insert(1, edge + "|".join([rule] * len(rows[0])) + edge)
        assert read("\n".join(table).encode()) == read(csv(*rows))


def test_list_with_only_spaces_gets_the_hint_about_separators():
    for read, *lines in [*LISTS, (prices, "product price", "Beer 6,50"), (prices, "Item name   Price", "Beer   6")]:
        with pytest.raises(LocalError, match=r"^line 1: only spaces separate the columns: put a semicolon"):
            read("\n".join(lines).encode())


@pytest.mark.parametrize("heading", ["Currency", "Währung"])
def test_currency_column_must_name_the_venues_currency(heading):
    data = csv(["Product", "Price", heading], ["Beer", "6.50", "CHF"], ["Tea", "3", ""])
    assert len(prices(data, "CHF")) == 2
    with pytest.raises(BadPrices, match=r"line 2: .*CHF.* is not the venue's currency, EUR"):
        prices(data)
