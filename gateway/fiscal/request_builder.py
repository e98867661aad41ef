"""Builders for the next request of a fiscal submission chain. Each returns the chain with that request in flight."""

from collections.abc import Mapping
from typing import Final

from gateway.fiscal.formats import JsonObject, canonical_json, format_timestamp
from gateway.fiscal.phases import Buffer, Closing, Due
from gateway.fiscal.protocol import RecordRequest, idempotency_key, source_key
from gateway.fiscal.records import Declared, FiscalRecord, RecordOperation, RecordSource, RecordStep, record_details
from gateway.fiscal.replay_hash import replay_hash
from gateway.fiscal.settings import ReplayRecord
from gateway.fiscal.state import Chain, InFlightRequest, InvalidChainEvent, SendMode
from mesh.values import replace

REPLAY_RECORDS_MAX: Final = 10_000
"""The reference describes an offset as having at most four digits. A longer outage takes several replays."""
_START_DESCRIPTION: Final = "The register begins to declare its sales"
_OUTAGE_END_DESCRIPTION: Final = "The outage is over, and its records were replayed"
_PADDING_DESCRIPTION: Final = "An announced record is not part of this replay"
_REJECTION_DESCRIPTION: Final = "A record of this receipt could not be declared"


def clamp_time(chain: Chain, due: Due, claimed_ms: int) -> int:
    """Limit a record's time to the present, but keep it no earlier than the previous record's."""
    return max(chain.last_ms, min(claimed_ms, due.now_ms))


def prepare_online(chain: Chain, due: Due, record: FiscalRecord, config: Declared) -> Chain:
    """Prepare a record for online submission, outside any replay."""
    at_ms = clamp_time(chain, due, record.time_ms)
    reference = {} if chain.intention is None else {"id": chain.intention.record_id}
    content = _content(chain, due, record, reference, config)
    request = _encode(chain, content, _metadata(chain, record, at_ms))
    return replace(chain, sending=InFlightRequest(request, SendMode.ONLINE, record.source, at_ms, due.now_ms))


def prepare_replay(chain: Chain, buffer: Buffer, due: Due, record: FiscalRecord, config: Declared) -> Chain:
    """Wrap a delayed record in a REPLAY intention, hash-chained to the previous record."""
    at_ms = clamp_time(chain, due, record.time_ms)
    reference = {}
    if chain.intention is not None:
        is_resolved = config.settings.replay_record is ReplayRecord.RESOLVED
        record_id = chain.intention.record_id if is_resolved else buffer.anchor.record_id
        reference = {"id": record_id, "offset": str(chain.intention.index)}
    operation: JsonObject = {
        "type": "REPLAY",
        "recorded_at": format_timestamp(at_ms, config.zone),
        "record": {"id": buffer.anchor.record_id},
        "seed": buffer.seed,
        "content": _content(chain, due, record, reference, config),
    }
    content = _intention(chain, operation)
    digest = replay_hash(content, config.settings.replay_hash, config.settings.replay_base64)
    remaining = str(min(due.behind, REPLAY_RECORDS_MAX - 1) if buffer.remaining is None else buffer.remaining - 1)
    metadata = {**_metadata(chain, record, at_ms), "hash": digest, "remaining": remaining}
    request = _encode(chain, content, metadata, {"X-Replay-Hash": digest, "X-Replay-Remaining": remaining})
    return replace(chain, sending=InFlightRequest(request, SendMode.REPLAYED, record.source, at_ms, due.now_ms, digest))


def prepare_event(chain: Chain, due: Due, time_ms: int, config: Declared) -> Chain:
    """Prepare the EVENT that starts a new system or ends a replay. No later record is dated before `time_ms`."""
    at_ms = clamp_time(chain, due, time_ms)
    if isinstance(chain.phase, Closing):
        outage = {
            "offline_mode_cause_info": "NETWORK",
            "offline_mode_timestamp_start": format_timestamp(chain.phase.buffer.since_ms, config.zone),
            "offline_mode_timestamp_end": format_timestamp(at_ms, config.zone),
        }
        operation = _event(config.settings.event_ends, _OUTAGE_END_DESCRIPTION, outage, config)
    else:
        operation = {"type": "EVENT", "code": config.settings.event_begins, "description": _START_DESCRIPTION}
    source = _event_source(chain)
    request = _encode(chain, _intention(chain, operation), {"entry": source_key(source), "time": str(at_ms)})
    return replace(chain, sending=InFlightRequest(request, SendMode.EVENT, source, at_ms, due.now_ms))


def padding(chain: Chain, config: Declared) -> FiscalRecord:
    """Return an event that fills a place in a replay."""
    body = {"code": config.settings.event_rejected, "description": _PADDING_DESCRIPTION}
    return FiscalRecord(_event_source(chain), RecordOperation.EVENT, chain.last_ms, chain.last_ms, b"", body, "")


def _event_source(chain: Chain) -> RecordSource:
    return replace(chain.last or RecordSource(chain.system.encode(), 0, RecordStep.EVENT), step=RecordStep.EVENT)


def _content(chain: Chain, due: Due, record: FiscalRecord, reference: JsonObject, config: Declared) -> JsonObject:
    """Build a record, or the event that replaces a rejected one. `reference` identifies a transaction's intention."""
    is_transaction = record.source.step is RecordStep.TRANSACTION
    if is_transaction and not reference:
        raise InvalidChainEvent("records are out of order: a transaction came without its intention")
    if chain.rejection is not None:
        properties = {"receipt": record.number, "operation": record.kind.value}
        return _intention(chain, _event(config.settings.event_rejected, _REJECTION_DESCRIPTION, properties, config))
    if record.original_nonce and not due.original_id:
        raise InvalidChainEvent("a refund or copy needs the id of the original record")
    issued_at = format_timestamp(clamp_time(chain, due, record.time_ms), config.zone)
    operation = record.operation(issued_at, due.original_id)
    if is_transaction:
        return {"type": "TRANSACTION", "record": reference, "operation": operation}
    return _intention(chain, operation)


def _intention(chain: Chain, operation: JsonObject) -> JsonObject:
    return {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}


def _event(code: str, description: str, properties: JsonObject, config: Declared) -> JsonObject:
    return {"type": "EVENT", "code": code, "description": description, "details": record_details(config, properties)}


def _metadata(chain: Chain, record: FiscalRecord, at_ms: int) -> dict[str, str]:
    """Return the data from which `takeover.py` rebuilds the chain. The API stores it without hashing it."""
    rejected = "" if chain.rejection is None else chain.rejection.reason
    metadata = {
        "entry": source_key(record.source),
        "nonce": record.nonce.hex(),
        "time": str(at_ms),
        "rejected": rejected,
    }
    return {name: value for name, value in metadata.items() if value}


def _encode(
    chain: Chain, content: JsonObject, metadata: JsonObject, replay_headers: Mapping[str, str] | None = None
) -> RecordRequest:
    position = chain.length + 1
    headers = {"X-Idempotency-Key": idempotency_key(chain.system, position, chain.attempt), **(replay_headers or {})}
    body: JsonObject = {"content": content, "metadata": {**metadata, "position": str(position)}}
    return RecordRequest(headers, canonical_json(body))
