"""The whole server as one function: a request and the time in, an answer and the new state out.

Each request is checked in this order: path and method, headers, body, token, idempotency key, and then the rules of the
call itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from hashlib import sha256
from typing import Any, Final

from gateway.fiscal_trial import records, resources, tokens
from gateway.fiscal_trial.canonical import NotCanonical
from gateway.fiscal_trial.replay import accept_replayed
from gateway.fiscal_trial.request_validation import TrialRoute, check_headers, parse_route, read_body
from gateway.fiscal_trial.state import DAY, CachedResponse, TrialState, ValidatedCall, new_id
from gateway.fiscal_trial.wire import TrialApiError, TrialRequest, TrialResponse, error_response

_UNCACHED_STATUSES: Final = frozenset({401, 409, 429})
"""Refusals that the same request may get over: they are not kept under its idempotency key."""


@dataclass(frozen=True, slots=True)
class TrialContext:
    """What else matters at the moment of a request."""

    now: datetime
    is_running: bool = False
    """Another request with the same idempotency key has not been answered yet."""
    rejects_record: bool = False
    """Say 200 to a record, and reject it."""


def handle_request(state: TrialState, request: TrialRequest, around: TrialContext) -> tuple[TrialResponse, TrialState]:
    """Serve one request."""
    try:
        asked = parse_route(request)
        check_headers(asked, request.headers)
        if asked.method == "GET":
            return _handle_get(state, asked, request, around.now), state
    except TrialApiError as refused:
        return error_response(refused.status, refused.message, refused.retry_after_s), state
    key = request.headers["x-idempotency-key"]
    fingerprint = sha256(b"\0".join((request.method.encode(), request.path.encode(), request.body))).digest()
    stored = state.responses.get(key)
    if stored and around.now - stored.at > DAY:
        stored = None
    try:
        body = read_body(asked, request)
        account = tokens.ANONYMOUS
        if asked.collection != "tokens":
            account = tokens.authenticate(state, request.headers, around.now)
        if around.is_running:
            raise TrialApiError(409, "the first request with this idempotency key still runs: ask again in a moment")
        if stored and stored.request != fingerprint:
            raise TrialApiError(
                422, "this idempotency key belongs to a request with another body, sent within 24 hours"
            )
        if stored:
            again = {**stored.response.headers, "x-idempotency-replayed": "true"}
            return replace(stored.response, headers=again), state
        call = ValidatedCall(
            around.now, key, asked.id, account, request.headers, body["content"], body.get("metadata", {})
        )
        given, state = _handle_write(state, asked, call, means_no=around.rejects_record)
    except TrialApiError as refused:
        given = error_response(refused.status, refused.message, refused.retry_after_s)
    except (NotCanonical, RecursionError) as error:
        given = error_response(400, f"the record cannot be signed, because its canonical form is not certain: {error}")
    if stored or given.status in _UNCACHED_STATUSES:
        return given, state
    return given, replace(
        state,
        responses={**_unexpired_responses(state, around.now), key: CachedResponse(fingerprint, given, around.now)},
    )


def _unexpired_responses(state: TrialState, now: datetime) -> Mapping[str, CachedResponse]:
    """The answers so far, without old ones: they are looked through only when the first of them is old."""
    first = next(iter(state.responses.values()), None)
    if first is None or now - first.at <= DAY:
        return state.responses
    return {key: one for key, one in state.responses.items() if now - one.at <= DAY}


def _handle_write(
    state: TrialState, asked: TrialRoute, call: ValidatedCall, *, means_no: bool
) -> tuple[TrialResponse, TrialState]:
    match asked:
        case TrialRoute("PATCH", collection):
            return resources.change_state(state, collection, call)
        case TrialRoute(_, "tokens"):
            return tokens.issue(state, call)
        case TrialRoute(_, "records"):
            if not call.account.unit:
                raise TrialApiError(405, "POST /records needs a unit's token, and this is the GROUP's")
            is_replay = call.content["operation"]["type"] == "REPLAY"
            given, after = (accept_replayed if is_replay else records.accept_online)(state, call)
            return (_rejected(state, call), state) if means_no else (given, after)
        case _:
            return resources.create(state, asked.collection, call)


def _rejected(state: TrialState, call: ValidatedCall) -> TrialResponse:
    """Status 200, and yet nothing was recorded."""
    logs = [{"severity": "ERROR", "message": "the record was rejected, as this trial server was told to do"}]
    content = {"id": new_id(state, call, "rejected"), "type": call.content["type"], "state": "REJECTED"}
    return TrialResponse(200, {"content": {**content, "mode": "FINISHED", "logs": logs}})


def _handle_get(state: TrialState, asked: TrialRoute, request: TrialRequest, now: datetime) -> TrialResponse:
    account = tokens.authenticate(state, request.headers, now)
    query: Mapping[str, Any] = request.query
    call = ValidatedCall(now, "", asked.id, account, request.headers, query, {})
    if asked.collection == "records":
        return records.get_records(state, call)
    if asked.collection == "files":
        if asked.id:
            raise TrialApiError(404, "this trial server makes no archives")
        return TrialResponse(200, {"results": []})
    return resources.get_resources(state, asked.collection, call)
