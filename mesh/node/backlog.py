"""Lets a reader catch up with one moment, because it may never catch up with members that keep writing."""

from __future__ import annotations

from mesh.node.cursor import Cursor
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE


class Backlog:
    """The entries that are readable now, in the logs that changed after a version of the index."""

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
