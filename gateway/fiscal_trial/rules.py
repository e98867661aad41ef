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
from gateway.fiscal_trial.replay import take_replayed
from gateway.fiscal_trial.request_validation import Route, check_headers, read_body, route
from gateway.fiscal_trial.state import DAY, Call, State, Stored, new_id
from gateway.fiscal_trial.wire import Answer, Refused, Request, refusal

_FORGOTTEN: Final = frozenset({401, 409, 429})
"""Refusals that the same request may get over: they are not kept under its idempotency key."""


@dataclass(frozen=True, slots=True)
class Around:
    """What else matters at the moment of a request."""

    now: datetime
    is_running: bool = False
    """Another request with the same idempotency key has not been answered yet."""
    means_no: bool = False
    """Say 200 to a record, and reject it."""


def answer(state: State, request: Request, around: Around) -> tuple[Answer, State]:
    """Serve one request."""
    try:
        asked = route(request)
        check_headers(asked, request.headers)
        if asked.method == "GET":
            return _look(state, asked, request, around.now), state
    except Refused as refused:
        return refusal(refused.status, refused.message, refused.retry_after_s), state
    key = request.headers["x-idempotency-key"]
    fingerprint = sha256(b"\0".join((request.method.encode(), request.path.encode(), request.body))).digest()
    stored = state.answers.get(key)
    if stored and around.now - stored.at > DAY:
        stored = None
    try:
        body = read_body(asked, request)
        account = tokens.NOBODY
        if asked.collection != "tokens":
            account = tokens.account_of(state, request.headers, around.now)
        if around.is_running:
            raise Refused(409, "the first request with this idempotency key still runs: ask again in a moment")
        if stored and stored.request != fingerprint:
            raise Refused(422, "this idempotency key belongs to a request with another body, sent within 24 hours")
        if stored:
            again = {**stored.answer.headers, "x-idempotency-replayed": "true"}
            return replace(stored.answer, headers=again), state
        call = Call(around.now, key, asked.id, account, request.headers, body["content"], body.get("metadata", {}))
        given, state = _act(state, asked, call, means_no=around.means_no)
    except Refused as refused:
        given = refusal(refused.status, refused.message, refused.retry_after_s)
    except (NotCanonical, RecursionError) as error:
        given = refusal(400, f"the record cannot be signed, because its canonical form is not certain: {error}")
    if stored or given.status in _FORGOTTEN:
        return given, state
    return given, replace(state, answers={**_kept(state, around.now), key: Stored(fingerprint, given, around.now)})


def _kept(state: State, now: datetime) -> Mapping[str, Stored]:
    """The answers so far, without old ones: they are looked through only when the first of them is old."""
    first = next(iter(state.answers.values()), None)
    if first is None or now - first.at <= DAY:
        return state.answers
    return {key: one for key, one in state.answers.items() if now - one.at <= DAY}


def _act(state: State, asked: Route, call: Call, *, means_no: bool) -> tuple[Answer, State]:
    match asked:
        case Route("PATCH", collection):
            return resources.change(state, collection, call)
        case Route(_, "tokens"):
            return tokens.issue(state, call)
        case Route(_, "records"):
            if not call.account.unit:
                raise Refused(405, "POST /records needs a unit's token, and this is the GROUP's")
            is_replay = call.content["operation"]["type"] == "REPLAY"
            given, after = (take_replayed if is_replay else records.take_online)(state, call)
            return (_rejected(state, call), state) if means_no else (given, after)
        case _:
            return resources.create(state, asked.collection, call)


def _rejected(state: State, call: Call) -> Answer:
    """Status 200, and yet nothing was recorded."""
    logs = [{"severity": "ERROR", "message": "the record was rejected, as this trial server was told to do"}]
    content = {"id": new_id(state, call, "rejected"), "type": call.content["type"], "state": "REJECTED"}
    return Answer(200, {"content": {**content, "mode": "FINISHED", "logs": logs}})


def _look(state: State, asked: Route, request: Request, now: datetime) -> Answer:
    account = tokens.account_of(state, request.headers, now)
    query: Mapping[str, Any] = request.query
    call = Call(now, "", asked.id, account, request.headers, query, {})
    if asked.collection == "records":
        return records.look(state, call)
    if asked.collection == "files":
        if asked.id:
            raise Refused(404, "this trial server makes no archives")
        return Answer(200, {"results": []})
    return resources.look(state, asked.collection, call)
