"""Splitting of CSV text, in UTF-8, into cells."""

import csv
import io
import itertools
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from mesh.limits import TABLE_ROWS_MAX
from mesh.office.spreadsheets.grid import BadSheet, Grid, Row, check_size, filled_rows, iterate_filled

SEPARATORS: Final = ",;\t|"
_DECLARATION: Final = re.compile(r'"?sep=([^\w"\r\n])"?[,;\t ]*(?:\r\n|\r|\n)', re.IGNORECASE)
"""Excel's first line that names the separator. Excel does not show it as a row."""
_TEXT_FORMULA: Final = re.compile(r'="([^"]*)"')
"""The notation with which exports keep Excel from dropping leading zeros."""
_MARKDOWN_RULE: Final = re.compile(r"[\s:]*-[-\s:]*")
_SAMPLE_BYTES: Final = 64 * 1024
_LINES_PER_ROW_MAX: Final = 10
"""Allowance for empty lines and multi-line cells."""


def sample_grids(text: bytes) -> dict[str, Grid]:
    """Split the beginning of the text with each possible separator, so that the caller can look for the header."""
    sample = text[:_SAMPLE_BYTES].decode("utf-8-sig", "ignore")
    declared = _DECLARATION.match(sample)
    grids = {}
    for separator in dict.fromkeys((declared[1] if declared else "") + SEPARATORS):
        rows: list[Row] = []
        with suppress(csv.Error):
            lines = io.StringIO(sample, newline="")
            rows.extend(enumerate(csv.reader(lines, delimiter=separator, skipinitialspace=True)))
        grids[separator] = Grid([row for row in rows if any(row[1])])
    return grids


def read_csv(text: bytes, separator: str, rows_max: int = TABLE_ROWS_MAX, first_rows: int | None = None) -> Grid:
    """Split the text, or raise `BadSheet`. With `first_rows`, the others are left in :attr:`Grid.more`."""
    text = _without_padding(text)
    line_ends = max(text.count(b"\n"), text.count(b"\r"))
    check_size(line_ends // _LINES_PER_ROW_MAX, 0, rows_max)
    if line_ends >= rows_max:  # Refuse a long list before any work is done on its rows.
        counted = itertools.islice(iterate_filled(_records(text, separator, {})), rows_max + 1)
        check_size(sum(1 for _ in counted), 0, rows_max)
    spreadsheet_rows: dict[int, int] = {}
    more = iterate_filled(_records(text, separator, spreadsheet_rows))
    if separator == "|":
        more = (row for row in more if not _MARKDOWN_RULE.fullmatch("".join(row[1])))
    if b'="' in text:
        more = ((line, [_unwrap(cell) for cell in cells]) for line, cells in more)
    rows = filled_rows(itertools.islice(more, first_rows), rows_max)
    is_all_quoted = text.count(b'","') >= sum(len(cells) - 1 for _, cells in rows)
    return Grid(rows, spreadsheet_rows=spreadsheet_rows, bare_commas=separator == "," and not is_all_quoted, more=more)


def _records(text: bytes, separator: str, spreadsheet_rows: dict[int, int]) -> Iterator[Row]:
    """Yield each record with its first line, and record in `spreadsheet_rows` where line and row differ."""
    lines = _lines(text)
    skipped = 1 if _DECLARATION.match(_lines(text).readline()) and lines.readline() else 0
    # People type a space after the separator. Before a quotation mark, it would make the mark part of the cell.
    spaced = rf'{re.escape(separator)} +"[^"]*"(?:{re.escape(separator)}|\r|$)'
    is_spaced = re.search(spaced.encode(), text, re.MULTILINE)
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


def _lines(text: bytes) -> io.TextIOWrapper:
    return io.TextIOWrapper(io.BytesIO(text), "utf-8-sig", newline="")


def _without_padding(text: bytes) -> bytes:
    """Drop the empty rows after the last filled one, of which Excel may save a million, and end-of-file marks."""
    text, padding = text.rstrip(b"\0\x1a"), f"{SEPARATORS} \r\n".encode()
    if text[-_SAMPLE_BYTES:].rstrip(padding):  # A few are not worth a copy of the text.
        return text
    line_end = re.compile(rb"[\r\n]").search(text, len(text.rstrip(padding)))
    return text[: line_end.start()] if line_end else text


def _unwrap(cell: str) -> str:
    formula = _TEXT_FORMULA.fullmatch(cell)
    return formula[1] if formula else cell
