"""What a device's shell takes from the machine it runs on, besides files and links: threads, chance and clocks.

One value, handed to :func:`mesh.shell.devices.device.open_device` and found again as `device.surroundings`. Its default
is the
real machine. The simulator hands in one of its own, in which nothing happens that its seed does not know of
(docs/adr/0046-simulators.md).
"""

from __future__ import annotations

import os
import random
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final, Protocol, TypeVar, cast

import trio

_Result = TypeVar("_Result")
_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")


class ThreadRunner(Protocol):
    """Runs what blocks, beside the loop: as `trio.to_thread.run_sync`, with its limiter and no arguments."""

    async def __call__(
        self,
        work: Callable[[], _Result],
        *,
        limiter: trio.CapacityLimiter | None = None,
    ) -> _Result:
        """Return what `work` returns, or raise what it raises."""
        ...


class _EagerLimiter:
    """A limiter that lets work begin at once where there is room: trio's own always takes a round of the loop first."""

    def __init__(self, limiter: trio.CapacityLimiter) -> None:
        self._limiter = limiter

    async def acquire_on_behalf_of(self, borrower: object) -> None:
        try:
            self._limiter.acquire_on_behalf_of_nowait(borrower)
        except trio.WouldBlock:
            await self._limiter.acquire_on_behalf_of(borrower)

    def release_on_behalf_of(self, borrower: object) -> None:
        self._limiter.release_on_behalf_of(borrower)


async def _in_thread(work: Callable[[], _Result], *, limiter: trio.CapacityLimiter | None = None) -> _Result:
    # By its documentation `run_sync` takes whatever has these two methods; its annotation does not say so.
    at_once = cast(trio.CapacityLimiter, _EagerLimiter(limiter or trio.to_thread.current_default_thread_limiter()))
    return await trio.to_thread.run_sync(work, limiter=at_once)


def _unix_ms() -> int:
    return time.time_ns() // 1_000_000


def _monotonic_us() -> int:
    return time.monotonic_ns() // 1000


@cache
def _boot_id() -> str:
    """Another text after each start of the machine; where that cannot be known, of the program."""
    try:
        return _BOOT_ID.read_text(encoding="ascii").strip()
    except OSError:
        return os.urandom(16).hex()


def _since_boot() -> tuple[str, int]:
    clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    return _boot_id(), time.clock_gettime_ns(clock) // 1_000_000


def _free_bytes(directory: Path) -> int:
    return shutil.disk_usage(directory).free


@dataclass(frozen=True, slots=True)
class Runtime:
    """The machine under one device."""

    in_thread: ThreadRunner = _in_thread
    cores: int = os.cpu_count() or 1
    """How many pieces of work are worth doing at once."""
    random_bytes: Callable[[int], bytes] = os.urandom
    """Nobody can guess them: nonces and tap ids."""
    jitter: Callable[[float, float], float] = random.uniform
    """A number between two others. It keeps devices out of step; nothing depends on its value."""
    unix_ms: Callable[[], int] = _unix_ms
    """The wall clock, which may show anything."""
    monotonic_us: Callable[[], int] = _monotonic_us
    """Called in threads too."""
    since_start: Callable[[], tuple[str, int]] = _since_boot
    """Names this start of the machine, and says how many milliseconds ago it was. Nobody can set that; it goes on while
    the machine sleeps, and other programs see the same."""
    vfs: str | None = None
    """SQLite's name for the disk, or None for its default."""
    free_bytes: Callable[[Path], int] = _free_bytes
    """What this program may still write to the disk under a directory. May block."""


SYSTEM_RUNTIME: Final = Runtime()
