"""Limits the acknowledgements that a gateway publishes for one device. Pure.

An acknowledgement can be seventy times the size of the entry that prompts it, and counts against the gateway's quota.
Without a limit, one device could use that quota up and stop acknowledgements for everyone.
"""

from __future__ import annotations

from mesh.limits import ACK_BURST_BYTES_MAX, ACK_BYTES_PER_S_MAX


class AcknowledgementBudget:
    """One token bucket per device."""

    def __init__(self) -> None:
        self._buckets: dict[int, tuple[float, float]] = {}

    def spend(self, serial: int, size_bytes: int, now: float) -> bool:
        """Charge an acknowledgement to a device, or return False if it must wait. `now` is monotonic seconds."""
        left, since = self._buckets.get(serial, (ACK_BURST_BYTES_MAX, now))
        left = min(ACK_BURST_BYTES_MAX, left + (now - since) * ACK_BYTES_PER_S_MAX)
        if left <= 0:
            return False
        self._buckets[serial] = left - size_bytes, now
        return True
