"""The mock fiscal API as a pure function from state, request and time to response and new state.

Requests are checked in this order: path and method, headers, query, body, token, idempotency key, endpoint rules.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from hashlib import sha256
from typing import Final

from gateway.fiscal_trial import records, resources, tokens
from gateway.fiscal_trial.replay import accept_replayed
from gateway.fiscal_trial.request_validation import TrialRoute, check_parameters, parse_route, read_body
from gateway.fiscal_trial.state import DAY, CachedResponse, TrialState, ValidatedCall
from gateway.fiscal_trial.wire import TrialApiError, TrialRequest, TrialResponse, canonical_json, error_response
from mesh.values import replace

_UNCACHED_STATUSES: Final = frozenset({401, 409, 429})
"""Transient errors, which are not cached under the request's idempotency key."""
_FINGERPRINTED_HEADERS: Final = ("x-scope-identifier", "x-replay-hash", "x-replay-remaining")
_INJECTED: Final = "the record was refused (injected fault)"


@dataclass(frozen=True, slots=True)
class TrialContext:
    """The time and conditions under which a request is handled."""

    now: datetime
    is_running: bool = False
    """True if another request with the same idempotency key is in progress."""
    rejects_record: bool = False
    """Injected fault: reject the record with status 200."""


def handle_request(state: TrialState, request: TrialRequest, context: TrialContext) -> tuple[TrialResponse, TrialState]:
    """Return the response and the new state."""
    try:
        route = parse_route(request)
        check_parameters(route, request)
        if route.method == "GET":
            return _handle_get(state, route, request, context.now), state
        if route.collection == "tokens":  # This endpoint requires an idempotency key, but ignores it.
            return tokens.issue(state, _validate_write(state, route, request, context.now))
    except TrialApiError as error:
        return error_response(error.status, error.message, error.retry_after_s), state
    return _handle_idempotently(state, route, request, context)


def _handle_idempotently(
    state: TrialState, route: TrialRoute, request: TrialRequest, context: TrialContext
) -> tuple[TrialResponse, TrialState]:
    """Handle a POST or PATCH. Its response, even a refusal, is repeated for 24 hours under its idempotency key."""
    key, fingerprint = request.headers["x-idempotency-key"], _fingerprint(request)
    cached = state.responses.get(key)
    if cached and context.now - cached.at > DAY:
        cached = None
    try:
        call = _validate_write(state, route, request, context.now)
        if context.is_running:
            raise TrialApiError(409, "a request with this idempotency key is still in progress: retry shortly")
        if cached and cached.request != fingerprint:
            raise TrialApiError(422, "this idempotency key was used with a different body or headers within 24 hours")
        if cached:
            return _mark_replayed(cached.response, "true"), state
        response, state = _handle_write(state, route, call, context)
    except TrialApiError as error:
        response = error_response(error.status, error.message, error.retry_after_s)
    if not cached and response.status not in _UNCACHED_STATUSES:
        entry = CachedResponse(fingerprint, response, context.now)
        state = replace(state, responses={**_unexpired_responses(state, context.now), key: entry})
    return _mark_replayed(response, "false"), state


def _validate_write(state: TrialState, route: TrialRoute, request: TrialRequest, now: datetime) -> ValidatedCall:
    body, headers = read_body(route, request), request.headers
    account = tokens.ANONYMOUS if route.collection == "tokens" else tokens.authenticate(state, headers, now)
    content, metadata = body.get("content", {}), body.get("metadata", {})
    return ValidatedCall(now, headers["x-idempotency-key"], route.id, account, headers, content, metadata)


def _fingerprint(request: TrialRequest) -> bytes:
    parts = (request.method, request.path, *(request.headers.get(name, "") for name in _FINGERPRINTED_HEADERS))
    return sha256(b"\0".join((*map(str.encode, parts), request.body))).digest()


def _mark_replayed(response: TrialResponse, value: str) -> TrialResponse:
    return replace(response, headers={**response.headers, "x-idempotency-replayed": value})


def _unexpired_responses(state: TrialState, now: datetime) -> Mapping[str, CachedResponse]:
    """Drop expired responses, scanning the cache only if its oldest entry has expired."""
    oldest = next(iter(state.responses.values()), None)
    if oldest is None or now - oldest.at <= DAY:
        return state.responses
    return {key: cached for key, cached in state.responses.items() if now - cached.at <= DAY}


def _handle_write(
    state: TrialState, route: TrialRoute, call: ValidatedCall, context: TrialContext
) -> tuple[TrialResponse, TrialState]:
    match route:
        case TrialRoute("POST", "records"):
            return _create_record(state, call, context)
        case TrialRoute("PATCH", "records"):
            return records.update(state, call)
        case TrialRoute("PATCH", collection):
            return resources.update(state, collection, call)
        case _:
            return resources.create(state, route.collection, call)


def _create_record(state: TrialState, call: ValidatedCall, context: TrialContext) -> tuple[TrialResponse, TrialState]:
    """Accept a record. Injected refusals apply only to records that are otherwise valid."""
    if not call.account.unit:
        raise TrialApiError(405, "POST /records needs a unit's token, not the GROUP's")
    is_replay = call.content["operation"]["type"] == "REPLAY"
    accepted = (accept_replayed if is_replay else records.accept_online)(state, call)
    body = canonical_json({"content": call.content, "metadata": call.metadata}).decode() if state.refusals else ""
    refusal = next((refusal for refusal in state.refusals if refusal.text in body), None)
    if refusal and not refusal.as_rejected:
        raise TrialApiError(400, _INJECTED)
    return records.reject(state, call, _INJECTED) if refusal or context.rejects_record else accepted


def _handle_get(state: TrialState, route: TrialRoute, request: TrialRequest, now: datetime) -> TrialResponse:
    account = tokens.authenticate(state, request.headers, now)
    call = ValidatedCall(now, "", route.id, account, request.headers, request.query, {})
    return records.get(state, call) if route.collection == "records" else resources.get(state, route.collection, call)
