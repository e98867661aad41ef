"""Fair admission of requests to the settlement service. An idle connection holds nothing.

A device has one request answered at a time, and all queues are first in, first out, so devices take turns however
much one of them sends. Uploads are limited separately, to bound memory: a slow upload never delays a poll.
"""

from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import trio

SETTLEMENT_REQUESTS_MAX: Final = 8
"""Requests answered at once. The ledger has one thread; more would only delay the shop, `status` and verification."""
SETTLEMENT_UPLOADS_MAX: Final = 64
"""Large request bodies held in memory at once."""
SETTLEMENT_UPLOADS_PER_DEVICE_MAX: Final = 2
"""Two, so that a device that reconnects does not wait for its broken upload to time out."""
SETTLEMENT_SMALL_BODY_BYTES_MAX: Final = 64 * 1024
"""A body up to this size is read without waiting."""


class RequestAdmission:
    """The request limits of one service. Devices are identified by certificate serial number."""

    def __init__(self) -> None:
        self._requests = trio.Semaphore(SETTLEMENT_REQUESTS_MAX)
        self._uploads = trio.Semaphore(SETTLEMENT_UPLOADS_MAX)
        self._device_requests = defaultdict[int, trio.Lock](trio.Lock)
        self._device_uploads = defaultdict[int, trio.Semaphore](
            lambda: trio.Semaphore(SETTLEMENT_UPLOADS_PER_DEVICE_MAX)
        )

    @asynccontextmanager
    async def reserve_body(self, serial: int, body_bytes: int) -> AsyncIterator[None]:
        """Wait until a request body of this size may be held in memory."""
        if body_bytes <= SETTLEMENT_SMALL_BODY_BYTES_MAX:
            yield
        else:
            async with self._device_uploads[serial], self._uploads:
                yield

    @asynccontextmanager
    async def turn(self, serial: int) -> AsyncIterator[None]:
        """Wait for this device's turn to have a completely received request answered."""
        async with self._device_requests[serial], self._requests:
            yield
