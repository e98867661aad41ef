"""The download policy: which of the ledger's entries this device lacks, and which to request next. No I/O.

The ledger lists the logs that changed, so the work follows new entries and not the number of logs. Nothing here is
durable: the device's own frontier says where each log resumes.

* Logs are requested in the mesh's order (:mod:`mesh.replication.priority`). Standing updates count as control logs
  here, so they also pass between the uploads of a backlog, but they go last among those.
* What the node would refuse, because of a quota or a quarantine, is not requested until it would accept it.
* A head that is still missing after its transfer is retried with unlimited backoff, so it neither loops nor is lost.
"""

import math
from dataclasses import dataclass, field
from typing import Final

from gateway.download_api import RANGES_PER_DOWNLOAD_MAX, SMALL_ENTRY_BYTES, DownloadRequest, LogChange, WantedRange
from mesh.core.entry import Position
from mesh.core.log_flags import is_standings_log
from mesh.limits import BATCH_BYTES_MAX, BRANCHES_PER_LOG_MAX, LOCATOR_IDS_MAX
from mesh.replication.node import Node
from mesh.replication.priority import LIVE_ENTRIES_MAX, Priority, priority_of, transfer_rank

_RETRY_S: Final = 2.0


@dataclass(slots=True)
class _Transfer:
    """The progress towards one head."""

    received: Position | None = None
    attempts: int = 0
    retry_at: float = -math.inf


@dataclass(slots=True)
class _WantedLog:
    change: LogChange
    order: int
    is_live: bool
    transfers: dict[Position, _Transfer] = field(default_factory=dict)


class DownloadPlanner:
    """Plans the downloads from one ledger. With `metered`, only essential logs are requested."""

    def __init__(self, node: Node, *, metered: bool = False) -> None:
        self._node, self._frontier, self.metered = node, node.frontier, metered
        self._wanted: dict[bytes, _WantedLog] = {}
        self._listed = 0

    def forget(self) -> None:
        """Drop the plan, because the ledger may have been rolled back."""
        self._wanted.clear()

    def on_changes(self, changes: list[LogChange], *, is_live: bool) -> None:
        """Record changed logs, given in transfer order. They go before earlier changes of the same priority."""
        for change in reversed(changes):
            before = self._wanted.pop(change.log_id, None)
            heads = [head for head in change.heads if self._lacks(change, head)]
            if not heads or (self.metered and not change.is_essential):
                continue
            self._listed += 1
            is_small = self.count_missing(change) <= LIVE_ENTRIES_MAX
            wanted = self._wanted[change.log_id] = _WantedLog(change, -self._listed, is_live and is_small)
            earlier = {} if before is None else before.transfers
            # A head that has advanced keeps its progress, or a long fork that keeps growing would never arrive.
            advanced = (transfer.received for head, transfer in earlier.items() if head not in heads)
            wanted.transfers = {head: earlier.get(head) or _Transfer(next(advanced, None)) for head in heads}

    def next_request(self, now: float, bytes_wanted: int, *, control_only: bool = False) -> DownloadRequest | None:
        """Return the most urgent ranges that are due, at most one for each log."""
        ranges: list[WantedRange] = []
        bytes_wanted = min(bytes_wanted, BATCH_BYTES_MAX)
        room = bytes_wanted // SMALL_ENTRY_BYTES
        for wanted in sorted(self._wanted.values(), key=self._urgency):
            is_full = room <= 0 or len(ranges) == RANGES_PER_DOWNLOAD_MAX
            if is_full or (control_only and self._priority(wanted.change) is not Priority.CONTROL):
                break
            if due := [head for head in self._fetchable(wanted) if wanted.transfers[head].retry_at <= now]:
                ranges.append(self._range(wanted, due[0]))
                room -= due[0].seq + 1 - ranges[-1].likely_first_seq
        return DownloadRequest(bytes_wanted, ranges) if ranges else None

    def on_received(self, wanted: WantedRange, tip: Position | None, now: float) -> None:
        """Record the last entry of the batch that answered a range, or None if there was no valid batch."""
        log = self._wanted.get(wanted.log_id)
        if log is None or (transfer := log.transfers.get(wanted.target)) is None:
            return
        has_advanced = tip is not None and (transfer.received is None or tip.seq > transfer.received.seq)
        if tip is not None and has_advanced and tip.seq < wanted.target.seq:
            transfer.received = tip
        else:
            transfer.received, transfer.retry_at = None, now + _RETRY_S * 4**transfer.attempts
            transfer.attempts += 1

    def is_behind(self, log_id: bytes) -> bool:
        """True if the ledger is ahead in this log, and its download has met no fork and no failure."""
        wanted, log = self._wanted.get(log_id), self._frontier.logs.get(log_id)
        if wanted is None or len(wanted.change.heads) > 1 or (log is not None and len(log.heads()) > 1):
            return False
        return any(not wanted.transfers[head].attempts for head in self._fetchable(wanted))

    def remaining(self, *, background: bool = True) -> int:
        """Count the entries to download. A fork, whose start is unknown, counts as at least one."""
        return sum(
            max(1, self.count_missing(wanted.change))
            for wanted in list(self._wanted.values())
            if self._fetchable(wanted) and (background or wanted.change.priority is not Priority.BACKGROUND)
        )

    def count_missing(self, change: LogChange) -> int:
        return self._frontier.missing_entries(change.log_id, max(change.heads).seq)

    def _lacks(self, change: LogChange, head: Position) -> bool:
        if len(change.heads) == 1:
            # If our log is as long but on another branch, our upload makes the ledger list both heads.
            return self._frontier.missing_entries(change.log_id, head.seq) > 0
        return not self._frontier.holds(change.log_id, head, allow_detached=False)

    def _fetchable(self, wanted: _WantedLog) -> list[Position]:
        """Return the missing heads that the node would store, and forget a log that has arrived by any path."""
        missing = [head for head in wanted.transfers if self._lacks(wanted.change, head)]
        if not missing:
            del self._wanted[wanted.change.log_id]
        log = self._frontier.logs.get(wanted.change.log_id)
        if log is not None and len(log.branches) >= BRANCHES_PER_LOG_MAX:
            # Only a transfer shows whether a head extends a stored branch, or is one too many.
            missing = [head for head in missing if not wanted.transfers[head].attempts]
        return [head for head in missing if self._node.would_store(wanted.change.log_id, head)]

    def _range(self, wanted: _WantedLog, head: Position) -> WantedRange:
        log, received = self._frontier.logs.get(wanted.change.log_id), wanted.transfers[head].received
        known = [] if log is None else log.heads() if len(wanted.change.heads) == 1 else log.locator()
        if received is not None and received not in known:
            known.insert(0, received)
        return WantedRange(wanted.change.log_id, head, tuple(known[:LOCATOR_IDS_MAX]))

    def _priority(self, change: LogChange) -> Priority:
        log = self._frontier.logs.get(change.log_id)
        if log is None:
            return change.priority
        return Priority.CONTROL if self._has_standings(change) else priority_of(self._frontier, log)

    def _has_standings(self, change: LogChange) -> bool:
        """True for a trusted log of standing updates, once its genesis has arrived."""
        log = self._frontier.logs.get(change.log_id)
        return log is not None and is_standings_log(log.genesis) and log.log_id not in self._frontier.quarantined

    def _urgency(self, wanted: _WantedLog) -> tuple[tuple[int, int], bool, bool, int]:
        rank = transfer_rank(self._priority(wanted.change), is_live=wanted.is_live)
        # Standing updates change every few seconds, so by recency they would keep overtaking other control logs.
        return rank, self._has_standings(wanted.change), not wanted.is_live, wanted.order
