"""Limits on the public endpoint, which may share a process with the ledger (docs/spec/phone-uplink.md).

Anyone can get a pass by scanning a poster, and a small request can be expensive. So the limits count processor time.
A device that exceeds its share is refused. Beyond the overall share requests wait in line, so that a flood with some
devices' passes slows the other phones but does not shut them out.
"""

import math
import time
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final

import trio

from mesh.errors import PeerError
from mesh.payments.running.device import Device

DEVICE_SHARE: Final = 0.1
OVERALL_SHARE: Final = 0.25
DEVICE_BURST_S: Final = 2.0
OVERALL_BURST_S: Final = 5.0
"""Guests wait for the rounds of online checks, and those of several zones can coincide."""
REQUESTS_PER_DEVICE_MAX: Final = 4
"""Requests in progress, for each route."""
_REQUEST_COST_S: Final = 0.005
_BYTES_PER_COST_S: Final = 10_000_000


class RateLimited(PeerError):
    """The phones of one device have used up its share."""

    def __init__(self) -> None:
        super().__init__("too many requests from the phones of this device; try again in a few seconds")


class TokenBucket:
    """A token bucket that can be overdrawn, because the cost of a request is known only afterwards."""

    def __init__(self, rate_per_s: float, burst: float) -> None:
        self._rate_per_s = rate_per_s
        self._burst = burst
        self._full_at_s = -math.inf

    @property
    def available_at_s(self) -> float:
        return self._full_at_s - self._burst / self._rate_per_s

    def charge(self, tokens: float) -> None:
        self._full_at_s = max(self._full_at_s, trio.current_time()) + tokens / self._rate_per_s


class PhoneAdmission:
    """Each `serial` is that of the device whose pass the request has."""

    def __init__(self, processor_time_s: Callable[[], float] = time.process_time) -> None:
        self._processor_time_s = processor_time_s
        self._overall = TokenBucket(OVERALL_SHARE, OVERALL_BURST_S)
        self._devices = defaultdict[int, TokenBucket](lambda: TokenBucket(DEVICE_SHARE, DEVICE_BURST_S))
        self._in_progress = Counter[tuple[int, str]]()
        self._turn = trio.StrictFIFOLock()

    @contextmanager
    def admit(self, serial: int, route: str) -> Iterator[None]:
        """Count a request while it is in progress, or raise :class:`RateLimited`."""
        if self._is_overdrawn(serial) or self._in_progress[serial, route] >= REQUESTS_PER_DEVICE_MAX:
            raise RateLimited
        self._in_progress[serial, route] += 1
        try:
            yield
        finally:
            self._in_progress[serial, route] -= 1

    async def pay_for_request(self, serial: int, body_bytes: int) -> float:
        """Wait until the body may be read, and return the seconds that took."""
        async with self.turn(serial) as queued_s:
            self._charge(serial, _REQUEST_COST_S + body_bytes / _BYTES_PER_COST_S)
        return queued_s

    @asynccontextmanager
    async def turn(self, serial: int) -> AsyncIterator[float]:
        """Run one block at a time, and yield the seconds that it has waited in line.

        The whole process's time is charged, so phones give way to a busy ledger.
        """
        arrived_s = trio.current_time()
        async with self._turn:
            if self._is_overdrawn(serial):  # By a request that was ahead in the line.
                raise RateLimited
            await trio.sleep_until(self._overall.available_at_s)
            started_s = self._processor_time_s()
            try:
                yield trio.current_time() - arrived_s
            finally:
                self._charge(serial, self._processor_time_s() - started_s)

    def _is_overdrawn(self, serial: int) -> bool:
        return trio.current_time() < self._devices[serial].available_at_s

    def _charge(self, serial: int, cost_s: float) -> None:
        self._overall.charge(cost_s)
        self._devices[serial].charge(cost_s)


def is_turned_on(device: Device) -> bool:
    config = device.venue.document()
    return config is not None and bool(config.phone_uplink)
