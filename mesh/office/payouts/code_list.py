"""A supplier's list of chip UIDs and the codes that are printed on their wristbands. No message quotes a code."""

from __future__ import annotations

import math
import re
import string
from collections.abc import Callable, Collection, Sequence
from itertools import pairwise
from typing import Final

from mesh.core.access_code import normalise_printed_code
from mesh.errors import LocalError
from mesh.limits import WRISTBAND_ROWS_MAX
from mesh.spreadsheets.grid import BadSheet, Note
from mesh.spreadsheets.sections import AS_TOTAL, SkippedRows, total_subject
from mesh.spreadsheets.sheet import Sheet, find_table, format_problems

GUESSES_PER_CODE_MIN: Final = 1_000_000
"""At the guest page's limit on attempts, one address needs over two months for this many."""
_COLUMNS: Final = ("uid", "code")
_UID_BYTES: Final = 7
_MANUFACTURERS: Final = (0x04, 0x02)
"""The first byte of the UID of every supported chip, and of an emulated one. It reveals the byte order."""
_CODE_CHARS: Final = range(5, 65)
_ALPHABETS: Final = (string.digits, "0123456789ABCDEF", "01ABCDEFGHJKMNPQRSTUVWXYZ")
_ALPHANUMERIC: Final = 33
_SHORTENED: Final = re.compile(r"[0-9][.,][0-9]+E\+?[0-9]+", re.IGNORECASE)
_NOTATIONS: Final[dict[str, Callable[[str], bytes]]] = {
    "hexadecimal": lambda digits: int(digits, 16).to_bytes(_UID_BYTES, "big"),
    "hexadecimal, in reverse byte order": lambda digits: int(digits, 16).to_bytes(_UID_BYTES, "little"),
    "decimal": lambda digits: int(digits).to_bytes(_UID_BYTES, "big"),
    "decimal, in reverse byte order": lambda digits: int(digits).to_bytes(_UID_BYTES, "little"),
    "hexadecimal, padded with zeros": lambda digits: bytes.fromhex(re.sub("(?<=^.{14})0+$", "", digits)),
}


def read_codes(data: bytes, note: Note) -> dict[bytes, str]:
    """Return the normalised codes by UID, or raise `LocalError`."""
    try:
        sheet = find_table(data, _COLUMNS, _COLUMNS, note, rows_max=WRISTBAND_ROWS_MAX)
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
    notation = max(_NOTATIONS, key=lambda name: sum(_read_uid(row["uid"], name) is not None for row in rows.values()))
    codes, problems = _read_rows(sheet, rows, notation)
    if problems := problems | skipped.unusable_cells():
        raise _list_error(format_problems([problems[line] for line in sorted(problems)]))
    if not codes:
        raise _list_error("the list has no wristbands")
    note(f"The UIDs are read as {notation}.")
    return codes


def _read_rows(sheet: Sheet, rows: dict[int, dict[str, str]], notation: str) -> tuple[dict[bytes, str], dict[int, str]]:
    """Return the codes by UID, and the errors by line."""
    codes, uids, problems = dict[bytes, str](), dict[str, bytes](), dict[int, str]()
    for line, row in rows.items():
        uid, code = _read_uid(row["uid"], notation), normalise_printed_code(row["code"])
        if any(map(_SHORTENED.fullmatch, row.values())):
            problem = "a spreadsheet has shortened a number: use the supplier's original file"
        elif uid is None:
            problem = f"expected the whole {_UID_BYTES}-byte UID of an NXP chip, such as 04A1B2C3D4E580"
        elif len(code) not in _CODE_CHARS or not code.isascii():
            problem = "the printed code is missing, too short or too long"
        elif _is_part_of(code, uid):
            problem = "the code follows from the UID, which any passing phone can read"
        elif codes.setdefault(uid, code) != code or uids.setdefault(code, uid) != uid:
            problem = "an earlier row has the same UID or the same code"
        else:
            continue
        problems[line] = f"{sheet.place(line)}: {problem}"
    return codes, problems


def _read_uid(text: str, notation: str) -> bytes | None:
    digits = re.sub("0x|h$|[-:.,' ]", "", text.lower())
    try:
        uid = _NOTATIONS[notation](digits) if _UID_BYTES * 2 - 2 <= len(digits) <= _UID_BYTES * 3 else b""
    except (ValueError, OverflowError):
        return None
    return uid if len(uid) == _UID_BYTES and uid[0] in _MANUFACTURERS else None


def _is_part_of(code: str, uid: bytes) -> bool:
    """Readers often show only four or five bytes of a UID, in either order, as a decimal number."""
    hexadecimal = uid.hex().upper(), uid[::-1].hex().upper()
    if any(text.lstrip("0") in code or (len(code) >= _UID_BYTES and code in text) for text in hexadecimal):
        return True
    parts = (part for length in (4, 5, 6, 7) for part in (uid[:length], uid[-length:]))
    return code.isdigit() and any(int(code) in {int.from_bytes(one), int.from_bytes(one, "little")} for one in parts)


def require_unguessable(codes: Collection[str], total: int) -> None:
    """Raise `LocalError` if guessing would soon hit one of `total` codes that look like these."""
    width = max(map(len, codes))
    padded = sorted(code.rjust(width, "0") for code in codes)
    # Even two random codes may agree in a place by chance, so only a larger list can show that a place is constant.
    places = (_count_symbols(set(column), can_be_constant=len(codes) > 2) for column in zip(*padded, strict=True))
    if math.prod(places) < GUESSES_PER_CODE_MIN * total or _has_series(padded):
        raise LocalError(
            "the codes are serial numbers, or too short: anyone could guess them and claim guests' money. Nothing was "
            "imported. Ask for random codes of 10 letters and digits. Until then, tills show each guest a QR code"
        )


def _count_symbols(seen: set[str], *, can_be_constant: bool) -> int:
    if can_be_constant and len(seen) == 1:
        return 1
    return next((len(alphabet) for alphabet in _ALPHABETS if seen <= set(alphabet)), _ALPHANUMERIC)


def _has_series(codes: Sequence[str]) -> bool:
    """Return True if over a twentieth of these sorted codes differ from the next only at the end, or by equal steps."""
    near = sum(first[:-2] == second[:-2] for first, second in pairwise(codes))
    steps = [int(second) - int(first) for first, second in pairwise(filter(str.isdigit, codes))]
    return 20 * (near + sum(first == second for first, second in pairwise(steps))) > len(codes)


def _list_error(problems: str) -> LocalError:
    return LocalError(f"{problems}. Nothing was imported")
