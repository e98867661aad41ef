"""Bound the number of concurrent connections by evicting the oldest, so that idle clients cannot lock others out."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager

import trio


class ConnectionLimit:
    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._scopes: deque[trio.CancelScope] = deque()

    @contextmanager
    def slot(self, seconds: float) -> Iterator[trio.CancelScope]:
        """Occupy a slot for the `with` block. Raise `trio.TooSlowError` after `seconds`, or on eviction."""
        if len(self._scopes) >= self._capacity:
            self._scopes[0].cancel()
        with trio.fail_after(seconds) as scope:
            self._scopes.append(scope)
            try:
                yield scope
            finally:
                self._scopes.remove(scope)
