"""The cells of a CSV file or worksheet as text, before any column has a meaning."""

import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from mesh.errors import LocalError
from mesh.limits import TABLE_CELLS_MAX, TABLE_COLUMNS_MAX, TABLE_ROWS_MAX

type Row = tuple[int, list[str]]
"""A 1-based line number (in a workbook, the row number) and the cells."""

type Note = Callable[[str], None]
"""Receives one complete sentence for each thing that a parser assumed or did not use."""

_QUOTED_CHARS_MAX: Final = 80
ERROR_VALUE: Final = re.compile(
    r"#(?:N/A|N/D|N/B|NV|ERROR!|¿?(?:NAME|NOM|NOME|NOMBRE|NAAM)\?|¡?(?:DIV/0|DELING\.DOOR\.0|DEEL/0|REF|BEZUG|VERW|RIF|"
    r"VALUE|WERT|VALEUR|VALORE?|WAARDE|NUM|NÚM|ZAHL|NOMBRE|GETAL|NULL?O?|LEEG|SPILL|ÜBERLAUF|CALC|KALK)!)|"
    r"(?:Err|Fehler|Fout) ?: ?[57][0-9]{2}"
)
"""The error values of Excel, Google Sheets and LibreOffice, in the languages of the column synonyms."""


def ignore_note(sentence: str) -> None:
    """Discard a note."""


class BadSheet(LocalError):
    """The file cannot be decoded, is too large, or has an invalid header."""


class CellProblem(NamedTuple):
    """Why a cell cannot be used, and what to do about it."""

    cause: str
    remedy: str


def error_value(text: str) -> CellProblem:
    return CellProblem(f"the cell has the error {quoted(text)}", "correct its formula, or enter the value")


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
    problems: Mapping[tuple[int, int], CellProblem] = field(default_factory=dict)
    """The cells that the workbook marks as unusable, by row number and column index."""
    labels: Mapping[int, str] = field(default_factory=dict)
    """What messages call the rows of a table that the user never saw as a file."""
    more: Iterable[Row] = ()
    """The rows after `rows` of a file that is streamed. They can be read once, which may raise `BadSheet`."""

    def problem(self, line: int, cells: Sequence[str], index: int) -> CellProblem | None:
        """Return why a cell cannot be used. In CSV, or after pasting values, only its text marks an error."""
        text = cell_at(cells, index)
        return self.problems.get((line, index)) or (error_value(text) if ERROR_VALUE.fullmatch(text) else None)

    def row(self, line: int) -> int:
        """Return the row in which a spreadsheet shows a line."""
        return self.spreadsheet_rows.get(line, line)

    def place(self, line: int) -> str:
        """Return how a message refers to a row, such as `line 4` or `row 3 (line 4)`."""
        if line in self.labels:
            return self.labels[line]
        return f"{self.unit} {line}" if self.row(line) == line else f"row {self.row(line)} (line {line})"


def filled_rows(rows: Iterable[Row], rows_max: int = TABLE_ROWS_MAX) -> list[Row]:
    """Collect the non-empty rows. Raises `BadSheet` as soon as they exceed a size limit."""
    kept: list[Row] = []
    cell_count = 0
    for row in iterate_filled(rows):
        kept.append(row)
        cell_count += len(row[1])
        check_size(len(kept), cell_count, rows_max)
    return kept


def iterate_filled(rows: Iterable[Row]) -> Iterator[Row]:
    for line, cells in rows:
        if "".join(cells[TABLE_COLUMNS_MAX:]).strip():
            raise BadSheet(f"the list has too many columns; the limit is {TABLE_COLUMNS_MAX}")
        if "".join(cells).strip():
            yield line, cells[:TABLE_COLUMNS_MAX]


def check_size(row_count: int, cell_count: int, rows_max: int = TABLE_ROWS_MAX) -> None:
    """Raise `BadSheet` if a table is too large to be a list. One that may have more rows may have more cells too."""
    if row_count > rows_max:
        raise BadSheet(f"the file has more than {rows_max} rows, which is over the limit for this list")
    if cell_count > (cells_max := TABLE_CELLS_MAX * rows_max // TABLE_ROWS_MAX):
        raise BadSheet(f"the file has more than {cells_max} cells, which is over the limit for this list")


def cell_at(cells: Sequence[str], index: int) -> str:
    """Return a cell without surrounding spaces, or an empty string beyond the end of the row."""
    return cells[index].strip() if index < len(cells) else ""


def column_letters(index: int) -> str:
    """Return a column's name in a spreadsheet.

    >>> column_letters(0), column_letters(27)
    ('A', 'AB')
    """
    return (column_letters(index // 26 - 1) if index >= 26 else "") + chr(ord("A") + index % 26)


def single_line(text: str) -> str:
    """Replace the line breaks and tabs in a name with spaces."""
    return re.sub(r" ?[\t\r\n]+ ?", " ", text)


def quoted(text: str) -> str:
    """Quote a cell for a message, escaping control characters and truncating long text.

    >>> quoted("1\u00a0250,50")
    "'1 250,50'"
    """
    text = "".join(" " if unicodedata.category(char) == "Zs" else char for char in text[: _QUOTED_CHARS_MAX + 1])
    return repr(text if len(text) <= _QUOTED_CHARS_MAX else f"{text[:_QUOTED_CHARS_MAX]}...")
