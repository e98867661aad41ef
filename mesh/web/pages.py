"""What every page of ours has in common: files from the package, headers that allow nothing from elsewhere, refusals.

Pages work without the internet, so each file comes from the program itself, and a browser is told to load no other.
"""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus
from importlib.resources import files
from typing import Final

from mesh.web.http import Response

_CONTENT_SECURITY_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'"
)
PAGE_HEADERS: Final[Mapping[str, str]] = {
    "content-security-policy": _CONTENT_SECURITY_POLICY,
    "cross-origin-resource-policy": "same-origin",
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
    "cache-control": "no-store",
}
_CONTENT_TYPES: Final = {"html": "text/html", "css": "text/css", "js": "text/javascript"}


STYLESHEET: Final = {"/look.css": "look.css"}
"""The look of all pages, in this package."""


def load_files(package: str, names: Mapping[str, str]) -> dict[str, Response]:
    """Answers by path, from the names of files in a package by path."""
    found = {}
    for path, name in names.items():
        content_type = f"{_CONTENT_TYPES[name.rpartition('.')[2]]}; charset=utf-8"
        body = files(package).joinpath(name).read_bytes()
        found[path] = Response(HTTPStatus.OK, content_type, body, headers=PAGE_HEADERS)
    return found


def error_response(status: int, reason: str) -> Response:
    """No, and why, in words for a person."""
    allow = "GET" if status == HTTPStatus.METHOD_NOT_ALLOWED else ""
    return Response(status, "text/plain; charset=utf-8", f"Refused: {reason}.\n".encode(), allow, headers=PAGE_HEADERS)
