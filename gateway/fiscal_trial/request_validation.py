"""The form of a request: path, method, headers and body. It is checked before the token: a 400 says nothing of that."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from gateway.fiscal_trial.record_shapes import METADATA, RECORD
from gateway.fiscal_trial.setup_shapes import CHANGED, CREATED, TOKEN
from gateway.fiscal_trial.shape import an_object, fields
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
    """What a path and a method ask for; `id` is empty for a whole collection."""

    method: str
    collection: str
    id: str


def parse_route(request: TrialRequest) -> TrialRoute:
    """404 for a path that there is not, 405 for a method that it does not have."""
    match request.path.split("/"):
        case ["", collection] if collection in _COLLECTIONS:
            found = TrialRoute(request.method, collection, "")
        case ["", collection, id_] if collection in _COLLECTIONS and id_:
            found = TrialRoute(request.method, collection, id_)
        case _:
            raise TrialApiError(404, f"there is no path {request.path}: paths are /{', /'.join(_COLLECTIONS)}")
    allowed: tuple[str, ...]
    match found:
        case TrialRoute(_, "tokens", id_):
            allowed = () if id_ else ("POST",)
        case TrialRoute(_, "files", _):
            allowed = ("GET",)
        case TrialRoute(_, _, ""):
            allowed = ("GET", "POST")
        case _:
            allowed = ("GET",) if found.collection in _NOTHING_TO_PATCH else ("GET", "PATCH")
    if request.method not in allowed:
        there_is = f"it has {' and '.join(allowed)}" if allowed else "it has none"
        raise TrialApiError(405, f"{request.path} has no method {request.method}: {there_is}")
    return found


def check_headers(asked: TrialRoute, headers: Mapping[str, str]) -> None:
    """The formats of all headers but `Authorization`, which belongs to the token."""
    version = headers.get("x-api-version")
    if version != VERSION:
        raise TrialApiError(400, f"X-Api-Version must be {VERSION}, and is {_describe_header(version)}")
    if asked.method != "GET" and re.fullmatch(_KEY, headers.get("x-idempotency-key", "")) is None:
        found = _describe_header(headers.get("x-idempotency-key"))
        raise TrialApiError(
            400, f"X-Idempotency-Key must be a UUID of version 3 or 4, in lower case, on POST and PATCH, and is {found}"
        )
    for name, (pattern, rule) in _HEADERS.items():
        if name in headers and re.fullmatch(pattern, headers[name]) is None:
            raise TrialApiError(400, f"{name.title()} must be {rule}, and is {_describe_header(headers[name])}")


def _describe_header(value: str | None) -> str:
    return "missing" if value is None else repr(value[:80])


def read_body(asked: TrialRoute, request: TrialRequest) -> Mapping[str, Any]:
    """The checked body of a POST or PATCH: `content`, and `metadata` where there is some."""
    try:
        body = json.loads(request.body.decode("utf-8"), object_pairs_hook=_reject_duplicate_keys)
        # NaN and half a surrogate pair can be read, but not written again.
        json.dumps(body, ensure_ascii=False, allow_nan=False).encode("utf-8")
    except (ValueError, RecursionError) as error:
        raise TrialApiError(400, f"the body must be JSON in UTF-8: {error}") from error
    if asked.method == "PATCH":
        content = CHANGED
    elif asked.collection == "tokens":
        content = TOKEN
    else:
        content = {"records": RECORD, **CREATED}[asked.collection]
    an_object(body, "the body")
    fields({"content": content}, {"metadata": METADATA})(body, "body")
    if asked.collection == "records":
        _check_replay_headers(body["content"], request.headers)
    if asked.collection == "subjects" and "x-scope-identifier" not in request.headers:
        raise TrialApiError(400, "X-Scope-Identifier is missing: a subject is made for the unit that this header names")
    return dict(body)


def _check_replay_headers(content: Mapping[str, Any], headers: Mapping[str, str]) -> None:
    is_replay = content["operation"]["type"] == "REPLAY"
    for name in ("x-replay-hash", "x-replay-remaining"):
        if is_replay and name not in headers:
            raise TrialApiError(400, f"{name.title()} is missing: each replayed record needs both replay headers")
        if not is_replay and name in headers:
            raise TrialApiError(400, f"{name.title()} belongs to replayed records only, and this is none")


def _reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) != len(pairs):
        raise ValueError("an object has the same name twice, so nobody can say what its hash is")
    return found
