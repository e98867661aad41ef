"""staff.csv: who sells, as a person writes it in a spreadsheet (mesh.spreadsheets.sheet). Pure.

One line names the columns: `name`, and `pin` if people are to have one that they know. Where there is none, one is
drawn. A spreadsheet drops zeros at the start of a PIN, and gets them back here.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from mesh.errors import LocalError
from mesh.limits import NAME_CHARS_MAX, STAFF_MAX
from mesh.spreadsheets.sheet import BadSheet, format_problems, read_sheet

COLUMNS: Final = ("name", "pin")
PIN_DIGITS_MIN: Final = 4
PIN_DIGITS_MAX: Final = 8


class BadStaffList(LocalError):
    """The list has mistakes, each named with its line; nothing was published."""


@dataclass(frozen=True, slots=True)
class StaffRow:
    """One line of the list; `pin` is empty where one is to be drawn, or the old one to be kept."""

    name: str
    pin: str


def read_staff(data: bytes) -> list[StaffRow]:
    """The people of a staff.csv, in its order; or :class:`BadStaffList`."""
    try:
        sheet = read_sheet(data, COLUMNS, COLUMNS[:1])
    except BadSheet as error:
        raise _bad(str(error)) from error
    problems: list[str] = []
    found: list[StaffRow] = []
    lines: dict[str, int] = {}
    for line, cells in sheet.rows:
        texts = sheet.texts(cells)
        stated = texts.get("pin", "")
        person = StaffRow(texts["name"], stated.zfill(PIN_DIGITS_MIN) if stated else "")
        if not 1 <= len(person.name) <= NAME_CHARS_MAX or not person.name.isprintable():
            problems.append(f"line {line}: a name has 1 to {NAME_CHARS_MAX} characters, not {person.name!r}")
        if person.pin and not (person.pin.isascii() and person.pin.isdecimal() and len(person.pin) <= PIN_DIGITS_MAX):
            problems.append(f"line {line}: a PIN has {PIN_DIGITS_MIN} to {PIN_DIGITS_MAX} digits, not {stated!r}")
        for word in filter(None, (f"name {person.name.casefold()}", person.pin and f"PIN {person.pin}")):
            first = lines.setdefault(word, line)
            if first != line:
                problems.append(f"line {line}: its {word.split()[0]} is in line {first} already")
        found.append(person)
    if not found:
        problems.append("there is nobody in it")
    if len(found) > STAFF_MAX:
        problems.insert(0, f"it has {len(found)} people; at most {STAFF_MAX} fit")
    if problems:
        raise _bad(format_problems(problems))
    return found


def _bad(mistakes: str) -> BadStaffList:
    return BadStaffList(f"{mistakes}. Nothing was published: correct the list and give it again")
