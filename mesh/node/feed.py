"""Derives events from the difference between a cursor and the trusted entries that a host stores.

Nothing is queued, so a slow reader costs no memory, and reading after a restart is the same as following live. The
cursor changes only in the step that returns the event, which makes reading safe to cancel.
"""

from __future__ import annotations

import math
from typing import Final

from mesh.core import entry as signed
from mesh.core.entry import NO_PREV, Position, decode_entry, entry_id
from mesh.core.kinds import APPLICATION_KINDS
from mesh.errors import LocalError
from mesh.node.cursor import Bookmark, Cursor
from mesh.node.events import Entry, Event, Fork, Retraction, Revocation
from mesh.node.index import APPLICATION_LANE, LogIndex
from mesh.replication.frontier import Segment
from mesh.shell.devices.host import Host

_READ_ENTRIES: Final = 256
_START: Final = Position(-1, NO_PREV)


def _public_entry(author: str, entry: signed.Entry) -> Entry:
    return Entry(author, entry.log_id, entry.seq, entry.id, entry.time_ms, entry.kind, entry.body)


class Feed:
    """The events that follow `cursor`. Changes of trust come before further entries."""

    def __init__(self, host: Host, index: LogIndex, cursor: Cursor) -> None:
        if cursor.mesh_id not in (b"", host.root.venue_id):
            raise LocalError("the cursor belongs to another mesh; read from Cursor() instead")
        cursor.mesh_id = host.root.venue_id
        self._host, self._index, self._cursor = host, index, cursor
        self._logs, self._trust = host.node.frontier.logs, index.trust
        self._index_version = 0
        self._trust_version = -1
        """The cursor reflects all forks and revocations up to this version."""
        self._unread_logs: dict[bytes, None] = {}
        self._buffer: list[signed.Entry] = []
        """The next entries of one log, in reverse order."""

    async def next_event(self) -> Event | None:
        """Return the next event, or None if the cursor has caught up."""
        event: Event | None
        while True:
            if self._trust_version != self._trust.version:
                self._buffer.clear()
                if event := await self._next_trust_event():
                    return event
            elif self._buffer:
                if event := self.next_buffered():
                    return event
            elif not await self._refill():
                return None

    def next_buffered(self) -> Event | None:
        """Return the next event if it is already in memory."""
        is_current = self._trust_version == self._trust.version
        return self._advance(self._buffer.pop()) if self._buffer and is_current else None

    def _advance(self, entry: signed.Entry) -> Entry | Retraction | None:
        position = self._position(entry.log_id)
        if entry.seq != position.seq + 1:  # Another iterator has moved the cursor.
            self._buffer.clear()
            return None
        if entry.prev != position.id:  # The cursor followed a branch that is unknown here.
            self._buffer.clear()
            return self._rewind(entry.log_id, _START)
        author = self._logs[entry.log_id].genesis.certificate
        self._cursor.bookmarks[entry.log_id] = Bookmark(entry.seq, entry.id, author.serial, author.name)
        return _public_entry(author.name, entry) if entry.kind in APPLICATION_KINDS else None

    def _position(self, log_id: bytes) -> Position:
        bookmark = self._cursor.bookmarks.get(log_id)
        return _START if bookmark is None else Position(bookmark.seq, bookmark.id)

    def _author(self, log_id: bytes) -> str:
        return self._logs[log_id].genesis.certificate.name

    def _is_trusted(self, log_id: bytes, seq: int, identifier: bytes) -> bool:
        """The cursor may remember a fork that this node has lost, or has yet to find again after a restart."""
        is_before_fork = seq < self._cursor.forks.get(log_id, math.inf)
        return self._trust.counts(log_id, seq, identifier) and (is_before_fork or self._trust.is_revoked(log_id))

    # -- Entries ---------------------------------------------------------------------------------------------------

    async def _refill(self) -> bool:
        """Read on in one log. Return False if no log is left to read."""
        # A member's older logs come first. A log that has changed again waits for the others.
        changed = self._index.changed_since(self._index_version)
        for log_id in sorted(changed, key=self._age_order):
            if self._logs[log_id].genesis.lane is APPLICATION_LANE:
                self._unread_logs.pop(log_id, None)
                self._unread_logs[log_id] = None
        self._index_version = self._index.version
        if not self._unread_logs:
            return False
        log_id = next(iter(self._unread_logs))
        self._buffer = (await self._read_trusted(log_id, self._position(log_id).seq + 1))[::-1]
        if not self._buffer:
            self._unread_logs.pop(log_id, None)
        return True

    def _age_order(self, log_id: bytes) -> tuple[int, int]:
        """The time breaks ties, which arise when a member is restored from a backup."""
        genesis = self._logs[log_id].genesis
        return len(genesis.known_heads), genesis.time_ms

    async def _read_trusted(self, log_id: bytes, first_seq: int) -> list[signed.Entry]:
        """Return a chain of trusted entries that starts at `first_seq`."""
        last_seq = first_seq + _READ_ENTRIES - 1
        segments = [
            Segment(branch.number, max(first_seq, branch.from_seq), min(last_seq, branch.head.seq))
            for branch in self._logs[log_id].attached()
            if branch.from_seq <= last_seq and first_seq <= branch.head.seq
        ]
        stored = map(decode_entry, await self._host.read_entries(log_id, segments) if segments else ())
        chain: list[signed.Entry] = []
        for entry in sorted(stored, key=lambda entry: entry.seq):
            follows = entry.prev == chain[-1].id if chain else entry.seq == first_seq
            if follows and self._is_trusted(log_id, entry.seq, entry.id):
                chain.append(entry)
        return chain

    # -- Trust -----------------------------------------------------------------------------------------------------

    async def _next_trust_event(self) -> Revocation | Fork | Retraction | None:
        cursor, trust = self._cursor, self._trust
        for serial in trust.revocations.serials():
            if (number := trust.revocations.number(serial)) > cursor.revocations.get(serial, 0):
                cursor.revocations[serial] = number
                return Revocation(serial, next(map(self._author, trust.logs_of(serial)), None))
        for log_id in self._index.log_ids:
            seq = trust.contested_from(log_id)
            if seq is not None and seq < cursor.forks.get(log_id, math.inf):
                cursor.forks[log_id] = seq
                return Fork(self._author(log_id), log_id, seq)
        for log_id, bookmark in cursor.bookmarks.items():
            if log_id not in self._index.log_ids:
                if bookmark.serial in trust.revocations:
                    return self._rewind(log_id, _START)
            elif not self._is_trusted(log_id, bookmark.seq, bookmark.id):
                ancestor = await self._find_trusted_ancestor(log_id, self._position(log_id))
                return self._rewind(log_id, ancestor) if cursor.bookmarks.get(log_id) is bookmark else None
        self._trust_version = trust.version
        return None

    async def _find_trusted_ancestor(self, log_id: bytes, position: Position) -> Position:
        """Return the last trusted entry before `position`, or the start of the log if that cannot be established."""
        trusted_to = self._trust.log_trust(log_id).counted_to
        seq = min(trusted_to or 0, self._cursor.forks.get(log_id, position.seq) - 1, position.seq - 1)
        if seq < 1 or position.id not in map(entry_id, await self._host.read_entry(log_id, position.seq)):
            return _START
        match [entry_id(entry) for entry in await self._host.read_entry(log_id, seq)]:
            case [identifier] if self._is_trusted(log_id, seq, identifier):
                return Position(seq, identifier)
            case _:
                return _START

    def _rewind(self, log_id: bytes, position: Position) -> Retraction:
        bookmark = self._cursor.bookmarks.pop(log_id)
        if position is not _START:
            self._cursor.bookmarks[log_id] = bookmark._replace(seq=position.seq, id=position.id)
        if log_id in self._index.log_ids:
            self._unread_logs[log_id] = None
        return Retraction(bookmark.author, log_id, max(1, position.seq + 1))
