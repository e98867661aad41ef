"""The next request of a system: made online, replayed, or an EVENT that is no sale. Pure."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from gateway.fiscal.canonical import JsonObject
from gateway.fiscal.formats import format_timestamp
from gateway.fiscal.phases import Buffer, Closing, Due
from gateway.fiscal.records import Declared, FiscalRecord, RecordSource, RecordStep
from gateway.fiscal.replay_hash import replay_hash
from gateway.fiscal.requests import build_request
from gateway.fiscal.settings import ReplayRecord
from gateway.fiscal.state import Chain, InFlightRequest, Intention, InvalidChainEvent, SendMode

_START_DESCRIPTION: Final = "The register begins to declare its sales"
_OUTAGE_END_DESCRIPTION: Final = "The outage is over, and all sales were declared"


def clamp_time(chain: Chain, due: Due, claimed_ms: int) -> int:
    """The time that a record is given: never before the last one, and never in the future."""
    return max(chain.last_ms, min(claimed_ms, due.now_ms))


def _content(chain: Chain, first: FiscalRecord, operation: JsonObject, named: JsonObject) -> JsonObject:
    """`named` is how a transaction names its intention."""
    if first.source.step is RecordStep.INTENTION:
        return {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}
    return {"type": "TRANSACTION", "record": named, "operation": operation}


def _require_intention(chain: Chain) -> Intention:
    if chain.intention is None:
        raise InvalidChainEvent("a transaction came without its intention: the records are not in their order")
    return chain.intention


def _operation(first: FiscalRecord, due: Due, at: str) -> JsonObject:
    if first.original_nonce and not due.original_id:
        raise InvalidChainEvent("a sale is taken back: say the id of the record that it names")
    return first.operation(at, due.original_id)


def prepare_online(chain: Chain, due: Due, first: FiscalRecord, declared: Declared) -> Chain:
    """A sale as it comes, or the rest of one that was begun online."""
    at_ms = clamp_time(chain, due, first.time_ms)
    named = {} if first.source.step is RecordStep.INTENTION else {"id": _require_intention(chain).record_id}
    content = _content(chain, first, _operation(first, due, format_timestamp(at_ms, declared.zone)), named)
    made = build_request(content, first.source, chain.attempt, at_ms)
    return replace(chain, sending=InFlightRequest(made, SendMode.ONLINE, first.source, at_ms, due.now_ms))


def prepare_replay(chain: Chain, buffer: Buffer, due: Due, first: FiscalRecord, declared: Declared) -> Chain:
    """A sale from an outage, wrapped in an intention that seals its place."""
    at_ms = clamp_time(chain, due, first.time_ms)
    at, anchor, named = format_timestamp(at_ms, declared.zone), {"id": buffer.anchor.record_id}, dict[str, str]()
    if first.source.step is RecordStep.TRANSACTION:
        begun = _require_intention(chain)
        is_resolved = declared.settings.replay_record is ReplayRecord.RESOLVED
        named = {**({"id": begun.record_id} if is_resolved else anchor), "offset": str(begun.index)}
    operation: JsonObject = {
        "type": "REPLAY",
        "recorded_at": at,
        "record": anchor,
        "seed": buffer.seed,
        "content": _content(chain, first, _operation(first, due, at), named),
    }
    content: JsonObject = {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}
    hashed = replay_hash(content, declared.settings.replay_hash, declared.settings.replay_base64)
    behind = due.behind if buffer.remaining is None else buffer.remaining - 1
    headers = {"X-Replay-Hash": hashed, "X-Replay-Remaining": str(behind)}
    made = build_request(content, first.source, chain.attempt, at_ms, headers)
    return replace(chain, sending=InFlightRequest(made, SendMode.REPLAYED, first.source, at_ms, due.now_ms, hashed))


def prepare_event(chain: Chain, due: Due, declared: Declared) -> Chain:
    """The first signature of a system, or the end of an outage."""
    at_ms = clamp_time(chain, due, due.now_ms)
    if isinstance(chain.phase, Closing):
        outage = {
            "offline_mode_cause_info": "NETWORK",
            "offline_mode_timestamp_start": format_timestamp(chain.phase.buffer.since_ms, declared.zone),
            "offline_mode_timestamp_end": format_timestamp(at_ms, declared.zone),
        }
        operation: JsonObject = {
            "type": "EVENT",
            "code": declared.settings.event_ends,
            "description": _OUTAGE_END_DESCRIPTION,
            "details": {"properties": outage},
        }
    else:
        operation = {"type": "EVENT", "code": declared.settings.event_begins, "description": _START_DESCRIPTION}
    last = chain.last or RecordSource(chain.system.encode(), 0, RecordStep.EVENT)
    place = replace(last, step=RecordStep.EVENT)
    content: JsonObject = {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}
    made = build_request(content, place, chain.attempt, at_ms)
    return replace(chain, sending=InFlightRequest(made, SendMode.EVENT, place, at_ms, due.now_ms))
