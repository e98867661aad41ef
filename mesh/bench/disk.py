"""Storage options for the tap benchmark, including an SQLite VFS that simulates slow flash."""

from __future__ import annotations

import math
import random
import tempfile
import time
from enum import Enum
from pathlib import Path
from typing import Any, Final

import apsw

from mesh.errors import LocalError

MEMORY: Final = Path("/dev/shm")
FLASH_VFS: Final = "tapmesh-flash"
_SYSTEM_VFS: Final = "unix"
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

    @property
    def description(self) -> str:
        return f"flash: sync p50 {SYNC_MS_P50} ms, p99.9 {SYNC_MS_P99_9} ms" if self is BenchDisk.FLASH else self.value


def scratch_directory(disk: BenchDisk) -> tempfile.TemporaryDirectory[str]:
    """Create a temporary directory on `disk`. Raises `LocalError` if this machine has no RAM disk."""
    if disk is not BenchDisk.HERE and not MEMORY.is_dir():
        raise LocalError(f"cannot benchmark in memory, because {MEMORY} does not exist: use --disk here")
    parent = None if disk is BenchDisk.HERE else MEMORY
    # A browser's child processes may still be writing to its profile.
    return tempfile.TemporaryDirectory(prefix="tapmesh-bench-", dir=parent, ignore_cleanup_errors=True)


class _FlashFile(apsw.VFSFile):
    def __init__(self, name: Any, flags: list[int], rng: random.Random) -> None:
        super().__init__(_SYSTEM_VFS, name, flags)
        self._rng = rng

    def xSync(self, flags: int) -> None:  # noqa: N802 - SQLite's name
        time.sleep(sample_sync_s(self._rng))


class FlashVfs(apsw.VFS):
    """Registers itself as `FLASH_VFS`, and stays registered while it is alive."""

    def __init__(self, seed: int, *, is_default: bool = False) -> None:
        super().__init__(FLASH_VFS, _SYSTEM_VFS, makedefault=is_default)
        self._rng = random.Random(seed)

    def xOpen(self, name: Any, flags: list[int]) -> apsw.VFSFile:  # noqa: N802 - SQLite's name
        return _FlashFile(name, flags, self._rng)


def sample_sync_s(rng: random.Random) -> float:
    """Draw a sync duration from the log-normal distribution fitted to `SYNC_MS_P50` and `SYNC_MS_P99_9`."""
    return rng.lognormvariate(math.log(SYNC_MS_P50), math.log(SYNC_MS_P99_9 / SYNC_MS_P50) / _DEVIATIONS) / 1000
