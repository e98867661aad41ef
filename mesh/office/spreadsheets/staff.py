"""Parser for the list of cashiers.

The columns are `name` and optionally `pin` and `supervisor`. Short PINs are zero-padded, because spreadsheets drop
leading zeros.
"""

import re
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from mesh.errors import LocalError
from mesh.limits import NAME_CHARS_MAX, STAFF_MAX
from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.escaping import is_escaped, unescape_name
from mesh.office.spreadsheets.grid import BadSheet, Grid, Note, ignore_note, quoted, single_line
from mesh.office.spreadsheets.sections import (
    AS_TOTAL,
    HEADING_HINT,
    SkippedRows,
    is_decorated,
    is_remark,
    lines_after_gap,
    lone_text,
    total_subject,
)
from mesh.office.spreadsheets.sheet import Sheet, find_table, format_problems
from mesh.office.spreadsheets.values import is_blank, parse_flag

COLUMNS: Final = ("name", "pin", "supervisor")
PIN_DIGITS_MIN: Final = 4
PIN_DIGITS_MAX: Final = 8
KEEP_PIN: Final = "keep"
NEW_PIN: Final = "new"

_SUPERVISOR_MARKS: Final = frozenset({"supervisor", "si", "sí", "sì", "✓", "✔"})
_NAME_PARTS: Final = ("first name", "last name")
_GROUP_WORDS: Final = re.compile(r"(?:team|crew|shift|schicht)\b|\b(?:equipe|staff|cashiers|volunteers|helfer)\b")
_PLACE_WORDS: Final = re.compile(
    r"\b(?:bars?|stage|stand|stall|gate|entrance|kitchen|food|drinks|merch|office|theke|kuche|kasse|einlass|buhne|"
    r"buvette|cuisine|caisse|entree|scene)\b|^(?:north|south|east|west|nord|sud)$"
)
_PIN: Final = re.compile(r"'?([0-9]+)(?:[.,]00?)?")
"""Digits, perhaps with a spreadsheet's mark for text or with empty decimals."""


class BadStaffList(LocalError):
    """The staff list is invalid. The message gives each error with its line."""


@dataclass(frozen=True, slots=True)
class StaffRow:
    """A cashier. An empty `pin` keeps the existing PIN, or has a random one generated."""

    name: str
    pin: str
    is_supervisor: bool | None = None
    """None if the list has no such column."""
    resets_pin: bool = False
    """Whether a generated PIN replaces the existing one."""


def read_staff(data: bytes | Grid, *, note: Note = ignore_note) -> list[StaffRow]:
    """Return the cashiers in file order, or raise :class:`BadStaffList`."""
    try:
        sheet = _find_list(data, note)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    sheet.note_columns(note)
    skipped = SkippedRows(sheet)
    people, unusable = _people(sheet, skipped, note), skipped.unusable_cells()
    problems = list(unusable.values())
    rows: list[StaffRow] = []
    lines: dict[str, int] = {}
    padded: list[int] = []
    overlong: list[int] = []
    for line, cells, name in (person for person in people if person[0] not in unusable):
        place, pin = sheet.place(line), sheet.texts(cells).get("pin", "")
        digits = _PIN.fullmatch(pin)
        is_supervisor = _read_supervisor(sheet, line, cells, problems)
        person = StaffRow(
            name, digits[1].zfill(PIN_DIGITS_MIN) if digits else "", is_supervisor, pin.lower() == NEW_PIN
        )
        if digits and digits[1] != person.pin:
            padded.append(line)
        if any(map(str.strip, cells[len(sheet.names) :])):
            if "pin" in sheet.columns:
                overlong.append(line)
            else:
                problems.append(f"{place}: {sheet.misfit(cells)} (quote names that contain a comma)")
        if not 1 <= len(name) <= NAME_CHARS_MAX or not name.isprintable():
            problems.append(f"{place}: a name must have 1 to {NAME_CHARS_MAX} characters, not {quoted(name)}")
        if pin.lower() not in {"", KEEP_PIN, NEW_PIN} and not 0 < len(person.pin) <= PIN_DIGITS_MAX:
            problems.append(f"{place}: a PIN must have {PIN_DIGITS_MIN} to {PIN_DIGITS_MAX} digits, not {quoted(pin)}")
        for key in filter(None, (f"name {name.casefold()}", person.pin and f"PIN {person.pin}")):
            first = lines.setdefault(key, line)
            if first != line:
                problems.append(f"{place}: the {key.split()[0]} duplicates {sheet.place(first)}")
        rows.append(person)
    if padded:
        note(f"Short PINs are padded with leading zeros, because spreadsheets drop them: {sheet.places(padded)}.")
    if overlong:
        note(f"Cells beyond the last column are not used: {sheet.places(overlong)}.")
    if not people:
        problems.append("the list has no staff")
    if len(rows) > STAFF_MAX:
        problems.insert(0, f"the list has {len(rows)} people; the limit is {STAFF_MAX}")
    if problems:
        raise _list_error(format_problems(problems))
    return rows


def _read_supervisor(sheet: Sheet, line: int, cells: list[str], problems: list[str]) -> bool | None:
    if "supervisor" not in sheet.columns:
        return None
    text = sheet.texts(cells).get("supervisor", "")
    flag = text.lower() in _SUPERVISOR_MARKS or parse_flag(text)
    if flag is None and not is_blank(text):
        problems.append(f"{sheet.place(line)}: 'supervisor' must be yes, no or empty, not {quoted(text)}")
    return bool(flag)


def _find_list(data: bytes | Grid, note: Note) -> Sheet:
    """Find the table, whose names are either in one column or split into first and last names."""
    sheet = find_table(data, COLUMNS, (), note, _NAME_PARTS)
    sheet.check_length(STAFF_MAX, "people")
    if sheet.columns.keys().isdisjoint(("name", *_NAME_PARTS)):
        sheet.note_columns(note)
        raise BadSheet(f"{sheet.place(sheet.header)}: missing column 'name'")
    if "name" not in sheet.columns:
        return sheet
    # Beside `Vorname`, the column `Name` is the last name; beside `Apellidos`, `Nombre` is the first name.
    parts = [part for part in _NAME_PARTS if part in sheet.columns]
    is_partial = parts == ["first name"] or (parts == ["last name"] and sheet.is_synonym("name"))
    rows = (sheet.texts(cells) for _, cells in sheet.rows)
    if is_partial and not any(row[parts[0]] and f" {row[parts[0]]} " in f" {row['name']} " for row in rows):
        return sheet
    return sheet.without(*_NAME_PARTS)


def _people(sheet: Sheet, skipped: SkippedRows, note: Note) -> list[tuple[int, list[str], str]]:
    """Return the line, cells and full name of each row that is neither a heading nor a total."""
    people = []
    headings = _find_headings(sheet, note)
    for line, cells in sheet.rows:
        texts = sheet.texts(cells)
        name = single_line(" ".join(filter(None, map(texts.get, ("first name", "name", "last name")))))
        subject = None if is_escaped(name) else total_subject(name)
        if line in headings:
            skipped.add("as a heading", line, name)
        elif name and lone_text(cells) == name and is_remark(name):
            skipped.add("as a comment", line, name)
        elif subject is not None and (not subject or subject[0].isdigit() or _GROUP_WORDS.search(subject)):
            skipped.add(AS_TOTAL, line)
        else:
            people.append((line, cells, unescape_name(name)))
    skipped.report(note)
    return people


def _find_headings(sheet: Sheet, note: Note) -> set[int]:
    """Return the lines that name a group. A name alone is normally a cashier without a PIN, so this needs evidence."""
    headings: set[int] = set()
    after_gap = lines_after_gap(sheet)
    for (line, cells), (_, below) in pairwise(sheet.rows):
        text, first = lone_text(cells), sheet.rows[0][0]
        if not text or text.isdigit():
            continue
        words = words_of(text)
        names_group = _GROUP_WORDS.search(words) and not any(map(str.isdigit, text))
        stands_out = text.isupper() and len(text) > 2 and not "".join(below).isupper() and lone_text(below) is None
        begins_group = line == first or first in headings or line in after_gap
        is_set_apart = is_decorated(text) or not any(sheet.texts(cells).values())
        if is_set_apart or (begins_group and (names_group or (stands_out and _PLACE_WORDS.search(words)))):
            headings.add(line)
        elif stands_out or names_group:
            note(f"{quoted(text)} in {sheet.place(line)} is read as a cashier without a PIN; {HEADING_HINT}.")
    return headings


def _list_error(problems: str) -> BadStaffList:
    return BadStaffList(f"{problems}. Nothing was published: correct the list and try again")
