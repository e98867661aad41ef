"""Injectable dependencies on the machine: threads, randomness, clocks and the disk.

A :class:`Runtime` is passed to `open_device` and exposed as `device.surroundings`. The simulator supplies one that is
fully determined by its seed (docs/adr/0046-simulators.md).
"""

import os
import random
import shutil
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final, Protocol, cast

import trio

from mesh.shell.system.clock import unix_ms

_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")


class ThreadRunner(Protocol):
    """A function that runs blocking work off the event loop, like `trio.to_thread.run_sync`."""

    async def __call__[Result](
        self, work: Callable[[], Result], *, limiter: trio.CapacityLimiter | None = None
    ) -> Result: ...


class _EagerLimiter:
    """A `CapacityLimiter` adapter that skips trio's checkpoint when capacity is available, to cut latency."""

    def __init__(self, limiter: trio.CapacityLimiter) -> None:
        self._limiter = limiter

    async def acquire_on_behalf_of(self, borrower: object) -> None:
        try:
            self._limiter.acquire_on_behalf_of_nowait(borrower)
        except trio.WouldBlock:
            await self._limiter.acquire_on_behalf_of(borrower)

    def release_on_behalf_of(self, borrower: object) -> None:
        self._limiter.release_on_behalf_of(borrower)


async def _in_thread[Result](work: Callable[[], Result], *, limiter: trio.CapacityLimiter | None = None) -> Result:
    # `run_sync` is documented to accept any object with these two methods, although its annotation is narrower.
    eager = cast(trio.CapacityLimiter, _EagerLimiter(limiter or trio.to_thread.current_default_thread_limiter()))
    return await trio.to_thread.run_sync(work, limiter=eager)


_HELPERS: Final = ThreadPoolExecutor(thread_name_prefix="beside")


def _start_beside(work: Callable[[], None]) -> Callable[[], None]:
    return _HELPERS.submit(work).result


def first_error(error: BaseException) -> BaseException:
    """Unwrap the exception groups that nurseries add."""
    return first_error(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


def _monotonic_us() -> int:
    return time.monotonic_ns() // 1000


@cache
def _boot_id() -> str:
    """Return an id that changes with each boot or, if the kernel has none, with each process."""
    try:
        return _BOOT_ID.read_bytes().decode().strip()  # A text file would import its codec during the first sale.
    except OSError:
        return os.urandom(16).hex()


def _since_boot() -> tuple[str, int]:
    if sys.platform == "win32":
        return _boot_id(), time.monotonic_ns() // 1_000_000
    clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    return _boot_id(), time.clock_gettime_ns(clock) // 1_000_000


def _free_bytes(directory: Path) -> int:
    return shutil.disk_usage(directory).free


@dataclass(frozen=True, slots=True)
class Runtime:
    """The defaults use the real machine."""

    in_thread: ThreadRunner = _in_thread
    cores: int = os.cpu_count() or 1
    random_bytes: Callable[[int], bytes] = os.urandom
    """Cryptographically secure randomness, for nonces and tap ids."""
    jitter: Callable[[float, float], float] = random.uniform
    """A random number in a range, used only to desynchronise devices."""
    unix_ms: Callable[[], int] = unix_ms
    """The wall clock, which may be wrong."""
    monotonic_us: Callable[[], int] = _monotonic_us
    """Must be thread-safe."""
    since_start: Callable[[], tuple[str, int]] = _since_boot
    """The boot id and the uptime in milliseconds. This clock is system-wide, cannot be set and runs during suspend."""
    root: Path = Path("/")
    """The prefix of the system files that describe the clock, and of the socket that sets it."""
    vfs: str | None = None
    """The name of the SQLite VFS, or None for the default."""
    free_bytes: Callable[[Path], int] = _free_bytes
    """The disk space available in a directory. May block."""
    checkpoint_entries: int = 2_000
    """The number of new entries that prompts a checkpoint. A restart folds about this many at most."""
    start_beside: Callable[[Callable[[], None]], Callable[[], None]] = _start_beside
    """Starts work beside the calling worker thread. It returns a function that waits for it, and raises its error."""


SYSTEM_RUNTIME: Final = Runtime()
