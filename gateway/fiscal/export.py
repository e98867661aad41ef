"""Everything for the tax office in one ZIP file, and the check of such a file by the venue's certificate alone.

==================  ====================================================================================
entries.jsonl       every signed entry of the registers and of who publishes prices: all else follows
sales.csv           each line that was sold
closings.csv        each register's days, months and years, with perpetual totals
records.jsonl       what the fiscal API was sent, and its answers
left.csv            sales that the API never had: for the accountant
about.json          time zone, and when this was written
==================  ====================================================================================
"""

from __future__ import annotations

import csv
import json
import zipfile
from base64 import b64decode, b64encode
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from io import BytesIO, StringIO
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

from gateway.fiscal.closings import CLOSING_COLUMNS, SALE_COLUMNS, Signed, closing_rows, sale_rows
from gateway.fiscal.formats import format_timestamp
from gateway.fiscal.outbox import FiscalOutbox
from gateway.settlement.database import DATABASE_FILE, open_read_only, select
from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import Entry, decode_entry, verify_signature
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.entries.catalogue import decode_catalogue
from mesh.entries.sale import decode_sale
from mesh.errors import PeerError

_UNSENT_COLUMNS: Final = ("certificate", "receipt", "log", "seq", "given up at")
_UNPACKED_BYTES_MAX: Final = 4 * 1024**3


class BadExport(PeerError):
    """The file does not say what its own signed entries say."""


@dataclass(frozen=True, slots=True)
class ExportSummary:
    """What a good export holds."""

    entries: int
    sales: int
    declared: int
    """Sales of which the API's answer is there."""


def build_export(directory: Path, root: VenueRoot, outbox: FiscalOutbox, zone: str, now_ms: int) -> bytes:
    """The ZIP file. Reads the ledger, also while the service runs."""
    with closing(open_read_only(directory / DATABASE_FILE, root.venue_id)) as db:
        logs = [
            (number, parse_genesis(genesis, root)) for number, genesis in select(db, "SELECT number, genesis FROM log")
        ]
        query = "SELECT data FROM entry WHERE log = ? ORDER BY seq, id"
        entries = [
            data for number, genesis in logs if _is_exported(genesis) for (data,) in select(db, query, (number,))
        ]
    left = [
        (f"{one.serial:x}", one.receipt, one.log_id.hex(), one.seq, format_timestamp(one.at_ms, ZoneInfo(zone)))
        for one in outbox.sales()
        if not one.record
    ]
    columns = ("key", "system", "sent_ms", "tries", "headers", "body", "status", "answer", "trace", "answered_ms")
    requests = [dict(zip(columns, (*row[:5], row[5].decode(), *row[6:]), strict=True)) for row in outbox.requests()]
    written = BytesIO()
    with zipfile.ZipFile(written, "w", zipfile.ZIP_DEFLATED) as file:
        file.writestr("about.json", json.dumps({"time_zone": zone, "written_ms": now_ms}))
        file.writestr("entries.jsonl", _json_lines({"entry": b64encode(data).decode()} for data in entries))
        for name, table in _build_tables(_verify_entries(entries, root), zone).items():
            file.writestr(name, table)
        file.writestr("records.jsonl", _json_lines(requests))
        file.writestr("left.csv", _csv(_UNSENT_COLUMNS, left))
    return written.getvalue()


def check_export(data: bytes, root: VenueRoot) -> ExportSummary:
    """Verify every signature, make the tables again, and compare; or :class:`BadExport` or another `PeerError`."""
    try:
        with zipfile.ZipFile(BytesIO(data)) as file:
            if sum(one.file_size for one in file.infolist()) > _UNPACKED_BYTES_MAX:
                raise BadExport("this file would unpack to more than any export")
            zone = json.loads(file.read("about.json"))["time_zone"]
            entries = [b64decode(json.loads(line)["entry"]) for line in file.read("entries.jsonl").splitlines()]
            signed = _verify_entries(entries, root)
            for name, table in _build_tables(signed, zone).items():
                if file.read(name) != table:
                    raise BadExport(f"{name} does not say what the signed entries say: somebody changed it")
            records = [json.loads(line) for line in file.read("records.jsonl").splitlines()]
    except (zipfile.BadZipFile, KeyError, TypeError, ValueError, EOFError) as error:
        raise BadExport(f"this is no whole export of 'tapmesh fiscal export': {error}") from error
    names = {json.loads(one["body"])["metadata"]["entry"] for one in records if one["status"] == 200}
    declared = sum(f"{one.entry.log_id.hex()}/{one.entry.seq}/1" in names for one in signed.sales)
    return ExportSummary(len(entries), len(signed.sales), declared)


@dataclass(frozen=True, slots=True)
class _VerifiedSales:
    sales: list[Signed]
    names: dict[tuple[bytes, int], str]


def _is_exported(genesis: Genesis) -> bool:
    roles = genesis.certificate.roles
    return (
        bool(roles & SELLING) if genesis.lane is Lane.MONEY else genesis.lane is Lane.CONTROL and Role.MANAGER in roles
    )


def _verify_entries(entries: Iterable[bytes], root: VenueRoot) -> _VerifiedSales:
    """Sales and products, once every entry is signed by a device of this venue and follows the one before it."""
    found = _VerifiedSales([], {})
    genesis: Genesis | None = None
    ids = set[bytes]()
    seen = set[tuple[int, bytes]]()
    for data in entries:
        entry = decode_entry(data)
        if entry.kind == Kind.GENESIS:
            genesis, ids = parse_genesis(data, root), set()
        elif entry.prev not in ids:
            raise BadExport(f"entry {entry.seq} of log {entry.log_id.hex()[:8]} does not follow the one before it")
        assert genesis is not None, "an entry without a genesis follows nothing"
        verify_signature(data, genesis.certificate.log_key)
        ids.add(entry.id)
        with suppress(PeerError):
            _collect_entry(found, genesis, entry, seen)
    found.sales.sort(key=lambda one: (one.author.serial, one.sale.number, one.entry.id))
    return found


def _collect_entry(found: _VerifiedSales, genesis: Genesis, entry: Entry, seen: set[tuple[int, bytes]]) -> None:
    if entry.kind == Kind.SALE:
        sale = decode_sale(entry.body)
        if (key := (genesis.certificate.serial, sale.nonce)) not in seen:
            seen.add(key)
            found.sales.append(Signed(genesis.certificate, entry, sale))
    elif entry.kind == Kind.CATALOGUE:
        prices = decode_catalogue(entry.body)
        found.names.update({(prices.digest, one.number): one.name for one in prices.products})


def _build_tables(signed: _VerifiedSales, zone: str) -> dict[str, bytes]:
    where = ZoneInfo(zone)
    return {
        "sales.csv": _csv(SALE_COLUMNS, sale_rows(signed.sales, signed.names, where)),
        "closings.csv": _csv(CLOSING_COLUMNS, closing_rows(signed.sales, where)),
    }


def _csv(columns: Sequence[str], rows: Iterable[Sequence[object]]) -> bytes:
    written = StringIO(newline="")
    csv.writer(written).writerows([columns, *rows])
    return written.getvalue().encode("utf-8-sig")


def _json_lines(found: Iterable[object]) -> bytes:
    return b"".join(_line(one) for one in found)


def _line(one: object) -> bytes:
    return json.dumps(one, ensure_ascii=False).encode() + b"\n"
