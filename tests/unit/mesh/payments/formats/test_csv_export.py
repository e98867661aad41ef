"""Names and numbers in both CSV formats. `tests/system/test_csv_exports.py` opens such files in LibreOffice Calc."""

import pytest

from mesh.payments.formats.csv_export import NameCell, NumberCell, encode_csv, format_csv


@pytest.mark.parametrize(
    ("name", "with_point", "with_comma"),
    [
        ("Beer 0.5 l", "Beer 0.5 l", "Beer 0.5 l"),
        ("Helles 0,5 l", '"Helles 0,5 l"', "Helles 0,5 l"),
        ("Fish; chips", "Fish; chips", '"Fish; chips"'),
        ("7 Up", "7 Up", "7 Up"),
        ("Mai Tai 2", "Mai Tai 2", "Mai Tai 2"),
        ("0.5", "0.5", "0.5"),
        ("1664", "1664", "'1664"),
        *((name, f"'{name}", f"'{name}") for name in ("=1+1", "+ Syrup", "-5", "@x", "007", "1/2", "1.5", "True")),
    ],
)
def test_name_is_escaped_only_if_a_spreadsheet_would_change_it(name, with_point, with_comma):
    assert format_csv([[NameCell(name)]], newline="") == with_point
    assert format_csv([[NameCell(name)]], newline="", decimal_comma=True) == with_comma


def test_only_number_cells_get_a_decimal_comma():
    rows = [["Crêpe", NumberCell("-6.50"), NumberCell(""), -2, "6.50"]]
    assert encode_csv(rows) == "\ufeffCrêpe,-6.50,,-2,6.50\r\n".encode()
    assert encode_csv(rows, decimal_comma=True) == "\ufeffCrêpe;-6,50;;-2;6.50\r\n".encode()
