"""Who may use the office: a browser on this machine that has the token, on the office's own pages.

The token is exchanged for a session cookie. All secrets are new at each start, and none is stored.
"""

from __future__ import annotations

import hmac

from mesh.web.access import is_same_token, new_token
from mesh.web.http import Request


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
