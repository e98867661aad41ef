"""The table reader for all lists: finds the header row in a CSV file or workbook, and the columns in it."""

import difflib
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, pairwise
from typing import Final

from mesh.core.device_name import plain_name
from mesh.core.text import format_list
from mesh.limits import LONG_LIST_ROWS_MAX, LONG_WORKBOOK_SCALE, TABLE_ROWS_MAX, WORKBOOK_ROWS_MAX
from mesh.office.spreadsheets.columns import match_columns
from mesh.office.spreadsheets.csv_file import SEPARATORS, read_csv, sample_grids
from mesh.office.spreadsheets.encoding import recode_list
from mesh.office.spreadsheets.grid import BadSheet, Grid, Note, Row, cell_at, column_letters, ignore_note, quoted
from mesh.office.spreadsheets.workbook import is_workbook, read_workbook
from mesh.values import replace

__all__ = ["BadSheet", "Note", "Sheet", "find_table", "format_problems", "ignore_note", "read_sheet"]

PROBLEMS_SHOWN_MAX: Final = 20
_ROWS_ABOVE_MAX: Final = 20
"""Non-empty rows allowed above the header, for titles and dates."""
_FIRST_ROWS: Final = 100
"""Rows that are read before the others are streamed."""
_HEADINGS_MAX: Final = 256
"""Cells of a row that are looked at to decide whether it is the header."""
_ROWS_PER_ENTRY_MAX: Final = 4
_MISSPELT: Final = 0.75
"""Similarity from which an unknown heading is reported as a typo: `zoen` for `zone`, but not `phone`."""
_NUMBER: Final = re.compile(r"[0-9]+(?:[.,][0-9]+)?")


@dataclass(frozen=True, slots=True)
class Sheet:
    """A parsed file: the indexes of known columns by name, and the non-empty rows with their 1-based line numbers."""

    columns: dict[str, int]
    header: int
    """The header's line number."""
    width: int
    rows: list[Row]
    names: tuple[str, ...] = ()
    """All headings in lower case, including unknown and empty ones."""
    headings: tuple[str, ...] = ()
    """All headings as the file has them."""
    source: Grid = field(default_factory=lambda: Grid([]))

    def texts(self, cells: Sequence[str]) -> dict[str, str]:
        """Return a row's normalised cells by column name."""
        return {name: _plain(cell_at(cells, index)) for name, index in self.columns.items()}

    def misfit(self, cells: list[str]) -> str | None:
        """Return an error message if the row has too few or too many cells, otherwise None."""
        filled = len(_trimmed(cells))
        if filled <= max(self.width, len(self.names)) and self.width <= len(cells):
            return None
        found = max(filled, min(len(cells), self.width))
        return f"expected {self.width} cells as in {self.place(self.header)}, found {found}"

    def unusable_cells(self, ignored_lines: Collection[int], also_used: Collection[int] = ()) -> dict[int, str]:
        """Return a message, by line, for each row with an error or a missing result in a column that is used."""
        messages: dict[int, str] = {}
        indexes = sorted({*self.columns.values(), *also_used})
        for line, cells in self.rows:
            for index in () if line in ignored_lines else indexes:
                if problem := self.source.problem(line, cells, index):
                    column = f"column {column_letters(index)} ({quoted(self.headings[index])})"
                    messages.setdefault(line, f"{self.place(line)}: {problem.cause} in {column}: {problem.remedy}")
        return messages

    def place(self, line: int) -> str:
        """Return how a message refers to a row."""
        return self.source.place(line)

    def places(self, lines: Sequence[int]) -> str:
        """Return how a message refers to several rows, truncating a long list."""
        return format_list([self.place(line) for line in lines], PROBLEMS_SHOWN_MAX)

    def check_length(self, entries_max: int, entries: str) -> None:
        """Raise `BadSheet` if there are so many rows that not even skipped ones could explain them."""
        if len(self.rows) > entries_max * _ROWS_PER_ENTRY_MAX:
            raise BadSheet(f"the list has {len(self.rows)} rows; the limit is {entries_max} {entries}")

    def is_synonym(self, column: str) -> bool:
        """Return True if the file has the column, but under another heading."""
        return column in self.columns and self.names[self.columns[column]] != column

    def without(self, *columns: str) -> Sheet:
        """Return a copy in which these columns are unused."""
        return replace(self, columns={name: index for name, index in self.columns.items() if name not in columns})

    def note_columns(self, note: Note, also_used: Collection[int] = ()) -> None:
        """Report the synonyms, and every column that is neither known nor in `also_used`."""
        renamed = [
            f"{quoted(self.headings[index])} as {column!r}"
            for column, index in self.columns.items()
            if self.is_synonym(column)
        ]
        if renamed:
            note(f"Using {'columns' if len(renamed) > 1 else 'column'} {', '.join(renamed)}.")
        unused = [
            quoted(heading) if heading else f"{index + 1} (no heading)"
            for index, heading in enumerate(self.headings)
            if index not in also_used
            and index not in self.columns.values()
            and (heading or any(cell_at(cells, index) for _, cells in self.rows))
        ]
        if unused:
            note(f"Columns {', '.join(unused)} are not used." if unused[1:] else f"Column {unused[0]} is not used.")


def read_sheet(data: bytes | Grid, known: Sequence[str], required: Sequence[str], *, note: Note = ignore_note) -> Sheet:
    """Read a list with these columns and report the unused ones, or raise :class:`BadSheet`."""
    sheet = find_table(data, known, required, note)
    sheet.note_columns(note)
    return sheet


def find_table(
    data: bytes | Grid,
    known: Sequence[str],
    required: Sequence[str],
    note: Note,
    auxiliary: Sequence[str] = (),
    *,
    rows_max: int = TABLE_ROWS_MAX,
    workbook_scale: int = 1,
) -> Sheet:
    """Like :func:`read_sheet`, but leave :meth:`Sheet.note_columns` to the caller.

    `auxiliary` columns occur only in other systems' exports. They are matched, but not checked for typos or ties.
    `rows_max` applies to CSV files and, above the default, to workbooks. `workbook_scale` multiplies their limits.
    """
    search = _HeaderSearch(known, required, auxiliary, rows_max, workbook_scale)
    return _read_table(data if isinstance(data, Grid) else _read_grid(data, search, note), search, note)


def stream_table(
    data: bytes, required: Sequence[str], auxiliary: Sequence[str], note: Note
) -> tuple[Sheet, Iterator[Row]]:
    """Return a long list's header, without any `columns`, and its rows. Either step may raise :class:`BadSheet`.

    The column names only help to find the header, so that the caller can ask the user about unknown headings.
    """
    search = _HeaderSearch(required, required, auxiliary, LONG_LIST_ROWS_MAX, is_streamed=True)
    sheet = _read_table(_read_grid(data, search, note), search, note)
    header = dict(sheet.source.rows)[sheet.header]
    return sheet, chain(sheet.rows, (row for row in sheet.source.more if row[1] != header))


def _read_grid(data: bytes, search: _HeaderSearch, note: Note) -> Grid:
    if is_workbook(data):
        scale = max(search.scale, LONG_WORKBOOK_SCALE if (is_long := search.rows_max > TABLE_ROWS_MAX) else 1)
        grids = read_workbook(data, note, scale, search.rows_max if is_long else scale * WORKBOOK_ROWS_MAX)
        return _pick_worksheet(grids, search, note)
    text = recode_list(data, note)
    samples = sample_grids(text)
    separator = max(samples, key=lambda separator: search.rank(samples[separator]))
    first_rows = _FIRST_ROWS if search.is_streamed else None
    return read_csv(text, separator, search.rows_max, first_rows)


def _read_table(grid: Grid, search: _HeaderSearch, note: Note) -> Sheet:
    if not grid.rows:
        missing = search.required or search.known[:1]
        raise BadSheet(format_problems([f"{grid.place(1)}: missing column {name!r}" for name in missing]))
    position = search.position(grid)
    line, cells = grid.rows[position]
    headings = tuple(" ".join(_plain(cell).split()) for cell in cells)
    names = tuple(heading.lower() for heading in headings)
    below = grid.rows[position + 1 :]
    sheet = Sheet({}, line, len(_trimmed(cells)), [row for row in below if row[1] != cells], names, headings, grid)
    sheet = sheet if search.is_streamed else replace(sheet, columns=search.columns(sheet, note))
    if position:
        note(f"Text above the header is not used: {sheet.places([line for line, _ in grid.rows[:position]])}.")
    if repeats := [line for line, other in below if other == cells]:
        note(f"Repeated header rows are skipped: {sheet.places(repeats)}.")
    if hidden := [line for line, _ in sheet.rows if line in grid.hidden]:
        note(f"Hidden rows are read like the others; delete those that do not apply: {sheet.places(hidden)}.")
    return sheet


def format_problems(problems: Sequence[str]) -> str:
    """Join error messages, truncating a long list."""
    more = len(problems) - PROBLEMS_SHOWN_MAX
    return "; ".join(problems[:PROBLEMS_SHOWN_MAX]) + (f"; and {more} more" if more > 0 else "")


def suggestion(word: str, known: Iterable[str]) -> str:
    """Return a "did you mean" hint for the closest known word, ignoring case."""
    folded = {name.casefold(): name for name in known}
    close = difflib.get_close_matches(word[:100].casefold(), list(folded), n=1) if folded else []
    return f" (did you mean {folded[close[0]]!r}?)" if close else ""


@dataclass(frozen=True, slots=True)
class _HeaderSearch:
    """The columns of one kind of list."""

    known: Sequence[str]
    required: Sequence[str]
    auxiliary: Sequence[str]
    rows_max: int
    scale: int = 1
    is_streamed: bool = False

    def position(self, grid: Grid) -> int:
        """Return the index of the row that is most like the header."""
        ranks = [self._rank(*row) for row in grid.rows[: _ROWS_ABOVE_MAX + 1]]
        return ranks.index(max(ranks))

    def rank(self, grid: Grid) -> tuple[int, ...]:
        return max((self._rank(*row) for row in grid.rows[: _ROWS_ABOVE_MAX + 1]), default=())

    def _rank(self, line: int, cells: Sequence[str]) -> tuple[int, ...]:
        """A streamed list may have no known heading. Its header is then the first of the fullest rows."""
        filled = sum(bool(cell.strip()) for cell in cells)
        return (filled > 1, *self._score(cells), filled, -line) if self.is_streamed else self._score(cells)

    def score(self, grid: Grid) -> tuple[int, int, int]:
        """Return the score of the row that is most like the header."""
        return max((self._score(cells) for _, cells in grid.rows[: _ROWS_ABOVE_MAX + 1]), default=(0, 0, 0))

    def _score(self, cells: Sequence[str]) -> tuple[int, int, int]:
        """Count a row's required columns, its known columns, and those under their own names."""
        names = [_plain(cell[:100]).lower() for cell in _trimmed(cells) if cell][:_HEADINGS_MAX]
        found = match_columns(names, [*self.known, *self.auxiliary])
        required, exact = sum(name in found for name in self.required), sum(name in names for name in self.known)
        # A row of data can contain a synonym, such as the tax name "VAT" or the job title "Cashier".
        if any(map(_NUMBER.fullmatch, names)) and required < 2 and not set(self.required or self.known[:1]) <= {*names}:
            return 0, 0, 0
        return required, len(found), exact

    def columns(self, sheet: Sheet, note: Note) -> dict[str, int]:
        """Return the indexes of known columns. Raises `BadSheet` for missing, ambiguous or misspelt headings."""
        place = sheet.place(sheet.header)
        found = match_columns(sheet.names, [*self.known, *self.auxiliary])
        missing = [name for name in self.known if name not in found]
        matched = {index for indexes in found.values() for index in indexes}
        problems = [
            f"unknown column {name!r} (did you mean {close[0]!r}?)"
            for index, name in enumerate(sheet.names)
            if index not in matched
            and (alike := [column for column in missing if abs(len(column) - len(name)) <= 2])
            and (close := difflib.get_close_matches(name, alike, n=1, cutoff=_MISSPELT))
        ]
        if problems or not found.keys() >= {*(self.required or self.known[:1])}:
            self._refuse_spaces(sheet.source)
        if not problems and self.score(sheet.source) == (0, 0, 0):
            example = self.required or self.known
            raise BadSheet(
                f"{place}: missing column {example[0]!r}: begin the list with the header row {';'.join(example)} and "
                "put a semicolon between the cells of each row"
            )
        for name in self.known:
            if len(indexes := found.get(name, [])) > 1:
                rivals = " and ".join(quoted(sheet.headings[index]) for index in indexes[:2])
                is_repeated = sheet.names.count(name) > 1
                problems.append(f"duplicate column {name!r}" + ("" if is_repeated else f" ({rivals}): keep one"))
        problems += [f"missing column {name!r}" for name in self.required if name in missing]
        columns = {name: indexes[0] for name, indexes in found.items() if len(indexes) == 1}
        if problems:
            if matched:
                replace(sheet, columns=columns).note_columns(note, matched)
            raise BadSheet(format_problems([f"{place}: {problem}" for problem in problems]))
        return columns

    def _refuse_spaces(self, grid: Grid) -> None:
        """Raise `BadSheet` if the list has its header in a single cell, with only spaces between the headings."""
        if self.score(grid)[1] > 1:
            return
        for (line, cells), (_, below) in pairwise(grid.rows[: _ROWS_ABOVE_MAX + 2]):
            words = cells[0].split() if len(_trimmed(cells)) == 1 else []
            required, known, _ = self._score(words)
            if known > 1 and required == len(self.required) and len(below[0].split()) > 1:
                raise BadSheet(
                    f"{grid.place(line)}: only spaces separate the columns: put a semicolon between the cells of each "
                    f"row, as in {';'.join(self.required or self.known)}"
                )


def _pick_worksheet(grids: Sequence[Grid], search: _HeaderSearch, note: Note) -> Grid:
    """Return the first worksheet that has the list's columns, and report the others."""
    if not grids:
        raise BadSheet("the workbook has no visible sheet with any content")
    # Two known columns identify the list. More of them do not make a later sheet the better choice.
    ranks = [(required, min(known, 2)) for required, known, _ in map(search.score, grids)]
    chosen = grids[ranks.index(max(ranks))]
    for grid, rank in zip(grids, ranks, strict=True):
        if grid is not chosen:
            alike = ", although it has the same kind of columns" if rank == max(ranks) > (0, 0) else ""
            note(f"Sheet {quoted(grid.name)} is not used{alike}: only sheet {quoted(chosen.name)} is read.")
    if search.score(chosen)[1] < 2 and (joined := _rejoin(chosen, search, note)) is not None:
        return joined
    return chosen


def _rejoin(grid: Grid, search: _HeaderSearch, note: Note) -> Grid | None:
    """Recover a CSV file that a spreadsheet opened with the wrong separator and saved as a workbook.

    The header is then a single cell, and the rows are either single cells too, or split at their decimal commas.
    """
    rows = {line: _trimmed(cells) for line, cells in grid.rows}
    text = "\n".join(",".join(rows.get(line, ())).replace("\n", " ") for line in range(1, max(rows) + 1)).encode()
    samples = sample_grids(text)
    separator = max(SEPARATORS, key=lambda separator: search.score(samples[separator]))
    if search.score(samples[separator])[1] < 2:
        return None
    for line, cells in rows.items():
        # The spreadsheet has turned the cents of both 6,5 and 6,05 into the number 5.
        if any(re.fullmatch("[1-9]", cell) for cell in cells[1:]):
            raise BadSheet(
                f"{grid.place(line)}: the spreadsheet split a number at its comma, because it opened a CSV file with "
                "the wrong separator: use the CSV file itself"
            )
    note(f"The sheet holds CSV text that was not split into columns; it is split at each {separator!r}.")
    return replace(read_csv(text, separator, search.rows_max), unit="row", spreadsheet_rows={})


def _plain(cell: str) -> str:
    return cell.strip() if cell.isascii() else plain_name(cell)


def _trimmed(cells: Iterable[str]) -> list[str]:
    """Drop trailing empty cells. Spreadsheets pad every row to the widest one."""
    kept = list(cells)
    while kept and not kept[-1].strip():
        kept.pop()
    return kept
