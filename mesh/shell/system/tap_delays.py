"""Accounting of the time that a tap spends waiting, to explain slow taps.

The task that serves a tap sets the context variable :data:`TAP_DELAYS`. Only waits in that context are counted.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final, Literal


@dataclass(slots=True)
class TapDelays:
    """Cumulative waiting times in microseconds, measured with `now_us`."""

    now_us: Callable[[], int]
    disk_us: int = 0
    """Waiting for commits."""
    store_us: int = 0
    """Waiting for the write lock of own.db."""
    views_us: int = 0
    """Waiting for the views while received entries were applied."""
    loop_us: int = 0
    """Waiting for the event loop to collect a thread's result."""


TAP_DELAYS: Final[ContextVar[TapDelays | None]] = ContextVar("TAP_DELAYS", default=None)


@contextmanager
def timed_lock(lock: AbstractContextManager[object], counter: Literal["store_us", "views_us"]) -> Iterator[None]:
    """Hold `lock`, adding the time taken to acquire it to the current tap's `counter`."""
    delays = TAP_DELAYS.get()
    began_us = 0 if delays is None else delays.now_us()
    with lock:
        if delays is not None:
            setattr(delays, counter, getattr(delays, counter) + delays.now_us() - began_us)
        yield


@contextmanager
def timed_commit() -> Iterator[None]:
    """Add the duration of the block to the current tap's `disk_us`."""
    delays = TAP_DELAYS.get()
    began_us = 0 if delays is None else delays.now_us()
    yield
    if delays is not None:
        delays.disk_us += delays.now_us() - began_us
