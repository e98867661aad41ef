"""Parser for readers.csv, the list of devices to enrol.

The columns are `name`, `roles` and optionally `zone`. Roles are separated by spaces, plus signs, slashes or commas.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from mesh.core.device_name import check_device_name, same_device_name
from mesh.core.join import DeviceAssignment
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.limits import JOIN_DEVICES_MAX
from mesh.spreadsheets.sheet import BadSheet, Note, format_problems, ignore_note, read_sheet

COLUMNS: Final = ("name", "roles", "zone")
_REQUIRED: Final = ("name", "roles")
_BETWEEN_ROLES: Final = re.compile(r"[\s,;+/&]+")
_ROLES: Final = {role.value: role for role in Role}


class BadDeviceList(LocalError):
    """The device list is invalid. The message gives each error with its line."""


def read_device_list(data: bytes, zones: Sequence[str], *, note: Note = ignore_note) -> list[DeviceAssignment]:
    """Return the assignments in file order, or raise :class:`BadDeviceList`. `zones` are the venue's zone names."""
    try:
        sheet = read_sheet(data, COLUMNS, _REQUIRED, note=note)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    problems: list[str] = []
    assignments: list[DeviceAssignment] = []
    lines: list[int] = []
    for line, cells in sheet.rows:
        assignment, row_problems = _parse_row(sheet.texts(cells), zones)
        if (width_error := sheet.misfit(cells)) is not None:
            row_problems.insert(0, width_error)
        row_problems += _duplicates(assignment, assignments, lines)
        problems += [f"line {line}: {problem}" for problem in row_problems]
        assignments.append(assignment)
        lines.append(line)
    if not assignments:
        problems.append("the list has no devices")
    if len(assignments) > JOIN_DEVICES_MAX:
        problems.insert(0, f"the list has {len(assignments)} devices; the limit is {JOIN_DEVICES_MAX}")
    if problems:
        raise _list_error(format_problems(problems))
    return assignments


def _parse_row(texts: Mapping[str, str], zones: Sequence[str]) -> tuple[DeviceAssignment, list[str]]:
    problems = []
    name_problem = check_device_name(texts["name"])
    if name_problem is not None:
        problems.append(f"{texts['name']!r}: {name_problem}")
    given = [role.lower() for role in _BETWEEN_ROLES.split(texts["roles"]) if role]
    if not given:
        problems.append("no role: a device needs at least one")
    problems += [
        f"{role!r} is not a role{_suggestion(role, _ROLES)}; choose from {', '.join(_ROLES)}"
        for role in given
        if role not in _ROLES
    ]
    zone = texts.get("zone") or None
    if zone is not None and zone not in zones:
        problems.append(f"zone {zone!r} is not in the venue configuration{_suggestion(zone, zones)}")
    return DeviceAssignment(texts["name"], frozenset(_ROLES[role] for role in given if role in _ROLES), zone), problems


def _duplicates(assignment: DeviceAssignment, assignments: list[DeviceAssignment], lines: list[int]) -> list[str]:
    return [
        f"{assignment.name!r} could be confused with {other.name!r} in line {line}"
        for other, line in zip(assignments, lines, strict=True)
        if assignment.name and same_device_name(assignment.name, other.name)
    ]


def _suggestion(word: str, known: Iterable[str]) -> str:
    """Return a "did you mean" hint for the closest known word, ignoring case."""
    folded = {name.casefold(): name for name in known}
    close = difflib.get_close_matches(word.casefold(), list(folded), n=1)
    return f" (did you mean {folded[close[0]]!r}?)" if close else ""


def _list_error(problems: str) -> BadDeviceList:
    return BadDeviceList(f"{problems}. No code was made: correct the list and try again")
