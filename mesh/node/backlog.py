"""What a feed has yet to read: the log that comes next, and the backlog as of one moment."""

from collections import OrderedDict
from heapq import heappop, heappush

from mesh.core.lineage import log_order
from mesh.node.cursor import Cursor
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE


class Backlog:
    """The entries that are readable now, in the logs that changed after a version of the index.

    A reader can catch up with these, although it may never catch up with members that keep writing.
    """

    def __init__(self, host: IndexHost, cursor: Cursor, *, since_version: int = 0) -> None:
        self._cursor = cursor
        self._last_seqs: dict[bytes, int] = {}
        for log_id in host.index.changed_since(since_version):
            if (log := host.node.frontier.logs[log_id]).genesis.lane is APPLICATION_LANE:
                self._last_seqs[log_id] = min(log.highest_seq, host.index.trust.log_trust(log_id).counted_to or 0)
        self._unread: list[bytes] = []

    def is_read(self) -> bool:
        """Return True if the cursor has passed all of them."""
        while self._unread and self._is_read(self._unread[-1]):
            self._unread.pop()
        if not self._unread:  # A retraction may have moved the cursor back.
            self._unread = [log_id for log_id in self._last_seqs if not self._is_read(log_id)]
        return not self._unread

    def _is_read(self, log_id: bytes) -> bool:
        bookmark = self._cursor.bookmarks.get(log_id)
        return (bookmark.seq if bookmark else 0) >= self._last_seqs[log_id]


class UnreadLogs:
    """The application's logs in which one feed may find further entries.

    An `ordered` feed skips the logs that are held back. The index reports them as changed when they are released.
    """

    def __init__(self, host: IndexHost, *, ordered: bool) -> None:
        self._index, self._logs = host.index, host.node.frontier.logs
        self._held_back = host.node.waits.holdback if ordered else ()
        self._index_version = 0
        self._unread: set[bytes] = set()
        self._heaps = OrderedDict[int, list[tuple[tuple[int, int, bytes], bytes]]]()
        """By author's serial, in the order of their turns. A heap may still list discarded logs."""
        self._current_author: int | None = None

    def add(self, log_id: bytes) -> None:
        """Queue a log. That ends its author's turn, but an author who is still waiting keeps its place."""
        is_readable = log_id in self._index.log_ids and log_id not in self._held_back
        if is_readable and (genesis := self._logs[log_id].genesis).lane is APPLICATION_LANE:
            if log_id not in self._unread:
                self._unread.add(log_id)
                heappush(self._heaps.setdefault(genesis.certificate.serial, []), (log_order(genesis), log_id))
            if genesis.certificate.serial == self._current_author:
                self._heaps.move_to_end(genesis.certificate.serial)

    def discard(self, log_id: bytes) -> None:
        """Note that the feed has read all of a log's trusted entries."""
        self._unread.discard(log_id)

    def first(self) -> bytes | None:
        """Return the log to read, or None. A member's older logs come first."""
        changed, self._index_version = self._index.changed_since(self._index_version), self._index.version
        for log_id in sorted(changed, key=lambda log_id: self._logs[log_id].genesis.time_ms):
            self.add(log_id)
        while self._heaps:
            if not (heap := next(iter(self._heaps.values()))):
                self._heaps.popitem(last=False)
            elif heap[0][1] in self._unread:
                self._current_author = next(iter(self._heaps))
                return heap[0][1]
            else:
                heappop(heap)
        return None
