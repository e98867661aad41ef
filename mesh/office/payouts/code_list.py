"""A supplier's list of chip UIDs and the codes that are printed on their wristbands. No message quotes a code."""

import re
from collections.abc import Callable, Iterable
from typing import Final

from mesh.errors import LocalError
from mesh.limits import LONG_LIST_ROWS_MAX
from mesh.office.spreadsheets.grid import BadSheet, Note
from mesh.office.spreadsheets.number_format import SPREADSHEET_DIGITS
from mesh.office.spreadsheets.sections import AS_TOTAL, SkippedRows, total_subject
from mesh.office.spreadsheets.sheet import Sheet, find_table, format_problems
from mesh.office.spreadsheets.values import is_shortened_number
from mesh.payments.formats.access_code import normalise_printed_code

_COLUMNS: Final = ("uid", "code")
_UID_BYTES: Final = 7
_MANUFACTURERS: Final = (0x04, 0x02)
"""The first byte of the UID of every supported chip, and of an emulated one. It reveals the byte order."""
_CODE_CHARS: Final = range(1, 65)
_ROUNDED_ROWS_MIN: Final = 4
_PADDING: Final = re.compile("(?<=^.{14})0+$")
_NOTATIONS: Final[dict[str, Callable[[str], bytes]]] = {
    "hexadecimal": lambda digits: int(digits, 16).to_bytes(_UID_BYTES, "big"),
    "hexadecimal, in reverse byte order": lambda digits: int(digits, 16).to_bytes(_UID_BYTES, "little"),
    "decimal": lambda digits: int(digits).to_bytes(_UID_BYTES, "big"),
    "decimal, in reverse byte order": lambda digits: int(digits).to_bytes(_UID_BYTES, "little"),
    "hexadecimal, padded with zeros": lambda digits: bytes.fromhex(_PADDING.sub("", digits)),
    "hexadecimal, reversed and padded": lambda digits: bytes.fromhex(_PADDING.sub("", digits))[::-1],
}


def read_codes(data: bytes, note: Note) -> dict[bytes, str]:
    """Return the normalised codes by UID, or raise `LocalError`."""
    try:
        sheet = find_table(data, _COLUMNS, _COLUMNS, note, rows_max=LONG_LIST_ROWS_MAX)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    sheet.note_columns(note)
    skipped, rows = SkippedRows(sheet), dict[int, dict[str, str]]()
    for line, cells in sheet.rows:
        if all((texts := sheet.texts(cells)).values()) or total_subject(next(filter(str.strip, cells))) is None:
            rows[line] = texts
        else:
            skipped.add(AS_TOTAL, line)
    skipped.report(note)
    uids = [_uid_digits(row["uid"]) for row in rows.values()]
    notation = max(_NOTATIONS, key=lambda name: sum(_read_uid(digits, name) is not None for digits in uids))
    codes, problems = _read_rows(sheet, rows, notation)
    if problems := problems | skipped.unusable_cells():
        raise _list_error(format_problems([problems[line] for line in sorted(problems)]))
    if not codes:
        raise _list_error("the list has no wristbands")
    if notation.startswith("decimal") and _are_rounded(row["uid"] for row in rows.values()):
        raise _list_error("a spreadsheet has rounded the UIDs: use the supplier's original file")
    note(f"The UIDs are read as {notation}.")
    return codes


def _read_rows(sheet: Sheet, rows: dict[int, dict[str, str]], notation: str) -> tuple[dict[bytes, str], dict[int, str]]:
    """Return the codes by UID, and the errors by line."""
    codes, uids, problems = dict[bytes, str](), dict[str, bytes](), dict[int, str]()
    for line, row in rows.items():
        uid, code = _read_uid(_uid_digits(row["uid"]), notation), normalise_printed_code(row["code"])
        if any(map(is_shortened_number, row.values())):
            problem = "a spreadsheet has shortened a number: use the supplier's original file"
        elif uid is None:
            problem = f"expected the whole {_UID_BYTES}-byte UID of an NXP chip, such as 04A1B2C3D4E580"
        elif len(code) not in _CODE_CHARS or not code.isascii():
            problem = "the printed code is missing, or too long"
        elif codes.setdefault(uid, code) != code or uids.setdefault(code, uid) != uid:
            problem = "an earlier row has the same UID or the same code"
        else:
            continue
        problems[line] = f"{sheet.place(line)}: {problem}"
    return codes, problems


def _uid_digits(text: str) -> str:
    groups = re.findall("[0-9a-z]+", re.sub("0x|h$", "", text.lower()))
    return "".join(group.zfill(2) if len(groups) == _UID_BYTES else group for group in groups)


def _read_uid(digits: str, notation: str) -> bytes | None:
    try:
        uid = _NOTATIONS[notation](digits) if _UID_BYTES * 2 - 2 <= len(digits) <= _UID_BYTES * 3 else b""
    except ValueError, OverflowError:
        return None
    return uid if len(uid) == _UID_BYTES and uid[0] in _MANUFACTURERS else None


def _are_rounded(uids: Iterable[str]) -> bool:
    """Return True if a spreadsheet has evidently replaced the last digits of decimal UIDs with zeros."""
    endings = [ending for uid in uids if (ending := re.sub("[^0-9]", "", uid).lstrip("0")[SPREADSHEET_DIGITS:])]
    rounded = sum(not ending.strip("0") for ending in endings)
    return rounded >= _ROUNDED_ROWS_MIN and 2 * rounded > len(endings)


def _list_error(problems: str) -> LocalError:
    return LocalError(f"{problems}. Nothing was imported")
