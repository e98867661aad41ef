"""Parser for the list of devices to enrol.

The columns are `name`, `roles` and optionally `zone`. Roles are separated by spaces, plus signs, slashes or commas.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from mesh.core.device_name import check_device_name, folded_name
from mesh.core.kinds import Role
from mesh.core.text import format_list
from mesh.errors import LocalError
from mesh.limits import JOIN_DEVICES_MAX
from mesh.office.spreadsheets.grid import BadSheet, Note, ignore_note, quoted
from mesh.office.spreadsheets.sections import AS_TOTAL, SkippedRows, find_headings, total_subject
from mesh.office.spreadsheets.sheet import PROBLEMS_SHOWN_MAX, Sheet, format_problems, read_sheet, suggestion
from mesh.payments.formats.join import DeviceAssignment, roles_problem
from mesh.payments.formats.programs import needs_zone

COLUMNS: Final = ("name", "roles", "zone")
_REQUIRED: Final = ("name", "roles")
_BETWEEN_ROLES: Final = re.compile(r"[\s,;+/&|]+")
_ROLES: Final = {role.value: role for role in Role}


class BadDeviceList(LocalError):
    """The device list is invalid. The message gives each error with its line."""


def read_device_list(data: bytes, zones: Sequence[str], *, note: Note = ignore_note) -> list[DeviceAssignment]:
    """Return the assignments in file order, or raise :class:`BadDeviceList`. `zones` are the venue's zone names."""
    try:
        sheet = read_sheet(data, COLUMNS, _REQUIRED, note=note)
        sheet.check_length(JOIN_DEVICES_MAX, "devices")
    except BadSheet as error:
        raise _list_error(str(error)) from error
    skipped = SkippedRows(sheet)
    rows, unusable = _device_rows(sheet, skipped), skipped.unusable_cells()
    skipped.report(note)
    problems = list(unusable.values())
    assignments: list[DeviceAssignment] = []
    seen: dict[str, tuple[str, int]] = {}
    for line, cells, texts in rows:
        assignment, row_problems = _parse_row(texts, zones, suggest=len(problems) < PROBLEMS_SHOWN_MAX)
        if (width_error := sheet.misfit(cells)) is not None:
            row_problems.insert(0, width_error)
        other, first = seen.setdefault(folded_name(assignment.name), (assignment.name, line))
        if assignment.name and first != line:
            row_problems.append(
                f"{quoted(assignment.name)} could be confused with {quoted(other)} in {sheet.place(first)}"
            )
        problems += [f"{sheet.place(line)}: {problem}" for problem in row_problems if line not in unusable]
        assignments.append(assignment)
    if not assignments:
        problems.append("the list has no devices")
    if len(assignments) > JOIN_DEVICES_MAX:
        problems.insert(0, f"the list has {len(assignments)} devices; the limit is {JOIN_DEVICES_MAX}")
    if problems:
        raise _list_error(format_problems(problems))
    _note_unusable(assignments, zones, note)
    return assignments


def _note_unusable(assignments: Sequence[DeviceAssignment], zones: Sequence[str], note: Note) -> None:
    """Warn about devices that can be enrolled, but would not do what the list suggests."""
    for one in assignments:
        if (problem := roles_problem(one.roles)) is not None:
            note(f"{quoted(one.name)}: {problem}.")
    names = [quoted(one.name) for one in assignments if one.zone is None and needs_zone(one.roles)]
    if names and len(zones) > 1:
        note(
            f"The list gives no zone to {format_list(names, PROBLEMS_SHOWN_MAX)}. A device does not start until "
            "it has one, from this list or from its own settings."
        )


def _device_rows(sheet: Sheet, skipped: SkippedRows) -> list[tuple[int, list[str], dict[str, str]]]:
    """Return the line, cells and texts of each row that is neither a heading nor a total."""
    rows = []
    headings, remarks = find_headings(sheet, "name")
    for line, cells in sheet.rows:
        texts = sheet.texts(cells)
        if line in headings or line in remarks:
            skipped.add("as a heading or comment (no role)", line, (headings.get(line) or remarks[line]))
        elif total_subject(texts["name"]) is not None and not any(role in texts["roles"].lower() for role in _ROLES):
            skipped.add(AS_TOTAL, line, texts["name"])
        else:
            rows.append((line, cells, texts))
    return rows


def _parse_row(texts: Mapping[str, str], zones: Sequence[str], *, suggest: bool) -> tuple[DeviceAssignment, list[str]]:
    """Return the assignment and its errors. Suggestions are slow, so `suggest` only for errors that will be shown."""
    problems = []
    name_problem = check_device_name(texts["name"])
    if name_problem is not None:
        problems.append(f"{quoted(texts['name'])}: {name_problem}")
    given = [*dict.fromkeys(filter(None, _BETWEEN_ROLES.split(texts["roles"].lower())))]
    if not given:
        problems.append("no role: a device needs at least one")
    problems += [
        f"{quoted(role)} is not a role{suggestion(role, _ROLES if suggest else ())}; choose from {', '.join(_ROLES)}"
        for role in [role for role in given if role not in _ROLES][: len(_ROLES)]
    ]
    roles = frozenset(_ROLES[role] for role in given if role in _ROLES)
    zone = texts.get("zone") or None
    if zone is not None and zone not in zones:
        hint = suggestion(zone, zones if suggest else ())
        problems.append(f"zone {quoted(zone)} is not in the venue configuration{hint}")
    return DeviceAssignment(texts["name"], roles, zone), problems


def _list_error(problems: str) -> BadDeviceList:
    return BadDeviceList(f"{problems}. No codes were created: correct the list and try again")
