"""A list of returned transfers, such as the matching rows of a bank statement."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from mesh.errors import LocalError
from mesh.spreadsheets.columns import words_of
from mesh.spreadsheets.encoding import decode_list
from mesh.spreadsheets.grid import BadSheet, Grid, Note, filled_rows, ignore_note
from mesh.spreadsheets.sections import AS_TOTAL, SkippedRows, total_subject
from mesh.spreadsheets.sheet import find_table, format_problems
from mesh.spreadsheets.values import parse_number
from mesh.spreadsheets.workbook import is_workbook

_COLUMNS: Final = ("payment id",)
_PAYMENT_ID: Final = re.compile(r"(?<![0-9a-f])[0-9a-f]{32}(?![0-9a-f])", re.IGNORECASE)
_BARE_ID: Final = re.compile(r"[\"' ]*([0-9a-f]{8,32})[\"' ,;]*", re.IGNORECASE)
_NEGATIVE: Final = re.compile(r"[-\u2212(].*[0-9]|[0-9] ?(-|S|DR)$")
_DEBIT_WORDS: Final = frozenset("s soll d db dr dbit debit af".split())


def read_returns(data: bytes, note: Note) -> list[str]:
    """Return the payment ids, or raise `LocalError`. A plain list of ids needs no heading."""
    try:
        sheet = find_table(_with_heading(data), _COLUMNS, _COLUMNS, note, ("amount", "debit", "direction"))
    except BadSheet as error:
        raise LocalError(f"{error}. Nothing was changed") from error
    sheet.note_columns(note)
    skipped, ids, problems = SkippedRows(sheet), list[str](), list[str]()
    for line, cells in sheet.rows:
        texts = sheet.texts(cells)
        bare = _BARE_ID.fullmatch("".join(texts["payment id"].split()))
        found = [bare[1]] if bare else _PAYMENT_ID.findall(texts["payment id"])
        found = found or list(set(_PAYMENT_ID.findall(" ".join(cells))))  # Statements have several reference columns.
        if not found and total_subject(next(filter(str.strip, cells))) is not None:
            skipped.add(AS_TOTAL, line)
        elif len(found) != 1:
            problems.append(f"{sheet.place(line)}: expected one payment id")
        elif _is_debit(texts):
            problems.append(f"{sheet.place(line)}: this money left your account, so it is not a return")
        else:
            ids += found
    skipped.report(note)
    if problems or not ids:
        cause = format_problems(problems) or "the list has no payment ids"
        raise LocalError(f"{cause}. Nothing was changed: list only the transfers that came back")
    return ids


def _with_heading(data: bytes) -> bytes | Grid:
    lines = [] if is_workbook(data) else decode_list(data, ignore_note).splitlines()
    if not _BARE_ID.fullmatch(next(filter(str.strip, lines), "")):
        return data
    return Grid([(0, list(_COLUMNS)), *filled_rows((number, [line]) for number, line in enumerate(lines, 1))])


def _is_debit(texts: Mapping[str, str]) -> bool:
    """A statement also lists the outgoing transfer under its id. Recording that would pay the guest twice."""
    is_marked = words_of(texts.get("direction", "")) in _DEBIT_WORDS
    has_debit = bool(parse_number(re.sub("[^0-9.,]", "", texts.get("debit", ""))))
    return is_marked or has_debit or _NEGATIVE.search(texts.get("amount", "")) is not None
