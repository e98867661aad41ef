"""Lookup of the records that agents have sent to a register's systems at the fiscal API."""

import json
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import trio

from gateway.fiscal.client import Answer, FiscalClient, RequestFailure
from gateway.fiscal.phases import RecordAccepted, RecordRejected, ResponseLost
from gateway.fiscal.protocol import REJECTED_STATES, RetryRequest, classify_response, is_processing
from gateway.fiscal.records import RecordSource, RecordStep
from gateway.fiscal.resources import ApiError, ApiResource, list_resources, parse_count, send
from gateway.fiscal.settings import ResolvedId
from mesh.payments.formats.fiscal_mark import FiscalMark

_ENTRY: Final = re.compile(r"((?:[0-9a-f]{2})+)/([0-9]{1,19})/([0-3])")
_NUMBER_PATHS: Final = (("document", "number"), ("data", "document", "number"), ("details", "properties", "receipt"))

POLLS_MAX: Final = 30
"""Polls, one per second. After that, a signed record counts as accepted."""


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


@dataclass(frozen=True, slots=True)
class History:
    """The records of all of a register's systems, oldest first."""

    records: Sequence[RemoteRecord]
    acknowledgements: Iterable[FiscalMark] = ()
    """Given if the register was reset, because they also cover the sales that were left to the accountant."""


async def fetch_history(
    client: FiscalClient, system: str, systems: Sequence[ApiResource], acknowledgements: Iterable[FiscalMark]
) -> History:
    """Fetch the records of `system` and of its predecessors among `systems`, or raise `ApiError`."""
    register, generation = next((listed.producer for listed in systems if listed.id == system), ("", 0))
    generations = {listed.producer[1]: listed.id for listed in systems if listed.producer[0] == register}
    earlier = [generations[number] for number in sorted(generations) if number < generation]
    return History(await fetch_records(client, *earlier, system), acknowledgements if earlier else ())


async def fetch_records(client: FiscalClient, *systems: str) -> list[RemoteRecord]:
    """Fetch the accepted records of each system in chain order, without those that the API made, such as closings."""
    records = list[RemoteRecord]()
    for system in systems:
        listed = await list_resources(client, "records", system_id=system)
        found = dict[int | str, RemoteRecord]()
        for item in listed:
            if item.text("system", "id") != system or item.text("state") in REJECTED_STATES:
                continue
            source = _ENTRY.fullmatch(item.metadata("entry"))
            if source is not None or item.text("type").startswith("TRANSACTION"):
                record = _parse_record(item, source, "" if source else await _fetch_document_number(client, item))
                found[record.position or record.record_id] = record
        if any(record.position > len(listed) for record in found.values()):
            raise ApiError(f"the API lists only some records of system {system}")
        records += sorted(found.values(), key=_chain_order)
    return records


def _chain_order(record: RemoteRecord) -> tuple[int, ...]:
    """Return a sort key, because the API lists records in no stated order. Their times never decrease."""
    return record.position, record.at_ms, *((record.source.seq, record.source.step) if record.source else ())


def _parse_record(item: ApiResource, source: re.Match[str] | None, number: str) -> RemoteRecord:
    nonce, remaining = item.metadata("nonce"), item.metadata("remaining")
    return RemoteRecord(
        system=item.text("system", "id"),
        record_id=item.id,
        signature=item.text("journal", "signature"),
        number=number,
        source=source and RecordSource(bytes.fromhex(source[1]), int(source[2]), RecordStep(int(source[3]))),
        nonce=bytes.fromhex(nonce) if re.fullmatch("[0-9a-f]{32}", nonce) else b"",
        position=parse_count(item.metadata("position")),
        at_ms=parse_count(item.metadata("time")),
        hash=item.metadata("hash"),
        remaining=remaining and str(parse_count(remaining)),
        rejection=item.metadata("rejected"),
    )


async def _fetch_document_number(client: FiscalClient, transaction: ApiResource) -> str:
    """Read a transaction's document number. A cancellation has none, but its intention states it."""
    for record_id in filter(None, (transaction.id, transaction.text("record", "id"))):
        record = await send(client, "GET", f"/records/{record_id}?operation=")
        with suppress(ValueError, RecursionError):
            operation = ApiResource({"content": json.loads(record.text("operation"))})
            for path in _NUMBER_PATHS:
                if number := operation.text(*path):
                    return number
    return ""


async def await_outcome(
    client: FiscalClient, response: Answer, resolved: ResolvedId = ResolvedId.ID
) -> tuple[RecordAccepted | RecordRejected | ResponseLost | RetryRequest, Answer]:
    """Return the outcome of `POST /records`, and the response that states it. Polls while it is being processed."""
    event, latest = classify_response(response.status, response.body, resolved), response
    for polls in range(POLLS_MAX):
        if not is_processing(latest.content):
            break
        await trio.sleep(min(polls, 1))
        polled = await client.get(f"/records/{latest.content.get('id')}")
        if isinstance(polled, RequestFailure) or not polled.is_success:
            return ResponseLost(), response
        latest, outcome = polled, classify_response(polled.status, polled.body, resolved)
        if isinstance(outcome, RecordRejected) or not isinstance(event, RecordAccepted):
            event, response = outcome, polled
    return event, response
