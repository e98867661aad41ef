"""When a device writes a heartbeat (docs/spec/heartbeat.md). No I/O.

* The interval is proportional to the number of devices, so the whole venue writes heartbeats at a constant rate.
* A process starts with short intervals that double, because its links and its clock skew are still settling.
* A change that the operator should see brings the next heartbeat forward. A token bucket limits that.
* So does a phone's visit, because it may be the only way out for news of this device.
* Heartbeats slow down as the telemetry quota fills, and stop before anyone is warned about that quota.
"""

import math
from typing import Final

from mesh.core.quota import MIB, Usage
from mesh.limits import HEARTBEAT_INTERVAL_S_MAX

VENUE_INTERVAL_S: Final = 3
"""The venue's devices together write one periodic heartbeat in this time."""
INTERVAL_S_MIN: Final = 10
FIRST_DELAY_S: Final = 5
"""A process that ends sooner opens no log."""
EARLY_DELAY_S: Final = 3
"""The time between a change and its heartbeat, in which related changes are collected and a broken link may return."""
EARLY_BURST_MAX: Final = 6
EARLY_REFILL_INTERVALS: Final = 4
"""After the burst, a device may write one early heartbeat in this many intervals."""
PHONE_INTERVAL_SHARE: Final = 0.25
"""A phone gets a new heartbeat if the last one is older than this share of the interval."""
METERED_SLOWDOWN: Final = 4
"""Heartbeats are most of what an idle uplink carries."""
QUOTA_SHARE_MAX: Final = 0.7
_DOUBLING_BYTES: Final = MIB
"""The shortest interval doubles with each such amount of the device's telemetry."""
_DOUBLING_LOGS: Final = 25
"""The first delay doubles with each such number of its telemetry logs, which ends any loop of restarts."""


def steady_interval_s(devices: int, telemetry_bytes: int = 0) -> int:
    """Return the interval of a device that has been running for a while.

    >>> steady_interval_s(7), steady_interval_s(200), steady_interval_s(2, 3 * MIB)
    (21, 600, 80)
    """
    shortest_s = INTERVAL_S_MIN * 2 ** (telemetry_bytes // _DOUBLING_BYTES)
    return min(HEARTBEAT_INTERVAL_S_MAX, int(max(shortest_s, VENUE_INTERVAL_S * devices)))


class HeartbeatSchedule:
    """The schedule of one process. `usage` is the live usage of its telemetry lane; times are monotonic seconds."""

    def __init__(self, usage: Usage, now_s: float, *, is_metered: bool = False) -> None:
        self._usage, self._slowdown = usage, METERED_SLOWDOWN if is_metered else 1
        self._periodic_s = now_s + FIRST_DELAY_S * 2.0 ** (len(usage.logs) // _DOUBLING_LOGS)
        self._early_s = math.inf
        self._interval_s = 0
        """The last promise; 0 before the first heartbeat."""
        self._steady_s = INTERVAL_S_MIN
        self._tokens, self._written_s = float(EARLY_BURST_MAX), now_s

    @property
    def due_s(self) -> float:
        """The time of the next heartbeat; infinite if the quota allows no more."""
        return min(self._periodic_s, self._early_s) if self._usage.share < QUOTA_SHARE_MAX else math.inf

    def set_changed(self, has_changed: bool, now_s: float, *, has_reconnected: bool = False) -> None:
        """Request an early heartbeat, or withdraw the request. The first heartbeat is never early.

        An uplink that works again waits for no token, because the whole site reports an outage until it says so. Each
        such heartbeat follows one that did wait.
        """
        if not has_changed or not self._interval_s:
            self._early_s = math.inf
        elif has_reconnected:
            self._early_s = min(self._early_s, now_s + EARLY_DELAY_S)
        elif self._early_s == math.inf:
            token_s = self._written_s + (1 - self._tokens) * self._refill_s
            self._early_s = max(now_s + EARLY_DELAY_S, token_s)

    def on_phone(self, now_s: float) -> None:
        """Make a heartbeat due at once, unless the last one is recent. This takes no token."""
        if self._interval_s and now_s - self._written_s >= PHONE_INTERVAL_SHARE * self._steady_s:
            self._periodic_s = min(self._periodic_s, now_s)

    def advance(self, devices: int, now_s: float) -> int:
        """Note that a heartbeat is being written, and return the seconds within which the next one is due."""
        self._tokens = min(EARLY_BURST_MAX, self._tokens + (now_s - self._written_s) / self._refill_s)
        self._tokens -= now_s < self._periodic_s
        self._steady_s = steady_interval_s(devices, self._usage.size_bytes)
        longest_s = min(HEARTBEAT_INTERVAL_S_MAX, self._slowdown * self._steady_s)
        self._interval_s = min(longest_s, 2 * self._interval_s or steady_interval_s(0, self._usage.size_bytes))
        self._written_s, self._periodic_s, self._early_s = now_s, now_s + self._interval_s, math.inf
        return self._interval_s

    @property
    def _refill_s(self) -> float:
        return EARLY_REFILL_INTERVALS * self._steady_s
