"""A downloaded list is read back unchanged, whatever its names and columns."""

import csv
import subprocess
from random import Random

import pytest

from mesh.errors import LocalError
from mesh.office.list_table import price_table, staff_table
from mesh.office.lists import assign_numbers
from mesh.office.spreadsheets.prices import BadPrices, PriceRow, read_prices
from mesh.office.spreadsheets.staff import StaffRow, read_staff
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.formats.currency import Currency
from tests.support.deadline import DEADLINE_S
from tests.support.tiers import seed_sweep
from tests.support.workbooks import with_rows

CURRENCIES = (Currency("EUR", 2), Currency("JPY", 0), Currency("KWD", 3))
NAMES = (
    *("=1+1", "+49", "-", "@home", "'", "'t IJ", "'=A1", "''7", '="x"', "007", "50", "0.5", "1e5", "1. Mai", "TRUE"),
    *("a,b", "a;=1+1", 'say "hi"', "a|b", "Пиво", "ビール", "بيرة", "#N/A", "n/a", "no", "free", "Drinks:", "--x--"),
    *("Total", "Subtotal bar", "Max", "Bar team", "BAR", "name", "product", "Deposit", "=a > " + "b" * 27),
)


def random_names(rng):
    made_up = ("".join(rng.choices("=+-@'\",;.%$ 019aé", k=rng.randint(1, 5))).strip() for _ in range(15))
    names = sorted({*NAMES, *filter(None, made_up)})
    return rng.sample(names, rng.choice((1, 3, len(names), len(names))))


def random_prices(rng):
    names, rows = random_names(rng), []
    spans = rng.choices([(1020, 1110), (960, 1200), (1380, 60), (0, 1440)], k=rng.randint(0, 4))
    for name in names:
        price = rng.choice((0, 5, 200, 1200, 1250, rng.randrange(100_000)))
        rate, away = rng.sample((None, 0, 200, 550, 1900, 2555), 2)
        category, deposit, bar = (rng.choice(("", rng.choice(names))) for _ in range(3))
        hours = tuple((*span, rng.choice((0, 200, 5000))) for span in spans if rng.random() < 0.6)
        bars = (bar, "Bar 2")[: rng.randint(1, 2)] if bar and "," not in bar else ()
        rows.append(PriceRow(name, category, price, rate, away, deposit, rng.choice((None, 0, price)), hours, bars))
    return rows


def cases(seed):
    """Yield a table, its parser, and the rows that this must return."""
    rng = Random(seed)
    for currency in CURRENCIES:
        rows = random_prices(rng)
        table = price_table(Catalogue(assign_numbers(rows, ())), currency)
        yield table, lambda data, currency=currency: read_prices(data, currency), rows
    for supervisors in (None, frozenset(), frozenset({0, 2})):
        cashiers = tuple(Cashier(number, name, b"") for number, name in enumerate(random_names(rng)))
        rows = [StaffRow(one.name, "", None if supervisors is None else one.number in supervisors) for one in cashiers]
        yield staff_table(StaffList(b"", cashiers, supervisors=supervisors)), read_staff, rows


@pytest.mark.parametrize("seed", seed_sweep(range(200), quick=4))
def test_round_trip_is_exact_and_has_no_formula(seed):
    for table, read, rows in cases(seed):
        for data in (table.grid(), table.encode(), table.encode(decimal_comma=True)):
            assert read(data) == rows
        cells = [cell for row in csv.reader(table.encode().decode("utf-8-sig").splitlines()) for cell in row]
        assert not [cell for cell in cells if cell.startswith(tuple("=+-@"))]


def test_deposit_amounts_of_successive_edits_share_their_products():
    table = price_table(None, euro := CURRENCIES[0])
    for name, deposit in zip("ABCD", "2233", strict=True):
        rows = read_prices(table.with_row("", {"product": name, "price": "5", "deposit": deposit}).grid(), euro)
        table = price_table(Catalogue(assign_numbers(rows, ())), euro)
    assert [row.deposit for row in rows] == ["Deposit", "", "Deposit", "Deposit 3.00", "", "Deposit 3.00"]
    with pytest.raises(BadPrices, match="rename the product"):
        read_prices(table.with_row("Deposit 3.00", {"price": "4"}).with_row("A", {"deposit": "3"}).grid(), euro)


def test_download_that_was_opened_in_the_wrong_encoding_is_refused():
    header = ['ï»¿"name"', "pin"]
    for data in (with_rows(header, ["JÃ¶rg", "keep"]), '"ï»¿""name""",pin\nJÃ¶rg,keep'.encode()):
        with pytest.raises(LocalError, match="column"):
            read_staff(data)


def test_apostrophe_of_an_ordinary_name_is_kept():
    assert read_prices(b"product,price\n't IJ,5\n", CURRENCIES[0])[0].name == "'t IJ"


@pytest.mark.parametrize("decimal_comma", [False, pytest.param(True, marks=pytest.mark.soak)])
@pytest.mark.parametrize("suffix", ["csv", *(pytest.param(one, marks=pytest.mark.soak) for one in ("xlsx", "ods"))])
@pytest.mark.full
def test_round_trip_through_libreoffice(tmp_path, require_program, suffix, decimal_comma):
    files = {tmp_path / f"{index}.csv": case for index, case in enumerate(cases(0))}
    for path, (table, _, _) in files.items():
        path.write_bytes(table.encode(decimal_comma=decimal_comma))
    calc = (require_program("soffice"), f"-env:UserInstallation={(tmp_path / 'profile').as_uri()}", "--headless")
    options = f"--infilter=CSV:44/59,34,76,1,,{1031 if decimal_comma else 1033},false,true"
    target = "csv:Text - txt - csv (StarCalc):44,34,76,1,,0,false,true,true" if suffix == "csv" else suffix
    command = [*calc, options, "--convert-to", target, "--outdir", tmp_path / "saved", *files]
    subprocess.run(command, check=True, capture_output=True, timeout=DEADLINE_S)
    for path, (_, read, rows) in files.items():
        assert read((tmp_path / "saved" / f"{path.stem}.{suffix}").read_bytes()) == rows
