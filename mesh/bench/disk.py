"""Storage options for the tap benchmark, including an SQLite VFS that simulates slow flash."""

from __future__ import annotations

import math
import random
import time
from enum import Enum
from typing import Any, Final

import apsw

FLASH_VFS: Final = "tapmesh-flash"
SYNC_MS_P50: Final = 8.0
SYNC_MS_P99_9: Final = 40.0
_DEVIATIONS: Final = 3.0902
"""The z-score of the 99.9th percentile."""


class BenchDisk(Enum):
    """The storage for the benchmarked reader's databases."""

    HERE = "here"
    """This machine's disk."""
    MEMORY = "memory"
    """A RAM disk, which isolates the software's cost."""
    FLASH = "flash"
    """A RAM disk with the sync latency of a single-board computer's flash."""


class _FlashFile(apsw.VFSFile):
    def __init__(self, name: Any, flags: list[int], rng: random.Random) -> None:
        super().__init__("", name, flags)
        self._rng = rng

    def xSync(self, flags: int) -> None:  # noqa: N802 - SQLite's name
        time.sleep(sample_sync_s(self._rng))


class _FlashVfs(apsw.VFS):
    def __init__(self, seed: int) -> None:
        super().__init__(FLASH_VFS, "")
        self._rng = random.Random(seed)

    def xOpen(self, name: Any, flags: list[int]) -> apsw.VFSFile:  # noqa: N802 - SQLite's name
        return _FlashFile(name, flags, self._rng)


def sample_sync_s(rng: random.Random) -> float:
    """Draw a sync duration from the log-normal distribution fitted to `SYNC_MS_P50` and `SYNC_MS_P99_9`."""
    return rng.lognormvariate(math.log(SYNC_MS_P50), math.log(SYNC_MS_P99_9 / SYNC_MS_P50) / _DEVIATIONS) / 1000


def flash_vfs(seed: int) -> apsw.VFS:
    """Register the VFS as `FLASH_VFS`. It stays registered while the returned object is alive."""
    return _FlashVfs(seed)
