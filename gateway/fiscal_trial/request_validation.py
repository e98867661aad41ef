"""Validation of path, method, headers and body. It precedes authentication, so a 400 implies nothing about the
token.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from gateway.fiscal_trial.schemas import CHANGED, CREATED, METADATA, RECORD, TOKEN, an_object, fields
from gateway.fiscal_trial.wire import TrialApiError, TrialRequest

VERSION: Final = "2026-06-01"
_COLLECTIONS: Final = ("tokens", "subjects", "organizations", "taxpayers", "locations", "systems", "records", "files")
_NOTHING_TO_PATCH: Final = ("organizations", "subjects", "records", "files")
_UUID: Final = r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"
_KEY: Final = r"[0-9a-f]{8}-[0-9a-f]{4}-[34][0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}"
_HEADERS: Final = {
    "x-replay-hash": (r"(?=.{1,64}$)[A-Za-z0-9+/_\-]+={0,2}", "base64 of at most 64 characters"),
    "x-replay-remaining": (r"[0-9]{1,15}", "1 to 15 digits"),
    "x-scope-identifier": (_UUID, "the UUID of a unit, in lower case"),
}


@dataclass(frozen=True, slots=True)
class TrialRoute:
    """A parsed method and path. `id` is empty for a whole collection."""

    method: str
    collection: str
    id: str


def parse_route(request: TrialRequest) -> TrialRoute:
    """Parse the route. Raise 404 for an unknown path and 405 for an unsupported method."""
    match request.path.split("/"):
        case ["", collection] if collection in _COLLECTIONS:
            route = TrialRoute(request.method, collection, "")
        case ["", collection, id_] if collection in _COLLECTIONS and id_:
            route = TrialRoute(request.method, collection, id_)
        case _:
            raise TrialApiError(404, f"unknown path {request.path}: paths are /{', /'.join(_COLLECTIONS)}")
    allowed: tuple[str, ...]
    match route:
        case TrialRoute(_, "tokens", id_):
            allowed = () if id_ else ("POST",)
        case TrialRoute(_, "files", _):
            allowed = ("GET",)
        case TrialRoute(_, _, ""):
            allowed = ("GET", "POST")
        case _:
            allowed = ("GET",) if route.collection in _NOTHING_TO_PATCH else ("GET", "PATCH")
    if request.method not in allowed:
        hint = f"it supports {' and '.join(allowed)}" if allowed else "it supports none"
        raise TrialApiError(405, f"{request.path} has no method {request.method}: {hint}")
    return route


def check_headers(route: TrialRoute, headers: Mapping[str, str]) -> None:
    """Validate all headers except `Authorization`."""
    version = headers.get("x-api-version")
    if version != VERSION:
        raise TrialApiError(400, f"X-Api-Version must be {VERSION}, but is {_describe_header(version)}")
    if route.method != "GET" and re.fullmatch(_KEY, headers.get("x-idempotency-key", "")) is None:
        actual = _describe_header(headers.get("x-idempotency-key"))
        raise TrialApiError(
            400,
            f"X-Idempotency-Key must be a lower-case UUID of version 3 or 4 on POST and PATCH, but is {actual}",
        )
    for name, (pattern, rule) in _HEADERS.items():
        if name in headers and re.fullmatch(pattern, headers[name]) is None:
            raise TrialApiError(400, f"{name.title()} must be {rule}, but is {_describe_header(headers[name])}")


def _describe_header(value: str | None) -> str:
    return "missing" if value is None else repr(value[:80])


def read_body(route: TrialRoute, request: TrialRequest) -> Mapping[str, Any]:
    """Parse and validate a POST or PATCH body: `content` and optional `metadata`."""
    try:
        body = json.loads(request.body.decode("utf-8"), object_pairs_hook=_reject_duplicate_keys)
        # Reject NaN and unpaired surrogates, which parse but cannot be serialised.
        json.dumps(body, ensure_ascii=False, allow_nan=False).encode("utf-8")
    except (ValueError, RecursionError) as error:
        raise TrialApiError(400, f"the body must be JSON in UTF-8: {error}") from error
    if route.method == "PATCH":
        content = CHANGED
    elif route.collection == "tokens":
        content = TOKEN
    else:
        content = {"records": RECORD, **CREATED}[route.collection]
    an_object(body, "the body")
    fields({"content": content}, {"metadata": METADATA})(body, "body")
    if route.collection == "records":
        _check_replay_headers(body["content"], request.headers)
    if route.collection == "subjects" and "x-scope-identifier" not in request.headers:
        raise TrialApiError(400, "X-Scope-Identifier is missing: it must identify the new subject's unit")
    return dict(body)


def _check_replay_headers(content: Mapping[str, Any], headers: Mapping[str, str]) -> None:
    is_replay = content["operation"]["type"] == "REPLAY"
    for name in ("x-replay-hash", "x-replay-remaining"):
        if is_replay and name not in headers:
            raise TrialApiError(400, f"{name.title()} is missing: each replayed record needs both replay headers")
        if not is_replay and name in headers:
            raise TrialApiError(400, f"{name.title()} is only allowed on replayed records")


def _reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) != len(pairs):
        raise ValueError("an object has the same name twice, so its hash is ambiguous")
    return members
