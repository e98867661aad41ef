"""The entries in a bank's ISO 20022 statements: camt.052, camt.053 and camt.054 (docs/spec/payout-runs.md). No I/O.

All three share one entry structure. Namespaces are ignored, because they differ in every version of the schemas.
"""

import io
import re
import zipfile
import zlib
from collections import Counter
from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import Final, NoReturn
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers import expat

from mesh.errors import LocalError
from mesh.limits import STATEMENT_BYTES_MAX, STATEMENT_FILES_MAX, STATEMENT_TAGS_MAX
from mesh.office.payouts.debits import Debit
from mesh.office.payouts.returns import Return
from mesh.office.spreadsheets.grid import Note, quoted
from mesh.payments.remedies import Caution

RETURN_REASONS: Final = {
    "AC01": "wrong account number",
    "AC04": "account closed",
    "AC06": "account blocked",
    "AG01": "the account accepts no transfers",
    "AM05": "duplicate",
    "BE04": "address missing",
    "FOCR": "recalled",
    "MD07": "account holder deceased",
    "MS02": "refused by the account holder",
    "MS03": "the bank gave no reason",
    "RC01": "wrong BIC",
    "RR04": "regulatory reason",
}
"""The usual codes of ISO 20022 for a returned credit transfer."""
PAYMENT_ID: Final = re.compile(r"(?<![0-9a-f])[0-9a-f]{32}(?![0-9a-f])", re.IGNORECASE)
DOWNLOAD_CAMT: Final = "download the statement from your bank as camt.053 (XML)"
_TOO_LARGE: Final = "the statement is too large: download a shorter period, without the day of the transfers"
_XML: Final = re.compile(rb"[\xef\xbb\xbf\xfe\xff\x00\s]{0,64}<")
_AMOUNT: Final = re.compile(r"\+?[0-9]{1,18}(?:\.[0-9]{0,18})?")
_FREE_TEXT: Final = ("Ustrd", "AddtlInf", "AddtlTxInf", "AddtlNtryInf")
_REASON_CHARS_MAX: Final = 105
_UNNAMED_SHOWN_MAX: Final = 50


def find_documents(data: bytes, note: Note) -> list[bytes] | None:
    """Return the XML documents of a file or zip archive, or None if it is a text file or a workbook."""
    if not data.startswith(b"PK"):
        return [data] if _XML.match(data) else None
    if data.count(b"PK\x01\x02") > STATEMENT_FILES_MAX:
        raise LocalError(f"the archive has more than {STATEMENT_FILES_MAX:,} files: download a shorter period")
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            if {"[content_types].xml", "mimetype"} & {name.lower() for name in archive.namelist()}:
                return None
            files = [one for one in archive.infolist() if re.search(r"(?:^|/)[^./][^/]*$", one.filename)]
            members = [one for one in files if one.filename.lower().endswith(".xml")]
            if sum(member.file_size for member in members) > STATEMENT_BYTES_MAX:
                raise LocalError(_TOO_LARGE)
            if not members or any(one.compress_type > zipfile.ZIP_DEFLATED for one in members):  # Others are unbounded.
                raise LocalError(f"the archive has no XML files that can be unpacked: unpack it, or {DOWNLOAD_CAMT}")
            for name in (one.filename for one in files if one not in members):
                if not name.lower().endswith(".pdf"):
                    raise LocalError(f"{quoted(name)} may have returns too: unpack the archive, and import each file")
                note(f"{quoted(name)} is not read.")
            return [archive.open(member).read(member.file_size + 1) for member in members]
    except (zipfile.BadZipFile, zlib.error, ArithmeticError, EOFError, RuntimeError, ValueError) as error:
        raise LocalError("the file is damaged, or protected by a password: unpack it, or get it again") from error


def read_statements(documents: Sequence[bytes], note: Note) -> list[Return | Debit]:
    """Return the credits, their reversals and the booked debits that have a reference. Raises `LocalError`."""
    if sum(document.count(b"<") for document in documents) > STATEMENT_TAGS_MAX:
        raise LocalError(_TOO_LARGE)
    reports: list[Return] = []
    debits = Counter[Debit]()
    for document in documents:
        in_document = Counter[Debit]()
        for entry in _parse(document).iter("Ntry"):
            direction = _text(entry, "CdtDbtInd")
            if direction == "CRDT" or _text(entry, "RvslInd") in {"true", "1"}:
                reports += _read_credits(entry, direction)
            elif _is_booked(entry) and entry.find(".//RtrInf") is None:  # Otherwise it is the fee for a return.
                in_document.update(debit for debit in _read_debits(entry) if debit.ids)
        debits |= in_document  # Statements may overlap.
    _note_skipped([report for report in reports if not report.payment], note)
    return [*(report for report in reports if report.payment), *debits.elements()]


def _note_skipped(skipped: Sequence[Return], note: Note) -> None:
    returns = [report for report in skipped if report.is_marked and not report.is_reversal]
    if returns:
        advice = "Ask your bank for their end-to-end references, and record each by that id"
        note(Caution(f"Not recorded, because these returns have no payment id: {len(returns):,}. {advice}."))
    for report in returns[:_UNNAMED_SHOWN_MAX]:
        amount = f"{report.currency} {report.amounts[0]}" if report.amounts else "An unstated amount"
        note(f"{amount}, booked on {report.day or 'an unstated day'}: {report.reason or 'no reason stated'}.")
    if others := len(skipped) - len(returns):
        advice = "If they are batches, import their camt.054. Record a return among them by its payment id"
        note(f"Credits and reversals without a payment id are skipped: {others:,}. {advice}.")


def _read_debits(entry: Element) -> Iterator[Debit]:
    """Yield an entry's transfers if they have ids and add up to it, or else the entry as one batch."""
    parts = [(source, stated) for _, source, stated in _transactions(entry, "DBIT") if _ids(source)]
    if [sum(amount for _, stated in parts for amount in _amounts(stated))] != _amounts(entry.find("Amt")):
        parts = [(entry, stated) for stated in entry.findall("Amt")]
    day = _booking_day(entry)
    for source, stated in parts:
        for amount in _amounts(stated):
            yield Debit(_ids(source), amount, stated.get("Ccy", "?"), day)


def _read_credits(entry: Element, direction: str) -> Iterator[Return]:
    """Yield a report for each payment id that a transaction names, or one without an id."""
    is_booked = _is_booked(entry)
    day = _booking_day(entry)
    for detail, source, stated in _transactions(entry, direction):
        code = _text(detail, "RtrInf/*/Cd") or _text(detail, "RtrInf/*/Prtry")
        reason = f"{code} {RETURN_REASONS.get(code) or _text(detail, 'RtrInf/AddtlInf')}".strip()
        report = Return("", _amounts(stated), _printable(stated.get("Ccy", "?")), _printable(reason), in_statement=True)
        report = report._replace(is_reversal=direction != "CRDT", is_pending=not is_booked)
        ids = set(PAYMENT_ID.findall(_text(detail, "Refs/EndToEndId").lower()))
        text = " ".join(_text(element, ".") for element in source.iter() if element.tag in _FREE_TEXT)
        quoted_ids = set(PAYMENT_ID.findall(text.lower())) - ids
        is_marked = detail.find("RtrInf") is not None and len(ids or quoted_ids) <= 1
        for payment in ids:
            yield report._replace(payment=payment, is_marked=is_marked)
        for payment in sorted(quoted_ids):
            yield report._replace(payment=payment, is_marked=is_marked and not ids, is_quoted=True)
        if not ids and not quoted_ids:
            yield report._replace(is_marked=is_marked, day=day)


def _transactions(entry: Element, direction: str) -> Iterator[tuple[Element, Element, Element]]:
    """Yield each transaction's details, the largest element that describes only this transaction, and its amount."""
    details = entry.findall("NtryDtls/TxDtls") or entry.findall("TxDtls") or [entry]  # The second is version 1.
    is_batch = len(details) > 1 or _text(entry, "NtryDtls/Btch/NbOfTxs").lstrip("0") not in {"", "1"}
    # An entry's own amount is what reached the account. The instructed amounts did so only if no fee is missing.
    paths, instructed = ["Amt", "AmtDtls/TxAmt/Amt"], "AmtDtls/InstdAmt/Amt"
    if [sum(amount for one in details for amount in _amounts(one.find(instructed)))] == _amounts(entry.find("Amt")):
        paths.append(instructed)
    for detail in (one for one in details if _text(one, "CdtDbtInd") in {"", direction}):
        source = detail if is_batch else entry
        yield detail, source, next((amount for path in paths for amount in source.findall(path)), Element("Amt"))


def _ids(element: Element) -> frozenset[str]:
    return frozenset(PAYMENT_ID.findall(" ".join(element.itertext()).lower()))


def _is_booked(entry: Element) -> bool:
    return "BOOK" in {_text(entry, "Sts"), _text(entry, "Sts/Cd")}


def _booking_day(entry: Element) -> str:
    return _printable(_text(entry, "BookgDt/*").partition("T")[0])


def _amounts(element: Element | None) -> list[Decimal]:
    return [Decimal(text)] if element is not None and _AMOUNT.fullmatch(text := _text(element, ".")) else []


def _parse(document: bytes) -> Element:
    builder, parser = TreeBuilder(), expat.ParserCreate()
    parser.StartDoctypeDeclHandler = _refuse_dtd
    parser.StartElementHandler = lambda tag, attributes: builder.start(tag.rpartition(":")[2], attributes)
    parser.EndElementHandler, parser.CharacterDataHandler, parser.buffer_text = builder.end, builder.data, True
    try:
        parser.Parse(document.lstrip(), True)
    except (expat.ExpatError, LookupError, ValueError) as error:
        raise LocalError(f"the XML is damaged or incomplete ({error}): download it again") from error
    root = builder.close()
    if not any(element.tag.startswith("BkToCstmr") for element in root.iter()):
        raise LocalError(f"the XML is not camt.052, camt.053 or camt.054: {DOWNLOAD_CAMT}")
    return root


def _refuse_dtd(*_: object) -> NoReturn:
    raise LocalError(f"the XML has a document type definition (DTD), which no statement has: {DOWNLOAD_CAMT}")


def _text(element: Element, path: str) -> str:
    return element.findtext(path, "").strip()


def _printable(text: str) -> str:
    return "".join(char if char.isprintable() else " " for char in text[:_REASON_CHARS_MAX])
