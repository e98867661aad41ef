"""Checks that keep other sites away from a page."""

from typing import Final

from mesh.web.http import Request

LOOPBACK_NAMES: Final = frozenset({"127.0.0.1", "localhost"})


def is_own_host(request: Request) -> bool:
    """Defeat DNS rebinding. The port may differ, as it does through an SSH tunnel."""
    name, _, port = request.headers.get("host", "").partition(":")
    return name.lower() in LOOPBACK_NAMES and (not port or port.isdecimal())


def is_same_origin(request: Request, scheme: str = "http") -> bool:
    """Browsers send `Origin` with every POST, and `Sec-Fetch-Site` with every request to loopback or over TLS."""
    own = f"{scheme}://{request.headers.get('host', '')}"
    if request.method != "GET":
        return request.headers.get("origin") == own
    is_foreign = request.headers.get("sec-fetch-site", "none") not in {"none", "same-origin"}
    is_link = request.path == "/" and request.headers.get("sec-fetch-dest") == "document"
    return request.headers.get("origin", own) == own and (is_link or not is_foreign)
