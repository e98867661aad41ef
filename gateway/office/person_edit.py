"""A submitted change to one person on the staff list.

The form sends each cell twice: as typed, and as it was first shown. Only the differences are applied, to the current
list, so changes from elsewhere survive.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from gateway.office.handlers import Submission
from mesh.core.device_name import plain_name
from mesh.errors import LocalError
from mesh.office.list_table import ListTable
from mesh.office.spreadsheets.grid import quoted
from mesh.office.spreadsheets.staff import NEW_PIN, PIN_DIGITS_MAX, PIN_DIGITS_MIN

_PIN: Final = re.compile(f"[0-9]{{{PIN_DIGITS_MIN},{PIN_DIGITS_MAX}}}")
"""Stricter than the parser of files, which restores the leading zeros that a spreadsheet has dropped."""


@dataclass(frozen=True, slots=True)
class PersonEdit:
    name: str
    """The name when the form was opened; empty for a new person."""
    shown: Mapping[str, str]
    changes: Mapping[str, str]
    is_removal: bool

    @classmethod
    def read(cls, form: Submission) -> PersonEdit:
        if form.flag("remove"):
            return cls(form.text("row"), {}, {}, is_removal=True)
        shown = {key.removeprefix("was:"): form.text(key) for key in form.data.fields if key.startswith("was:")}
        changes = {column: form.text(column) for column in shown if form.text(column) != shown[column]}
        if "name" in shown and not form.text("name"):
            raise LocalError("enter a name. Nothing was published")
        if "pin" in changes and not _PIN.fullmatch(changes["pin"]):
            raise LocalError(f"a PIN must have {PIN_DIGITS_MIN} to {PIN_DIGITS_MAX} digits. Nothing was published")
        if form.flag("new_pin"):
            changes.setdefault("pin", NEW_PIN)
        return cls(form.text("row"), shown, changes, is_removal=False)

    @property
    def new_name(self) -> str:
        return plain_name(self.changes.get("name") or self.name)

    @property
    def is_rename(self) -> bool:
        """False if only the letter case changes, which keeps the person's number."""
        return bool(self.name) and self.new_name.casefold() != self.name.casefold()

    def apply(self, table: ListTable, warn: Callable[[str], None]) -> ListTable:
        if self.is_removal:
            return table.without_row(self.name)
        if not self.new_name:
            raise LocalError("enter a name. Nothing was published")
        if self.new_name != self.name and table.find(self.new_name):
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
