"""The routes with which the office fetches and erases sealed claims, and sends its lists (docs/spec/claims.md)."""

import base64
import hashlib
import hmac
import json
import re
from http import HTTPStatus
from typing import Final

from gateway.guest_page.claim_store import ClaimStore
from mesh.limits import CLAIMS_PER_REQUEST_MAX
from mesh.office.payouts.guest_page import CODES, HOLDS
from mesh.web.http import JSON, Request, Response, parse_json
from mesh.web.pages import PAGE_HEADERS

OFFICE_ROUTES: Final = {
    "/office/claims": "GET",
    "/office/erase": "POST",
    "/office/find-erased": "POST",
    "/office/list": "POST",
}
_CURSOR: Final = re.compile("[0-9]{1,18}")
_CLAIM_ID: Final = re.compile("[0-9a-f]{32}")
_ROW: Final = re.compile("(?:[0-9a-f]{2})+:(?:[0-9a-f]{2})+")


def handle_office(request: Request, store: ClaimStore, token_hash: bytes) -> Response:
    """Answer a request for one of `OFFICE_ROUTES`. This blocks."""
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    is_office = hmac.compare_digest(hashlib.sha256(token.strip().encode()).digest(), token_hash)
    if scheme.lower() != "bearer" or not is_office:
        return _respond(HTTPStatus.UNAUTHORIZED, {"error": "the office's bearer token is required"})
    if request.method != (allowed := OFFICE_ROUTES[request.path]):
        return _respond(HTTPStatus.METHOD_NOT_ALLOWED, {"error": f"use {allowed}"}, allowed)
    if allowed == "GET":
        return _list(store, request.query.get("after", "0"))
    if request.path == "/office/list":
        return _update_list(store, parse_json(request.body))
    if (ids := _parse_ids(parse_json(request.body))) is None:
        return _respond(HTTPStatus.BAD_REQUEST, {"error": 'the body must be {"ids": [32 hexadecimal digits, ...]}'})
    if request.path == "/office/erase":
        return _respond(HTTPStatus.OK, {"erased": store.erase(ids)})
    return _respond(HTTPStatus.OK, {"ids": [claim_id.hex() for claim_id in store.find_erased(ids)]})


def _list(store: ClaimStore, after: str) -> Response:
    if not _CURSOR.fullmatch(after):
        return _respond(HTTPStatus.BAD_REQUEST, {"error": "'after' must be 0, or the 'next' of an earlier response"})
    rows = store.sealed_after(int(after), CLAIMS_PER_REQUEST_MAX)
    claims = [{"id": claim_id.hex(), "sealed": base64.b64encode(sealed).decode()} for _, claim_id, sealed in rows]
    following = rows[-1][0] if len(rows) == CLAIMS_PER_REQUEST_MAX else None
    return _respond(HTTPStatus.OK, {"claims": claims, "next": following})


def _update_list(store: ClaimStore, payload: object) -> Response:
    match payload:
        case {"name": str(name), "version": str(version), "rows": list(rows), "is_last": bool(is_last)} if (
            name in {CODES, HOLDS} and version.isascii() and all(isinstance(x, str) and _ROW.fullmatch(x) for x in rows)
        ):
            pairs = [(bytes.fromhex(key), bytes.fromhex(value)) for key, value in (row.split(":") for row in rows)]
            store.add_to_list(name, version, pairs, is_last=is_last)
            return _respond(HTTPStatus.OK, {"version": store.list_version(name)})
        case _:
            return _respond(HTTPStatus.BAD_REQUEST, {"error": "the body must have name, version, rows and is_last"})


def _parse_ids(payload: object) -> list[bytes] | None:
    match payload:
        case {"ids": list(ids)} if all(isinstance(one, str) and _CLAIM_ID.fullmatch(one) for one in ids):
            return list(map(bytes.fromhex, ids))
        case _:
            return None


def _respond(status: int, payload: dict[str, object], allow: str = "") -> Response:
    challenge = {"www-authenticate": "Bearer"} if status == HTTPStatus.UNAUTHORIZED else {}
    return Response(status, JSON, json.dumps(payload).encode() + b"\n", allow, headers={**PAGE_HEADERS, **challenge})
