"""Decides when a device reports its progress with one backend, and what the entry contains. No I/O.

Trouble, late sales and the last sales of a night are reported promptly. Steady sales are not: the heads of 200 bars
take 2 kB, and every device stores them.
"""

import math
from collections import Counter, deque
from collections.abc import Mapping
from itertools import islice
from typing import Final

from mesh.payments.entries.backend import HEADS_MAX, REPORT_S_MAX, BackendProgress, Condition, report_interval_s
from mesh.values import replace

SLOW_S: Final = 60.0
"""A backend is slow while it lacks an entry that the device stored this long ago."""
PAUSE_S_MAX: Final = 30.0


class ReportSchedule:
    """The reports of one epoch. Times are monotonic seconds."""

    def __init__(self, first: BackendProgress, now_s: float) -> None:
        self.current = first
        self.started_s = now_s
        self._published: BackendProgress | None = None
        self._published_heads: dict[bytes, int] = {}
        self._stored: deque[tuple[float, Mapping[bytes, int]]] = deque()
        self._head_reported_s: dict[bytes, float] = {}
        self._head_due_s: dict[bytes, float] = {}
        self._changed_s = self._trouble_matched_s = self._reported_s = self._round_s = now_s
        self._pause_s = 0.0
        """It grows with each report, so that whoever sets a backend up sees the first results at once."""

    def observe(self, progress: BackendProgress, stored: Mapping[bytes, int], now_s: float) -> None:
        """Record the state of the outboxes. `stored` has the heads of the device's own copies of the logs."""
        # A queued revision of an old tap does not undo the deliveries since.
        heads = Counter(self.current.heads) | Counter(progress.heads)
        self._stored.append((now_s, stored))
        while len(self._stored) > 1 and self._stored[1][0] <= now_s - SLOW_S:
            self._stored.popleft()
        stored_s, expected = self._stored[0]
        conditions = progress.conditions
        if stored_s <= now_s - SLOW_S and any(heads[tag] < seq for tag, seq in expected.items()):
            conditions |= Condition.SLOW
        progress = replace(progress, epoch=self.current.epoch, heads=heads, conditions=conditions)
        if progress != self.current:
            self._changed_s = now_s
        self.current = progress
        if self._published is not None and _trouble(progress) == _trouble(self._published):
            self._trouble_matched_s = now_s

    def take_report(self, now_s: float, *, is_last: bool = False) -> BackendProgress | None:
        """Return the entry to write now, if any."""
        heads = {tag: seq for tag, seq in self.current.heads.items() if seq > self._published_heads.get(tag, 0)}
        state = replace(self.current, heads={})
        if not heads and state == self._published:
            return None
        if is_last or self._is_round_due(len(heads), now_s):
            self._round_s = now_s
        else:
            heads = {tag: seq for tag, seq in heads.items() if now_s >= self._head_due_s.get(tag, now_s)}
            if not heads or now_s - self._reported_s < self._pause_s:
                return None
        heads = dict(islice(heads.items(), HEADS_MAX))
        for tag in heads:
            # A bar that was cut off brings a backlog, of which this report may cover only a part.
            was_silent = now_s - self._head_reported_s.get(tag, -math.inf) > REPORT_S_MAX + SLOW_S
            self._head_due_s[tag] = now_s + (SLOW_S if was_silent else REPORT_S_MAX)
            self._head_reported_s[tag] = now_s
        self._published = state
        self._published_heads |= heads
        self._reported_s = self._trouble_matched_s = now_s
        self._pause_s = min(PAUSE_S_MAX, self._pause_s + 1)
        return replace(state, heads=heads)

    def _is_round_due(self, changed_logs: int, now_s: float) -> bool:
        """Return True if all changes are to be reported."""
        is_quiet = now_s - self._changed_s >= self._pause_s
        has_trouble_changed = now_s - self._trouble_matched_s >= self._pause_s
        return is_quiet or has_trouble_changed or now_s - self._round_s >= report_interval_s(changed_logs)


def _trouble(progress: BackendProgress) -> object:
    return progress.conditions & ~Condition.QUEUED, progress.failure, progress.rejected
