"""Claims from a spreadsheet, for guests who write to the organiser.

An imported claim's id is a keyed hash of its contents. Importing a row again therefore gives the same claim, even in a
restored office, and a claim whose transfer was returned stays returned. The column `attempt` makes a new claim with the
same bank details.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from mesh.errors import LocalError
from mesh.limits import LONG_LIST_ROWS_MAX
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.commitments import Commitments
from mesh.office.payouts.holder_columns import HOLDER, find_holder_columns
from mesh.office.payouts.payee import BadPayee, Payee, find_fault, parse_email, parse_payee
from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.grid import BadSheet, Note, cell_at, ignore_note, quoted
from mesh.office.spreadsheets.sections import AS_TOTAL, SkippedRows, is_decorated, is_remark, lone_text, total_subject
from mesh.office.spreadsheets.sheet import Sheet, find_table, format_problems
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.payments.views.wristbands.number import DIGITS
from mesh.progress import track
from mesh.values import replace

_COLUMNS: Final = ("wristband", HOLDER, "iban")
_OPTIONAL_COLUMNS: Final = ("account number", "bic", "address", "donation", "attempt", "email")
_YES: Final = frozenset("yes y x true 1 ja j wahr oui vrai si donate donation spende don".split())
_NO: Final = frozenset({"", *"no n false 0 nein falsch non faux nee".split()})
_SEPARATORS: Final = re.compile(r"[-\s'#\u2010-\u2015\u2212]")


class BadClaimList(LocalError):
    """The list is invalid. The message gives each error with its line, and quotes no bank details."""

    causes: Sequence[str] = ()
    """The errors of its rows, without their lines."""


class WristbandIndex:
    """Finds wristbands by number in constant time."""

    def __init__(self, wristbands: Iterable[bytes]) -> None:
        self._by_number = defaultdict[str, list[bytes]](list)
        for wristband in wristbands:
            self._by_number[wristband.hex()[:DIGITS]].append(wristband)

    def find(self, number: str) -> bytes:
        """Return the only wristband whose id starts with `number`, or raise `LocalError`."""
        digits = _SEPARATORS.sub("", number).lower()
        if not re.fullmatch(f"[0-9a-f]{{{DIGITS},{2 * WRISTBAND_ID_BYTES}}}", digits):
            raise LocalError("a wristband number such as 3f9a-77c2 is required (format the column as text)")
        matches = [one for one in self._by_number.get(digits[:DIGITS], ()) if one.hex().startswith(digits)]
        if not matches:
            raise LocalError(f"wristband {quoted(number)} is unknown: check the number, or sync the office")
        if len(matches) > 1:
            ids = " or ".join(sorted(one.hex() for one in matches))
            raise LocalError(f"several wristbands have the number {number}: enter the guest's in full, {ids}")
        return matches[0]


def read_claims(
    data: bytes,
    wristbands: WristbandIndex,
    commitments: Commitments,
    time_ms: int,
    *,
    note: Note = ignore_note,
    was_accepted: Callable[[Claim], bool] = lambda _: False,
) -> list[Claim]:
    """Return the distinct claims in file order, or raise :class:`BadClaimList`.

    A claim that `was_accepted` before need not be payable today: a restored office needs it to export its run again.
    """
    try:
        sheet, holder = _find_list(data, note)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    skipped = SkippedRows(sheet)
    rows = [(line, cells) for line, cells in sheet.rows if not _skip(sheet, line, cells, skipped)]
    skipped.report(note)
    problems, claims = skipped.unusable_cells(), dict[bytes, Claim]()
    bad_emails, bad_bics, causes = list[int](), list[int](), list[str]()
    for line, cells in track(rows, "Checking claims"):
        texts = sheet.texts(cells) | {HOLDER: " ".join(cell_at(cells, index) for index in holder)}
        try:
            if any(map(str.strip, cells[len(sheet.names) :])):
                raise LocalError(f"{sheet.misfit(cells)} (quote cells that contain the separator)")
            claim = _parse_row(texts, wristbands, commitments, time_ms)
            if claim.payee and (fault := find_fault(claim.payee)) and not was_accepted(claim):
                raise fault
        except LocalError as error:
            problems.setdefault(line, f"{sheet.place(line)}: {error}")
            causes.append(str(error))
            continue
        try:
            claim = replace(claim, email=parse_email(texts.get("email", "")))
        except BadPayee:
            bad_emails.append(line)
        if claim.payee and texts.get("bic") and not claim.payee.bic:
            bad_bics.append(line)
        claims.setdefault(claim.id, claim)
    if bad_bics:
        note(f"BICs that are invalid, or of another country than the IBAN, are not stored: {sheet.places(bad_bics)}.")
    if bad_emails:
        note(f"Invalid email addresses are not stored: {sheet.places(bad_emails)}.")
    if problems or not claims:
        listed = format_problems([problems[line] for line in sorted(problems)])
        raise _list_error(listed or "the list has no claims", causes)
    return list(claims.values())


def _find_list(data: bytes, note: Note) -> tuple[Sheet, list[int]]:
    """Return the list, and the columns with the account holder's name."""
    sheet = find_table(data, _COLUMNS, _COLUMNS[:1], note, _OPTIONAL_COLUMNS, rows_max=LONG_LIST_ROWS_MAX)
    holder = find_holder_columns(sheet)
    names = [HOLDER] if len(holder) == 1 else ["first name", "last name"]
    sheet = replace(sheet, columns=sheet.without(HOLDER).columns | dict(zip(names, holder, strict=False)))
    sheet.note_columns(note)
    if sheet.columns.keys().isdisjoint(("iban", "account number", "donation")):
        raise BadSheet(f"{sheet.place(sheet.header)}: missing column 'iban'")
    return sheet, holder


def _skip(sheet: Sheet, line: int, cells: list[str], skipped: SkippedRows) -> bool:
    """Record a row that is not a claim, and return True for it."""
    text = lone_text(cells)
    if text is not None and (is_decorated(text) or is_remark(text)):
        skipped.add("as a heading or comment", line)
    elif not sheet.texts(cells).get("iban") and total_subject(next(filter(str.strip, cells), "")) is not None:
        skipped.add(AS_TOTAL, line)
    else:
        return False
    return True


def _parse_row(texts: Mapping[str, str], wristbands: WristbandIndex, commitments: Commitments, time_ms: int) -> Claim:
    wristband, payee = wristbands.find(texts["wristband"]), _parse_payee(texts)
    attempt = re.fullmatch(r"([1-9][0-9]?)(?:[.,]0+)?", texts.get("attempt") or "1")
    if attempt is None:
        raise LocalError("'attempt' must be empty or a number from 1 to 99")
    return Claim(commitments.imported_claim_id(wristband, payee, int(attempt[1])), wristband, time_ms, payee)


def _parse_payee(texts: Mapping[str, str]) -> Payee | None:
    account, donation = texts.get("iban") or texts.get("account number", ""), words_of(texts.get("donation", ""))
    if donation not in _YES | _NO:
        raise LocalError("'donation' must be yes, no or empty")
    if donation in _YES:
        if account:
            raise LocalError("the row has both a donation and an account: remove one")
        return None
    if not account:
        raise LocalError("the IBAN is missing")
    return parse_payee(texts[HOLDER], account, texts.get("bic", ""), texts.get("address", ""))


def _list_error(problems: str, causes: Sequence[str] = ()) -> BadClaimList:
    error = BadClaimList(f"{problems}. Nothing was imported: correct the list and try again")
    error.causes = causes
    return error
