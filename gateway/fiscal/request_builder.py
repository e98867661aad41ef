"""Builders for the next request of a fiscal submission chain. Each returns the chain with that request in flight."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from gateway.fiscal.formats import JsonObject, format_timestamp
from gateway.fiscal.phases import Buffer, Closing, Due
from gateway.fiscal.protocol import build_request
from gateway.fiscal.records import Declared, FiscalRecord, RecordSource, RecordStep
from gateway.fiscal.replay_hash import replay_hash
from gateway.fiscal.settings import ReplayRecord
from gateway.fiscal.state import Chain, InFlightRequest, Intention, InvalidChainEvent, SendMode

_START_DESCRIPTION: Final = "The register begins to declare its sales"
_OUTAGE_END_DESCRIPTION: Final = "The outage is over, and all sales were declared"


def clamp_time(chain: Chain, due: Due, claimed_ms: int) -> int:
    """Limit a record's time to the present, but keep it no earlier than the previous record's."""
    return max(chain.last_ms, min(claimed_ms, due.now_ms))


def _content(chain: Chain, record: FiscalRecord, operation: JsonObject, reference: JsonObject) -> JsonObject:
    """Wrap an operation. `reference` identifies a transaction's intention."""
    if record.source.step is RecordStep.INTENTION:
        return {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}
    return {"type": "TRANSACTION", "record": reference, "operation": operation}


def _require_intention(chain: Chain) -> Intention:
    if chain.intention is None:
        raise InvalidChainEvent("records are out of order: a transaction came without its intention")
    return chain.intention


def _operation(record: FiscalRecord, due: Due, timestamp: str) -> JsonObject:
    if record.original_nonce and not due.original_id:
        raise InvalidChainEvent("a refund needs the id of the original record")
    return record.operation(timestamp, due.original_id)


def prepare_online(chain: Chain, due: Due, record: FiscalRecord, config: Declared) -> Chain:
    """Prepare a record for online submission, outside any replay."""
    at_ms = clamp_time(chain, due, record.time_ms)
    reference = {} if record.source.step is RecordStep.INTENTION else {"id": _require_intention(chain).record_id}
    content = _content(chain, record, _operation(record, due, format_timestamp(at_ms, config.zone)), reference)
    request = build_request(content, record.source, chain.attempt, at_ms)
    return replace(chain, sending=InFlightRequest(request, SendMode.ONLINE, record.source, at_ms, due.now_ms))


def prepare_replay(chain: Chain, buffer: Buffer, due: Due, record: FiscalRecord, config: Declared) -> Chain:
    """Wrap a delayed record in a REPLAY intention, hash-chained to the previous record."""
    at_ms = clamp_time(chain, due, record.time_ms)
    timestamp, anchor, reference = (
        format_timestamp(at_ms, config.zone),
        {"id": buffer.anchor.record_id},
        dict[str, str](),
    )
    if record.source.step is RecordStep.TRANSACTION:
        intention = _require_intention(chain)
        is_resolved = config.settings.replay_record is ReplayRecord.RESOLVED
        reference = {**({"id": intention.record_id} if is_resolved else anchor), "offset": str(intention.index)}
    operation: JsonObject = {
        "type": "REPLAY",
        "recorded_at": timestamp,
        "record": anchor,
        "seed": buffer.seed,
        "content": _content(chain, record, _operation(record, due, timestamp), reference),
    }
    content: JsonObject = {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}
    digest = replay_hash(content, config.settings.replay_hash, config.settings.replay_base64)
    remaining = due.behind if buffer.remaining is None else buffer.remaining - 1
    headers = {"X-Replay-Hash": digest, "X-Replay-Remaining": str(remaining)}
    request = build_request(content, record.source, chain.attempt, at_ms, headers)
    return replace(chain, sending=InFlightRequest(request, SendMode.REPLAYED, record.source, at_ms, due.now_ms, digest))


def prepare_event(chain: Chain, due: Due, config: Declared) -> Chain:
    """Prepare the EVENT that starts a new system or ends a replay."""
    at_ms = clamp_time(chain, due, due.now_ms)
    if isinstance(chain.phase, Closing):
        outage = {
            "offline_mode_cause_info": "NETWORK",
            "offline_mode_timestamp_start": format_timestamp(chain.phase.buffer.since_ms, config.zone),
            "offline_mode_timestamp_end": format_timestamp(at_ms, config.zone),
        }
        operation: JsonObject = {
            "type": "EVENT",
            "code": config.settings.event_ends,
            "description": _OUTAGE_END_DESCRIPTION,
            "details": {"properties": outage},
        }
    else:
        operation = {"type": "EVENT", "code": config.settings.event_begins, "description": _START_DESCRIPTION}
    last = chain.last or RecordSource(chain.system.encode(), 0, RecordStep.EVENT)
    source = replace(last, step=RecordStep.EVENT)
    content: JsonObject = {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}
    request = build_request(content, source, chain.attempt, at_ms)
    return replace(chain, sending=InFlightRequest(request, SendMode.EVENT, source, at_ms, due.now_ms))
