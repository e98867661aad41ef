"""What a measured reader's stores are on; one choice is a disk as slow as a board's flash."""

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
"""How many standard deviations above the mean a normal variable's p99.9 is."""


class BenchDisk(Enum):
    """What the reader's stores are on."""

    HERE = "here"
    """This machine's disk."""
    MEMORY = "memory"
    """Nothing that takes time: what is left is ours."""
    FLASH = "flash"
    """In memory, and every sync takes as long as on a board's flash."""


class _FlashFile(apsw.VFSFile):
    def __init__(self, name: Any, flags: list[int], chance: random.Random) -> None:
        super().__init__("", name, flags)
        self._chance = chance

    def xSync(self, flags: int) -> None:  # noqa: N802 - SQLite's name
        time.sleep(sample_sync_s(self._chance))


class _FlashVfs(apsw.VFS):
    def __init__(self, seed: int) -> None:
        super().__init__(FLASH_VFS, "")
        self._chance = random.Random(seed)

    def xOpen(self, name: Any, flags: list[int]) -> apsw.VFSFile:  # noqa: N802 - SQLite's name
        return _FlashFile(name, flags, self._chance)


def sample_sync_s(chance: random.Random) -> float:
    """How long one sync takes: log-normal, as the times of shared hardware are, through the two named quantiles."""
    return chance.lognormvariate(math.log(SYNC_MS_P50), math.log(SYNC_MS_P99_9 / SYNC_MS_P50) / _DEVIATIONS) / 1000


def flash_vfs(seed: int) -> apsw.VFS:
    """Register the disk under `FLASH_VFS`; it is there as long as what is returned."""
    return _FlashVfs(seed)
