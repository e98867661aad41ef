"""Tracks the application's calls to a node, so that its stores are never closed under one."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import trio


class Calls:
    """The calls in progress. They may come from tasks that outlive the node's block."""

    def __init__(self, name: str) -> None:
        self._name, self._is_closed = name, False
        self._scopes: set[trio.CancelScope] = set()
        self._finished = trio.Event()

    def require_open(self) -> None:
        if self._is_closed:
            raise trio.ClosedResourceError(f"the node of {self._name} is closed")

    @contextmanager
    def track(self) -> Iterator[None]:
        """Run a call. If the node closes meanwhile, raise `trio.ClosedResourceError` at its next checkpoint."""
        self.require_open()
        with trio.CancelScope() as scope:
            self._scopes.add(scope)
            try:
                yield
            finally:
                self._scopes.remove(scope)
                if self._is_closed and not self._scopes:
                    self._finished.set()
        if scope.cancelled_caught:
            self.require_open()

    async def close(self) -> None:
        """Refuse further calls, interrupt those that wait, and let those finish that are using a store."""
        self._is_closed = True
        for scope in self._scopes:
            scope.cancel()
        if self._scopes:
            with trio.CancelScope(shield=True):
                await self._finished.wait()
