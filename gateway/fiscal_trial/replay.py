"""The replay of an outage: every record in its first order, chained by seeds from the last one that was made online."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any

from gateway.fiscal_trial.records import IncomingRecord, append_record, render_created, require_record
from gateway.fiscal_trial.replay_hash import replay_hash
from gateway.fiscal_trial.resources import commissioned_chain
from gateway.fiscal_trial.settings import FirstAnchor, OldAnchor, RemainingRule, ReplayRecordRule, ResolvedIdRule
from gateway.fiscal_trial.state import DAY, OutageReplay, RecordChain, TrialRecord, TrialState, ValidatedCall, new_id
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse


def accept_replayed(state: TrialState, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """A record that was made offline, inside a REPLAY intention."""
    system = call.content["system"]["id"]
    operation = call.content["operation"]
    content = operation["content"]
    book = commissioned_chain(state, system, call.account)
    outage = _select_outage(state, book, operation["record"]["id"])
    recorded_at = datetime.fromisoformat(operation["recorded_at"])
    _check_time(outage, recorded_at, call.now)
    if operation["seed"] != outage.seed:
        why = "the hash of the record before" if outage.ids else "the journal signature of the last record made online"
        raise TrialApiError(422, f"the seed of record {len(outage.ids)} of this outage must be {why}: {outage.seed}")
    made = replay_hash(call.content, state.settings.replay_hash, state.settings.replay_base64)
    if call.headers["x-replay-hash"] != made:
        reading = f"{state.settings.replay_hash}, base64 {state.settings.replay_base64}"
        raise TrialApiError(422, f"X-Replay-Hash is not the hash of this record ({reading}): it must be {made}")
    remaining = int(call.headers["x-replay-remaining"])
    _check_remaining(state, outage, remaining)
    if content["type"] == "INTENTION" and content["system"]["id"] != system:
        raise TrialApiError(422, "the replayed INTENTION names another system than the REPLAY that brings it")

    def named(reference: Mapping[str, str]) -> TrialRecord:
        return _resolve_reference(state, book, outage, reference)

    record, entered = append_record(state, book, call, IncomingRecord(content, named, new_id(state, call, "replay")))
    outage = replace(
        outage,
        seed=made,
        ids=(*outage.ids, record.id),
        remaining=remaining,
        recorded_at=recorded_at,
        online_since=0,
    )
    entered = replace(entered, outage=outage)
    return TrialResponse(200, _render_replayed(state, record)), replace(state, chains={**state.chains, system: entered})


def _select_outage(state: TrialState, book: RecordChain, anchor: str) -> OutageReplay:
    """The one that goes on, or a new one after the last record made online."""
    outage = book.outage
    if outage and anchor == outage.anchor:
        is_over = not outage.remaining and (state.settings.old_anchor is OldAnchor.REFUSED or outage.online_since > 1)
        if not is_over:
            return outage
        raise TrialApiError(
            422, "this outage is over: the next one is anchored to a record that was made online after it"
        )
    if outage and outage.remaining:
        raise TrialApiError(
            422, f"{outage.remaining} records of the outage after {outage.anchor} are still to be replayed"
        )
    if not book.online:
        raise TrialApiError(422, "this system has made no record online yet, so nothing anchors an outage")
    if anchor not in (book.online[-1:] if state.settings.first_anchor is FirstAnchor.LAST else book.online):
        raise TrialApiError(422, f"operation.record.id must be the last record made online: {book.online[-1]}")
    return OutageReplay(anchor, book.records[anchor].signature)


def _check_time(outage: OutageReplay, recorded_at: datetime, now: datetime) -> None:
    if recorded_at > now:
        raise TrialApiError(422, f"recorded_at lies in the future: here it is {now.isoformat(timespec='seconds')}")
    if now - recorded_at > DAY:
        raise TrialApiError(
            422, "recorded_at is more than 24 hours ago: the system must be decommissioned and replaced"
        )
    if outage.recorded_at and recorded_at < outage.recorded_at:
        raise TrialApiError(422, "recorded_at is before that of the record before: replay in the original order")


def _check_remaining(state: TrialState, outage: OutageReplay, remaining: int) -> None:
    if not outage.remaining:
        return
    expected = outage.remaining - 1
    if remaining < expected or (remaining > expected and state.settings.remaining is RemainingRule.EXACT):
        rule = f"{expected} after the {outage.remaining} of the record before"
        raise TrialApiError(
            422, f"X-Replay-Remaining says how many are left after this one: {rule}, and not {remaining}"
        )


def _resolve_reference(
    state: TrialState, book: RecordChain, outage: OutageReplay, reference: Mapping[str, str]
) -> TrialRecord:
    """A record of this outage by its offset, or one from before it by its id."""
    if "offset" not in reference:
        return require_record(book, reference["id"])
    offset = int(reference["offset"])
    if offset >= len(outage.ids):
        raise TrialApiError(422, f"record.offset {offset} names no record before this one, which is {len(outage.ids)}")
    found = require_record(book, outage.ids[offset])
    by_anchor = state.settings.replay_record is ReplayRecordRule.ANCHOR
    expected = outage.anchor if by_anchor else found.id
    if reference["id"] != expected:
        rule = "the last record made online" if by_anchor else "what the replayed record became"
        raise TrialApiError(422, f"record.id beside an offset must be {rule}: {expected}")
    return found


def _render_replayed(state: TrialState, record: TrialRecord) -> dict[str, Any]:
    """The answer, with the id that later calls name at the place that the setting says."""
    answer = render_created(state, record)
    content = answer["content"]
    if state.settings.resolved_id is not ResolvedIdRule.ID:
        content["id"] = record.replay
        content.pop("replayed_by")
        content[state.settings.resolved_id.value] = {"id": record.id}
    return answer
