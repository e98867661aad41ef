"""Listing of the fiscal API's collections, and of the records that agents have sent to a system."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from gateway.fiscal.client import Answer, FiscalClient, RequestFailure
from gateway.fiscal.protocol import REJECTED_STATES
from gateway.fiscal.records import RecordSource, RecordStep

PAGE_SIZE: Final = 100
PAGES_MAX: Final = 20_000
"""Two million records: far more than one register sells in a year."""
_RETRIES_MAX: Final = 7
_ENTRY: Final = re.compile(r"((?:[0-9a-f]{2})+)/([0-9]{1,19})/([0-3])")


@dataclass(frozen=True, slots=True)
class RemoteRecord:
    """An accepted record. The fields from `source` on come from the request's metadata."""

    system: str
    record_id: str
    signature: str
    number: str
    """The document number of a transaction that is listed without metadata."""
    source: RecordSource | None
    nonce: bytes
    position: int
    """Position in the chain, from 1. It is 0 in records of earlier releases, which also lack `nonce` and `hash`."""
    at_ms: int
    hash: str
    remaining: str
    """The value of `X-Replay-Remaining`, or empty for an online record."""
    rejection: str
    """The reason, if this is an event in the place of a rejected record."""

    @property
    def key(self) -> str:
        """Identifies the sale or copy as exactly as the record allows. Empty for other events."""
        if self.source is None:
            return self.number or self.record_id
        if self.source.step is RecordStep.EVENT:
            return ""
        return self.nonce.hex() or f"{self.source.log_id.hex()}/{self.source.seq}"

    @property
    def completes_sale(self) -> bool:
        return self.source is None or self.source.step.is_final


async def list_collection(client: FiscalClient, path: str, **query: str) -> list[object] | RequestFailure:
    """Fetch every page of the collection at `path`."""
    items: list[object] = []
    for _ in range(PAGES_MAX):
        body = await _get(client, path, limit=str(PAGE_SIZE), **query)
        if isinstance(body, RequestFailure):
            return body
        items += results if isinstance(results := body.get("results"), list) else []
        query["token"] = _text(body, "pagination", "token")
        if not query["token"]:
            return items
    return RequestFailure(f"{path} has more than {PAGES_MAX * PAGE_SIZE:,} entries", may_have_arrived=False)


async def fetch_predecessors(client: FiscalClient) -> dict[str, list[str]] | RequestFailure:
    """Return, by system id, the ids of the same register's earlier systems, oldest first."""
    items = await list_collection(client, "/systems")
    if isinstance(items, RequestFailure):
        return items
    registers = defaultdict[str, dict[int, str]](dict)
    for item in items:
        register, _, generation = _text(item, "content", "producer", "number").rpartition("-")
        registers[register][_integer(generation)] = _text(item, "content", "id")
    lineages = ([ids[generation] for generation in sorted(ids)] for ids in registers.values())
    return {system: lineage[:index] for lineage in lineages for index, system in enumerate(lineage)}


async def fetch_records(client: FiscalClient, *systems: str) -> list[RemoteRecord] | RequestFailure:
    """Fetch the accepted records of each system in chain order, without those that the API made, such as closings."""
    records = list[RemoteRecord]()
    for system in systems:
        items = await list_collection(client, "/records", system_id=system)
        if isinstance(items, RequestFailure):
            return items
        found = dict[int | str, RemoteRecord]()
        for item in sorted(items, key=lambda item: _text(item, "content", "journal", "signed_at")):
            if _text(item, "content", "system", "id") != system or _text(item, "content", "state") in REJECTED_STATES:
                continue
            source = _ENTRY.fullmatch(_text(item, "metadata", "entry"))
            if source is not None or _text(item, "content", "type").startswith("TRANSACTION"):
                number = "" if source else await _fetch_document_number(client, item)
                if isinstance(number, RequestFailure):
                    return number
                record = _parse_record(item, source, number)
                found[record.position or record.record_id] = record
        if any(record.position > len(items) for record in found.values()):
            return RequestFailure(f"the API lists only some records of system {system}", may_have_arrived=False)
        records += sorted(found.values(), key=lambda record: record.position)
    return records


def _parse_record(item: object, source: re.Match[str] | None, number: str) -> RemoteRecord:
    nonce, remaining = _text(item, "metadata", "nonce"), _text(item, "metadata", "remaining")
    return RemoteRecord(
        system=_text(item, "content", "system", "id"),
        record_id=_text(item, "content", "id"),
        signature=_text(item, "content", "journal", "signature"),
        number=number,
        source=source and RecordSource(bytes.fromhex(source[1]), int(source[2]), RecordStep(int(source[3]))),
        nonce=bytes.fromhex(nonce) if re.fullmatch("[0-9a-f]{32}", nonce) else b"",
        position=_integer(_text(item, "metadata", "position")),
        at_ms=_integer(_text(item, "metadata", "time")),
        hash=_text(item, "metadata", "hash"),
        remaining=remaining and str(_integer(remaining)),
        rejection=_text(item, "metadata", "rejected"),
    )


async def _fetch_document_number(client: FiscalClient, transaction: object) -> str | RequestFailure:
    """Read a transaction's document number. A cancellation has none, but its intention states it."""
    for record_id in filter(None, (_text(transaction, "content", "id"), _text(transaction, "content", "record", "id"))):
        body = await _get(client, f"/records/{record_id}", operation="")
        if isinstance(body, RequestFailure):
            return body
        with suppress(ValueError, RecursionError):
            operation = json.loads(_text(body, "content", "operation"))
            for path in (("document", "number"), ("data", "document", "number"), ("details", "properties", "receipt")):
                if number := _text(operation, *path):
                    return number
    return ""


async def _get(client: FiscalClient, path: str, **query: str) -> Mapping[str, Any] | RequestFailure:
    """Return a response's body. The client's throttle spaces the retries after a 429 or 503."""
    response = await client.get(path, **query)
    for _ in range(_RETRIES_MAX):
        if isinstance(response, Answer) and response.status in {429, 503}:
            response = await client.get(path, **query)
    if isinstance(response, Answer) and response.is_success and isinstance(response.body, Mapping):
        return response.body
    return RequestFailure(f"{path} cannot be read: {response.message}", may_have_arrived=False)


def _text(value: object, *path: str) -> str:
    """Return the string at `path` in parsed JSON, or an empty string."""
    for name in path:
        value = value.get(name) if isinstance(value, Mapping) else None
    return value if isinstance(value, str) else ""


def _integer(text: str) -> int:
    return int(text) if re.fullmatch("[0-9]{1,18}", text) else 0
