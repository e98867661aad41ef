"""A file with returned transfers: a bank statement, or a list (docs/spec/payout-runs.md). No I/O.

A bank also lists the outgoing transfer under its id, and recording that would pay the guest twice. So a list's row
counts only if it shows a credit, or has nothing in it that could be a direction or a status.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from decimal import Decimal
from itertools import zip_longest
from typing import Final

from mesh.errors import LocalError
from mesh.limits import CLAIM_LIST_BYTES_MAX
from mesh.office.payouts.bank_files import CSV_COLUMNS
from mesh.office.payouts.camt import DOWNLOAD_CAMT, RETURN_REASONS, find_documents, read_statements
from mesh.office.payouts.returns import Return
from mesh.office.spreadsheets.columns import match_columns, words_of
from mesh.office.spreadsheets.encoding import decode_list
from mesh.office.spreadsheets.grid import Grid, Note, filled_rows, ignore_note, quoted
from mesh.office.spreadsheets.sections import AS_TOTAL, SkippedRows, total_subject
from mesh.office.spreadsheets.sheet import find_table, format_problems
from mesh.office.spreadsheets.values import parse_number
from mesh.office.spreadsheets.workbook import is_workbook

_COLUMNS: Final = ("payment id",)
_GUEST_COLUMNS: Final = ("wristband", "account holder", "iban", "bic", "email")
_PAYMENT_ID: Final = re.compile(r"(?<![0-9a-f])[0-9a-f]{32}(?![0-9a-f])", re.IGNORECASE)
_BARE_ID: Final = re.compile(r"[\"' ]*([0-9a-f]{8,32})[\"' ,;]*", re.IGNORECASE)
_AMOUNT: Final = re.compile(r"(\D{0,6}?)([0-9](?:[0-9.,' \u00a0\u202f]{0,20}[0-9])?)(\D{0,10})")
_CURRENCY: Final = "EUR|CHF|GBP|USD|[DNS][EKO]K|PLN|CZK|[€£$]"
_SIGN: Final = re.compile(r"(\+|CR|C|H)?", re.IGNORECASE)
_AMOUNT_HEADING: Final = re.compile(
    r"(?:(?:transaction |buchungs)?(?:amount|betrag|umsatz|montant(?: de l operation)?|bedrag|importe|importo|value)|"
    r"(?P<credit>returned amount|credits?(?: amount)?|haben(?:betrag|umsatz)?|eingang|gutschrift|(?:money |paid )?in|"
    r"deposits?|bij))(?: (?:in |en )?(?:eur|euros?|chf|gbp))?"
)
_RETURN: Final = re.compile(
    r"(?:sepa )?(?:return(?:ed)?|rejected|rejet|retour(?:e|en|boeking)?|rue?ck(?:gabe|buchung|ue?berweisung)|"
    r"gutschr(?:ift)?|received(?: money)? from)\b"
)
"""How a bank begins its description of a return. An outgoing transfer's begins with "Wristband"."""
_CREDIT_MARK: Final = re.compile(rf"crdt|credit|haben|eingang|bij|{_RETURN.pattern}(?: transfer| payment)?")
"""A whole cell, because "credit transfer" and "return requested" do not mean a credit."""
_DIRECTION_HEADING: Final = re.compile(
    r"(?:\w+ )(?:haben|credit|bij|h|cr?)(?: \w+)?|(?:credit|cr?) d\w*(?: \w+)?|cdtdbtind"
)
"""Both directions, as in `Soll/Haben` or `Credit/Debit indicator`."""
_NEUTRAL_HEADING: Final = re.compile(
    r".*(?:balance|saldo|solde|kontostand).*|date|datum|(?P<reason>(?:return )?reason|(?:rue?ckgabe)?grund)"
)
_NEUTRAL_CELL: Final = re.compile(
    rf"[0.,]+|{_CURRENCY}|[0-9]{{1,4}}([-./])[0-9]{{1,2}}\1[0-9]{{1,4}}[ T0-9:]*|[A-Z]{{2}}[0-9]{{2}}[A-Z0-9 ]{{11,38}}"
)
"""Zero, a currency, a date or an IBAN."""
_ID_LABEL: Final = re.compile(rf"(?:\be?ref\W*)?{_PAYMENT_ID.pattern}", re.IGNORECASE)
_MT940: Final = re.compile(rb"[\r\n@]:25:.{1,40}[\r\n@]+:28C?:")


def read_returns(data: bytes, note: Note) -> list[Return]:
    """Read camt statements, a table, or a plain list of ids, which needs no heading. Raises `LocalError`."""
    try:
        if (documents := find_documents(data)) is not None:
            return read_statements(documents, note)
        if _MT940.search(data):
            raise LocalError(f"this is an MT940 statement, which splits the payment ids: {DOWNLOAD_CAMT}")
        if len(data) > CLAIM_LIST_BYTES_MAX and not is_workbook(data):
            raise LocalError(f"the list is larger than {CLAIM_LIST_BYTES_MAX // 2**20} MiB")
        return _read_list(data, note)
    except LocalError as error:
        raise LocalError(f"{error}. Nothing was changed") from error


def _read_list(data: bytes, note: Note) -> list[Return]:
    sheet = find_table(_with_heading(data), _COLUMNS, _COLUMNS, note)
    if CSV_COLUMNS[0] in sheet.names and 2 * len(set(CSV_COLUMNS) & set(sheet.names)) > len(CSV_COLUMNS):
        raise LocalError("this is a run's own file, with the transfers that went out: list only the returned ids")
    headings, index = [words_of(name) for name in sheet.names], sheet.columns["payment id"]
    skipped, returns, problems = SkippedRows(sheet), list[Return](), list[str]()
    for line, cells in sheet.rows:
        reference = sheet.texts(cells)["payment id"]
        bare = _BARE_ID.fullmatch("".join(reference.split()))
        found = {bare[1]} if bare else set(_PAYMENT_ID.findall(reference) or _PAYMENT_ID.findall(" ".join(cells)))
        if not found and total_subject(next(filter(str.strip, cells))) is not None:
            skipped.add(AS_TOTAL, line)
            continue
        rest = ["" if bare and place == index else _ID_LABEL.sub("", cell).strip() for place, cell in enumerate(cells)]
        try:
            if len(found) != 1:
                raise LocalError("expected one payment id")
            returns.append(_read_row(found.pop(), zip_longest(headings, rest, fillvalue="")))
        except LocalError as error:
            problems.append(f"{sheet.place(line)}: {error}")
    skipped.report(note)
    if problems or not returns:
        cause = format_problems(problems) or "the list has no payment ids"
        raise LocalError(f"{cause}. List only the ids of the transfers that came back, or {DOWNLOAD_CAMT}")
    return returns


def _with_heading(data: bytes) -> bytes | Grid:
    lines = [] if is_workbook(data) else decode_list(data, ignore_note).splitlines()
    if not _BARE_ID.fullmatch(next(filter(str.strip, lines), "")):
        return data
    return Grid([(0, list(_COLUMNS)), *filled_rows((number, [line]) for number, line in enumerate(lines, 1))])


def _read_row(payment: str, cells: Iterable[tuple[str, str]]) -> Return:
    """Take each cell with its heading. Raises `LocalError` unless the row counts as a return."""
    amounts, unread, reason, is_credit = list[Decimal](), list[str](), "", False
    for heading, cell in cells:
        words, column = words_of(cell), _AMOUNT_HEADING.fullmatch(heading)
        if column and column["credit"] and not re.search("[1-9]", cell):
            raise LocalError(f"nothing shows that this money came in: there is no amount under {quoted(heading)}")
        if not cell or match_columns([heading], _GUEST_COLUMNS):
            continue
        if neutral := _NEUTRAL_HEADING.fullmatch(heading):
            reason = " ".join(filter(str.isprintable, cell.split())) if neutral["reason"] else reason
        elif column:
            amount, is_signed = _read_amount(cell)
            amounts += [amount]
            is_credit |= is_signed or bool(column["credit"])
        elif _DIRECTION_HEADING.fullmatch(heading):
            if not (_SIGN.fullmatch(cell) or _CREDIT_MARK.fullmatch(words)):
                raise LocalError(f"{quoted(cell)} does not mark a credit")
            is_credit = True
        elif code := next((word for word in words.upper().split() if word in RETURN_REASONS), None):
            is_credit, reason = True, reason or f"{code} {RETURN_REASONS[code]}"
        elif _CREDIT_MARK.fullmatch(words) or (_RETURN.match(words) and match_columns([heading], _COLUMNS)):
            is_credit = True
        elif not _NEUTRAL_CELL.fullmatch(cell):
            unread.append(cell)
    # Without an amount that came in, any other number may be one that went out.
    if doubts := [cell for cell in unread if not is_credit or (not amounts and _AMOUNT.fullmatch(cell))]:
        raise LocalError(f"nothing shows that this money came in, and {quoted(doubts[0])} may mean that it did not")
    return Return(payment, sorted(amounts, reverse=True), reason=reason)


def _read_amount(cell: str) -> tuple[Decimal, bool]:
    """Also return whether the amount has the sign of a credit."""
    match = _AMOUNT.fullmatch(cell)
    sign = match and _SIGN.fullmatch(re.sub(rf"(?i)\s|{_CURRENCY}", "", match[1] + match[3]))
    if not (match and sign) or (amount := parse_number(" ".join(match[2].split()))) is None:
        raise LocalError(f"{quoted(cell)} is not an amount that came in")
    return amount, bool(sign[1])
