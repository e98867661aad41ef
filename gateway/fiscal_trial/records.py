"""`/records`: an intention first, then the one transaction that closes it, each signed into the chain of its system."""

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
    """A record on its way into a book: `named` finds what it refers to, `replay` is the intention that brings it."""

    content: Mapping[str, Any]
    resolve: Callable[[Mapping[str, str]], TrialRecord]
    replay: str = ""


def accept_online(state: TrialState, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """A record that is made now."""
    if call.content["type"] == "INTENTION":
        system = call.content["system"]["id"]
    else:
        system = _system_of(state, call)
    book = commissioned_chain(state, system, call.account)
    if book.outage and book.outage.remaining:
        left = book.outage.remaining
        raise TrialApiError(
            422, f"{left} records of the outage are still to be replayed, and all must come in their order"
        )

    def named(reference: Mapping[str, str]) -> TrialRecord:
        if "offset" in reference:
            raise TrialApiError(
                422, "record.offset belongs to replayed records: online, record.id alone names a record"
            )
        return require_record(book, reference["id"])

    record, book = append_record(state, book, call, IncomingRecord(call.content, named))
    outage = book.outage and replace(book.outage, online_since=book.outage.online_since + 1)
    book = replace(book, online=(*book.online[-1:], record.id), outage=outage)
    return TrialResponse(200, render_created(state, record)), replace(state, chains={**state.chains, system: book})


def append_record(
    state: TrialState, book: RecordChain, call: ValidatedCall, entering: IncomingRecord
) -> tuple[TrialRecord, RecordChain]:
    """Sign a record into the chain, if what it refers to lets it."""
    content, id_ = entering.content, new_id(state, call, "record")
    changed: dict[str, TrialRecord] = {}
    closes = ""
    match content:
        case {"type": "INTENTION", "operation": {"type": "DUPLICATE", "record": copied}}:
            _require_receipt(entering.resolve(copied))
        case {"type": "TRANSACTION", "operation": operation}:
            intention = _require_open_intention(entering.resolve(content["record"]))
            closes = intention.id
            changed[closes] = replace(intention, used_in=id_)
            if operation["type"] == "RECEIPT":
                check_rates(operation)
                if state.settings.sums is SumsRule.CHECKED:
                    check_sums(operation)
            else:
                receipt = _require_receipt(entering.resolve(operation["record"]))
                if receipt.used_in:
                    raise TrialApiError(422, f"this receipt was taken back by record {receipt.used_in}")
                if operation["type"] == "CANCELLATION":
                    changed[receipt.id] = replace(receipt, used_in=id_)
        case _:
            pass
    before = book.records[book.last].signature if book.last else ""
    record = TrialRecord(
        id=id_,
        content=content,
        metadata=call.metadata,
        signed_at=call.now,
        previous_id=book.last,
        signature=sign(before, id_, content, call.now),
        number=len(book.records) + 1,
        closes=closes,
        replay=entering.replay,
    )
    return record, replace(book, records={**book.records, **changed, id_: record}, last=id_)


def _require_open_intention(found: TrialRecord) -> TrialRecord:
    if found.content["type"] != "INTENTION" or found.operation != "TRANSACTION":
        raise TrialApiError(422, "a TRANSACTION must name an INTENTION of type TRANSACTION that came before it")
    if found.used_in:
        raise TrialApiError(422, f"this intention was closed by record {found.used_in}: each is closed once")
    return found


def _require_receipt(found: TrialRecord) -> TrialRecord:
    if found.operation != "RECEIPT":
        raise TrialApiError(422, f"this operation must name a RECEIPT, and record {found.id} is {found.operation}")
    return found


def require_record(book: RecordChain, id_: str) -> TrialRecord:
    """A record of this system."""
    if id_ not in book.records:
        raise TrialApiError(404, f"this system has no record {id_}")
    return book.records[id_]


def get_records(state: TrialState, call: ValidatedCall) -> TrialResponse:
    """One record, also by the id of the replay that brought it; or all that the token may see, newest first.

    `operation.document.number` tells a receipt whose idempotency key has expired. `limit` and `token` ask for pages.
    """
    seen = [record for system in _visible_systems(state, call) for record in state.chains[system].records.values()]
    if call.id:
        found = [record for record in seen if call.id in {record.id, record.replay}]
        if not found:
            raise TrialApiError(404, f"there is no record {call.id} that this token may see")
        return TrialResponse(200, render_record(found[0]))
    seen.sort(key=lambda record: (record.signed_at, record.number), reverse=True)
    begin, limit = (call.content.get(name, "") for name in ("token", "limit"))
    if not all(re.fullmatch("[0-9]{0,9}", number) for number in (begin, limit)):
        raise TrialApiError(400, "limit must be a number, and token what the page before gave")
    end = int(begin or 0) + int(limit or len(seen))
    pagination = {"token": str(end)} if end < len(seen) else {}
    return TrialResponse(
        200, {"results": [render_record(one) for one in seen[int(begin or 0) : end]], "pagination": pagination}
    )


def _system_of(state: TrialState, call: ValidatedCall) -> str:
    """A transaction names no system, only its intention."""
    id_ = call.content["record"]["id"]
    for system in _visible_systems(state, call):
        if id_ in state.chains[system].records:
            return system
    raise TrialApiError(404, f"there is no record {id_}: the INTENTION comes before its TRANSACTION")


def _visible_systems(state: TrialState, call: ValidatedCall) -> list[str]:
    unit = call.account.unit
    return [system for system in state.chains if not unit or state.resources[system].unit == unit]


def render_created(state: TrialState, record: TrialRecord) -> dict[str, Any]:
    """The answer to whoever made the record."""
    answer = render_record(record)
    if state.settings.finishes is CompletionRule.WHEN_READ:
        answer["content"] |= {"state": "ACCEPTED", "mode": "PROCESSING"}
    return answer


def render_record(record: TrialRecord) -> dict[str, Any]:
    """A record as answers have it."""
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
    """The server fills in the purpose of a line that has none."""
    if "entries" not in operation:
        return operation
    entries = [{**one, "details": {"purpose": "STANDARD", **one["details"]}} for one in operation["entries"]]
    return {**operation, "entries": entries}
