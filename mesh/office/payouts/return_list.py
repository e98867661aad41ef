"""A list of returned transfers, such as the matching rows of a bank statement.

A statement also lists the outgoing transfer under its id, and recording that would pay the guest twice. So a row with
an amount is accepted only under a heading that is known to suit incoming money, and without any sign of a debit.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Final

from mesh.errors import LocalError
from mesh.office.payouts.bank_files import CSV_COLUMNS
from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.encoding import decode_list
from mesh.office.spreadsheets.grid import BadSheet, Grid, Note, filled_rows, ignore_note
from mesh.office.spreadsheets.sections import AS_TOTAL, SkippedRows, total_subject
from mesh.office.spreadsheets.sheet import find_table, format_problems
from mesh.office.spreadsheets.values import parse_number
from mesh.office.spreadsheets.workbook import is_workbook

_COLUMNS: Final = ("payment id",)
_PAYMENT_ID: Final = re.compile(r"(?<![0-9a-f])[0-9a-f]{32}(?![0-9a-f])", re.IGNORECASE)
_BARE_ID: Final = re.compile(r"[\"' ]*([0-9a-f]{8,32})[\"' ,;]*", re.IGNORECASE)
_AMOUNT: Final = re.compile(r"(\D{0,6}?)([0-9](?:[0-9.,' \u00a0\u202f]{0,20}[0-9])?)(\D{0,10})")
_CREDIT_AFFIXES: Final = re.compile(r"(?:[+\s€£$]|EUR|CHF|GBP|USD|[DNS][EKO]K|PLN|CZK|CR|C|H)*", re.IGNORECASE)
_CREDIT_HEADING: Final = re.compile(
    r"(?:transaction |returned |buchungs)?(?:amount|betrag|umsatz|montant(?: de l operation)?|bedrag|importe|importo|"
    r"value|credits?(?: amount)?|haben(?:betrag|umsatz)?|eingang|gutschrift|(?:money |paid )?in|deposits?|bij)"
    r"(?: (?:in |en )?(?:eur|euros?|chf|gbp))?"
)
_OUTGOING: Final = re.compile(
    r"deb[ie]t|dbit|soll|ausgang|abbuch|belast|sorti|withdraw|\b(?:out|outgoing|outbound|sent|emis|af)\b|^(?:s|d|dr|db)$"
)
_DIRECTION_WORDS_MAX: Final = 3
_WENT_OUT: Final = "this money seems to have left your account, so it is not a return"
_BALANCE: Final = re.compile("balance|saldo|solde|kontostand")


def read_returns(data: bytes, note: Note) -> dict[str, list[Decimal]]:
    """Return the amounts that came in, if the list has any, by payment id. A plain list of ids needs no heading."""
    try:
        sheet = find_table(_with_heading(data), _COLUMNS, _COLUMNS, note)
        if CSV_COLUMNS[0] in sheet.names and 2 * len(set(CSV_COLUMNS) & set(sheet.names)) > len(CSV_COLUMNS):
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
        amount, words = match and parse_number(match[2]), words_of(cell)
        is_direction = len(words.split()) <= _DIRECTION_WORDS_MAX and _OUTGOING.search(words)
        if is_direction or (amount and _OUTGOING.search(heading)) or (cell == "-" and not _OUTGOING.search(heading)):
            raise LocalError(_WENT_OUT)
        if match and amount and _CREDIT_HEADING.fullmatch(heading):
            if not _CREDIT_AFFIXES.fullmatch(match[1] + match[3]):
                raise LocalError(_WENT_OUT)
            amounts.append(amount)
        elif amount and re.search(r"[.,][0-9]{1,2}\b|^-", cell):
            has_unexplained = True
    if has_unexplained and not amounts:
        raise LocalError("the headings do not show whether this money came in")
    return amounts
