"""Parser for staff.csv, the list of cashiers.

The columns are `name` and optionally `pin`. Short PINs are zero-padded, because spreadsheets drop leading zeros.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from mesh.errors import LocalError
from mesh.limits import NAME_CHARS_MAX, STAFF_MAX
from mesh.spreadsheets.sheet import BadSheet, Note, format_problems, ignore_note, read_sheet

COLUMNS: Final = ("name", "pin")
PIN_DIGITS_MIN: Final = 4
PIN_DIGITS_MAX: Final = 8


class BadStaffList(LocalError):
    """The staff list is invalid. The message gives each error with its line."""


@dataclass(frozen=True, slots=True)
class StaffRow:
    """A cashier. An empty `pin` keeps the existing PIN, or has a random one generated."""

    name: str
    pin: str


def read_staff(data: bytes, *, note: Note = ignore_note) -> list[StaffRow]:
    """Return the cashiers in file order, or raise :class:`BadStaffList`."""
    try:
        sheet = read_sheet(data, COLUMNS, COLUMNS[:1], note=note)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    problems: list[str] = []
    rows: list[StaffRow] = []
    lines: dict[str, int] = {}
    for line, cells in sheet.rows:
        texts = sheet.texts(cells)
        pin = texts.get("pin", "")
        person = StaffRow(texts["name"], pin.zfill(PIN_DIGITS_MIN) if pin else "")
        if not 1 <= len(person.name) <= NAME_CHARS_MAX or not person.name.isprintable():
            problems.append(f"line {line}: a name must have 1 to {NAME_CHARS_MAX} characters, not {person.name!r}")
        if person.pin and not (person.pin.isascii() and person.pin.isdecimal() and len(person.pin) <= PIN_DIGITS_MAX):
            problems.append(f"line {line}: a PIN must have {PIN_DIGITS_MIN} to {PIN_DIGITS_MAX} digits, not {pin!r}")
        for key in filter(None, (f"name {person.name.casefold()}", person.pin and f"PIN {person.pin}")):
            first = lines.setdefault(key, line)
            if first != line:
                problems.append(f"line {line}: the {key.split()[0]} duplicates line {first}")
        rows.append(person)
    if not rows:
        problems.append("the list has no staff")
    if len(rows) > STAFF_MAX:
        problems.insert(0, f"the list has {len(rows)} people; the limit is {STAFF_MAX}")
    if problems:
        raise _list_error(format_problems(problems))
    return rows


def _list_error(problems: str) -> BadStaffList:
    return BadStaffList(f"{problems}. Nothing was published: correct the list and try again")
