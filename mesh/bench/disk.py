"""Storage options for the tap benchmark, including an SQLite VFS that simulates slow flash."""

import math
import random
import tempfile
import threading
import time
from collections.abc import Callable
from enum import Enum
from pathlib import Path
from typing import Any, Final

import apsw

from mesh.errors import LocalError

MEMORY: Final = Path("/dev/shm")
FLASH_VFS: Final = "tapmesh-flash"
_SYSTEM_VFS: Final = "unix"
_PAGE_BYTES: Final = 4096
SYNC_MS_P50: Final = 8.0
SYNC_MS_P99_9: Final = 40.0
WRITE_BYTES_PER_S: Final = 10_000_000
"""The least that an SD card of application performance class A1 sustains. Scattered writes are slower on a real one:
https://cnx-software.com/2017/02/13/sd-specifications-5-1-to-introduce-app-performance-class-for-random-io-logo"""
_DEVIATIONS: Final = 3.0902
"""The z-score of the 99.9th percentile."""


class BenchDisk(Enum):
    """The storage for the benchmarked reader's databases."""

    HERE = "here"
    """This machine's disk."""
    MEMORY = "memory"
    """A RAM disk, which isolates the software's cost."""
    FLASH = "flash"
    """A RAM disk with the sync latency and the bandwidth of a single-board computer's flash."""

    @property
    def description(self) -> str:
        if self is not BenchDisk.FLASH:
            return str(self.value)
        return f"flash: sync p50 {SYNC_MS_P50} ms, p99.9 {SYNC_MS_P99_9} ms, {WRITE_BYTES_PER_S / 1e6:.0f} MB/s"


def scratch_directory(disk: BenchDisk) -> tempfile.TemporaryDirectory[str]:
    """Create a temporary directory on `disk`. Raises `LocalError` if this machine has no RAM disk."""
    if disk is not BenchDisk.HERE and not MEMORY.is_dir():
        raise LocalError(f"cannot benchmark in memory, because {MEMORY} does not exist: use --disk here")
    parent = None if disk is BenchDisk.HERE else MEMORY
    # A browser's child processes may still be writing to its profile.
    return tempfile.TemporaryDirectory(prefix="tapmesh-bench-", dir=parent, ignore_cleanup_errors=True)


class FlashQueue:
    """The one queue of a card, which serves the syncs of all files in their order of arrival. Thread-safe."""

    def __init__(self, seed: int) -> None:
        self._rng, self._lock = random.Random(seed), threading.Lock()
        self._idle_at_s = -math.inf
        self.on_sync: Callable[[int], None] = lambda size_bytes: None

    def submit(self, size_bytes: int, now_s: float) -> float:
        """Queue a sync that writes this much, and return the time at which it is complete."""
        with self._lock:
            self.on_sync(size_bytes)
            self._idle_at_s = max(now_s, self._idle_at_s) + size_bytes / WRITE_BYTES_PER_S + sample_sync_s(self._rng)
            return self._idle_at_s


class _FlashFile(apsw.VFSFile):
    """As in a system's cache, changed pages reach the card when their file is synced."""

    def __init__(self, name: Any, flags: list[int], queue: FlashQueue) -> None:
        super().__init__(_SYSTEM_VFS, name, flags)
        self._queue = queue
        self._dirty_pages: set[int] = set()

    def xWrite(self, data: Any, offset: int) -> None:  # noqa: N802 - SQLite's name
        super().xWrite(data, offset)
        self._dirty_pages.update(range(offset // _PAGE_BYTES, math.ceil((offset + len(data)) / _PAGE_BYTES)))

    def xSync(self, flags: int) -> None:  # noqa: N802 - SQLite's name
        size_bytes, now_s = len(self._dirty_pages) * _PAGE_BYTES, time.monotonic()
        self._dirty_pages.clear()
        time.sleep(self._queue.submit(size_bytes, now_s) - now_s)


class FlashVfs(apsw.VFS):
    """Registers itself as `FLASH_VFS`, and stays registered while it is alive."""

    def __init__(self, seed: int, *, is_default: bool = False) -> None:
        super().__init__(FLASH_VFS, _SYSTEM_VFS, makedefault=is_default)
        self.queue = FlashQueue(seed)

    def xOpen(self, name: Any, flags: list[int]) -> apsw.VFSFile:  # noqa: N802 - SQLite's name
        return _FlashFile(name, flags, self.queue)


def sample_sync_s(rng: random.Random) -> float:
    """Draw a sync duration from the log-normal distribution fitted to `SYNC_MS_P50` and `SYNC_MS_P99_9`."""
    return rng.lognormvariate(math.log(SYNC_MS_P50), math.log(SYNC_MS_P99_9 / SYNC_MS_P50) / _DEVIATIONS) / 1000
