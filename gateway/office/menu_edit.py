"""The price list as a table that is edited in place.

The page sends all its rows in one JSON field, because the largest list has more cells than a form may have fields.
They are compared with the list that the page showed. Only the differences are applied, to the current list, so changes
from elsewhere survive.

Registers pay out for exactly the rows in which Returnable is ticked. No other cell changes that: a table that
contradicts it is refused.
"""

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from gateway.office.form_data import FormData
from gateway.office.person_edit import describe_conflict
from mesh.core.device_name import plain_name
from mesh.errors import LocalError
from mesh.office.list_table import ListTable, price_table
from mesh.office.spreadsheets.grid import quoted
from mesh.office.spreadsheets.values import parse_time_range
from mesh.payments.entries.catalogue import Catalogue, time_heading
from mesh.payments.formats.currency import Currency

type Cells = Mapping[str, str]

_RETURNABLE: Final = "returnable"
"""The column of checkboxes, which files do not have, and the text of a ticked one."""


@dataclass(frozen=True, slots=True)
class MenuRow:
    origin: int | None
    """Its index in the list that the page showed; None for a new row."""
    cells: Cells
    new_price: str = ""
    """The price during the new time range."""
    is_removed: bool = False

    def is_at_fault(self, column: str, error: str) -> bool:
        """Return True if an error names this row, and the cell is missing or quoted in that part of the error."""
        name, text = self.cells["product"], self.cells[column]
        if not text:
            is_required = column in {"product", "price"} and any(self.cells.values())
            return is_required and not self.is_removed
        labels = name, f"{name} ({self.cells['bars'] or 'all bars'})"
        problems = (error.partition(f"{quoted(label)}: ")[2].partition("; ")[0] for label in labels)
        mentions = quoted(text), quoted(f"{text}%")
        return any(mention.casefold() in problem.casefold() for problem in problems for mention in mentions)


def editable_table(catalogue: Catalogue | None, currency: Currency) -> ListTable:
    return _as_shown(price_table(catalogue, currency))


def _as_shown(table: ListTable) -> ListTable:
    """A published list implies its deposits by naming them, if need be in their own rows. The table ticks them."""
    deposits, columns = {row["deposit"] for row in table.rows}, list(table.columns)
    columns.insert(columns.index("deposit") + 1, _RETURNABLE)
    rows = [{column: row.get(column, "") for column in columns} for row in table.rows]
    for row in rows:
        if row["product"] in deposits:
            row[_RETURNABLE] = _RETURNABLE
        if row["deposit"] == row["product"]:
            row["deposit"] = ""
    return ListTable(columns, rows)


@dataclass(frozen=True, slots=True)
class MenuEdit:
    shown: ListTable
    rows: Sequence[MenuRow]
    hours: str = ""
    """A new time range, as it was typed."""

    @classmethod
    def unchanged(cls, shown: ListTable) -> MenuEdit:
        return cls(shown, [MenuRow(index, cells) for index, cells in enumerate(shown.rows)])

    @classmethod
    def read(cls, data: FormData, shown: ListTable) -> MenuEdit | None:
        """Return None if the field is malformed. A row is [origin, is removed, *cells, price in the new range]."""
        with suppress(ValueError, TypeError, RecursionError):
            rows = [_read_row(row, shown) for row in json.loads(data.text("rows"))]
            origins = sorted(row.origin for row in rows if row.origin is not None)
            if origins == list(range(len(shown.rows))):
                return cls(shown, rows, data.text("hours"))
        return None

    @property
    def renames(self) -> dict[str, str]:
        """The old names by the new ones. A row that leaves or joins other rows of one product is no rename."""
        kept = (row for row in self.rows if not row.is_removed)
        names = {
            (row.cells["product"].casefold(), self.shown.rows[row.origin]["product"].casefold())
            for row in kept
            if row.origin is not None
        }
        new_names, old_names = Counter(new for new, _ in names), Counter(old for _, old in names)
        renames = {new: old for new, old in names if new_names[new] == old_names[old] == 1}
        return {new: old for new, old in renames.items() if not _is_reordered(new, renames)}

    def apply(self, current: ListTable, warn: Callable[[str], None]) -> ListTable:
        heading = _time_column(self.hours) if any(row.new_price for row in self.rows) else ""
        merged: list[tuple[int | None, Cells]] = []  # With each row's index in `current`.
        untouched = dict(enumerate(_as_shown(current).rows))
        for position, row in enumerate(self.rows, 1):
            shown = {} if row.origin is None else self.shown.rows[row.origin]
            index = self._find(shown, untouched) if shown else None
            old = {} if index is None else untouched.pop(index)
            typed = {**row.cells, heading: row.new_price} if row.new_price else row.cells
            changes = {column: text for column, text in typed.items() if text != shown.get(column, "")}
            if row.is_removed or not (old or changes):
                continue
            _require_cells(typed, position)
            if shown and not old:
                warn(f"WARNING: {quoted(shown['product'])} was removed or renamed elsewhere. Publishing adds it again.")
            for column in (column for column in changes if old and column in shown):
                if (other := old.get(column, "")) not in {shown[column], changes[column]}:
                    warn(describe_conflict(f"'{column}' of {shown['product']}", other, changes[column]))
            merged.append((index, {**old, **changes} if old else typed))
        merged += untouched.items()
        if [row.origin for row in self.rows[: len(self.shown.rows)]] == list(range(len(self.shown.rows))):
            merged.sort(key=lambda pair: len(current.rows) if pair[0] is None else pair[0])  # Nothing was moved here.
        rows = _follow_deposits(current, merged)
        filled = (column for row in rows for column, text in row.items() if text and column != _RETURNABLE)
        returnable = {row["product"].casefold() for row in rows if row[_RETURNABLE]}
        return ListTable(current.with_columns(filled).columns, rows, returnable)

    def _find(self, shown: Cells, current: Mapping[int, Cells]) -> int | None:
        """Rows with the same name differ in their bars. Any other row is still found after a change of its bars."""
        name = shown["product"].casefold()
        namesakes = [index for index, row in current.items() if row["product"].casefold() == name]
        for index in namesakes:
            if current[index]["bars"] == shown["bars"]:
                return index
        is_unique = sum(row["product"].casefold() == name for row in self.shown.rows) == len(namesakes) == 1
        return namesakes[0] if is_unique else None


def _is_reordered(name: str, renames: Mapping[str, str]) -> bool:
    """Return True if a name is unchanged, or has only changed places with others."""
    old = renames[name]
    while old != name and old in renames:
        old = renames[old]
    return old == name


def _read_row(value: object, shown: ListTable) -> MenuRow:
    match value:
        case [None | int() as origin, bool(is_removed), *texts] if all(isinstance(text, str) for text in texts):
            *cells, new_price = (plain_name(str(text)) for text in texts)
            return MenuRow(origin, dict(zip(shown.columns, cells, strict=True)), new_price, is_removed)
    raise ValueError("malformed row")


def _time_column(typed: str) -> str:
    with suppress(ValueError):
        if span := parse_time_range(typed):
            return time_heading(span)
    raise LocalError("a time-based price needs a time range like 17:00-18:30, and a price. Nothing was published")


def _require_cells(cells: Cells, position: int) -> None:
    """A file's parser would take a name without a price for a heading."""
    if not cells["product"]:
        raise LocalError(f"row {position} has no name. Nothing was published")
    if not cells["price"]:
        raise LocalError(f"{quoted(cells['product'])} has no price. Nothing was published")


def _follow_deposits(current: ListTable, merged: Sequence[tuple[int | None, Cells]]) -> list[Cells]:
    """Let drinks keep a deposit that is renamed. Refuse to remove one that a drink still has."""
    if not merged:
        raise LocalError("a list cannot be empty, so nothing was published. Add a replacement first")
    deposits = {row["deposit"].casefold() for row in current.rows}
    new_names = {
        current.rows[index]["product"].casefold(): row["product"] for index, row in merged if index is not None
    }
    names = {row["product"].casefold() for _, row in merged}
    rows: list[Cells] = []
    for _, row in merged:
        deposit = row["deposit"]
        if deposit and deposit.casefold() in deposits - names:
            if deposit.casefold() not in new_names:
                raise LocalError(f"{quoted(deposit)} was not removed, because it is the deposit of {row['product']}")
            deposit = new_names[deposit.casefold()]
        rows.append({**row, "deposit": deposit})
    return rows
