"""The iterators that an application reads from. They run in its event loop."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from typing import Final

from mesh.node.cursor import Cursor
from mesh.node.events import Event
from mesh.node.feed import Feed
from mesh.node.host import IndexHost

_TIME_SLICE_S: Final = 0.002
"""Other tasks get a turn this often. A turn after every event would cost more than the event."""


class Events(AsyncIterator[Event]):
    """A class rather than a generator, which would have to be closed and would end at the first cancellation."""

    def __init__(self, host: IndexHost, cursor: object, *, waits: bool) -> None:
        cursor = Cursor() if cursor is None else cursor
        if not isinstance(cursor, Cursor):
            raise TypeError(f"expected a Cursor, not {type(cursor).__name__}; Cursor(saved) restores a saved one")
        self._host, self._feed, self._waits = host, Feed(host, cursor), waits
        self._slice_ends_at = 0.0

    async def __anext__(self) -> Event:
        calls = self._host.calls
        if time.monotonic() < self._slice_ends_at:
            await calls.checkpoint_if_cancelled()
        else:
            await calls.checkpoint()
            self._slice_ends_at = time.monotonic() + _TIME_SLICE_S
        calls.require_open()
        while (event := self._feed.take()) is None:
            if not await calls.run(self._prepare):
                raise StopAsyncIteration
        return event

    async def _prepare(self) -> bool:
        while not (is_ready := await self._feed.prepare()) and self._waits:
            await self._host.followers.park()
        return is_ready
