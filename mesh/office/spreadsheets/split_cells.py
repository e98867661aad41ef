"""Detection of cells that an unquoted comma has split, in a price list whose separator is the comma.

`Beer,6,50` under `product,price,vat` has the right number of cells, but means 6.50. Such a row is refused if the cell
after the comma is implausible in its column. If both readings are plausible, as in `Beer,6,20`, the row is read as
written, with a note unless other rows show that the file has proper decimals.
"""

import re
from collections.abc import Collection
from itertools import pairwise
from typing import Final

from mesh.office.spreadsheets.grid import Note, cell_at, quoted
from mesh.office.spreadsheets.sections import are_siblings
from mesh.office.spreadsheets.sheet import Sheet
from mesh.office.spreadsheets.vat import RATE_COLUMNS, REAL_RATE_MAX
from mesh.payments.formats.currency import Currency

_WHOLE: Final = re.compile(r"[0-9]{1,6}")
_CENTS: Final = re.compile(r"[0-9]{1,3}")
_DECIMAL: Final = re.compile(r"[0-9][.,][0-9]")
_REMARKS: Final = re.compile(r"note|notiz|remar|comment|kommentar|bemerkung|descri|beschreibung")
"""Headings of unused columns that hold text."""


def find_split_cells(sheet: Sheet, time_columns: Collection[int], currency: Currency, note: Note) -> dict[int, str]:
    """Return an error message for each line that a comma has evidently split, and note the doubtful ones."""
    if not sheet.source.bare_commas:
        return {}
    problems = _split_bars(sheet)
    amounts = {*time_columns, *(sheet.columns[name] for name in ("price", "staff", "deposit") if name in sheet.columns)}
    rates = {sheet.columns[name] for name in RATE_COLUMNS if name in sheet.columns}
    has_decimals = any(_DECIMAL.search(cell_at(cells, index)) for _, cells in sheet.rows for index in amounts)
    doubtful: dict[int, tuple[str, str]] = {}
    evident: set[int] = set()
    for index in sorted((amounts if currency.exponent else set()) | rates):
        column = _NextColumn(sheet, index + 1, is_rate=index + 1 in rates, is_amount=index + 1 in amounts)
        if index + 1 == sheet.columns["price"] or (index in rates and index + 1 in rates | amounts):
            continue
        for line, cells in sheet.rows:
            whole, cents = (currency.strip_symbol(cell_at(cells, at)[:20]) for at in (index, index + 1))
            if not (_WHOLE.fullmatch(whole) and _CENTS.fullmatch(cents)):
                continue
            if column.is_implausible(int(whole), cents, has_decimals=has_decimals):
                evident.add(line)
            if line in evident or (index in amounts and len(cents) <= 2 and int(cents) and not column.is_proven):
                doubtful.setdefault(line, (whole, cents))
    if evident:
        # One evident decimal comma makes the doubtful ones likely, and they would be harder to find after its repair.
        return problems | {
            line: f"'{whole},{cents}' looks like one number, but its comma separates two columns: write "
            f"{whole}.{cents} (or {whole}.00 if they are two cells), or use semicolons between the columns"
            for line, (whole, cents) in doubtful.items()
        }
    for line, cells in sheet.rows:
        name, rest = (cell_at(cells, sheet.columns["product"] + offset) for offset in (0, 1))
        if name.endswith(" 0") and _CENTS.fullmatch(rest):
            doubtful.setdefault(line, (name, rest))
    if doubtful:
        note(
            f"{quoted(','.join(doubtful[min(doubtful)]))} is read as two cells, because commas separate the columns; "
            f"if that is a decimal comma, write a point instead: check {sheet.places(sorted(doubtful))}."
        )
    return problems


class _NextColumn:
    """The column that receives the decimals of a split number."""

    def __init__(self, sheet: Sheet, index: int, *, is_rate: bool, is_amount: bool) -> None:
        self._is_rate, self._is_amount = is_rate, is_amount
        texts = [cell_at(cells, index) for _, cells in sheet.rows]
        is_remarks = _REMARKS.search(cell_at(sheet.names, index)) is not None
        self._is_named_text = is_remarks or index in (sheet.columns.get("category"), sheet.columns.get("bars"))
        self._has_other_text = not cell_at(sheet.names, index) or any(text[:1].isalpha() for text in texts)
        self.is_proven = any(
            _DECIMAL.search(cell_at(cells, index - 1)) and cell_at(cells, index)[:1].isdigit()
            for _, cells in sheet.rows
        )
        """Whether the column has a number beside one with its own decimals, and so does hold numbers."""

    def is_implausible(self, whole: int, text: str, *, has_decimals: bool) -> bool:
        """Return True if `text` is far more likely to be the decimals of `whole` than a value of this column."""
        is_padded = len(text) > 1 and text.startswith("0")
        if self._is_rate:
            return is_padded or int(text) * 100 > REAL_RATE_MAX
        if self._is_amount:
            return is_padded or (len(text) == 2 and int(text) > whole * (4 if has_decimals else 2))
        if self.is_proven:
            return False
        is_odd_name = self._is_named_text and (len(text) > 1 or has_decimals)
        return self._has_other_text or is_odd_name or text in {"00", "000"}


def _split_bars(sheet: Sheet) -> dict[int, str]:
    """Find rows like `Bar A,Bar B`, whose second bar has slipped into the next column."""
    index = sheet.columns.get("bars")
    if index is None:
        return {}
    return {
        line: f"{quoted(second)} looks like another bar, but is in the next column: put the bars in quotation marks"
        for line, cells in sheet.rows
        for first, second in pairwise(map(str.strip, cells[index : index + 2]))
        if "," not in first and are_siblings(first, second)
    }
