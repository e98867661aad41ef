"""What a tap waited for besides its own work, so that a slow one can be explained.

Whoever serves a tap puts a :class:`TapDelays` into :data:`TAP_DELAYS`. What is done for it adds to that one; what
others do at
the same moment counts only where the tap waits for it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final, Literal


@dataclass(slots=True)
class TapDelays:
    """Microseconds of each kind so far, by the clock `now_us`."""

    now_us: Callable[[], int]
    disk_us: int = 0
    """Commits became durable."""
    store_us: int = 0
    """Something else was being written to the device's own store."""
    views_us: int = 0
    """What others had sent was being taken into the views, which a tap asks."""
    loop_us: int = 0
    """What a thread had done was there, and the event loop was busy."""


TAP_DELAYS: Final[ContextVar[TapDelays | None]] = ContextVar("STALLS", default=None)


@contextmanager
def timed_lock(lock: AbstractContextManager[object], waited_for: Literal["store_us", "views_us"]) -> Iterator[None]:
    """Hold the lock of the device's own store, or of the views, and note what the tap waited for it."""
    stalls = TAP_DELAYS.get()
    asked_us = 0 if stalls is None else stalls.now_us()
    with lock:
        if stalls is not None:
            setattr(stalls, waited_for, getattr(stalls, waited_for) + stalls.now_us() - asked_us)
        yield


@contextmanager
def timed_commit() -> Iterator[None]:
    """Around a commit."""
    stalls = TAP_DELAYS.get()
    began_us = 0 if stalls is None else stalls.now_us()
    yield
    if stalls is not None:
        stalls.disk_us += stalls.now_us() - began_us
