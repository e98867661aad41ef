"""Decides when a gateway publishes acknowledgement batches, and which logs they cover. No I/O."""

import math
from collections.abc import Callable, Iterable
from itertools import batched

from mesh.limits import ACK_BATCH_BURST_MAX, ACK_BATCH_INTERVAL_S, ACK_BATCH_LOGS_MAX, ACK_SNAPSHOT_BATCHES


class BatchSchedule:
    """Collects the logs whose acknowledgements are pending. `now` is always in monotonic seconds.

    * A token bucket lets a quiet venue publish at once, and slows a busy one to a batch per `ACK_BATCH_INTERVAL_S`.
      Other gateways' batches take tokens too, so more gateways do not mean more batches.
    * A log never waits longer than that interval, whatever other gateways publish.
    * Every `ACK_SNAPSHOT_BATCHES` batches, a *snapshot* covers all logs, so that nobody needs the batches before it.
    """

    def __init__(self) -> None:
        self._logs: set[bytes] = set()
        self._pending: dict[bytes, float] = {}
        """The time since which each log has waited."""
        self._tokens, self._refilled_at = float(ACK_BATCH_BURST_MAX), -math.inf
        self._batches_since_snapshot = 0

    def add(self, log_id: bytes, now: float) -> None:
        """Note that the service has acknowledged more of this log."""
        self._logs.add(log_id)
        self._pending.setdefault(log_id, now)

    def discard_covered(self, is_covered: Callable[[bytes], bool]) -> list[bytes]:
        """Drop and return the pending logs whose acknowledgement has reached the mesh by other means."""
        covered = list(filter(is_covered, self._pending))
        for log_id in covered:
            del self._pending[log_id]
        return covered

    def charge(self, batches: int, now: float) -> None:
        """Take a token for each batch that was published."""
        refill = (now - self._refilled_at) / ACK_BATCH_INTERVAL_S
        self._tokens = max(0.0, min(ACK_BATCH_BURST_MAX, self._tokens + refill) - batches)
        self._refilled_at = now

    def due(self, now: float) -> list[list[bytes]]:
        """Return the sorted log ids of each batch to publish now. Call :meth:`published` once all are published."""
        self.charge(0, now)
        if not self._pending or (self._tokens < 1 and now - min(self._pending.values()) < ACK_BATCH_INTERVAL_S):
            return []
        return _split(self._logs if self._is_snapshot_due else self._pending)

    def published(self, batches: int, now: float) -> None:
        """Record that the result of :meth:`due` was published."""
        self._batches_since_snapshot = 0 if self._is_snapshot_due else self._batches_since_snapshot + batches
        self._pending.clear()
        self.charge(batches, now)

    @property
    def _is_snapshot_due(self) -> bool:
        # With very many logs, wait longer: snapshots must remain a small share of the batches.
        return self._batches_since_snapshot >= max(ACK_SNAPSHOT_BATCHES, 16 * len(self._logs) // ACK_BATCH_LOGS_MAX)


def _split(log_ids: Iterable[bytes]) -> list[list[bytes]]:
    return [list(group) for group in batched(sorted(log_ids), ACK_BATCH_LOGS_MAX)]
