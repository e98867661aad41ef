"""A request and its answer, as the rules see them, and how a refusal looks."""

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
"""Only the first is known from a recorded answer; the others follow its pattern."""


@dataclass(frozen=True, slots=True)
class TrialRequest:
    """Header names are in lower case."""

    method: str
    path: str
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    query: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class TrialResponse:
    """Status, the JSON body, and headers beyond those that every answer has."""

    status: int
    body: Mapping[str, Any]
    headers: Mapping[str, str] = field(default_factory=dict)


class TrialApiError(Exception):
    """The request breaks a rule, which the text names. 400: seen in the request alone; 422: against what is held."""

    def __init__(self, status: int, message: str, retry_after_s: int | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.retry_after_s = retry_after_s


def error_response(status: int, message: str, retry_after_s: int | None = None) -> TrialResponse:
    """The body that every refusal has."""
    code = CODES[status]
    error = code.removeprefix("E_").replace("_", " ").capitalize()
    content = {"status": status, "code": code, "error": error, "message": message}
    headers = {} if retry_after_s is None else {"retry-after": str(retry_after_s)}
    return TrialResponse(status, {"content": content}, headers)
