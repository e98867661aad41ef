"""Request, response and error types of the mock fiscal API."""

from __future__ import annotations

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
