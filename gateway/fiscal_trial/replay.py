"""The mock's replay rules: offline records arrive in order, hash-chained from the last online record (the anchor)."""

import hmac
from base64 import b64encode, urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping
from datetime import datetime
from hashlib import sha256
from typing import Any

from gateway.fiscal_trial import settings
from gateway.fiscal_trial.records import IncomingRecord, append_record, render_created, require_record
from gateway.fiscal_trial.resources import operative_chain
from gateway.fiscal_trial.state import DAY, OutageReplay, RecordChain, TrialRecord, TrialState, ValidatedCall, new_id
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse, canonical_json
from mesh.values import replace


def accept_replayed(state: TrialState, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Accept an offline record wrapped in a REPLAY intention."""
    system = call.content["system"]["id"]
    operation = call.content["operation"]
    content = operation["content"]
    chain = operative_chain(state, system, call.account)
    outage = _select_outage(state, chain, operation["record"]["id"])
    recorded_at = datetime.fromisoformat(operation["recorded_at"])
    _check_time(state, outage, recorded_at, call.now)
    if operation["seed"] != outage.seed:
        origin = (
            "the hash of the previous record" if outage.ids else "the journal signature of the last record made online"
        )
        raise TrialApiError(422, f"the seed of record {len(outage.ids)} of this outage must be {origin}: {outage.seed}")
    expected_hash = replay_hash(call.content, state.settings.replay_hash, state.settings.replay_base64)
    if call.headers["x-replay-hash"] != expected_hash:
        variant = f"{state.settings.replay_hash}, base64 {state.settings.replay_base64}"
        raise TrialApiError(
            422, f"X-Replay-Hash is not the hash of this record ({variant}): it must be {expected_hash}"
        )
    remaining = int(call.headers["x-replay-remaining"])
    _check_remaining(state, outage, remaining)
    if content["type"] == "INTENTION" and content["system"]["id"] != system:
        raise TrialApiError(422, "the replayed INTENTION and the REPLAY that wraps it refer to different systems")

    def resolve(reference: Mapping[str, str]) -> TrialRecord:
        return _resolve_reference(state, chain, outage, reference)

    record, extended = append_record(
        state, chain, call, IncomingRecord(system, content, resolve, new_id(state, call, "replay"))
    )
    outage = replace(
        outage,
        seed=expected_hash,
        ids=(*outage.ids, record.id),
        remaining=remaining,
        recorded_at=recorded_at,
        online_since=0,
    )
    after = state.with_chain(system, replace(extended, outage=outage))
    return TrialResponse(200, _render_replayed(state, record)), after


def _select_outage(state: TrialState, chain: RecordChain, anchor: str) -> OutageReplay:
    """Return the replay that `anchor` continues, or start a new one."""
    outage = chain.outage
    if outage and anchor == outage.anchor:
        is_over = not outage.remaining and (
            state.settings.old_anchor is settings.OldAnchor.REFUSED or outage.online_since > 1
        )
        if not is_over:
            return outage
        raise TrialApiError(422, "this outage is over: the next one must be anchored to a later online record")
    if outage and outage.remaining:
        raise TrialApiError(
            422, f"{outage.remaining} records of the outage after {outage.anchor} are still to be replayed"
        )
    if not chain.online:
        raise TrialApiError(422, "this system has no online record yet to anchor an outage")
    if anchor not in (chain.online[-1:] if state.settings.first_anchor is settings.FirstAnchor.LAST else chain.online):
        raise TrialApiError(422, f"operation.record.id must be the last record made online: {chain.online[-1]}")
    return OutageReplay(anchor, chain.records[anchor].signature)


def _check_time(state: TrialState, outage: OutageReplay, recorded_at: datetime, now: datetime) -> None:
    if recorded_at > now:
        raise TrialApiError(
            422, f"recorded_at is in the future: the server time is {now.isoformat(timespec='seconds')}"
        )
    if now - recorded_at > DAY and state.settings.replay_age is settings.ReplayAge.LIMITED:
        raise TrialApiError(
            422, "recorded_at is more than 24 hours ago: the system must be decommissioned and replaced"
        )
    if outage.recorded_at and recorded_at < outage.recorded_at:
        raise TrialApiError(422, "recorded_at is earlier than in the previous record: replay in the original order")


def _check_remaining(state: TrialState, outage: OutageReplay, remaining: int) -> None:
    if not outage.remaining:
        return
    expected = outage.remaining - 1
    if remaining < expected or (remaining > expected and state.settings.remaining is settings.RemainingRule.EXACT):
        rule = f"{expected} (the previous record had {outage.remaining})"
        raise TrialApiError(
            422, f"X-Replay-Remaining counts the records after this one: expected {rule}, got {remaining}"
        )


def _resolve_reference(
    state: TrialState, chain: RecordChain, outage: OutageReplay, reference: Mapping[str, str]
) -> TrialRecord:
    """Look up a record of this replay by offset, or an earlier record by id."""
    if "offset" not in reference:
        return require_record(chain, reference["id"])
    offset = int(reference["offset"])
    if offset >= len(outage.ids):
        raise TrialApiError(
            422, f"record.offset {offset} must refer to an earlier record; this one has offset {len(outage.ids)}"
        )
    referenced = require_record(chain, outage.ids[offset])
    by_anchor = state.settings.replay_record is settings.ReplayRecordRule.ANCHOR
    expected = outage.anchor if by_anchor else referenced.id
    if reference["id"] != expected:
        rule = "the last record made online" if by_anchor else "the id of the replayed record"
        raise TrialApiError(422, f"record.id with an offset must be {rule}: {expected}")
    return referenced


def _render_replayed(state: TrialState, record: TrialRecord) -> dict[str, Any]:
    """Render the response with the record's id in the field that the `resolved_id` setting selects."""
    body = render_created(state, record)
    content = body["content"]
    if state.settings.resolved_id is not settings.ResolvedIdRule.ID:
        content["id"] = record.replay
        content.pop("replayed_by")
        content[state.settings.resolved_id.value] = {"id": record.id}
    return body


def replay_hash(content: Mapping[str, Any], variant: settings.ReplayHash, alphabet: settings.ReplayBase64) -> str:
    """Return the expected `X-Replay-Hash` for the `content` of a REPLAY intention."""
    data, seed = _hashed(content, variant), content["operation"]["seed"].encode("utf-8")
    digest = hmac.digest(seed, data, "sha256") if variant is settings.ReplayHash.HMAC else sha256(data).digest()
    return (b64encode if alphabet is settings.ReplayBase64.STANDARD else urlsafe_b64encode)(digest).decode("ascii")


def _hashed(content: Mapping[str, Any], variant: settings.ReplayHash) -> bytes:
    operation = content["operation"]
    seed: bytes = operation["seed"].encode("utf-8")
    match variant:
        case settings.ReplayHash.WHOLE_CONTENT:
            return canonical_json(content)
        case settings.ReplayHash.OPERATION:
            return canonical_json(operation)
        case settings.ReplayHash.SEED_THEN_RECORD:
            return seed + canonical_json(operation["content"])
        case settings.ReplayHash.RECORD_THEN_SEED:
            return canonical_json(operation["content"]) + seed
        case settings.ReplayHash.RECORD_ALONE | settings.ReplayHash.HMAC:
            return canonical_json(operation["content"])
        case settings.ReplayHash.BODY_WITHOUT_METADATA:
            return canonical_json({"content": content})
        case settings.ReplayHash.DECODED_SEED_THEN_RECORD:
            # This decoder accepts both alphabets.
            return urlsafe_b64decode(seed) + canonical_json(operation["content"])
        case settings.ReplayHash.RECORD_AND_SEED:
            return canonical_json({"content": operation["content"], "seed": operation["seed"]})
