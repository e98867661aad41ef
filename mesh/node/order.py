"""Chooses the log that a feed reads next."""

from __future__ import annotations

from mesh.core.lineage import log_number
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE


class UnreadLogs:
    """The application's logs in which one feed may find further entries."""

    def __init__(self, host: IndexHost, *, ordered: bool) -> None:
        self._index, self._logs, self._is_ordered = host.index, host.node.frontier.logs, ordered
        self._index_version = 0
        self._unread: dict[bytes, None] = {}

    def add(self, log_id: bytes) -> None:
        """Queue a log behind the others."""
        if log_id in self._index.log_ids and self._logs[log_id].genesis.lane is APPLICATION_LANE:
            self._unread.pop(log_id, None)
            self._unread[log_id] = None

    def discard(self, log_id: bytes) -> None:
        """Note that the feed has read all of a log's trusted entries."""
        self._unread.pop(log_id, None)

    def first(self) -> bytes | None:
        """Return the log to read, or None. A member's older logs come first."""
        changed, self._index_version = self._index.changed_since(self._index_version), self._index.version
        for log_id in sorted(changed, key=self._age_order) if self._is_ordered else changed:
            self.add(log_id)
        return next(iter(self._unread), None)

    def _age_order(self, log_id: bytes) -> tuple[int, int]:
        """The time breaks ties, which arise when a member is restored from a backup."""
        genesis = self._logs[log_id].genesis
        return log_number(genesis), genesis.time_ms
