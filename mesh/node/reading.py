"""The iterators that an application reads from. They run in its event loop."""

import time
from collections import deque
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from typing import Final

from mesh.core.entry import BadSignature, decode_entry, verify_signature
from mesh.core.kinds import is_read_by_applications
from mesh.node.cursor import Cursor
from mesh.node.events import Entry, Event
from mesh.node.feed import Feed
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE

_READ_ENTRIES: Final = 256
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


class UntrustedEntries(AsyncIterator[Entry]):
    """The entries after a fork or a revocation's cutoff, on every branch, whose signatures are valid."""

    def __init__(self, host: IndexHost) -> None:
        self._host = host
        self._starts = host.calls.run_sync(find_untrusted, host, host.index.log_ids)
        """The log and first seq of each range that remains to be read."""
        self._buffer = deque[Entry]()

    async def __anext__(self) -> Entry:
        await self._host.calls.checkpoint()
        while self._starts and not self._buffer:
            self._buffer += await self._host.calls.run(read_untrusted, self._host, *self._starts[0])
            self._starts.popleft()
        if not self._buffer:
            raise StopAsyncIteration
        return self._buffer.popleft()


def find_untrusted(host: IndexHost, log_ids: Iterable[bytes]) -> deque[tuple[bytes, int]]:
    starts = deque[tuple[bytes, int]]()
    for log_id in log_ids:
        log, trust = host.node.frontier.logs[log_id], host.index.trust.log_trust(log_id)
        if log.genesis.lane is APPLICATION_LANE and (trust.revoked or trust.contested_from is not None):
            first_seq = (trust.counted_to or 0) + 1 if len(log.branches) == 1 else 1
            starts.extend((log_id, seq) for seq in range(first_seq, log.highest_seq + 1, _READ_ENTRIES))
    return starts


async def read_untrusted(host: IndexHost, log_id: bytes, first_seq: int) -> list[Entry]:
    log, trust = host.node.frontier.logs[log_id], host.index.trust
    author, entries = log.genesis.certificate, []
    for data in await host.read_entries(log_id, log.segments(first_seq, first_seq + _READ_ENTRIES - 1)):
        entry = decode_entry(data)
        if is_read_by_applications(entry.kind) and not trust.counts(log_id, entry.seq, entry.id):
            with suppress(BadSignature):
                verify_signature(data, author.log_key)
                entries.append(Entry(author.name, log_id, entry.seq, entry.id, entry.time_ms, entry.kind, entry.body))
    return entries
