"""Static files, security headers and error responses shared by all web pages.

Pages must work offline, so every file ships in the package and the content security policy forbids other origins.
"""

from collections.abc import Mapping
from http import HTTPStatus
from importlib.resources import files
from pathlib import PurePath
from typing import Final

from mesh.web.http import Response


def security_policy(scripts: str = "'self'", styles: str = "'self'", connect_to: str = "'self'") -> str:
    """Return a content security policy that allows only these sources."""
    return (
        f"default-src 'none'; script-src {scripts}; style-src {styles}; connect-src {connect_to}; img-src data:; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )


PAGE_HEADERS: Final[Mapping[str, str]] = {
    "content-security-policy": security_policy(),
    "cross-origin-resource-policy": "same-origin",
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
    "cache-control": "no-store",
}
CONTENT_TYPES: Final = {
    ".css": "text/css; charset=utf-8",
    ".gif": "image/gif",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".png": "image/png",
    ".svg": "image/svg+xml",
}

SHARED_FILES: Final = {"/look.css": "look.css", "/container_units.js": "container_units.js"}
"""The files that all pages share, for ``load_files("mesh.web", SHARED_FILES)``."""


def load_files(package: str, names: Mapping[str, str]) -> dict[str, Response]:
    """Return a response for each URL path in `names`, which maps paths to the names of files in `package`."""
    responses = {}
    for path, name in names.items():
        content_type = CONTENT_TYPES[PurePath(name).suffix]
        body = files(package).joinpath(name).read_bytes()
        responses[path] = Response(HTTPStatus.OK, content_type, body, headers=PAGE_HEADERS)
    return responses


def error_response(status: int, reason: str) -> Response:
    """Return a plain-text error. The courier page recognises tapmesh errors by the prefix "Refused: "."""
    allow = "GET" if status == HTTPStatus.METHOD_NOT_ALLOWED else ""
    return Response(status, "text/plain; charset=utf-8", f"Refused: {reason}.\n".encode(), allow, headers=PAGE_HEADERS)
