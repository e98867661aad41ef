"""The credits in a bank's ISO 20022 statements: camt.052, camt.053 and camt.054 (docs/spec/payout-runs.md). No I/O.

All three share one entry structure. Namespaces are ignored, because they differ in every version of the schemas.
"""

from __future__ import annotations

import io
import re
import zipfile
import zlib
from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import Final, NoReturn
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers import expat

from mesh.errors import LocalError
from mesh.limits import STATEMENT_BYTES_MAX, STATEMENT_FILES_MAX, STATEMENT_TAGS_MAX
from mesh.office.payouts.returns import Return
from mesh.office.spreadsheets.grid import Note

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
DOWNLOAD_CAMT: Final = "download the statement from your bank as camt.053 (XML)"
_TOO_LARGE: Final = "the statement is too large: download a shorter period, without the day of the transfers"
_XML: Final = re.compile(rb"[\xef\xbb\xbf\xfe\xff\x00\s]{0,64}<")
_AMOUNT: Final = re.compile(r"\+?[0-9]{1,18}(?:\.[0-9]{0,18})?")
_REASON_CHARS_MAX: Final = 105


def find_documents(data: bytes) -> list[bytes] | None:
    """Return the XML documents of a file or zip archive, or None if it is a text file or a workbook."""
    if not data.startswith(b"PK"):
        return [data] if _XML.match(data) else None
    if data.count(b"PK\x01\x02") > STATEMENT_FILES_MAX:
        raise LocalError(f"the archive has more than {STATEMENT_FILES_MAX:,} files: download a shorter period")
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            if {"[content_types].xml", "mimetype"} & {name.lower() for name in archive.namelist()}:
                return None
            members = [one for one in archive.infolist() if re.search(r"(?i)(?:^|/)[^./][^/]*\.xml$", one.filename)]
            if sum(member.file_size for member in members) > STATEMENT_BYTES_MAX:
                raise LocalError(_TOO_LARGE)
            if not members or any(one.compress_type > zipfile.ZIP_DEFLATED for one in members):  # Others are unbounded.
                raise LocalError(f"the archive has no XML files that can be unpacked: unpack it, or {DOWNLOAD_CAMT}")
            return [archive.open(member).read(member.file_size + 1) for member in members]
    except (zipfile.BadZipFile, zlib.error, ArithmeticError, EOFError, RuntimeError, ValueError) as error:
        raise LocalError("the file is damaged, or protected by a password: unpack it, or get it again") from error


def read_statements(documents: Sequence[bytes], note: Note) -> list[Return]:
    """Return the booked credits that have an end-to-end id. Raises `LocalError`."""
    if sum(document.count(b"<") for document in documents) > STATEMENT_TAGS_MAX:
        raise LocalError(_TOO_LARGE)
    credited, reversed_ids, without_id = list[Return](), set[str](), 0
    for entry in (entry for document in documents for entry in _parse(document).iter("Ntry")):
        direction = _text(entry, "CdtDbtInd") if "BOOK" in {_text(entry, "Sts"), _text(entry, "Sts/Cd")} else ""
        if direction == "CRDT":
            credited += (found := list(_transactions(entry, direction)))
            without_id += not found
        elif direction == "DBIT" and _text(entry, "RvslInd") in {"true", "1"}:
            reversed_ids.update(one.payment for one in _transactions(entry, direction))
    if without_id:
        note(f"Credits without a reference are skipped: {without_id:,}. If they are batches, import their camt.054.")
    return [one._replace(is_reversed=one.payment in reversed_ids) for one in credited]


def _transactions(entry: Element, direction: str) -> Iterator[Return]:
    """An entry's own amount is what reached the account, after any fee. A batch has only its details' amounts."""
    details = entry.findall("NtryDtls/TxDtls") or entry.findall("TxDtls")  # The latter is version 1.
    is_batch = len(details) > 1 or _text(entry, "NtryDtls/Btch/NbOfTxs").lstrip("0") not in {"", "1"}
    for detail in details:
        if (payment := _text(detail, "Refs/EndToEndId")) and _text(detail, "CdtDbtInd") in {"", direction}:
            stated = (
                [*detail.findall("Amt"), *detail.findall("AmtDtls/TxAmt/Amt")] if is_batch else entry.findall("Amt")
            )
            currency, amount = (stated[0].get("Ccy", "?"), _text(stated[0], ".")) if stated else ("", "")
            amounts = [Decimal(amount)] if _AMOUNT.fullmatch(amount) else []
            code = _text(detail, "RtrInf/*/Cd") or _text(detail, "RtrInf/*/Prtry")
            reason = f"{code} {RETURN_REASONS.get(code) or _text(detail, 'RtrInf/AddtlInf')}".strip()
            yield Return(payment.lower(), amounts, _printable(currency), _printable(reason), in_statement=True)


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
