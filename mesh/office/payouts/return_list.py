"""A list of returned transfers, such as the matching rows of a bank statement.

A statement also lists the outgoing transfer under its id, and recording that would pay the guest twice. So a row with
an amount is accepted only if it shows that the money came in.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Final

from mesh.errors import LocalError
from mesh.office.payouts.bank_files import CSV_COLUMNS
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
_AMOUNT: Final = re.compile(r"(\D{0,6}?)([0-9](?:[0-9.,' \u00a0\u202f]{0,10}[0-9])?)(\D{0,8})")
_MINUS: Final = re.compile(r"[-(\u2010-\u2015\u2212]|\b(?:S|D|DR|DB)\b")
_OUT: Final = re.compile(r"\b(?:out|debit|dbit|soll|af)\b|withdraw|outgoing|ausgang|ausgabe|belastung|lastschrift")
_DIRECTIONS_OUT: Final = re.compile(rf"s|d|dr|db|(?:money |paid )?(?:{_OUT.pattern})\w*")
_IN: Final = re.compile(
    r"\b(?:credit|haben|bij|(?:money|paid) in|value)\b|deposit|eingang|gutschrift|"
    "amount|betrag|montant|umsatz|bedrag|import"
)
_BALANCE: Final = re.compile("balance|saldo|solde|kontostand")


def read_returns(data: bytes, note: Note) -> dict[str, list[Decimal]]:
    """Return the amounts that came in, if the list has any, by payment id. A plain list of ids needs no heading."""
    try:
        sheet = find_table(_with_heading(data), _COLUMNS, _COLUMNS, note)
        if sheet.names == CSV_COLUMNS:
            raise BadSheet("this is a run's own file, with the transfers that went out: list only the returned ids")
    except BadSheet as error:
        raise LocalError(f"{error}. Nothing was changed") from error
    headings, index = [words_of(name) for name in sheet.names], sheet.columns["payment id"]
    skipped, returns, problems = SkippedRows(sheet), dict[str, list[Decimal]](), list[str]()
    for line, cells in sheet.rows:
        reference = sheet.texts(cells)["payment id"]
        bare = _BARE_ID.fullmatch("".join(reference.split()))
        found = {bare[1]} if bare else set(_PAYMENT_ID.findall(reference) or _PAYMENT_ID.findall(" ".join(cells)))
        if not found and total_subject(next(filter(str.strip, cells))) is not None:
            skipped.add(AS_TOTAL, line)
            continue
        try:
            if len(found) != 1:
                raise LocalError("expected one payment id")
            returns[found.pop()] = _credits(headings, [cell * (place != index) for place, cell in enumerate(cells)])
        except LocalError as error:
            problems.append(f"{sheet.place(line)}: {error}")
    skipped.report(note)
    if problems or not returns:
        cause = format_problems(problems) or "the list has no payment ids"
        raise LocalError(f"{cause}. Nothing was changed: list only the transfers that came back, or only their ids")
    return returns


def _with_heading(data: bytes) -> bytes | Grid:
    lines = [] if is_workbook(data) else decode_list(data, ignore_note).splitlines()
    if not _BARE_ID.fullmatch(next(filter(str.strip, lines), "")):
        return data
    return Grid([(0, list(_COLUMNS)), *filled_rows((number, [line]) for number, line in enumerate(lines, 1))])


def _credits(headings: Sequence[str], cells: Sequence[str]) -> list[Decimal]:
    """Return a row's incoming amounts. Raises `LocalError` if it has an outgoing one, or only unexplained ones."""
    amounts, has_unexplained = [], False
    for heading, cell in zip(headings, map(str.strip, cells), strict=False):
        match = None if _BALANCE.search(heading) else _AMOUNT.fullmatch(cell)
        amount = match and parse_number(match[2])
        is_out = bool(match and amount and (_MINUS.search(match[1] + match[3]) or _OUT.search(heading)))
        is_money = bool(amount and (_IN.search(heading) or _OUT.search(heading) or re.search(r"[.,]\d\d?\b|^-", cell)))
        if (is_out and is_money) or _DIRECTIONS_OUT.fullmatch(words_of(cell)):
            raise LocalError("this money left your account, so it is not a return")
        if amount and _IN.search(heading):
            amounts.append(amount)
        has_unexplained |= is_money
    if has_unexplained and not amounts:
        raise LocalError("the headings do not show whether this money came in")
    return amounts
