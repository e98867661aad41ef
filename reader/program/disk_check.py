"""Whether the disk of a reader can take one more tap, known before the tap begins.

A write that fails ends the process, and may leave a guest whose wristband was charged without a drink until the reader
is back. So a tap that might end like that does not begin:

| what is seen | new taps |
|---|---|
| less than :data:`FREE_BYTES_MIN` is free | are refused until there is room again; taps under way have the rest |
| two writes in a row took longer than :data:`WRITE_MS_MAX` | are refused until one that is tried for it is quick |

Nothing is asked of the disk in a tap: what is known comes from the taps before, and from :func:`monitor_disk` between
them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

import trio

from mesh.entries.tap_body import TAP_ID_BYTES
from mesh.shell.devices.device import Device
from mesh.shell.storage.store import BatchStore

FREE_BYTES_MIN: Final = 64 * 1024 * 1024
"""Some 250,000 taps: enough for whatever is under way, and for the logs of others that arrive meanwhile."""
WRITE_MS_MAX: Final = 250.0
"""A tap writes twice, and has 200 ms in all; healthy flash takes 10 ms, and 40 now and then."""
POLL_INTERVAL_S: Final = 1.0
_PROBE_ID: Final = bytes(TAP_ID_BYTES)
"""No tap has this id. A trial is stored and dropped in one transaction."""


class DiskHealth:
    """What is known of the disk now. Until somebody looked, it is thought to be well."""

    def __init__(self, now_us: Callable[[], int]) -> None:
        self.free_bytes = FREE_BYTES_MIN
        self._now_us = now_us
        self._writes_ms = (0.0, 0.0)
        """How long the last two durable writes took."""

    @contextmanager
    def timed(self) -> Iterator[None]:
        """Around a durable write."""
        began_us = self._now_us()
        yield
        self._writes_ms = (self._writes_ms[1], (self._now_us() - began_us) / 1000)

    @property
    def was_slow(self) -> bool:
        """The last write was: one may be a hiccup, so another must be tried."""
        return self._writes_ms[1] > WRITE_MS_MAX

    def obstacle(self) -> str | None:
        """Why no tap may begin, for staff; None where one may."""
        if self.free_bytes < FREE_BYTES_MIN:
            return (
                f"This reader's storage is full ({self.free_bytes // 1_000_000} MB left): it takes no order that it "
                f"may be unable to save. Nothing was charged, and what was paid before is safe. Serve at another "
                f"reader. Once somebody has freed space on this one, it sells again by itself."
            )
        if min(self._writes_ms) > WRITE_MS_MAX:
            return (
                f"This reader's storage is too slow ({self._writes_ms[1]:.0f} ms to save an order): it takes none now. "
                f"Nothing was charged, and what was paid before is safe. Wait a moment, or serve at another reader. If "
                f"it stays like this, the storage is about to fail: take this reader out of service, and keep it."
            )
        return None


async def monitor_disk(storage: DiskHealth, device: Device, tell: Callable[[str], None]) -> None:
    """Keep `storage` true between taps; `tell` staff when it begins to stand in the way, and when it no longer does.

    Raises `StorageError` where the disk fails: the process ends, as with a tap's own write.
    """
    free_bytes = partial(device.surroundings.free_bytes, device.identity.directory)
    stood_in_the_way = False
    await _probe_write(storage, device)
    while True:
        if storage.was_slow:
            await _probe_write(storage, device)
        storage.free_bytes = await device.surroundings.in_thread(free_bytes)
        obstacle = storage.obstacle()
        if stood_in_the_way != (obstacle is not None):
            stood_in_the_way = obstacle is not None
            tell(obstacle or "This reader's storage is well again: it takes orders.")
        await trio.sleep(POLL_INTERVAL_S)


async def _probe_write(storage: DiskHealth, device: Device) -> None:
    def write(store: BatchStore) -> None:
        store.put_intent(_PROBE_ID, b"")
        store.drop_intent(_PROBE_ID)

    await device.precedence.yield_to_tap()
    with storage.timed():
        await device.write_own(write)
