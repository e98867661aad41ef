"""The cells of a CSV file or worksheet as text, before any column has a meaning."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from mesh.errors import LocalError
from mesh.limits import TABLE_CELLS_MAX, TABLE_COLUMNS_MAX, TABLE_ROWS_MAX

Row: TypeAlias = tuple[int, list[str]]
"""A 1-based line number (in a workbook, the row number) and the cells."""

Note: TypeAlias = Callable[[str], None]
"""Receives one complete sentence for each thing that a parser assumed or did not use."""

_QUOTED_CHARS_MAX: Final = 80


def ignore_note(sentence: str) -> None:
    """Discard a note."""


class BadSheet(LocalError):
    """The file cannot be decoded, is too large, or has an invalid header."""


@dataclass(frozen=True, slots=True)
class Grid:
    """The non-empty rows of a file or worksheet."""

    rows: list[Row]
    unit: str = "line"
    """The unit of the row numbers: lines of text, or rows of a worksheet."""
    spreadsheet_rows: Mapping[int, int] = field(default_factory=dict)
    """The row in which a spreadsheet shows a line, if multi-line cells or `sep=` make the two differ."""
    bare_commas: bool = False
    """Whether unquoted commas separate the cells, so that a decimal comma splits a cell in two."""
    name: str = ""
    """The name of the worksheet."""
    hidden: frozenset[int] = frozenset()
    """The rows that the worksheet hides or filters out."""

    def row(self, line: int) -> int:
        """Return the row in which a spreadsheet shows a line."""
        return self.spreadsheet_rows.get(line, line)

    def place(self, line: int) -> str:
        """Return how a message refers to a row, such as `line 4` or `row 3 (line 4)`."""
        return f"{self.unit} {line}" if self.row(line) == line else f"row {self.row(line)} (line {line})"


def filled_rows(rows: Iterable[Row]) -> list[Row]:
    """Collect the non-empty rows. Raises `BadSheet` as soon as they exceed a size limit."""
    kept: list[Row] = []
    cell_count = 0
    for line, cells in rows:
        if not "".join(cells).strip():
            continue
        if "".join(cells[TABLE_COLUMNS_MAX:]).strip():
            raise BadSheet(f"the list has too many columns; the limit is {TABLE_COLUMNS_MAX}")
        kept.append((line, cells[:TABLE_COLUMNS_MAX]))
        cell_count += len(kept[-1][1])
        check_size(len(kept), cell_count)
    return kept


def check_size(row_count: int, cell_count: int) -> None:
    """Raise `BadSheet` if a table is too large to be a list."""
    if row_count > TABLE_ROWS_MAX:
        raise BadSheet(f"the file has more than {TABLE_ROWS_MAX} rows, which is over the limit for any list")
    if cell_count > TABLE_CELLS_MAX:
        raise BadSheet(f"the file has more than {TABLE_CELLS_MAX} cells, which is over the limit for any list")


def cell_at(cells: Sequence[str], index: int) -> str:
    """Return a cell without surrounding spaces, or an empty string beyond the end of the row."""
    return cells[index].strip() if index < len(cells) else ""


def single_line(text: str) -> str:
    """Replace the line breaks and tabs in a name with spaces."""
    return re.sub(r" ?[\t\r\n]+ ?", " ", text)


def quoted(text: str) -> str:
    """Quote a cell for a message, escaping control characters and truncating long text."""
    return repr(text if len(text) <= _QUOTED_CHARS_MAX else f"{text[:_QUOTED_CHARS_MAX]}...")
