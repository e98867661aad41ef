"""A submitted change to one product or person.

The form sends each cell twice: as typed, and as it was first shown. Only the differences are applied, to the current
list, so changes from elsewhere survive.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from gateway.office.handlers import Submission
from mesh.core.device_name import plain_name
from mesh.errors import LocalError
from mesh.office.list_table import KEY_SEPARATOR, ListTable
from mesh.office.spreadsheets.grid import quoted
from mesh.office.spreadsheets.staff import NEW_PIN
from mesh.office.spreadsheets.values import parse_time_range
from mesh.payments.entries.catalogue import time_heading


@dataclass(frozen=True, slots=True)
class ListEdit:
    name: str
    """The row's key when the form was opened; empty for a new row."""
    shown: Mapping[str, str]
    changes: Mapping[str, str]
    is_removal: bool

    @classmethod
    def read(cls, form: Submission) -> ListEdit:
        if form.flag("remove"):
            return cls(form.text("row"), {}, {}, is_removal=True)
        shown = {key.removeprefix("was:"): form.text(key) for key in form.data.fields if key.startswith("was:")}
        changes = {column: form.text(column) for column in shown if form.text(column) != shown[column]}
        for column in ("name", "product", "price"):
            if column in shown and not form.text(column):
                raise LocalError(f"enter a {column}. Nothing was published")
        if form.flag("hours") or form.flag("hours_price"):
            changes[time_column(form.text("hours") if form.flag("hours_price") else "")] = form.text("hours_price")
        if form.flag("new_pin"):
            changes.setdefault("pin", NEW_PIN)
        return cls(form.text("row"), shown, changes, is_removal=False)

    @property
    def old_name(self) -> str:
        return self.name.partition(KEY_SEPARATOR)[0]

    @property
    def new_name(self) -> str:
        return plain_name(self.changes.get("product") or self.changes.get("name") or self.old_name)

    @property
    def renames(self) -> dict[str, str]:
        """The old name by the new one. Empty if only the letter case changes, which keeps the row's number."""
        is_rename = self.name and self.new_name.casefold() != self.old_name.casefold()
        return {self.new_name: self.old_name} if is_rename else {}

    def apply(self, table: ListTable, warn: Callable[[str], None]) -> ListTable:
        if self.is_removal:
            return table.without_row(self.name)
        if not self.new_name:
            raise LocalError("enter a name. Nothing was published")
        namesake, bars = table.find(self.new_name), {**self.shown, **self.changes}.get("bars", "")
        if self.new_name != self.old_name and namesake and namesake.get("bars", "") == bars:
            raise LocalError(f"{quoted(self.new_name)} is already on the list. Nothing was published")
        row = table.find(self.name)
        for column, typed in self.changes.items():
            if row and column in self.shown and (current := row.get(column, "")) not in {self.shown[column], typed}:
                warn(describe_conflict(f"'{column}'", current, typed))
        return table.with_row(self.name, self.changes)


def describe_conflict(cell: str, current: str, typed: str) -> str:
    return (
        f"WARNING: {cell} was changed to {quoted(current)} after you opened this form. "
        f"Publishing replaces that with {quoted(typed)}."
    )


def time_column(typed: str) -> str:
    with suppress(ValueError):
        if span := parse_time_range(typed):
            return time_heading(span)
    raise LocalError("a time-based price needs a time range like 17:00-18:30, and a price. Nothing was published")
