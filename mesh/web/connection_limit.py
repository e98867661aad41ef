"""So many at once, and one more ends the one that has been there longest: a crowd costs itself, never the program."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager

import trio


class ConnectionLimit:
    """Connections of one kind."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._scopes: deque[trio.CancelScope] = deque()

    @contextmanager
    def slot(self, seconds: float) -> Iterator[trio.CancelScope]:
        """Be one of them for so long; `trio.TooSlowError` once that is over, or one too many came."""
        if len(self._scopes) >= self._most:
            self._scopes[0].cancel()
        with trio.fail_after(seconds) as scope:
            self._scopes.append(scope)
            try:
                yield scope
            finally:
                self._scopes.remove(scope)
