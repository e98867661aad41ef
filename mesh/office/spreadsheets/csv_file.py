"""Splitting of CSV text into cells."""

from __future__ import annotations

import csv
import io
import itertools
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from mesh.limits import TABLE_ROWS_MAX
from mesh.office.spreadsheets.grid import BadSheet, Grid, Row, check_size, filled_rows

SEPARATORS: Final = ",;\t|"
_DECLARATION: Final = re.compile(r'"?sep=([^\w"\r\n])"?[,;\t ]*(?:\r\n|\r|\n)', re.IGNORECASE)
"""Excel's first line that names the separator. Excel does not show it as a row."""
_TEXT_FORMULA: Final = re.compile(r'="([^"]*)"')
"""The notation with which exports keep Excel from dropping leading zeros."""
_MARKDOWN_RULE: Final = re.compile(r"[\s:]*-[-\s:]*")
_SAMPLE_CHARS: Final = 64 * 1024
_LINES_PER_ROW_MAX: Final = 10
"""Allowance for empty lines and multi-line cells."""


def sample_grids(text: str) -> dict[str, Grid]:
    """Split the beginning of the text with each possible separator, so that the caller can look for the header."""
    declared = _DECLARATION.match(text)
    grids = {}
    for separator in dict.fromkeys((declared[1] if declared else "") + SEPARATORS):
        rows: list[Row] = []
        with suppress(csv.Error):
            rows.extend(enumerate(csv.reader(_lines(text[:_SAMPLE_CHARS]), delimiter=separator, skipinitialspace=True)))
        grids[separator] = Grid([row for row in rows if any(row[1])])
    return grids


def read_csv(text: str, separator: str, rows_max: int = TABLE_ROWS_MAX) -> Grid:
    """Split the whole text, or raise `BadSheet`."""
    text = _without_padding(text)
    check_size(max(text.count("\n"), text.count("\r")) // _LINES_PER_ROW_MAX, 0, rows_max)
    spreadsheet_rows: dict[int, int] = {}
    rows = filled_rows(_records(text, separator, spreadsheet_rows), rows_max)
    if separator == "|":
        rows = [row for row in rows if not _MARKDOWN_RULE.fullmatch("".join(row[1]))]
    if '="' in text:
        rows = [(line, [_unwrap(cell) for cell in cells]) for line, cells in rows]
    is_all_quoted = text.count('","') >= sum(len(cells) - 1 for _, cells in rows)
    return Grid(rows, spreadsheet_rows=spreadsheet_rows, bare_commas=separator == "," and not is_all_quoted)


def _records(text: str, separator: str, spreadsheet_rows: dict[int, int]) -> Iterator[Row]:
    """Yield each record with its first line, and record in `spreadsheet_rows` where line and row differ."""
    lines = _lines(text)
    skipped = 1 if _DECLARATION.match(text) and lines.readline() else 0
    # People type a space after the separator. Before a quotation mark, it would make the mark part of the cell.
    is_spaced = re.search(rf'{re.escape(separator)} +"[^"]*"(?:{re.escape(separator)}|\r|$)', text, re.MULTILINE)
    reader = csv.reader(lines, delimiter=separator, strict=True, skipinitialspace=is_spaced is not None)
    line = skipped + 1
    for row in itertools.count(1):
        if row != line:
            spreadsheet_rows[line] = row
        try:
            yield line, next(reader)
        except StopIteration:
            return
        except csv.Error as error:
            place = Grid([], spreadsheet_rows=spreadsheet_rows).place(line)
            raise BadSheet(f"{place} cannot be read as CSV ({error}): check the quotation marks") from error
        line = skipped + reader.line_num + 1


def _lines(text: str) -> io.StringIO:
    return io.StringIO(text, newline="")


def _without_padding(text: str) -> str:
    """Drop the empty rows after the last filled one, of which Excel may save a million, and end-of-file marks."""
    text = text.rstrip("\0\x1a")
    line_end = re.compile(r"[\r\n]").search(text, len(text.rstrip(f"{SEPARATORS} \r\n")))
    return text[: line_end.start()] if line_end else text


def _unwrap(cell: str) -> str:
    formula = _TEXT_FORMULA.fullmatch(cell)
    return formula[1] if formula else cell
