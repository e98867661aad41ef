"""Who may use the office: a browser on this machine that has the token, on the office's own pages.

The token is exchanged for a session cookie. All secrets are new at each start, and none is stored.
"""

from __future__ import annotations

import hmac
from typing import Final

from mesh.web.access import is_same_token, new_token
from mesh.web.http import Request

LOOPBACK_NAMES: Final = frozenset({"127.0.0.1", "localhost"})


def is_own_host(request: Request) -> bool:
    """Defeat DNS rebinding. The port may differ, as it does through an SSH tunnel."""
    name, _, port = request.headers.get("host", "").partition(":")
    return name.lower() in LOOPBACK_NAMES and (not port or port.isdecimal())


def is_same_origin(request: Request) -> bool:
    """Browsers send `Origin` with every POST, and `Sec-Fetch-Site` with every request to loopback."""
    own = f"http://{request.headers.get('host', '')}"
    if request.method != "GET":
        return request.headers.get("origin") == own
    is_foreign = request.headers.get("sec-fetch-site", "none") not in {"none", "same-origin"}
    is_link = request.path == "/" and request.headers.get("sec-fetch-dest") == "document"
    return request.headers.get("origin", own) == own and (is_link or not is_foreign)


class Access:
    def __init__(self, port: int) -> None:
        self.token = new_token()
        self._cookie = f"tapmesh-office-{port}={new_token()}"  # Browsers share cookies between ports.
        self._form_key = new_token().encode()

    def sign_in(self, typed: str) -> str | None:
        """Return the `Set-Cookie` header if `typed` is the token, or the address that ends with it."""
        is_valid = is_same_token(typed.rpartition("#")[2], self.token)
        return f"{self._cookie}; Path=/; HttpOnly; SameSite=Strict" if is_valid else None

    def is_signed_in(self, request: Request) -> bool:
        return any(is_same_token(one.strip(), self._cookie) for one in request.headers.get("cookie", "").split(";"))

    def new_form_token(self) -> str:
        """Return a CSRF token. Each is unique, so it also identifies a form that is submitted twice."""
        return self._sign(new_token())

    def is_form_token(self, candidate: str) -> bool:
        return is_same_token(candidate, self._sign(candidate.partition(".")[0]))

    def _sign(self, nonce: str) -> str:
        return f"{nonce}.{hmac.digest(self._form_key, nonce.encode('utf-8', 'replace'), 'sha256').hex()}"
