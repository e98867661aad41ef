"""Validation of a request's path, method, headers, query and body against `gateway.fiscal_schema`.

Validation precedes authentication, so a 400 implies nothing about the token.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from gateway.fiscal_schema import first_violation
from gateway.fiscal_trial.resources import ACCOUNT_COLLECTIONS
from gateway.fiscal_trial.wire import TrialApiError, TrialRequest

VERSION: Final = "2026-06-01"
_COLLECTIONS: Final = ("tokens", "subjects", "organizations", "taxpayers", "locations", "systems", "records", "files")
_FILTERED_LISTS: Final = ("locations", "systems", "records", "files")


@dataclass(frozen=True, slots=True)
class TrialRoute:
    """A parsed method and path. `id` is empty for a whole collection."""

    method: str
    collection: str
    id: str

    @property
    def resource(self) -> str:
        """The singular name that prefixes the collection's schema definitions."""
        return self.collection.removesuffix("s")


def parse_route(request: TrialRequest) -> TrialRoute:
    """Parse the route. Raise 404 for an unknown path, 405 for an unsupported method and 400 for a malformed id."""
    match request.path.split("/"):
        case ["", collection] if collection in _COLLECTIONS:
            route = TrialRoute(request.method, collection, "")
        case ["", collection, id_] if collection in _COLLECTIONS and collection != "tokens" and id_:
            route = TrialRoute(request.method, collection, id_)
        case _:
            raise TrialApiError(404, f"unknown path {request.path}: paths are /{', /'.join(_COLLECTIONS)}")
    allowed = ["POST"] if route.collection == "tokens" else ["GET", "PATCH" if route.id else "POST"]
    if request.method not in allowed:
        raise TrialApiError(405, f"{request.path} has no method {request.method}: it supports {' and '.join(allowed)}")
    if route.collection == "files" and (route.id or route.method == "POST"):
        raise TrialApiError(404 if route.id else 501, "the mock does not create archives")
    if route.id:
        _validate("account_id" if route.collection in ACCOUNT_COLLECTIONS else "id", route.id, "the id in the path")
    return route


def check_parameters(route: TrialRoute, request: TrialRequest) -> None:
    """Validate the query and all headers except `Authorization`."""
    _validate("headers" if route.method == "GET" else "write_headers", dict(request.headers), "headers")
    query: dict[str, Any] = dict(request.query)
    match route:
        case TrialRoute("GET", collection, ""):
            definition = f"{route.resource}_list_query" if collection in _FILTERED_LISTS else "list_query"
            if collection == "records" and "type" in query:
                query["type"] = query["type"].split(",")
        case TrialRoute("GET", "records"):
            definition = "record_query"
        case _:
            definition = "empty_query"
    _validate(definition, query, "query")


def read_body(route: TrialRoute, request: TrialRequest) -> Mapping[str, Any]:
    """Parse and validate a POST or PATCH body."""
    try:
        body = json.loads(request.body.decode("utf-8"), object_pairs_hook=_reject_duplicate_keys)
        # Reject NaN and unpaired surrogates, which parse but cannot be serialised.
        json.dumps(body, ensure_ascii=False, allow_nan=False).encode("utf-8")
    except (ValueError, RecursionError) as error:
        raise TrialApiError(400, f"the body must be JSON in UTF-8: {error}") from error
    _validate(f"{route.resource}_update_request" if route.id else f"{route.resource}_request", body, "body")
    if route == TrialRoute("POST", "records", ""):
        _check_replay_headers(body["content"], request.headers)
    return dict(body)


def _validate(definition: str, value: object, name: str) -> None:
    if violation := first_violation(definition, value, name):
        raise TrialApiError(400, violation)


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
