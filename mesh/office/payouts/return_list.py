"""A file with returned transfers: a bank statement, or a list (docs/spec/payout-runs.md). No I/O.

A bank also lists the outgoing transfer under its id, and recording that would pay the guest twice. So a list's row
counts only if it shows a credit or has no amount, and if nothing else in it could be a direction or a status.
"""

import re
from collections.abc import Callable, Collection, Sequence
from decimal import Decimal
from typing import Final

from mesh.errors import LocalError
from mesh.limits import CLAIM_LIST_BYTES_MAX
from mesh.office.payouts.bank_files import CSV_COLUMNS
from mesh.office.payouts.camt import DOWNLOAD_CAMT, PAYMENT_ID, RETURN_REASONS, find_documents, read_statements
from mesh.office.payouts.debits import Debit
from mesh.office.payouts.returns import Return
from mesh.office.spreadsheets.columns import match_columns, words_of
from mesh.office.spreadsheets.encoding import recode_list
from mesh.office.spreadsheets.grid import Grid, Note, cell_at, filled_rows, ignore_note, quoted
from mesh.office.spreadsheets.sections import AS_TOTAL, SkippedRows, total_subject
from mesh.office.spreadsheets.sheet import find_table, format_problems
from mesh.office.spreadsheets.values import parse_flag
from mesh.office.spreadsheets.workbook import is_workbook
from mesh.payments.formats.numbers import parse_number
from mesh.payments.remedies import Refusal, option

_COLUMNS: Final = ("payment id",)
_GUEST_COLUMNS: Final = ("wristband", "account holder", "iban", "bic", "email", "row number")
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
_NEUTRAL_HEADING: Final = re.compile(r".*(?:balance|saldo|solde|kontostand|counterparty|begue?nstigter|swift).*")
_RETURN_HEADING: Final = re.compile(rf"{_RETURN.pattern}(?: on| am| date)?")
_STATUS_HEADING: Final = re.compile(
    rf"(\w+ )?(?:status|state|statut|etat|type?|direction|info)|{_RETURN_HEADING.pattern}"
)
_POSSIBLE_STATUS_HEADING: Final = re.compile(rf"{_STATUS_HEADING.pattern}|.*(?:status|statut|situation).*")
"""Such a column can raise a doubt, even if its words do not count as evidence."""
_NOTE_HEADING: Final = re.compile(
    r"(?P<reason>(?:return )?(?:reason|code)|(?:rue?ckgabe)?grund)|text|notes?|comments?|notiz|bemerkung|kommentar"
)
_DATE: Final = re.compile(
    r"(?!00|.*(?:000[01]|1899|19[07]0))[0-9]{1,4}(?:([-./])[0-9]{1,2}\1|\.? \w+\.? )[0-9]{1,4}[ T0-9:]*"
)
"""Not the dates that databases and spreadsheets show for an empty cell, such as 00.01.1900."""
_NEUTRAL_CELL: Final = re.compile(rf"[0.,]+|{_DATE.pattern}|[A-Z]{{2}}[0-9]{{2}}[A-Z0-9 ]{{11,38}}")
"""Zero, a date or an IBAN."""
_BOOKING_HEADING: Final = re.compile(r"buchungs(?:tag|datum)|booking date|date de comptabilisation|boekdatum")
"""Only an account's statement has these. It marks its debits, so an unmarked amount is a credit."""
_BOOKED: Final = ("booked", "gebucht", "umsatz gebucht")
_ALL_RETURNED: Final = option("add --all-returned", "tick 'Every row in the list came back'")
_ID_LABEL: Final = re.compile(rf"(?:\be?ref\W*)?{PAYMENT_ID.pattern}", re.IGNORECASE)
_MT940: Final = re.compile(rb"[\r\n@]:25:.{1,40}[\r\n@]+:28C?:")


def read_returns(data: bytes, note: Note, confirm: Callable[[str], bool] = lambda _: False) -> Sequence[Return | Debit]:
    """Read camt statements, a table, or a plain list of ids, which needs no heading. Raises `LocalError`.

    `confirm` gets the doubts about a list, and returns whether the organiser states that every row came back.
    """
    try:
        if (documents := find_documents(data, note)) is not None:
            return read_statements(documents, note)
        if _MT940.search(data):
            raise LocalError(f"this is an MT940 statement, which splits the payment ids: {DOWNLOAD_CAMT}")
        if len(data) > CLAIM_LIST_BYTES_MAX and not is_workbook(data):
            raise LocalError(f"the list is larger than {CLAIM_LIST_BYTES_MAX // 2**20} MiB")
        returns, doubts = _read_list(data, note)
    except LocalError as error:
        raise LocalError(f"{error}. Nothing was changed") from error
    if doubts and not confirm(doubts):
        advice = ". Delete the rows that did not come back. If your statement shows the money of all others, "
        raise Refusal(doubts, advice, _ALL_RETURNED, ". Nothing was changed")
    return returns


def _read_list(data: bytes, note: Note) -> tuple[list[Return], str]:
    sheet = find_table(_with_heading(data), _COLUMNS, _COLUMNS, note)
    if CSV_COLUMNS[0] in sheet.names and 2 * len(set(CSV_COLUMNS) & set(sheet.names)) > len(CSV_COLUMNS):
        raise LocalError("this is a run's own file, with the transfers that went out: list only the returned ids")
    skipped, rows, problems = SkippedRows(sheet), list[tuple[int, set[str], list[str]]](), list[str]()
    for line, cells in sheet.rows:
        reference = sheet.texts(cells)["payment id"]
        bare = _BARE_ID.fullmatch("".join(reference.split()))
        found = {bare[1]} if bare else set(PAYMENT_ID.findall(reference) or PAYMENT_ID.findall(" ".join(cells)))
        if not found and total_subject(next(filter(str.strip, cells))) is not None:
            skipped.add(AS_TOTAL, line)
        else:
            padded = [bare[1].zfill(32) if bare and cell == reference else cell for cell in map(str.strip, cells)]
            rows.append((line, found, padded))
    skipped.report(note)
    headings = [*map(words_of, sheet.names), *[""] * max((len(row[2]) - len(sheet.names) for row in rows), default=0)]
    columns = [(heading, {cell_at(row[2], index) for row in rows}) for index, heading in enumerate(headings)]
    returns, doubts = list[Return](), list[str]()
    for line, found, cells in rows:
        try:
            if len(found) != 1:
                raise LocalError("expected one payment id")
            report, doubt = _read_row(found.pop(), cells, columns)
            returns.append(report)
            doubts += [f"{sheet.place(line)}: {doubt}"] if doubt else []
        except LocalError as error:
            problems.append(f"{sheet.place(line)}: {error}")
    if problems or not returns:
        cause = format_problems(problems) or "the list has no payment ids"
        raise LocalError(f"{cause}. List only the ids of the transfers that came back, or {DOWNLOAD_CAMT}")
    return returns, format_problems(doubts)


def _with_heading(data: bytes) -> bytes | Grid:
    lines = [] if is_workbook(data) else recode_list(data, ignore_note).decode("utf-8-sig").splitlines()
    if not _BARE_ID.fullmatch(next(filter(str.strip, lines), "")):
        return data
    return Grid([(0, list(_COLUMNS)), *filled_rows((number, [line]) for number, line in enumerate(lines, 1))])


def _read_row(payment: str, cells: list[str], columns: Sequence[tuple[str, Collection[str]]]) -> tuple[Return, str]:
    """Return a row and any doubt about it, or raise `LocalError` for a debit. A column is a heading and its values."""
    amounts, currencies, reason = list[Decimal](), set[str](), ""
    is_credit = is_named = False
    unread = list[tuple[str, str, bool]]()
    for index, (heading, values) in enumerate(columns):
        cell = _ID_LABEL.sub("", whole := cell_at(cells, index)).strip()
        words, column = words_of(cell), _AMOUNT_HEADING.fullmatch(heading)
        if column and column["credit"] and not re.search("[1-9]", cell):
            raise LocalError(f"nothing shows that this money came in: there is no amount under {quoted(heading)}")
        if (note := _NOTE_HEADING.fullmatch(heading)) and note["reason"]:
            reason = " ".join(filter(str.isprintable, cell.split()))
        if column and cell:
            amount, is_signed = _read_amount(cell)
            amounts += [amount]
            currencies.update(re.findall(_CURRENCY, f"{heading} {cell}".upper()))
            is_credit |= is_signed or bool(column["credit"])
        elif cell and (re.fullmatch(_CURRENCY, cell) or match_columns([heading], ["currency"])):
            currencies.add(cell.upper())
        elif _DIRECTION_HEADING.fullmatch(heading) and not match_columns([heading], _GUEST_COLUMNS):
            if not (cell and (_SIGN.fullmatch(cell) or _CREDIT_MARK.fullmatch(words))):
                raise LocalError(f"{quoted(cell)} does not mark a credit")
            is_credit = True
        elif _names_return(heading, cell, has_id=cell != whole):
            is_named = True
            codes = (f"{code} {RETURN_REASONS[code]}" for code in words.upper().split() if code in RETURN_REASONS)
            reason = next(codes, reason)
        elif not (_is_neutral(heading, cell, values) or (whole and not cell)):
            unread.append((heading, cell, len(values) == 1))
    report = Return(payment, sorted(amounts, reverse=True), " ".join(sorted(currencies)), reason)
    for heading, cell, is_uniform in unread:
        note = _NOTE_HEADING.fullmatch(heading)
        if _POSSIBLE_STATUS_HEADING.fullmatch(heading):
            is_harmless = (is_credit or is_named) and words_of(cell) in _BOOKED
        elif is_credit or (is_named and cell and ((note and note["reason"]) or match_columns([heading], _COLUMNS))):
            is_harmless = bool(amounts) or not _AMOUNT.fullmatch(cell)  # Another number may be what went out.
        else:
            is_harmless = bool(note) and is_uniform and not amounts
        if not is_harmless:
            value = quoted(cell) if cell else "the empty cell"
            return report, f"{value} under {quoted(heading)} may mean that this money did not come in"
    return report, "nothing shows that this money came in" if amounts and not (is_credit or is_named) else ""


def _names_return(heading: str, cell: str, *, has_id: bool) -> bool:
    """Words count only under a known heading: "rejected" under "recall status" means the opposite."""
    words = words_of(cell)
    if _BOOKING_HEADING.fullmatch(heading):
        return bool(_DATE.fullmatch(cell))
    if _RETURN_HEADING.fullmatch(heading) and (_DATE.fullmatch(cell) or parse_flag(cell)):
        return True
    is_known = (status := _STATUS_HEADING.fullmatch(heading)) and status[1] in {None, "payment ", "transaction "}
    if not (has_id or is_known or _NOTE_HEADING.fullmatch(heading) or match_columns([heading], _COLUMNS)):
        return False
    rest = _RETURN.sub("", words, 1).strip()
    is_reason = rest[:4].upper() in RETURN_REASONS or rest in RETURN_REASONS.values()
    return bool(is_reason or _CREDIT_MARK.fullmatch(words) or (has_id and _RETURN.match(words)))


def _is_neutral(heading: str, cell: str, values: Collection[str]) -> bool:
    """A gap in a column is not neutral: an organiser may have filled in only the rows that came back."""
    is_status = _POSSIBLE_STATUS_HEADING.fullmatch(heading)
    if not is_status and (_NEUTRAL_HEADING.fullmatch(heading) or match_columns([heading], _GUEST_COLUMNS)):
        return True
    is_blank = not any(values) and not _RETURN_HEADING.fullmatch(heading)
    return is_blank or bool(_NEUTRAL_CELL.fullmatch(cell) and not is_status)


def _read_amount(cell: str) -> tuple[Decimal, bool]:
    """Also return whether the amount has the sign of a credit."""
    match = _AMOUNT.fullmatch(cell)
    sign = match and _SIGN.fullmatch(re.sub(rf"(?i)\s|{_CURRENCY}", "", match[1] + match[3]))
    if not (match and sign) or (amount := parse_number(match[2])) is None:
        raise LocalError(f"{quoted(cell)} is not an amount that came in")
    return amount, bool(sign[1])
