"""A discrete-event scheduler with virtual time.

::

    clock = VirtualClock()
    clock.after(0.25, tick)
    clock.run_until(60.0)

Time is kept in integer microseconds so that it is identical on every platform. Callbacks due at the same time run in
the order in which they were scheduled.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from typing import Final, TypeAlias

US_PER_S: Final = 1_000_000

Callback: TypeAlias = Callable[[], None]


class VirtualClock:
    def __init__(self) -> None:
        self.now_us = 0
        self.events_run = 0
        self._sequence = 0
        self._queue: list[tuple[int, int, Callback]] = []

    @property
    def now(self) -> float:
        """Seconds since the start of the simulation."""
        return self.now_us / US_PER_S

    def at_us(self, moment_us: int, action: Callback) -> None:
        """Schedule a callback at an absolute time. A time in the past means now."""
        self._sequence += 1
        heapq.heappush(self._queue, (max(moment_us, self.now_us), self._sequence, action))

    def at(self, moment_s: float, action: Callback) -> None:
        self.at_us(round(moment_s * US_PER_S), action)

    def after(self, pause_s: float, action: Callback) -> None:
        self.at_us(self.now_us + round(pause_s * US_PER_S), action)

    def run_until(self, moment_s: float) -> None:
        """Run every callback due up to `moment_s`, and advance the clock to that time."""
        end_us = round(moment_s * US_PER_S)
        due = self._queue
        while due and due[0][0] <= end_us:
            self.now_us, _, action = heapq.heappop(due)
            self.events_run += 1
            action()
        self.now_us = max(self.now_us, end_us)
