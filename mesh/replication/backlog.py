"""Decides whether this device is *far behind*, from the heads that its peers advertise. It affects only displays.

* A peer's *lead* is the number of entries that it advertised and that are not stored here. The backlog is the largest
  lead of a credible peer.
* The device is far behind from a backlog of `FAR_BEHIND_ENTRIES`, until it has fallen to `CAUGHT_UP_ENTRIES`.
* A lead outlives its link, because the entries are still missing.
* Advertisements are not signed. A peer that leads is therefore credible for only `CREDIBLE_S`, which starts again
  whenever it has delivered another `CREDIBLE_ENTRIES` of backlog. Reconnecting or advertising more earns nothing.
"""

import math
from collections.abc import Callable, Container
from dataclasses import dataclass, field
from typing import Final

from mesh.core.entry import Position
from mesh.limits import LOGS_MAX

FAR_BEHIND_ENTRIES: Final = 2000
"""About a thousand sales: five minutes of a festival with 200 readers."""
CAUGHT_UP_ENTRIES: Final = 200
CREDIBLE_S: Final = 600.0
CREDIBLE_ENTRIES: Final = 500
BACKLOG_BATCH_ENTRIES_MIN: Final = 3
"""Smaller batches are ordinary live traffic, such as a tap with its sale, which any peer can relay."""
STALLED_S: Final = 15.0
REFRESH_S: Final = 0.5
"""A backlog is counted again at most this often. Falling behind is noticed at once."""


@dataclass(frozen=True, slots=True)
class Backlog:
    """The progress of a device that is far behind."""

    missing_entries: int
    total_entries: int
    """The largest backlog since the device fell behind."""
    is_stalled: bool
    """True if no peer has delivered any of it for `STALLED_S`."""

    @property
    def percent(self) -> int:
        """The share that has arrived, rounded down, so never 100."""
        return 100 * (self.total_entries - self.missing_entries) // self.total_entries


@dataclass(slots=True)
class _Peer:
    heads: dict[bytes, Position] = field(default_factory=dict)
    """The highest advertised head of each log, until it is stored."""
    credible_until: float = math.inf
    """Finite while the peer leads by more than `CAUGHT_UP_ENTRIES`, and once that lead has expired."""
    is_expired: bool = False
    delivered_entries: int = 0


class BacklogMonitor:
    """Tracks peers by certificate serial. `missing_entries` counts what is worth fetching of a log, up to a head."""

    def __init__(self, missing_entries: Callable[[bytes, Position], int], revoked: Container[int] = ()) -> None:
        self._missing_entries = missing_entries
        self._revoked = revoked
        self._peers: dict[int, _Peer] = {}
        self._backlog: Backlog | None = None
        self._counted_at = -math.inf
        self._progress_at = -math.inf

    def on_advertised(self, serial: int, log_id: bytes, head: Position) -> None:
        heads = (self._peers.get(serial) or self._peers.setdefault(serial, _Peer())).heads
        if log_id in heads or len(heads) < LOGS_MAX:
            heads[log_id] = max(head, heads.get(log_id, head))
        if self._backlog is None:
            self._counted_at = -math.inf

    def on_delivered(self, serial: int, entries: int, now: float) -> None:
        """Record a batch of new entries from a peer."""
        if entries < BACKLOG_BATCH_ENTRIES_MIN or (peer := self._peers.get(serial)) is None:
            return
        self._progress_at = now
        peer.delivered_entries += entries
        if peer.delivered_entries >= CREDIBLE_ENTRIES:
            peer.delivered_entries, peer.credible_until, peer.is_expired = 0, math.inf, False

    def current(self, now: float) -> Backlog | None:
        """Return the progress if the device is far behind, otherwise None. Call regularly: it also frees memory."""
        if now < self._counted_at + REFRESH_S:
            return self._backlog
        self._counted_at = now
        missing = max([self._lead(serial, now) for serial in list(self._peers)], default=0)
        if self._backlog is not None and missing > CAUGHT_UP_ENTRIES:
            total = max(missing, self._backlog.total_entries)
            self._backlog = Backlog(missing, total, is_stalled=now >= self._progress_at + STALLED_S)
        elif missing >= FAR_BEHIND_ENTRIES:
            self._backlog, self._progress_at = Backlog(missing, missing, is_stalled=False), now
        else:
            self._backlog = None
        return self._backlog

    def _lead(self, serial: int, now: float) -> int:
        """Return a peer's lead, or 0 if it is not credible. Discard the heads that no longer count."""
        peer = self._peers[serial]
        if serial in self._revoked:
            del self._peers[serial]
            return 0
        if now >= peer.credible_until:
            if not peer.is_expired:
                # Later advertisements are kept, and count as soon as the peer delivers.
                peer.heads, peer.is_expired = {}, True
            return 0
        missing = {log_id: self._missing_entries(log_id, head) for log_id, head in peer.heads.items()}
        peer.heads = {log_id: head for log_id, head in peer.heads.items() if missing[log_id]}
        lead = sum(missing.values())
        peer.credible_until = min(peer.credible_until, now + CREDIBLE_S) if lead > CAUGHT_UP_ENTRIES else math.inf
        if not lead:
            del self._peers[serial]
        return lead
