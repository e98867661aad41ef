"""The mock's `/records` endpoint. An intention is closed by one transaction, and both join the system's signed
chain.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from gateway.fiscal_trial.resources import commissioned_chain
from gateway.fiscal_trial.settings import CompletionRule, SumsRule
from gateway.fiscal_trial.state import (
    RecordChain,
    TrialRecord,
    TrialState,
    ValidatedCall,
    format_response_time,
    new_id,
    sign,
)
from gateway.fiscal_trial.vat import check_rates, check_sums
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse


@dataclass(frozen=True, slots=True)
class IncomingRecord:
    """A record to append. `resolve` looks up its references; `replay` is the id of its REPLAY wrapper, if any."""

    content: Mapping[str, Any]
    resolve: Callable[[Mapping[str, str]], TrialRecord]
    replay: str = ""


def accept_online(state: TrialState, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Accept a record that is not part of a replay."""
    if call.content["type"] == "INTENTION":
        system = call.content["system"]["id"]
    else:
        system = _system_of(state, call)
    chain = commissioned_chain(state, system, call.account)
    if chain.outage and chain.outage.remaining:
        remaining = chain.outage.remaining
        raise TrialApiError(422, f"{remaining} records of the outage are still to be replayed, in their original order")

    def resolve(reference: Mapping[str, str]) -> TrialRecord:
        if "offset" in reference:
            raise TrialApiError(422, "record.offset is only allowed in replayed records: online, use record.id alone")
        return require_record(chain, reference["id"])

    record, chain = append_record(state, chain, call, IncomingRecord(call.content, resolve))
    outage = chain.outage and replace(chain.outage, online_since=chain.outage.online_since + 1)
    chain = replace(chain, online=(*chain.online[-1:], record.id), outage=outage)
    return TrialResponse(200, render_created(state, record)), replace(state, chains={**state.chains, system: chain})


def append_record(
    state: TrialState, chain: RecordChain, call: ValidatedCall, incoming: IncomingRecord
) -> tuple[TrialRecord, RecordChain]:
    """Validate the record's references and VAT, then sign it into the chain."""
    content, id_ = incoming.content, new_id(state, call, "record")
    changed: dict[str, TrialRecord] = {}
    closes = ""
    match content:
        case {"type": "INTENTION", "operation": {"type": "DUPLICATE", "record": copied}}:
            _require_receipt(incoming.resolve(copied))
        case {"type": "TRANSACTION", "operation": operation}:
            intention = _require_open_intention(incoming.resolve(content["record"]))
            closes = intention.id
            changed[closes] = replace(intention, used_in=id_)
            if operation["type"] == "RECEIPT":
                check_rates(operation)
                if state.settings.sums is SumsRule.CHECKED:
                    check_sums(operation)
            else:
                receipt = _require_receipt(incoming.resolve(operation["record"]))
                if receipt.used_in:
                    raise TrialApiError(422, f"this receipt was cancelled by record {receipt.used_in}")
                if operation["type"] == "CANCELLATION":
                    changed[receipt.id] = replace(receipt, used_in=id_)
        case _:
            pass
    previous_signature = chain.records[chain.last].signature if chain.last else ""
    record = TrialRecord(
        id=id_,
        content=content,
        metadata=call.metadata,
        signed_at=call.now,
        previous_id=chain.last,
        signature=sign(previous_signature, id_, content, call.now),
        number=len(chain.records) + 1,
        closes=closes,
        replay=incoming.replay,
    )
    return record, replace(chain, records={**chain.records, **changed, id_: record}, last=id_)


def _require_open_intention(record: TrialRecord) -> TrialRecord:
    if record.content["type"] != "INTENTION" or record.operation != "TRANSACTION":
        raise TrialApiError(422, "a TRANSACTION must refer to an earlier INTENTION of type TRANSACTION")
    if record.used_in:
        raise TrialApiError(422, f"this intention was already closed by record {record.used_in}")
    return record


def _require_receipt(record: TrialRecord) -> TrialRecord:
    if record.operation != "RECEIPT":
        raise TrialApiError(
            422, f"this operation must refer to a RECEIPT, but record {record.id} is {record.operation}"
        )
    return record


def require_record(chain: RecordChain, id_: str) -> TrialRecord:
    if id_ not in chain.records:
        raise TrialApiError(404, f"this system has no record {id_}")
    return chain.records[id_]


def get_records(state: TrialState, call: ValidatedCall) -> TrialResponse:
    """Return one record by its own or its REPLAY wrapper's id, or list the visible records, newest first.

    `limit` and `token` paginate. After an idempotency key expires, `operation.document.number` identifies a receipt.
    """
    visible = [record for system in _visible_systems(state, call) for record in state.chains[system].records.values()]
    if call.id:
        matches = [record for record in visible if call.id in {record.id, record.replay}]
        if not matches:
            raise TrialApiError(404, f"no record {call.id} is visible to this token")
        return TrialResponse(200, render_record(matches[0]))
    visible.sort(key=lambda record: (record.signed_at, record.number), reverse=True)
    begin, limit = (call.content.get(name, "") for name in ("token", "limit"))
    if not all(re.fullmatch("[0-9]{0,9}", number) for number in (begin, limit)):
        raise TrialApiError(400, "limit must be a number, and token must come from the previous page")
    end = int(begin or 0) + int(limit or len(visible))
    pagination = {"token": str(end)} if end < len(visible) else {}
    return TrialResponse(
        200, {"results": [render_record(record) for record in visible[int(begin or 0) : end]], "pagination": pagination}
    )


def _system_of(state: TrialState, call: ValidatedCall) -> str:
    """Find a transaction's system through the intention that it references."""
    id_ = call.content["record"]["id"]
    for system in _visible_systems(state, call):
        if id_ in state.chains[system].records:
            return system
    raise TrialApiError(404, f"unknown record {id_}: the INTENTION must precede its TRANSACTION")


def _visible_systems(state: TrialState, call: ValidatedCall) -> list[str]:
    unit = call.account.unit
    return [system for system in state.chains if not unit or state.resources[system].unit == unit]


def render_created(state: TrialState, record: TrialRecord) -> dict[str, Any]:
    """Render the response to the request that created `record`."""
    body = render_record(record)
    if state.settings.finishes is CompletionRule.WHEN_READ:
        body["content"] |= {"state": "ACCEPTED", "mode": "PROCESSING"}
    return body


def render_record(record: TrialRecord) -> dict[str, Any]:
    is_open = record.content["type"] == "INTENTION" and record.operation == "TRANSACTION" and not record.used_in
    journal: dict[str, Any] = {"signature": record.signature, "signed_at": format_response_time(record.signed_at)}
    if record.previous_id:
        journal["record"] = {"id": record.previous_id}
    content: dict[str, Any] = {
        "id": record.id,
        "type": record.content["type"],
        "state": "ACCEPTED" if is_open else "COMPLETED",
        "mode": "PROCESSING" if is_open else "FINISHED",
        "operation": _with_defaults(record.content["operation"]),
        "journal": journal,
    }
    if record.closes:
        sequence = {"number": str(record.number), "signature": record.signature, "type": record.operation}
        content["compliance"] = {"sequence": {**sequence, "record": {"id": record.id}}}
    for name, id_ in (("record", record.closes), ("used_in", record.used_in), ("replayed_by", record.replay)):
        if id_:
            content[name] = {"id": id_}
    return {"content": content, **({"metadata": record.metadata} if record.metadata else {})}


def _with_defaults(operation: Mapping[str, Any]) -> Mapping[str, Any]:
    """Default each line's `purpose` to STANDARD."""
    if "entries" not in operation:
        return operation
    entries = [{**entry, "details": {"purpose": "STANDARD", **entry["details"]}} for entry in operation["entries"]]
    return {**operation, "entries": entries}
