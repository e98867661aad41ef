"""Lists that people write in a spreadsheet and save as text: which line names the columns, and what stands under each.

Commas, semicolons or tabs between the cells (spreadsheets differ by country), UTF-8 or marked UTF-16. Titles above the
line that names the columns, columns of people's own and empty lines are passed over. Pure.
"""

from __future__ import annotations

import csv
import difflib
import io
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.device_name import plain_name
from mesh.core.text import decode_text
from mesh.errors import LocalError

_SEPARATORS: Final = ",;\t"
_SHOWN_MAX: Final = 20
_LINES_ABOVE_MAX: Final = 20
"""Titles, dates and `sep=;` above the line that names the columns."""
_MISSPELT: Final = 0.75
"""How like a column that is missing another one must be to be taken for it: `zoen`, but not `phone`."""


class BadSheet(LocalError):
    """A list cannot be read; the message names every mistake with its line."""


@dataclass(frozen=True, slots=True)
class Sheet:
    """A list: its columns by name, and its filled lines, each with its number as a spreadsheet counts."""

    columns: dict[str, int]
    header: int
    """The number of the line that names the columns."""
    width: int
    rows: list[tuple[int, list[str]]]
    names: tuple[str, ...] = ()
    """What that line has above each column, also above people's own."""

    def texts(self, cells: Sequence[str]) -> dict[str, str]:
        """What a line has under each known column, as people mean it."""
        return {name: plain_name(cells[at]) if at < len(cells) else "" for name, at in self.columns.items()}

    def misfit(self, cells: list[str]) -> str | None:
        """What is wrong with the number of cells of a line: somewhere a separator is missing, or one too many."""
        filled = len(_trimmed(cells))
        if filled <= self.width <= len(cells):
            return None
        return f"{max(filled, min(len(cells), self.width))} cells where line {self.header} has {self.width}"


@dataclass(frozen=True, slots=True)
class _Table:
    """All lines, split into cells; `header` is the place of the one that names the most columns."""

    rows: list[tuple[int, list[str]]]
    header: int
    named: int


def read_sheet(data: bytes, known: Sequence[str], required: Sequence[str]) -> Sheet:
    """Read a list with these columns, or raise :class:`BadSheet`."""
    try:
        text = decode_text(data)
    except UnicodeDecodeError as error:
        raise BadSheet("the list is not UTF-8 text: save it as 'CSV UTF-8' in the spreadsheet") from error
    table = _table(text, frozenset(known))
    at, header = table.rows[table.header]
    rows = [(line, cells) for line, cells in table.rows[table.header + 1 :] if _trimmed(cells)]
    columns = _columns(at, header, known, required)
    return Sheet(columns, at, len(_trimmed(header)), rows, tuple(map(_column, header)))


def format_problems(problems: Sequence[str]) -> str:
    """Mistakes for people, the first of them."""
    more = len(problems) - _SHOWN_MAX
    return "; ".join(problems[:_SHOWN_MAX]) + (f"; and {more} more" if more > 0 else "")


def _table(text: str, known: frozenset[str]) -> _Table:
    """Split a list by the separator with which one of its first lines names the most columns."""
    tables: list[_Table] = []
    broken: csv.Error | None = None

    def named(cells: Iterable[str]) -> int:
        return len({_column(cell) for cell in cells} & known)

    for separator in _SEPARATORS:
        try:
            reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator, strict=True)
            rows = [(reader.line_num, cells) for cells in reader] or [(1, [])]
        except csv.Error as error:
            broken = broken or error
            continue
        header = max(range(min(len(rows), _LINES_ABOVE_MAX + 1)), key=lambda at: named(rows[at][1]))
        tables.append(_Table(rows, header, named(rows[header][1])))
    best = max(tables, key=lambda table: table.named, default=None)
    if best is None or (broken is not None and best.named == 0):
        raise BadSheet(f"the list cannot be read as CSV ({broken}): a quotation mark is open somewhere") from broken
    return best


def _column(cell: str) -> str:
    return plain_name(cell).lower()


def _trimmed(cells: list[str]) -> list[str]:
    """Without empty cells at the end: spreadsheets write as many as their widest line has."""
    filled = [at for at, cell in enumerate(cells) if cell.strip()]
    return cells[: filled[-1] + 1] if filled else []


def _columns(line: int, header: list[str], known: Sequence[str], required: Sequence[str]) -> dict[str, int]:
    """Where the known columns are. Others are people's own, unless one looks like a column that is missing."""
    names = [_column(cell) for cell in header]
    missing = [name for name in known if name not in names]
    problems = [
        f"column {name!r} is not known (did you mean {close[0]!r}?)"
        for name in names
        if name not in known and (close := difflib.get_close_matches(name, missing, n=1, cutoff=_MISSPELT))
    ] + [f"column {name!r} is there twice" for name in known if names.count(name) > 1]
    problems += [f"there is no column {name!r}" for name in required if name in missing]
    if problems:
        raise BadSheet(format_problems([f"line {line}: {problem}" for problem in problems]))
    return {name: names.index(name) for name in known if name in names}
