"""Wire formats of the mock fiscal API: requests, responses, errors and canonical JSON."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

CODES: Final = {
    400: "E_BAD_REQUEST",
    401: "E_UNAUTHORIZED",
    404: "E_NOT_FOUND",
    405: "E_METHOD_NOT_ALLOWED",
    409: "E_CONFLICT",
    422: "E_UNPROCESSABLE_ENTITY",
    429: "E_TOO_MANY_REQUESTS",
    500: "E_INTERNAL_SERVER_ERROR",
    501: "E_NOT_IMPLEMENTED",
    503: "E_SERVICE_UNAVAILABLE",
}
"""Only the code for 400 comes from a recorded response. The others follow its pattern."""


@dataclass(frozen=True, slots=True)
class TrialRequest:
    """An HTTP request with lower-case header names."""

    method: str
    path: str
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    query: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class TrialResponse:
    """A status, a JSON body and any additional headers."""

    status: int
    body: Mapping[str, Any]
    headers: Mapping[str, str] = field(default_factory=dict)


class TrialApiError(Exception):
    """A rejected request. Status 400 means malformed; 422 means inconsistent with the stored state."""

    def __init__(self, status: int, message: str, retry_after_s: int | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.retry_after_s = retry_after_s


def error_response(status: int, message: str, retry_after_s: int | None = None) -> TrialResponse:
    code = CODES[status]
    error = code.removeprefix("E_").replace("_", " ").capitalize()
    content = {"status": status, "code": code, "error": error, "message": message}
    headers = {} if retry_after_s is None else {"retry-after": str(retry_after_s)}
    return TrialResponse(status, {"content": content}, headers)


DEPTH_MAX: Final = 64
"""Levels of nesting. Explicit, because the depth at which recursion fails depends on the Python version."""


class NotCanonical(ValueError):
    """The value contains a number or an unpaired surrogate, or is nested too deeply."""


def canonical_json(value: Any) -> bytes:
    """Serialise a value without numbers by RFC 8785: UTF-8, no whitespace, with keys sorted by UTF-16 code unit."""
    try:
        return json.dumps(_sorted(value), ensure_ascii=False, separators=(",", ":")).encode("utf-8")
    except UnicodeEncodeError as error:
        raise NotCanonical("a string contains half of a surrogate pair, which has no UTF-8 form") from error


def _sorted(value: Any, depth: int = 0) -> Any:
    if depth > DEPTH_MAX:
        raise NotCanonical(f"it is nested more than {DEPTH_MAX} levels deep")
    match value:
        case dict():
            # Fast path: ASCII keys sort identically by code point and by UTF-16 code unit.
            order = None if all(map(str.isascii, value)) else _utf16
            return {key: _sorted(value[key], depth + 1) for key in sorted(value, key=order)}
        case list():
            return [_sorted(item, depth + 1) for item in value]
        case str() | bool() | None:
            return value
        case _:
            raise NotCanonical(f"{value!r} is a number: amounts and offsets must be strings")


def _utf16(key: str) -> bytes:
    return key.encode("utf-16-be", "surrogatepass")
