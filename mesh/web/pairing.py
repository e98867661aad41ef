"""Pairing a browser: it exchanges the one-time secret of a QR code for a key, of which only a digest is stored."""

import hashlib
from collections.abc import Callable

from mesh.limits import SCREEN_INVITED_S_MAX
from mesh.web.access import is_same_token


class Invitation[T]:
    """A secret that works once, and for five minutes. `subject` is what it was issued for."""

    def __init__(self, secret: str, subject: T, clock: Callable[[], float]) -> None:
        self.secret, self.subject, self._clock = secret, subject, clock
        self._deadline, self._is_used = clock() + SCREEN_INVITED_S_MAX, False

    @property
    def is_open(self) -> bool:
        return not self._is_used and self._clock() <= self._deadline

    def redeem(self, secret: str) -> bool:
        is_accepted = self.is_open and is_same_token(secret, self.secret)
        self._is_used |= is_accepted
        return is_accepted


def key_digest(key: str) -> bytes:
    return hashlib.sha256(key.encode("utf-8", "replace")).digest()
