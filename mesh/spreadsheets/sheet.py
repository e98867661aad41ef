"""A tolerant reader for CSV files exported from spreadsheets.

Accepts commas, semicolons or tabs, in UTF-8 or in UTF-16 with a byte order mark. Ignores titles above the header,
unknown columns and empty rows.
"""

from __future__ import annotations

import csv
import difflib
import io
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from mesh.core.device_name import plain_name
from mesh.core.text import decode_text
from mesh.errors import LocalError

_SEPARATORS: Final = ",;\t"
_SHOWN_MAX: Final = 20
_LINES_ABOVE_MAX: Final = 20
"""Rows allowed above the header, for titles, dates and `sep=;`."""
_MISSPELT: Final = 0.75
"""Similarity from which an unknown heading is reported as a typo: `zoen` for `zone`, but not `phone`."""


Note: TypeAlias = Callable[[str], None]
"""Receives one complete sentence for each thing that a parser assumed or did not use."""


def ignore_note(sentence: str) -> None:
    """Discard a note."""


class BadSheet(LocalError):
    """The file cannot be decoded, or its header is invalid."""


@dataclass(frozen=True, slots=True)
class Sheet:
    """A parsed file: the indexes of known columns by name, and the non-empty rows with their 1-based line numbers."""

    columns: dict[str, int]
    header: int
    """The header's line number."""
    width: int
    rows: list[tuple[int, list[str]]]
    names: tuple[str, ...] = ()
    """All normalised headings, including unknown ones."""

    def texts(self, cells: Sequence[str]) -> dict[str, str]:
        """Return a row's normalised cells by column name."""
        return {name: plain_name(cells[index]) if index < len(cells) else "" for name, index in self.columns.items()}

    def misfit(self, cells: list[str]) -> str | None:
        """Return an error message if the row has too few or too many cells, otherwise None."""
        filled = len(_trimmed(cells))
        if filled <= self.width <= len(cells):
            return None
        return f"expected {self.width} cells as in line {self.header}, found {max(filled, min(len(cells), self.width))}"


@dataclass(frozen=True, slots=True)
class _Table:
    """The file split by one separator. Row `header` has the most known headings, and `named` is their number."""

    rows: list[tuple[int, list[str]]]
    header: int
    named: int


def read_sheet(data: bytes, known: Sequence[str], required: Sequence[str], *, note: Note = ignore_note) -> Sheet:
    """Read a list with these columns, or raise :class:`BadSheet`."""
    try:
        text = decode_text(data)
    except UnicodeDecodeError as error:
        raise BadSheet("the list is not UTF-8 text: save it as 'CSV UTF-8' in the spreadsheet") from error
    table = _table(text, frozenset(known))
    index, header = table.rows[table.header]
    rows = [(line, cells) for line, cells in table.rows[table.header + 1 :] if _trimmed(cells)]
    columns = _columns(index, header, known, required)
    for position, heading in enumerate(header):
        if heading.strip() and position not in columns.values():
            note(f"Column {plain_name(heading)!r} is not used.")
    return Sheet(columns, index, len(_trimmed(header)), rows, tuple(map(_column, header)))


def format_problems(problems: Sequence[str]) -> str:
    """Join error messages, truncating a long list."""
    more = len(problems) - _SHOWN_MAX
    return "; ".join(problems[:_SHOWN_MAX]) + (f"; and {more} more" if more > 0 else "")


def _table(text: str, known: frozenset[str]) -> _Table:
    """Split the text with the separator that yields the most known headings."""
    tables: list[_Table] = []
    first_error: csv.Error | None = None

    def count_known(cells: Iterable[str]) -> int:
        return len({_column(cell) for cell in cells} & known)

    for separator in _SEPARATORS:
        try:
            reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator, strict=True)
            rows = [(reader.line_num, cells) for cells in reader] or [(1, [])]
        except csv.Error as error:
            first_error = first_error or error
            continue
        header = max(range(min(len(rows), _LINES_ABOVE_MAX + 1)), key=lambda index: count_known(rows[index][1]))
        tables.append(_Table(rows, header, count_known(rows[header][1])))
    best = max(tables, key=lambda table: table.named, default=None)
    if best is None or (first_error is not None and best.named == 0):
        raise BadSheet(f"the list cannot be read as CSV ({first_error}): check the quotation marks") from first_error
    return best


def _column(cell: str) -> str:
    return plain_name(cell).lower()


def _trimmed(cells: list[str]) -> list[str]:
    """Drop trailing empty cells. Spreadsheets pad every row to the widest one."""
    filled = [index for index, cell in enumerate(cells) if cell.strip()]
    return cells[: filled[-1] + 1] if filled else []


def _columns(line: int, header: list[str], known: Sequence[str], required: Sequence[str]) -> dict[str, int]:
    """Return the indexes of known columns. Raises `BadSheet` for missing, duplicate or misspelt headings."""
    names = [_column(cell) for cell in header]
    missing = [name for name in known if name not in names]
    problems = [
        f"unknown column {name!r} (did you mean {close[0]!r}?)"
        for name in names
        if name not in known and (close := difflib.get_close_matches(name, missing, n=1, cutoff=_MISSPELT))
    ] + [f"duplicate column {name!r}" for name in known if names.count(name) > 1]
    problems += [f"missing column {name!r}" for name in required if name in missing]
    if problems:
        raise BadSheet(format_problems([f"line {line}: {problem}" for problem in problems]))
    return {name: names.index(name) for name in known if name in names}
