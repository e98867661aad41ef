"""Garbage collector tuning for latency-sensitive programs with large, long-lived heaps.

With default settings, collection took a twelfth of the time of a bulk sync. Half of that was full collections, each
blocking the event loop for 25 ms.
"""

import ctypes
import gc
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, Literal, Self

_GEN0_THRESHOLD: Final = 20_000
"""Net container allocations between collections: at most a few megabytes of cyclic garbage."""
_SHORT_THRESHOLDS: Final = (175, 0, 6000)
"""Young objects are scanned in small sets, and a full collection is about as rare as with `_GEN0_THRESHOLD`."""
_M_ARENA_MAX: Final = -8


def freeze_loaded_objects() -> None:
    """Exempt all existing objects from collection, and collect less often. Call after startup."""
    gc.freeze()
    gc.set_threshold(_GEN0_THRESHOLD)


def shorten_collections() -> None:
    """Collect young objects more often, and so in shorter pauses. Call after :func:`freeze_loaded_objects`."""
    gc.set_threshold(*_SHORT_THRESHOLDS)


def collect_closed_devices() -> None:
    """Free the devices that this process has run and closed. They are cyclic garbage."""
    gc.collect()


@contextmanager
def collection_paused() -> Iterator[None]:
    """Pause collection, in all threads, while the block creates many objects that are not garbage."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


@contextmanager
def importing_without_collection() -> Iterator[None]:
    """Pause collection while the block imports modules, and exempt them from later ones, including that at exit.

    Modules are never garbage, and scanning them takes over a quarter of a short command's time.
    """
    modules = len(sys.modules)
    with collection_paused():
        try:
            yield
        finally:
            if len(sys.modules) > modules:
                gc.freeze()


class GcPauseTimer:
    """Context manager that sums the time spent in garbage collection."""

    def __init__(self) -> None:
        self.total_us = 0
        self._began_ns = 0

    def __enter__(self) -> Self:
        gc.callbacks.append(self._on_collection)
        return self

    def __exit__(self, *_: object) -> None:
        gc.callbacks.remove(self._on_collection)

    def _on_collection(self, phase: Literal["start", "stop"], _info: dict[str, int]) -> None:
        if phase == "start":
            self._began_ns = time.perf_counter_ns()
        else:
            self.total_us += (time.perf_counter_ns() - self._began_ns) // 1000


def share_heap_between_threads() -> None:
    """Make glibc use one arena, so that memory freed by one thread serves the others. Call before starting any."""
    if sys.platform == "linux" and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)) is not None:
        mallopt(_M_ARENA_MAX, 1)
