"""The ZIP archive for the tax office, and its verification against the venue's root certificate.

==================  ====================================================================================
entries.jsonl       signed log entries of the registers, and of the managers that publish price lists
sales.csv           sale lines, derived from the entries
closings.csv        daily, monthly and yearly totals per register, derived from the entries
records.jsonl       fiscal API requests and responses
declared.csv        sales that the API accepted, according to the agent
left.csv            sales that were rejected or never submitted, for the accountant to declare
about.json          format, decimal separator, time zone and creation time
==================  ====================================================================================
"""

import csv
import json
import zipfile
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from io import BytesIO
from pathlib import Path
from typing import Any, Final
from zoneinfo import ZoneInfo

from gateway.fiscal.closings import CLOSING_COLUMNS, SALE_COLUMNS, Signed, closing_rows, sale_rows
from gateway.fiscal.formats import format_timestamp
from gateway.fiscal.outbox import FiscalOutbox, ProcessedSale
from gateway.fiscal.phases import RecordAccepted
from gateway.fiscal.protocol import classify_response
from gateway.settlement.accounting.logs import concerns_sales
from gateway.settlement.accounting.rows import LogRow
from gateway.settlement.opening import locate_ledger
from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import Entry, decode_entry, verify_signature
from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.payments.entries.catalogue import decode_catalogue
from mesh.payments.entries.sale import decode_sale
from mesh.payments.formats.csv_export import NameCell, csv_delimiter, encode_csv, escape_formula
from mesh.progress import show_step

_NAME_ESCAPES: Final[Mapping[int, Callable[[str], str]]] = {1: str, 2: escape_formula, 3: NameCell}
"""The way each format of the archive writes names.

Format 1 had no declared.csv, and restarted the perpetual totals with each certificate. Format 3 also escapes names that
look like numbers or dates, and may have decimal commas. Format 2 is still written where it gives the same tables, so
that released versions can check the archive.
"""
_POSITION_COLUMNS: Final = ("certificate", "receipt", "log", "seq")
_UNPACKED_BYTES_MAX: Final = 4 * 1024**3


class BadExport(PeerError):
    """The archive is malformed or contradicts its signed entries."""


@dataclass(frozen=True, slots=True)
class ExportSummary:
    """Counts from a verified archive."""

    entries: int
    sales: int
    declared: int
    """Sales for which the archive has a response that accepts the transaction."""
    recovered: int
    """Other sales that the agent lists as accepted, for example because a takeover found them at the API."""


@show_step("Preparing the export")
def build_export(
    directory: Path, root: VenueRoot, outbox: FiscalOutbox, zone: str, now_ms: int, *, decimal_comma: bool = False
) -> bytes:
    """Return the ZIP archive. Safe to call while the settlement service runs."""
    with locate_ledger(directory, root).read_rows() as rows:
        logs = [log for log in rows.held(LogRow) if concerns_sales(parse_genesis(log.genesis, root))]
        entries = [data for log in logs for _, data in rows.entries(log.number)]
    columns = ("key", "system", "sent_ms", "tries", "headers", "body", "status", "answer", "trace", "answered_ms")
    requests = [dict(zip(columns, (*row[:5], row[5].decode(), *row[6:]), strict=True)) for row in outbox.requests()]
    verified = _verify_entries(entries, root)
    about: dict[str, Any] = {"format": 2, "time_zone": zone, "written_ms": now_ms}
    names = {*verified.names.values(), *(signed.author.name for signed in verified.sales)}
    if decimal_comma or any(NameCell(name) != escape_formula(name) for name in names):
        about |= {"format": 3, "decimal_comma": decimal_comma}
    buffer = BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED) as file:
        file.writestr("about.json", json.dumps(about))
        file.writestr("entries.jsonl", _json_lines({"entry": b64encode(data).decode()} for data in entries))
        for name, table in _build_tables(verified, about).items():
            file.writestr(name, table)
        file.writestr("records.jsonl", _json_lines(requests))
        for name, outcomes in _outcome_tables(outbox.sales(), ZoneInfo(zone)).items():
            file.writestr(name, encode_csv(outcomes, decimal_comma=decimal_comma))
    return buffer.getvalue()


def _outcome_tables(processed: Iterable[ProcessedSale], zone: ZoneInfo) -> dict[str, list[Sequence[object]]]:
    declared, left = [], []
    for sale in (sale for sale in processed if not sale.copy):
        position = (f"{sale.serial:x}", sale.receipt, sale.log_id.hex(), sale.seq)
        if sale.record:
            declared.append((*position, escape_formula(sale.record)))
        else:
            left.append((*position, format_timestamp(sale.at_ms, zone), escape_formula(sale.rejection)))
    return {
        "declared.csv": [(*_POSITION_COLUMNS, "record"), *declared],
        "left.csv": [(*_POSITION_COLUMNS, "given up at", "rejection"), *left],
    }


@show_step("Checking the export")
def check_export(data: bytes, root: VenueRoot) -> ExportSummary:
    """Verify all signatures and recompute the tables. Raise :class:`BadExport` or another `PeerError` on failure."""
    try:
        with zipfile.ZipFile(BytesIO(data)) as file:
            if sum(member.file_size for member in file.infolist()) > _UNPACKED_BYTES_MAX:
                raise BadExport("the unpacked archive would be too large for an export")
            about = {"format": 1} | json.loads(file.read("about.json"))
            if about["format"] not in _NAME_ESCAPES:
                raise BadExport("the archive has an unknown format: check it with a newer version of tapmesh")
            entries = [b64decode(json.loads(line)["entry"]) for line in file.read("entries.jsonl").splitlines()]
            verified = _verify_entries(entries, root)
            for name, table in _build_tables(verified, about).items():
                if file.read(name) != table:
                    raise BadExport(f"{name} does not match the signed entries: it has been modified")
            accepted = _accepted_sources(map(json.loads, file.read("records.jsonl").splitlines()))
            listed = "" if about["format"] == 1 else file.read("declared.csv").decode("utf-8-sig")
            rows = csv.DictReader(listed.splitlines(), delimiter=csv_delimiter(decimal_comma=_has_decimal_comma(about)))
            known = {f"{row['log']}/{row['seq']}/1" for row in rows}
    except (zipfile.BadZipFile, csv.Error, KeyError, TypeError, ValueError, EOFError) as error:
        raise BadExport(f"this is not a complete archive from 'tapmesh fiscal export': {error}") from error
    sources = {f"{signed.entry.log_id.hex()}/{signed.entry.seq}/1" for signed in verified.sales}
    return ExportSummary(len(entries), len(sources), len(sources & accepted), len((sources & known) - accepted))


def _accepted_sources(records: Iterable[Mapping[str, Any]]) -> set[str]:
    """Return the `metadata.entry` of each request that the API accepted, and did not reject afterwards."""
    accepted = set[str]()
    for record in records:
        metadata = json.loads(record["body"])["metadata"]
        outcome = record["status"] and classify_response(record["status"], json.loads(record["answer"]))
        if "rejected" in metadata:  # The event that replaces a rejected record.
            accepted.discard(metadata["entry"])
        elif isinstance(outcome, RecordAccepted):
            accepted.add(metadata["entry"])
    return accepted


@dataclass(frozen=True, slots=True)
class _VerifiedSales:
    sales: list[Signed]
    names: dict[tuple[bytes, int], str]


def _verify_entries(entries: Iterable[bytes], root: VenueRoot) -> _VerifiedSales:
    """Verify certificates, signatures and hash links, and collect the sales and product names."""
    verified = _VerifiedSales([], {})
    genesis: Genesis | None = None
    ids = set[bytes]()
    seen = set[tuple[int, bytes]]()
    for data in entries:
        entry = decode_entry(data)
        if entry.kind == Kind.GENESIS:
            genesis, ids = parse_genesis(data, root), set()
        elif entry.prev not in ids:
            raise BadExport(f"entry {entry.seq} of log {entry.log_id.hex()[:8]} does not follow the one before it")
        assert genesis is not None, "the link check rejects entries that precede a genesis"
        verify_signature(data, genesis.certificate.log_key)
        ids.add(entry.id)
        with suppress(PeerError):
            _collect_entry(verified, genesis, entry, seen)
    verified.sales.sort(key=lambda signed: (signed.author.serial, signed.sale.number, signed.entry.id))
    return verified


def _collect_entry(verified: _VerifiedSales, genesis: Genesis, entry: Entry, seen: set[tuple[int, bytes]]) -> None:
    if entry.kind == Kind.SALE:
        sale = decode_sale(entry.body)
        if (key := (genesis.certificate.serial, sale.nonce)) not in seen:
            seen.add(key)
            verified.sales.append(Signed(genesis.certificate, entry, sale))
    elif entry.kind == Kind.CATALOGUE:
        prices = decode_catalogue(entry.body)
        verified.names.update({(prices.digest, product.number): product.name for product in prices.products})


def _build_tables(verified: _VerifiedSales, about: Mapping[str, Any]) -> dict[str, bytes]:
    """Derive the tables from the entries, in the format that about.json states."""
    escape, zone = cache(_NAME_ESCAPES[about["format"]]), ZoneInfo(about["time_zone"])
    encode = partial(encode_csv, decimal_comma=_has_decimal_comma(about))
    names = {key: escape(name) for key, name in verified.names.items()}
    sales = sale_rows(verified.sales, names, zone)
    closings = closing_rows(verified.sales, zone, per_certificate=about["format"] == 1)
    return {
        name: encode([columns, *((escape(str(register)), *cells) for register, *cells in rows)])
        for name, columns, rows in (("sales.csv", SALE_COLUMNS, sales), ("closings.csv", CLOSING_COLUMNS, closings))
    }


def _has_decimal_comma(about: Mapping[str, Any]) -> bool:
    return about.get("decimal_comma") is True


def _json_lines(values: Iterable[object]) -> bytes:
    return b"".join(json.dumps(value, ensure_ascii=False).encode() + b"\n" for value in values)
