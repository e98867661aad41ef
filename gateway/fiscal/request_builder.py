"""The next request of a system: made online, replayed, or an EVENT that is no sale. Pure."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from gateway.fiscal.canonical import JsonObject
from gateway.fiscal.formats import stamp
from gateway.fiscal.phases import Buffer, Closing, Due
from gateway.fiscal.records import Declared, FiscalRecord, Place, Step
from gateway.fiscal.replay_hash import replay_hash
from gateway.fiscal.requests import request
from gateway.fiscal.settings import ReplayRecord
from gateway.fiscal.state import Chain, How, Intention, OutOfPlace, Sending

_BEGINS: Final = "The register begins to declare its sales"
_ENDS: Final = "The outage is over, and all sales were declared"


def time_of(chain: Chain, due: Due, claimed_ms: int) -> int:
    """The time that a record is given: never before the last one, and never in the future."""
    return max(chain.last_ms, min(claimed_ms, due.now_ms))


def _content(chain: Chain, first: FiscalRecord, operation: JsonObject, named: JsonObject) -> JsonObject:
    """`named` is how a transaction names its intention."""
    if first.place.step is Step.INTENTION:
        return {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}
    return {"type": "TRANSACTION", "record": named, "operation": operation}


def _begun(chain: Chain) -> Intention:
    if chain.intention is None:
        raise OutOfPlace("a transaction came without its intention: the records are not in their order")
    return chain.intention


def _operation(first: FiscalRecord, due: Due, at: str) -> JsonObject:
    if first.about and not due.about_id:
        raise OutOfPlace("a sale is taken back: say the id of the record that it names")
    return first.operation(at, due.about_id)


def online(chain: Chain, due: Due, first: FiscalRecord, declared: Declared) -> Chain:
    """A sale as it comes, or the rest of one that was begun online."""
    at_ms = time_of(chain, due, first.time_ms)
    named = {} if first.place.step is Step.INTENTION else {"id": _begun(chain).record_id}
    content = _content(chain, first, _operation(first, due, stamp(at_ms, declared.zone)), named)
    made = request(content, first.place, chain.attempt, at_ms)
    return replace(chain, sending=Sending(made, How.ONLINE, first.place, at_ms, due.now_ms))


def replayed(chain: Chain, buffer: Buffer, due: Due, first: FiscalRecord, declared: Declared) -> Chain:
    """A sale from an outage, wrapped in an intention that seals its place."""
    at_ms = time_of(chain, due, first.time_ms)
    at, anchor, named = stamp(at_ms, declared.zone), {"id": buffer.anchor.record_id}, dict[str, str]()
    if first.place.step is Step.TRANSACTION:
        begun = _begun(chain)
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
    behind = due.behind if buffer.left is None else buffer.left - 1
    headers = {"X-Replay-Hash": hashed, "X-Replay-Remaining": str(behind)}
    made = request(content, first.place, chain.attempt, at_ms, headers)
    return replace(chain, sending=Sending(made, How.REPLAYED, first.place, at_ms, due.now_ms, hashed))


def event(chain: Chain, due: Due, declared: Declared) -> Chain:
    """The first signature of a system, or the end of an outage."""
    at_ms = time_of(chain, due, due.now_ms)
    if isinstance(chain.phase, Closing):
        outage = {
            "offline_mode_cause_info": "NETWORK",
            "offline_mode_timestamp_start": stamp(chain.phase.buffer.since_ms, declared.zone),
            "offline_mode_timestamp_end": stamp(at_ms, declared.zone),
        }
        operation: JsonObject = {
            "type": "EVENT",
            "code": declared.settings.event_ends,
            "description": _ENDS,
            "details": {"properties": outage},
        }
    else:
        operation = {"type": "EVENT", "code": declared.settings.event_begins, "description": _BEGINS}
    last = chain.last or Place(chain.system.encode(), 0, Step.EVENT)
    place = replace(last, step=Step.EVENT)
    content: JsonObject = {"type": "INTENTION", "system": {"id": chain.system}, "operation": operation}
    made = request(content, place, chain.attempt, at_ms)
    return replace(chain, sending=Sending(made, How.EVENT, place, at_ms, due.now_ms))
