"""Derives events from the difference between a cursor and the trusted entries that a host stores.

Nothing is queued, so a slow reader costs no memory, and reading after a restart is the same as following live. The
node's thread prepares events, and only taking one moves the cursor. That step is synchronous and runs in the reader's
thread, which makes reading safe to cancel.
"""

import math
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

import trio

from mesh.core.chain import validate_batch
from mesh.core.entry import NO_PREV, Position, entry_id
from mesh.core.kinds import is_read_by_applications
from mesh.errors import LocalError
from mesh.node.backlog import UnreadLogs
from mesh.node.cursor import Bookmark, Cursor
from mesh.node.events import Entry, Event, Fork, Retraction, Revocation
from mesh.node.host import IndexHost
from mesh.replication.frontier import Segment
from mesh.shell.storage.store import BatchStore

_READ_ENTRIES: Final = 512
_START: Final = Position(-1, NO_PREV)
type _Stored = tuple[Entry, bytes]
"""An entry of any kind, and the id of its predecessor."""


def read_segments(author: str, log_id: bytes, segments: Sequence[Segment], store: BatchStore) -> list[_Stored]:
    """Decode whole segments, which is several times faster than decoding each entry."""
    batches = [validate_batch(log_id, store.read_entries(log_id, segment)) for segment in segments]
    return [
        (Entry(author, log_id, seq, identifier, time_ms, kind, body), prev)
        for batch in batches
        for identifier, (_, _, seq, prev, time_ms, kind, body) in zip(batch.ids, batch.fields, strict=True)
    ]


async def find_lost_logs(host: IndexHost, cursor: Cursor) -> set[bytes]:
    """Return the logs in which a cursor has passed an entry or a fork that the node does not have."""
    frontier, lost = host.node.frontier, set()
    for log_id, (seq, identifier, *_) in cursor.bookmarks.items():
        if frontier.missing_entries(log_id, seq) or not (
            frontier.holds(log_id, Position(seq, identifier), allow_detached=False)
            or identifier in map(entry_id, await host.read_entry(log_id, seq))
        ):
            lost.add(log_id)
    forks = host.node.untrusted_from
    return lost | {log_id for log_id, seq in cursor.forks.items() if seq < forks.get(log_id, math.inf)}


class Feed:
    """The events that follow `cursor`. Changes of trust come before further entries.

    An `ordered` feed delivers each author's entries in the order written.
    """

    def __init__(self, host: IndexHost, cursor: Cursor, *, ordered: bool = True) -> None:
        if cursor.mesh_id not in (b"", host.root.venue_id):
            raise LocalError("the cursor belongs to another mesh; read from Cursor() instead")
        cursor.mesh_id = host.root.venue_id
        self._host, self._index, self._cursor = host, host.index, cursor
        self._logs, self._trust = host.node.frontier.logs, host.index.trust
        self._preparing = trio.Lock()
        self._advancing = threading.Lock()
        """Keeps the search for retractions from missing an entry that the reader's thread is just taking."""
        self._trust_version = -1
        """The cursor reflects all forks and revocations up to this version."""
        self._trust_changes = deque[Callable[[], Event | None]]()
        """Each records a change in the cursor and returns its event, unless another iterator was first."""
        self._unread_logs = UnreadLogs(host, ordered=ordered)
        self._rewound_logs = deque[bytes]()
        self._buffer: list[_Stored] = []
        """The next entries of one log, in reverse order."""

    async def prepare(self, *, with_entries: bool = True) -> bool:
        """Read ahead for :meth:`take`. Return False if the cursor has caught up."""
        async with self._preparing:
            while not self._trust_changes:
                if self._trust_version != self._trust.distrust_version:
                    self._buffer = []
                    await self._find_trust_changes()
                elif self._buffer or not with_entries:
                    return with_entries
                elif not await self._refill():
                    return False
            return True

    def take(self, *, with_entries: bool = True) -> Event | None:
        """Return the next prepared event, if any, and move the cursor past it."""
        while self._trust_changes:
            if event := self._trust_changes.popleft()():
                return event
        with self._advancing:
            while with_entries and self._trust_version == self._trust.distrust_version and (buffer := self._buffer):
                if event := self._advance(*buffer.pop()):
                    return event
        return None

    async def next_event(self, *, with_entries: bool = True) -> Event | None:
        """Return the next event to a reader in the node's thread, or None if the cursor has caught up."""
        while (event := self.take(with_entries=with_entries)) is None and await self.prepare(with_entries=with_entries):
            pass
        return event

    def restart_log(self, log_id: bytes) -> None:
        """Deliver a log's trusted entries again."""
        if log_id in self._cursor.bookmarks:
            self._rewind(log_id, _START)

    def _advance(self, entry: Entry, prev: bytes) -> Entry | Retraction | None:
        position = self._position(entry.log_id)
        if entry.seq != position.seq + 1:  # Another iterator has moved the cursor.
            self._buffer.clear()
            return None
        if prev != position.id:  # The cursor followed a branch that is unknown here.
            self._buffer.clear()
            return self._rewind(entry.log_id, _START)
        author = self._logs[entry.log_id].genesis.certificate
        self._cursor.bookmarks[entry.log_id] = Bookmark(entry.seq, entry.id, author.serial, author.name)
        self._cursor.unsaved_logs.add(entry.log_id)
        return entry if is_read_by_applications(entry.kind) else None

    def _position(self, log_id: bytes) -> Bookmark | Position:
        return self._cursor.bookmarks.get(log_id, _START)

    def _author(self, log_id: bytes) -> str:
        return self._logs[log_id].genesis.certificate.name

    def _is_trusted(self, log_id: bytes, seq: int, identifier: bytes) -> bool:
        """The cursor may remember a fork that this node has lost, or has yet to find again after a restart."""
        is_before_fork = seq < self._cursor.forks.get(log_id, math.inf)
        return self._trust.counts(log_id, seq, identifier) and (is_before_fork or self._trust.is_revoked(log_id))

    # -- Entries ---------------------------------------------------------------------------------------------------

    async def _refill(self) -> bool:
        """Read on in one log. Return False if no log is left to read."""
        while self._rewound_logs:
            self._unread_logs.add(self._rewound_logs.popleft())
        if (log_id := self._unread_logs.first()) is None:
            return False
        if entries := await self._read_trusted(log_id, self._position(log_id).seq + 1):
            self._buffer = entries[::-1]
        else:
            self._unread_logs.discard(log_id)
        return True

    async def _read_trusted(self, log_id: bytes, first_seq: int) -> list[_Stored]:
        """Return a chain of trusted entries that starts at `first_seq`."""
        if self._trust.is_revoked(log_id) and self._trust.log_trust(log_id).counted_to is None:
            return []  # If the cutoff reached it during the read, it would overtake the earlier logs of the chain.
        segments = self._logs[log_id].segments(first_seq, first_seq + _READ_ENTRIES - 1)
        read = partial(read_segments, self._author(log_id), log_id, segments)
        stored = await self._host.read_store(log_id, read) if segments else []
        if len(segments) == 1 and self._is_trusted(log_id, (last := stored[-1][0]).seq, last.id):
            return stored  # The ancestors of a trusted entry are trusted.
        chain: list[_Stored] = []
        last_id = None
        for entry, prev in sorted(stored, key=lambda pair: pair[0].seq):
            follows = prev == last_id if chain else entry.seq == first_seq
            if follows and self._is_trusted(log_id, entry.seq, entry.id):
                chain.append((entry, prev))
                last_id = entry.id
        return chain

    # -- Trust -----------------------------------------------------------------------------------------------------

    async def _find_trust_changes(self) -> None:
        """Prepare the news of revocations and forks or, once the cursor has those, the retractions."""
        version = self._trust.distrust_version
        if changes := list(self._find_news()) or await self._find_retractions():
            self._trust_changes += changes
        else:
            self._trust_version = version

    def _find_news(self) -> Iterator[Callable[[], Event | None]]:
        cursor, trust = self._cursor, self._trust
        for serial in trust.revocations.serials():
            if (number := trust.revocations.number(serial)) > cursor.revocations.get(serial, 0):
                author = next(map(self._author, trust.logs_of(serial)), None)
                yield partial(self._note_revocation, Revocation(serial, author), number)
        for log_id in self._index.log_ids:
            seq = trust.contested_from(log_id)
            if seq is not None and seq < cursor.forks.get(log_id, math.inf):
                yield partial(self._note_fork, Fork(self._author(log_id), log_id, seq))

    async def _find_retractions(self) -> list[Callable[[], Event | None]]:
        retractions: list[Callable[[], Event | None]] = []
        with self._advancing:
            bookmarks = self._cursor.bookmarks.copy()
        for log_id, bookmark in bookmarks.items():
            if log_id not in self._index.log_ids:
                if bookmark.serial in self._trust.revocations:
                    retractions.append(partial(self._retract, log_id, bookmark, _START))
            elif not self._is_trusted(log_id, bookmark.seq, bookmark.id):
                ancestor = await self._find_trusted_ancestor(log_id, Position(bookmark.seq, bookmark.id))
                retractions.append(partial(self._retract, log_id, bookmark, ancestor))
        return retractions

    def _note_revocation(self, revocation: Revocation, number: int) -> Revocation | None:
        if number <= self._cursor.revocations.get(revocation.serial, 0):
            return None
        self._cursor.revocations[revocation.serial] = number
        return revocation

    def _note_fork(self, fork: Fork) -> Fork | None:
        if fork.seq >= self._cursor.forks.get(fork.log_id, math.inf):
            return None
        self._cursor.forks[fork.log_id] = fork.seq
        return fork

    def _retract(self, log_id: bytes, bookmark: Bookmark, position: Position) -> Retraction | None:
        return self._rewind(log_id, position) if self._cursor.bookmarks.get(log_id) is bookmark else None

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
        self._cursor.unsaved_logs.add(log_id)
        if position is not _START:
            self._cursor.bookmarks[log_id] = bookmark._replace(seq=position.seq, id=position.id)
        self._rewound_logs.append(log_id)
        return Retraction(bookmark.author, log_id, max(1, position.seq + 1))
