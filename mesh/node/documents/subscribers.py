"""Passes the names of what has changed to the application's iterators, in its thread."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from weakref import WeakSet

import trio

from mesh.node.calls import Calls
from mesh.node.maps import ChangedKeys


class Subscribers:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._iterators = WeakSet[ChangedKeys]()
        self._changed: trio.Event | None = None

    def add(self, wait: Callable[[], Awaitable[None]]) -> AsyncIterator[str]:
        """Return an iterator over the names that are published from now on. It calls `wait` while it has none."""
        iterator = ChangedKeys(self._calls, wait)
        self._iterators.add(iterator)
        return iterator

    def publish(self, names: Iterable[str]) -> None:
        changed = dict.fromkeys(sorted(names))
        for iterator in self._iterators:
            iterator.pending.update(changed)
        if changed and self._changed is not None:
            with suppress(trio.ClosedResourceError):
                self._calls.run_sync(self._changed.set)
            self._changed = None

    async def wait(self) -> None:
        """Wait until a name is published."""
        if self._changed is None:
            self._changed = trio.Event()
        await self._calls.run(self._changed.wait)
