"""Wire formats of the mock fiscal API: requests, responses, errors and canonical JSON."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

CODES: Final = {
    400: "E_BAD_REQUEST",
    401: "E_UNAUTHORIZED_ACCESS",
    403: "E_FORBIDDEN",
    404: "E_NOT_FOUND",
    405: "E_METHOD_NOT_ALLOWED",
    409: "E_CONFLICT",
    413: "E_CONTENT_TOO_LARGE",
    422: "E_UNPROCESSABLE_ENTITY",
    429: "E_TOO_MANY_REQUESTS",
    500: "E_INTERNAL_SERVER_ERROR",
    501: "E_NOT_IMPLEMENTED",
    503: "E_SERVICE_UNAVAILABLE",
}
"""The codes for 400, 401 and 405 are known. The others follow their pattern; 403 and 413 are only injected."""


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
    if status == 503 and retry_after_s is None:
        retry_after_s = 1
    headers = {} if retry_after_s is None else {"retry-after": str(retry_after_s)}
    return TrialResponse(status, {"content": content}, headers)


def canonical_json(value: Any) -> bytes:
    """Serialise a validated value, which has no numbers, by RFC 8785: UTF-8, no whitespace, sorted keys."""
    return json.dumps(_sorted(value), ensure_ascii=False, separators=(",", ":")).encode("utf-8")


def _sorted(value: Any) -> Any:
    match value:
        case dict():
            # Keys sort by UTF-16 code unit, which for ASCII is the default order.
            order = None if all(map(str.isascii, value)) else _utf16
            return {key: _sorted(value[key]) for key in sorted(value, key=order)}
        case list():
            return [_sorted(item) for item in value]
        case _:
            return value


def _utf16(key: str) -> bytes:
    return key.encode("utf-16-be")
