"""A discrete-event scheduler with virtual time.

::

    clock = VirtualClock()
    clock.after(0.25, tick)
    clock.run_until(60.0)

Time is kept in integer microseconds so that it is identical on every platform. Callbacks due at the same time run in
the order in which they were scheduled.
"""

import heapq
from collections.abc import Callable
from typing import Final

US_PER_S: Final = 1_000_000
START_UNIX_MS: Final = 1_780_000_000_000
"""The wall-clock time at which every simulation starts."""

type Callback = Callable[[], None]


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

    def at_us(self, moment_us: int, callback: Callback) -> None:
        """Schedule a callback at an absolute time. A time in the past means now."""
        self._sequence += 1
        heapq.heappush(self._queue, (max(moment_us, self.now_us), self._sequence, callback))

    def at(self, moment_s: float, callback: Callback) -> None:
        self.at_us(round(moment_s * US_PER_S), callback)

    def after(self, pause_s: float, callback: Callback) -> None:
        self.at_us(self.now_us + round(pause_s * US_PER_S), callback)

    def run_until(self, moment_s: float) -> None:
        """Run every callback due up to `moment_s`, and advance the clock to that time."""
        end_us = round(moment_s * US_PER_S)
        queue = self._queue
        while queue and queue[0][0] <= end_us:
            self.now_us, _, callback = heapq.heappop(queue)
            self.events_run += 1
            callback()
        self.now_us = max(self.now_us, end_us)
