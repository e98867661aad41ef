"""The mock fiscal API as a pure function from state, request and time to response and new state.

Requests are checked in this order: path and method, headers, body, token, idempotency key, endpoint rules.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from hashlib import sha256
from typing import Any, Final

from gateway.fiscal_trial import records, resources, tokens
from gateway.fiscal_trial.replay import accept_replayed
from gateway.fiscal_trial.request_validation import TrialRoute, check_headers, parse_route, read_body
from gateway.fiscal_trial.state import DAY, CachedResponse, TrialState, ValidatedCall, new_id
from gateway.fiscal_trial.wire import NotCanonical, TrialApiError, TrialRequest, TrialResponse, error_response

_UNCACHED_STATUSES: Final = frozenset({401, 409, 429})
"""Transient errors, which are not cached under the request's idempotency key."""


@dataclass(frozen=True, slots=True)
class TrialContext:
    """The time and conditions under which a request is handled."""

    now: datetime
    is_running: bool = False
    """True if another request with the same idempotency key is in progress."""
    rejects_record: bool = False
    """Injected fault: reject the record with status 200."""


def handle_request(state: TrialState, request: TrialRequest, context: TrialContext) -> tuple[TrialResponse, TrialState]:
    """Return the response and the new state. A repeated idempotency key returns the cached response for 24 hours."""
    try:
        route = parse_route(request)
        check_headers(route, request.headers)
        if route.method == "GET":
            return _handle_get(state, route, request, context.now), state
    except TrialApiError as rejection:
        return error_response(rejection.status, rejection.message, rejection.retry_after_s), state
    key = request.headers["x-idempotency-key"]
    fingerprint = sha256(b"\0".join((request.method.encode(), request.path.encode(), request.body))).digest()
    cached = state.responses.get(key)
    if cached and context.now - cached.at > DAY:
        cached = None
    try:
        body = read_body(route, request)
        account = tokens.ANONYMOUS
        if route.collection != "tokens":
            account = tokens.authenticate(state, request.headers, context.now)
        if context.is_running:
            raise TrialApiError(409, "a request with this idempotency key is still in progress: retry shortly")
        if cached and cached.request != fingerprint:
            raise TrialApiError(422, "this idempotency key was used with a different body within the last 24 hours")
        if cached:
            headers = {**cached.response.headers, "x-idempotency-replayed": "true"}
            return replace(cached.response, headers=headers), state
        call = ValidatedCall(
            context.now, key, route.id, account, request.headers, body["content"], body.get("metadata", {})
        )
        response, state = _handle_write(state, route, call, rejects_record=context.rejects_record)
    except TrialApiError as rejection:
        response = error_response(rejection.status, rejection.message, rejection.retry_after_s)
    except (NotCanonical, RecursionError) as error:
        response = error_response(400, f"cannot sign the record, because its canonical form is ambiguous: {error}")
    if cached or response.status in _UNCACHED_STATUSES:
        return response, state
    return response, replace(
        state,
        responses={**_unexpired_responses(state, context.now), key: CachedResponse(fingerprint, response, context.now)},
    )


def _unexpired_responses(state: TrialState, now: datetime) -> Mapping[str, CachedResponse]:
    """Drop expired responses, scanning the cache only if its oldest entry has expired."""
    oldest = next(iter(state.responses.values()), None)
    if oldest is None or now - oldest.at <= DAY:
        return state.responses
    return {key: cached for key, cached in state.responses.items() if now - cached.at <= DAY}


def _handle_write(
    state: TrialState, route: TrialRoute, call: ValidatedCall, *, rejects_record: bool
) -> tuple[TrialResponse, TrialState]:
    match route:
        case TrialRoute("PATCH", collection):
            return resources.change_state(state, collection, call)
        case TrialRoute(_, "tokens"):
            return tokens.issue(state, call)
        case TrialRoute(_, "records"):
            if not call.account.unit:
                raise TrialApiError(405, "POST /records needs a unit's token, not the GROUP's")
            is_replay = call.content["operation"]["type"] == "REPLAY"
            response, after = (accept_replayed if is_replay else records.accept_online)(state, call)
            return (_rejected(state, call), state) if rejects_record else (response, after)
        case _:
            return resources.create(state, route.collection, call)


def _rejected(state: TrialState, call: ValidatedCall) -> TrialResponse:
    """Build a rejection with status 200."""
    logs = [{"severity": "ERROR", "message": "the record was rejected (injected fault)"}]
    content = {"id": new_id(state, call, "rejected"), "type": call.content["type"], "state": "REJECTED"}
    return TrialResponse(200, {"content": {**content, "mode": "FINISHED", "logs": logs}})


def _handle_get(state: TrialState, route: TrialRoute, request: TrialRequest, now: datetime) -> TrialResponse:
    account = tokens.authenticate(state, request.headers, now)
    query: Mapping[str, Any] = request.query
    call = ValidatedCall(now, "", route.id, account, request.headers, query, {})
    if route.collection == "records":
        return records.get_records(state, call)
    if route.collection == "files":
        if route.id:
            raise TrialApiError(404, "this trial server does not support archives")
        return TrialResponse(200, {"results": []})
    return resources.get_resources(state, route.collection, call)
