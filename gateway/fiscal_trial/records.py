"""The mock's `/records` endpoint. One transaction closes each intention, and both join the system's signed chain."""

import heapq
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC
from functools import partial
from typing import Any, Final

from gateway.fiscal_trial import resources
from gateway.fiscal_trial.rendering import list_page, render_record
from gateway.fiscal_trial.settings import CompletionRule, RejectedRecords, SumsRule
from gateway.fiscal_trial.state import RecordChain, TrialRecord, TrialState, ValidatedCall, new_id, sign
from gateway.fiscal_trial.vat import check_rates, check_sums
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse
from mesh.values import replace

_DAILY_CLOSING: Final = {"type": "CLOSING", "operation": {"type": "DAILY"}}


@dataclass(frozen=True, slots=True)
class IncomingRecord:
    """A record to append. `resolve` looks up its references; `replay` is the id of its REPLAY wrapper, if any."""

    system: str
    content: Mapping[str, Any]
    resolve: Callable[[Mapping[str, str]], TrialRecord]
    replay: str = ""


def accept_online(state: TrialState, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Accept a record that is not part of a replay."""
    system = _system_of(state, call)
    chain = resources.operative_chain(state, system, call.account)
    if chain.outage and chain.outage.remaining:
        remaining = chain.outage.remaining
        raise TrialApiError(422, f"{remaining} records of the outage are still to be replayed, in their original order")

    def resolve(reference: Mapping[str, str]) -> TrialRecord:
        if "offset" in reference:
            raise TrialApiError(422, "record.offset is only allowed in replayed records: online, use record.id alone")
        return require_record(chain, reference["id"])

    record, extended = append_record(state, chain, call, IncomingRecord(system, call.content, resolve))
    outage = chain.outage and replace(chain.outage, online_since=chain.outage.online_since + 1)
    extended = replace(extended, online=(*chain.online[-1:], record.id), outage=outage)
    return TrialResponse(200, render_created(state, record)), state.with_chain(system, extended)


def reject(state: TrialState, call: ValidatedCall, reason: str) -> tuple[TrialResponse, TrialState]:
    """Store a record as REJECTED. It closes no intention, anchors no outage and takes no offset in a replay."""
    system, operation = _system_of(state, call), call.content["operation"]
    chain = state.chains[system]
    content = operation["content"] if operation["type"] == "REPLAY" else call.content
    record = replace(_sign_next(chain, system, new_id(state, call, "record"), content, call), rejection=reason)
    last = record.id if state.settings.rejected_records is RejectedRecords.CHAINED else chain.last
    chain = replace(chain, records={**chain.records, record.id: record}, last=last)
    return TrialResponse(200, render_record(state.settings, record)), state.with_chain(system, chain)


def append_record(
    state: TrialState, chain: RecordChain, call: ValidatedCall, incoming: IncomingRecord
) -> tuple[TrialRecord, RecordChain]:
    """Validate the record's references and VAT, then sign it into the chain."""
    content, operation = incoming.content, incoming.content["operation"]
    intention = _require_open_intention(incoming.resolve(content["record"])) if "record" in content else None
    original = incoming.resolve(operation["record"]) if "record" in operation else None
    if original:
        _check_original(operation, original)
    if operation["type"] in {"RECEIPT", "CORRECTION"}:
        _check_receipt(state, operation.get("data", operation))
    chain = _close_previous_day(state, chain, incoming.system, call)
    record = replace(
        _sign_next(chain, incoming.system, new_id(state, call, "record"), content, call),
        closes=intention.id if intention else "",
        refers_to=original.id if original else "",
        replay=incoming.replay,
    )
    consumed = (intention, original if operation["type"] == "CANCELLATION" else None)
    changed = {used.id: replace(used, used_in=record.id) for used in consumed if used}
    return record, replace(chain, records={**chain.records, **changed, record.id: record}, last=record.id)


def _close_previous_day(state: TrialState, chain: RecordChain, system: str, call: ValidatedCall) -> RecordChain:
    """Insert the server's own daily closing before the first record of a new day in UTC."""
    if not chain.last or chain.records[chain.last].signed_at.astimezone(UTC).date() >= call.now.astimezone(UTC).date():
        return chain
    closing = _sign_next(chain, system, new_id(state, call, "closing"), _DAILY_CLOSING, replace(call, metadata={}))
    return replace(chain, records={**chain.records, closing.id: closing}, last=closing.id)


def _sign_next(
    chain: RecordChain, system: str, id_: str, content: Mapping[str, Any], call: ValidatedCall
) -> TrialRecord:
    signature = sign(chain.records[chain.last].signature if chain.last else "", id_, content, call.now)
    return TrialRecord(id_, system, content, call.metadata, call.now, chain.last, signature, len(chain.records) + 1)


def _require_open_intention(record: TrialRecord) -> TrialRecord:
    if record.type != "INTENTION::TRANSACTION":
        raise TrialApiError(422, "a TRANSACTION must refer to an earlier INTENTION of type TRANSACTION")
    if record.used_in:
        raise TrialApiError(422, f"this intention was already closed by record {record.used_in}")
    return record


def _check_original(operation: Mapping[str, Any], original: TrialRecord) -> None:
    """Check the record that a DUPLICATE, CORRECTION or CANCELLATION refers to."""
    is_copy = operation["type"] == "DUPLICATE"
    required = "TRANSACTION" if is_copy else "TRANSACTION::RECEIPT"
    if not original.type.startswith(required):
        raise TrialApiError(422, f"a {operation['type']} must refer to a {required}, not to {original.type}")
    if original.used_in and not is_copy:
        raise TrialApiError(422, f"this receipt was cancelled by record {original.used_in}")
    if operation["type"] == "CORRECTION":
        sold = _line_numbers(original.receipt)
        for entry in operation["data"]["entries"]:
            if int(entry["details"].get("number", -1)) not in sold:
                raise TrialApiError(422, "each corrected entry needs the details.number of an entry of the receipt")


def _check_receipt(state: TrialState, receipt: Mapping[str, Any]) -> None:
    if len(_line_numbers(receipt)) != len(receipt["entries"]):
        raise TrialApiError(422, "details.number must differ between the entries of a receipt")
    check_rates(receipt)
    if state.settings.sums is SumsRule.CHECKED:
        check_sums(receipt)


def _line_numbers(receipt: Mapping[str, Any]) -> set[int]:
    return {int(entry["details"].get("number", position)) for position, entry in enumerate(receipt["entries"], 1)}


def require_record(chain: RecordChain, id_: str) -> TrialRecord:
    """Resolve a reference in a request body."""
    if id_ not in chain.records:
        raise TrialApiError(422, f"this system has no record {id_}")
    if chain.records[id_].rejection:
        raise TrialApiError(422, f"record {id_} was rejected, so no other record can refer to it")
    return chain.records[id_]


def get(state: TrialState, call: ValidatedCall) -> TrialResponse:
    """Return one record, or a page of those that the token may see and the query selects."""
    if call.id:
        record = _find_by_path(state, call)
        return TrialResponse(200, render_record(state.settings, record, with_operation="operation" in call.content))
    systems = [system.id for system in resources.select(state, "systems", call) if system.id in state.chains]
    merged = heapq.merge(*(state.chains[id_].records.values() for id_ in systems), key=lambda record: record.signed_at)
    types = call.content["type"].split(",") if "type" in call.content else None
    listed = [record for record in merged if types is None or record.type in types]
    render = partial(render_record, state.settings)
    return list_page("/records", call.content, listed, state.settings.list_order, render)


def update(state: TrialState, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Change a record's metadata, which its signature does not cover."""
    record = _find_by_path(state, call)
    record = replace(record, metadata=resources.merge_metadata(record.metadata, call.metadata))
    chain = state.chains[record.system]
    chain = replace(chain, records={**chain.records, record.id: record})
    return TrialResponse(200, render_record(state.settings, record)), state.with_chain(record.system, chain)


def _find_by_path(state: TrialState, call: ValidatedCall) -> TrialRecord:
    """Find a record by its own id or by that of its REPLAY wrapper."""
    for system in _visible_systems(state, call):
        for record in state.chains[system].records.values():
            if call.id in (record.id, record.replay):
                return record
    raise TrialApiError(404, f"no record {call.id} is visible to this token")


def _system_of(state: TrialState, call: ValidatedCall) -> str:
    """Return the system that an intention names, or that of the intention which a transaction references."""
    if call.content["type"] == "INTENTION":
        return str(call.content["system"]["id"])
    id_ = call.content["record"]["id"]
    for system in _visible_systems(state, call):
        if id_ in state.chains[system].records:
            return system
    raise TrialApiError(422, f"unknown record {id_}: the INTENTION must precede its TRANSACTION")


def _visible_systems(state: TrialState, call: ValidatedCall) -> list[str]:
    return [system for system in state.chains if call.account.unit in {"", state.resources[system].unit}]


def render_created(state: TrialState, record: TrialRecord) -> dict[str, Any]:
    """Render the response to the request that created `record`."""
    body = render_record(state.settings, record)
    if state.settings.finishes is CompletionRule.WHEN_READ:
        body["content"] |= {"state": "ACCEPTED", "mode": "PROCESSING"}
    return body
