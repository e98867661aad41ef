"""readers.csv: who is to be enrolled, as a person writes it in a spreadsheet (mesh.spreadsheets.sheet).

One line names the columns: `name` and `roles`, and `zone` if wanted, in any order. Several roles are separated by
spaces, plus signs, slashes or commas; names are read as people mean them (:func:`mesh.core.device_name.plain_name`).
Every mistake is named with its line, all at once, and then nothing is done.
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
from mesh.spreadsheets.sheet import BadSheet, format_problems, read_sheet

COLUMNS: Final = ("name", "roles", "zone")
_REQUIRED: Final = ("name", "roles")
_BETWEEN_ROLES: Final = re.compile(r"[\s,;+/&]+")
_ROLES: Final = {role.value: role for role in Role}


class BadDeviceList(LocalError):
    """The list of devices has mistakes, each named with its line; no code was made."""


def read_device_list(data: bytes, zones: Sequence[str]) -> list[DeviceAssignment]:
    """The places that a readers.csv asks for, in its order; `zones` are the venue's. Or :class:`BadDeviceList`."""
    try:
        sheet = read_sheet(data, COLUMNS, _REQUIRED)
    except BadSheet as error:
        raise _bad_rows(str(error)) from error
    problems: list[str] = []
    places: list[DeviceAssignment] = []
    lines: list[int] = []
    for line, cells in sheet.rows:
        found, wrong = _parse_row(sheet.texts(cells), zones)
        if (misfit := sheet.misfit(cells)) is not None:
            wrong.insert(0, misfit)
        wrong += _duplicates(found, places, lines)
        problems += [f"line {line}: {problem}" for problem in wrong]
        places.append(found)
        lines.append(line)
    if not places:
        problems.append("there is no device in it")
    if len(places) > JOIN_DEVICES_MAX:
        problems.insert(0, f"it has {len(places)} devices; at most {JOIN_DEVICES_MAX} fit one list")
    if problems:
        raise _bad_rows(format_problems(problems))
    return places


def _parse_row(texts: Mapping[str, str], zones: Sequence[str]) -> tuple[DeviceAssignment, list[str]]:
    problems = []
    name_problem = check_device_name(texts["name"])
    if name_problem is not None:
        problems.append(f"{texts['name']!r}: {name_problem}")
    given = [role.lower() for role in _BETWEEN_ROLES.split(texts["roles"]) if role]
    if not given:
        problems.append("no role: a device without one is let in and may do nothing")
    problems += [
        f"{role!r} is not a role{_suggestion(role, _ROLES)}; there are {', '.join(_ROLES)}"
        for role in given
        if role not in _ROLES
    ]
    zone = texts.get("zone") or None
    if zone is not None and zone not in zones:
        problems.append(f"zone {zone!r} is not in the venue document{_suggestion(zone, zones)}")
    return DeviceAssignment(texts["name"], frozenset(_ROLES[role] for role in given if role in _ROLES), zone), problems


def _duplicates(found: DeviceAssignment, places: list[DeviceAssignment], lines: list[int]) -> list[str]:
    return [
        f"{found.name!r} could be confused with {place.name!r} in line {line}"
        for place, line in zip(places, lines, strict=True)
        if found.name and same_device_name(found.name, place.name)
    ]


def _suggestion(word: str, known: Iterable[str]) -> str:
    """The nearest known word, whatever the case of its letters."""
    folded = {name.casefold(): name for name in known}
    close = difflib.get_close_matches(word.casefold(), list(folded), n=1)
    return f" (did you mean {folded[close[0]]!r}?)" if close else ""


def _bad_rows(mistakes: str) -> BadDeviceList:
    return BadDeviceList(f"{mistakes}. No code was made: correct the list and give it again")
