"""Disk health monitoring, used to decline new taps before a write can fail.

A failed write terminates the process and can leave a guest charged but unserved until the restart. New taps are
therefore declined while either condition holds:

- Less than :data:`FREE_BYTES_MIN` is free. Taps in progress use the remaining space.
- The last two writes each exceeded :data:`WRITE_MS_MAX`. Probe writes detect the recovery.

The check adds no I/O to a tap: it uses measurements from earlier taps and from :func:`monitor_disk`.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

import trio

from mesh.limits import DISK_FULL_BYTES
from mesh.messages import _
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.running.device import Device
from mesh.shell.storage.store import BatchStore

FREE_BYTES_MIN: Final = DISK_FULL_BYTES
WRITE_MS_MAX: Final = 250.0
"""A tap makes two writes within a 200 ms budget. Healthy flash takes 10 ms per write, occasionally 40."""
POLL_INTERVAL_S: Final = 1.0
_PROBE_ID: Final = bytes(TAP_ID_BYTES)
"""A tap id that no real tap uses. The probe inserts and deletes it in one transaction."""


class DiskHealth:
    """Free space and the durations of the last two durable writes. Starts out healthy."""

    def __init__(self, now_us: Callable[[], int]) -> None:
        self.free_bytes = FREE_BYTES_MIN
        self._now_us = now_us
        self._writes_ms = (0.0, 0.0)

    @contextmanager
    def timed(self) -> Iterator[None]:
        """Record the duration of the durable write in the block."""
        began_us = self._now_us()
        yield
        self._writes_ms = (self._writes_ms[1], (self._now_us() - began_us) / 1000)

    @property
    def was_slow(self) -> bool:
        """True if the last write was slow. That may be an outlier, so it calls for a probe."""
        return self._writes_ms[1] > WRITE_MS_MAX

    @property
    def is_slow(self) -> bool:
        return min(self._writes_ms) > WRITE_MS_MAX

    def obstacle(self) -> str | None:
        """Return a message for staff if new taps must be declined, else None."""
        if self.free_bytes < FREE_BYTES_MIN:
            return _(
                "The disk is full ({megabytes} MB left): free some space. Until then, use another reader if you have "
                "one. Nothing was charged, and earlier sales are safe."
            ).format(megabytes=self.free_bytes // 1_000_000)
        if self.is_slow:
            return _(
                "Wait, or use another reader: this one's storage is too slow ({milliseconds} ms). If this continues, "
                "call a manager. Nothing was charged, and earlier sales are safe."
            ).format(milliseconds=f"{self._writes_ms[1]:.0f}")
        return None


async def monitor_disk(health: DiskHealth, device: Device, notify: Callable[[str], None]) -> None:
    """Refresh `health` between taps, and notify staff when the disk starts or stops blocking sales.

    Raises `StorageError` if a probe fails, which terminates the process like any failed write.
    """
    free_bytes = partial(device.surroundings.free_bytes, device.identity.directory)
    device.faults.add_source(lambda: [Fault(FaultCode.DISK_SLOW)] if health.is_slow else [])
    was_blocked = False
    await _probe_write(health, device)
    while True:
        if health.was_slow:
            await _probe_write(health, device)
        health.free_bytes = await device.surroundings.in_thread(free_bytes)
        obstacle = health.obstacle()
        if was_blocked != (obstacle is not None):
            was_blocked = obstacle is not None
            notify(obstacle or _("This reader's storage is working again. You can sell."))
        await trio.sleep(POLL_INTERVAL_S)


async def _probe_write(health: DiskHealth, device: Device) -> None:
    def write(store: BatchStore) -> None:
        store.put_intent(_PROBE_ID, b"")
        store.drop_intent(_PROBE_ID)

    await device.precedence.yield_to_tap()
    with health.timed():
        await device.write_own(write)
