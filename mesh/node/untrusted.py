"""Lists the entries that a node stores but does not trust."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final

from mesh.core.entry import BadSignature, decode_entry, verify_signature
from mesh.core.kinds import LIBRARY_KINDS
from mesh.node.events import Entry
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE

_READ_ENTRIES: Final = 256


class UntrustedEntries(AsyncIterator[Entry]):
    """The entries after a fork or a revocation's cutoff, on every branch, whose signatures are valid."""

    def __init__(self, host: IndexHost) -> None:
        self._host = host
        self._starts = host.calls.run_sync(self._find_starts)
        """The log and first seq of each range that remains to be read."""
        self._buffer = deque[Entry]()

    async def __anext__(self) -> Entry:
        await self._host.calls.checkpoint()
        while self._starts and not self._buffer:
            self._buffer += await self._host.calls.run(self._read, *self._starts[0])
            self._starts.popleft()
        if not self._buffer:
            raise StopAsyncIteration
        return self._buffer.popleft()

    def _find_starts(self) -> deque[tuple[bytes, int]]:
        starts = deque[tuple[bytes, int]]()
        for log_id in self._host.index.log_ids:
            log, trust = self._host.node.frontier.logs[log_id], self._host.index.trust.log_trust(log_id)
            if log.genesis.lane is APPLICATION_LANE and (trust.revoked or trust.contested_from is not None):
                first_seq = (trust.counted_to or 0) + 1 if len(log.branches) == 1 else 1
                starts.extend((log_id, seq) for seq in range(first_seq, log.highest_seq + 1, _READ_ENTRIES))
        return starts

    async def _read(self, log_id: bytes, first_seq: int) -> list[Entry]:
        log, trust = self._host.node.frontier.logs[log_id], self._host.index.trust
        author, entries = log.genesis.certificate, []
        for data in await self._host.read_entries(log_id, log.segments(first_seq, first_seq + _READ_ENTRIES - 1)):
            entry = decode_entry(data)
            if entry.kind in LIBRARY_KINDS and not trust.counts(log_id, entry.seq, entry.id):
                with suppress(BadSignature):
                    verify_signature(data, author.log_key)
                    entries.append(
                        Entry(author.name, log_id, entry.seq, entry.id, entry.time_ms, entry.kind, entry.body)
                    )
        return entries
