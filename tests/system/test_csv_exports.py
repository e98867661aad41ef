"""Every CSV export in both formats, and what LibreOffice Calc makes of them in three languages."""

import csv
import re
import subprocess
import zipfile
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

from mesh.cli import main
from mesh.payments.formats.csv_export import NameCell, NumberCell, encode_csv
from tests.property.evening.outcome import tapmesh
from tests.support.deadline import DEADLINE_S
from tests.support.processes.event import unpack_event

DECIMAL = re.compile(r"-?[0-9]+\.[0-9]+")
NAMES = (
    *("=1+1", "+ Syrup", "+49", "-5", "@x", "007", "0.50", "1,5", "1.500", "1 500", "1e5", "5%", "5 €", "$5", "(5)"),
    *("1/2", "1 1/2", "1-2", "1.5.", "1.5.2026", "2026-07-04", "12:30", "5 PM", "May 5", "1. Mai", "14 juillet"),
    *("TRUE", "wahr", "Vrai", "65000482930165295926", "7 Up", "Helles 0,5 l", 'Crêpe; "salée"', "0.5", "1664"),
)
TABLE = "{urn:oasis:names:tc:opendocument:xmlns:table:1.0}"
OFFICE = "{urn:oasis:names:tc:opendocument:xmlns:office:1.0}"


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    return unpack_event("68aeeda", tmp_path_factory.mktemp("event")).directory


def export_all(event, out, *options):
    """Write every CSV export of the event into the new directory `out`."""
    out.mkdir()
    ledger = ("--dir", event / "settlement", *options)
    tapmesh("report", event / "bar", "--csv", out / "report.csv", *options)
    tapmesh("settlement", "takings", *ledger, *(f"--{name}={out / name}.csv" for name in ("wristbands", "products")))
    tapmesh("settlement", "takings", *ledger, "--csv", out / "takings.csv")
    tapmesh("settlement", "stock", *ledger, "--csv", out / "stock.csv", "--sales", out / "withdrawals.csv")
    tapmesh("venue", "vouchers", 2, "5.50", "--venue", event / "office", "--out", out / "vouchers.csv", *options)
    tapmesh("fiscal", "export", out / "fiscal.zip", *ledger)
    tapmesh("fiscal", "check", out / "fiscal.zip", "--root", event / "bar" / "root.pem")
    with zipfile.ZipFile(out / "fiscal.zip") as archive:
        archive.extractall(out)
    return sorted(out.glob("*.csv"))


def read_rows(path, delimiter):
    return list(csv.reader(path.read_text("utf-8-sig").splitlines(), delimiter=delimiter))


@pytest.mark.full
def test_option_changes_the_separators_of_every_export_and_nothing_else(event, tmp_path):
    points, commas = export_all(event, tmp_path / "point"), export_all(event, tmp_path / "comma", "--decimal-comma")
    assert len(points) == 11
    for point, comma in zip(points, commas, strict=True):
        first = point.name == "vouchers.csv"  # Their numbers are random.
        expected = [
            [cell.replace(".", ",") if DECIMAL.fullmatch(cell) else cell for cell in row[first:]]
            for row in read_rows(point, ",")
        ]
        assert [row[first:] for row in read_rows(comma, ";")] == expected


def test_option_without_a_csv_file_is_refused(tmp_path):
    result = CliRunner().invoke(main, ["settlement", "stock", "--dir", str(tmp_path), "--decimal-comma"])
    assert (result.exit_code, "applies only to CSV files" in result.output) == (2, True)


def calc_cells(path):
    """Yield the rows of a flat OpenDocument spreadsheet as lists of (numeric value or None, displayed text)."""
    for row in ElementTree.parse(path).iter(f"{TABLE}table-row"):
        cells = []
        for cell in row:
            assert f"{TABLE}formula" not in cell.attrib
            is_text = cell.get(f"{OFFICE}value-type") in {"string", None}
            value = None if is_text else float(cell.get(f"{OFFICE}value", "nan"))
            cells += [(value, "".join(cell.itertext()).strip())] * int(cell.get(f"{TABLE}number-columns-repeated", 1))
        yield cells


@pytest.mark.full
@pytest.mark.proves("C22")
@pytest.mark.parametrize(("language", "delimiter"), [(1031, ";"), (1036, ";"), (1033, ",")], ids=["de", "fr", "en"])
def test_calc_reads_amounts_as_numbers_and_names_as_text(event, tmp_path, require_program, language, delimiter):
    has_comma = delimiter == ";"
    files = export_all(event, tmp_path / "csv", *["--decimal-comma"] * has_comma)
    names = tmp_path / "names.csv"
    names.write_bytes(encode_csv([(NameCell(name), NumberCell("-6.50")) for name in NAMES], decimal_comma=has_comma))
    # The most eager import: quoted fields are not text, and dates, times and percentages are detected.
    options = (f"--infilter=CSV:{ord(delimiter)},34,76,1,,{language},false,true", "--convert-to", "fods")
    profile = f"-env:UserInstallation={(event / 'calc').as_uri()}"
    command = [require_program("soffice"), "--headless", profile, *options, "--outdir", tmp_path, names, *files]
    subprocess.run(command, check=True, capture_output=True, timeout=2 * DEADLINE_S)

    for name, ((value, shown), (amount, _)) in zip(NAMES, calc_cells(tmp_path / "names.fods"), strict=True):
        assert (shown.removeprefix("'"), amount) == (name, -6.5)
        assert value is None or (not has_comma and name in {"0.5", "1664"}), name
    amounts = 0
    for path in files:
        for written, opened in zip(read_rows(path, delimiter), calc_cells(tmp_path / f"{path.stem}.fods"), strict=True):
            for text, (value, shown) in zip(written, opened, strict=False):
                if DECIMAL.fullmatch(number := text.replace(",", ".")):
                    assert value == float(number), path
                    amounts += 1
                elif re.fullmatch(r"[0-9a-f]{4}(-[0-9a-f]{4})+", text):  # Voucher and wristband numbers.
                    assert (value, shown) == (None, text)
    assert amounts > 50
