"""Bounds a server's connections without cutting off a request in progress, and without letting slow clients block it.

* Idle connections have their own limit. One more evicts the connection that has been idle longest.
* A request that finds `capacity` others in progress evicts one whose client has stalled. If none has, it is refused,
  unless it has arrived completely: such requests may use twice the capacity, so that slow clients cannot keep them out.
* A client has stalled if it falls `_GRACE_S` behind `_BYTES_PER_S_MIN`. The server's own time does not count.
"""

import math
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from mesh.errors import PeerError

_GRACE_S: Final = 3.0
_BYTES_PER_S_MIN: Final = 500


class Overloaded(PeerError):
    """Too many requests are in progress."""


class ConnectionLimit:
    """The connections of one server, or of one client."""

    def __init__(self, capacity: int) -> None:
        self.capacity = capacity
        self.idle: dict[Slot, None] = {}
        """Longest idle first."""
        self.active: set[Slot] = set()

    @contextmanager
    def slot(self, seconds: float = math.inf) -> Iterator[Slot]:
        """Count a connection, initially as idle. Raise `trio.TooSlowError` after `seconds`, or on eviction."""
        with trio.fail_after(seconds) as scope:
            slot = Slot(self, scope)
            slot.mark_idle()
            try:
                yield slot
            finally:
                slot.release()


class Slot:
    """One connection's place in a :class:`ConnectionLimit`. The server reports the connection's progress to it."""

    def __init__(self, limit: ConnectionLimit, scope: trio.CancelScope) -> None:
        self._limit = limit
        self._scope = scope
        self.stalls_at = math.inf

    def mark_idle(self) -> None:
        """Record that the connection waits for its next request."""
        self.release()
        if len(self._limit.idle) >= self._limit.capacity:
            next(iter(self._limit.idle)).evict()
        self._limit.idle[self] = None

    def admit(self, *, is_complete: bool) -> None:
        """Record that a request has begun to arrive, or raise :class:`Overloaded`. Idempotent."""
        active, capacity = self._limit.active, self._limit.capacity
        if self in active:
            return
        if len(active) >= capacity:
            slowest = min(active, key=lambda other: other.stalls_at)
            if slowest.stalls_at <= trio.current_time():
                slowest.evict()
            elif not is_complete or len(active) >= 2 * capacity:
                raise Overloaded("too many requests are in progress; this one was not processed, so send it again")
        self.release()
        active.add(self)
        self.stalls_at = trio.current_time() + _GRACE_S

    def record_transfer(self, size: int) -> None:
        """Credit the client with `size` bytes sent or received."""
        now = trio.current_time()
        self.stalls_at = min(max(self.stalls_at, now - _GRACE_S) + size / _BYTES_PER_S_MIN, now + _GRACE_S)

    @contextmanager
    def protect(self) -> Iterator[None]:
        """Prevent eviction while the client waits for the server."""
        self.stalls_at = math.inf
        try:
            yield
        finally:
            self.stalls_at = trio.current_time() + _GRACE_S

    def extend(self, seconds: float) -> None:
        """Give the connection more time, for a slow request of a client that has authenticated."""
        self._scope.deadline = max(self._scope.deadline, trio.current_time() + seconds)

    def release(self) -> None:
        self._limit.idle.pop(self, None)
        self._limit.active.discard(self)

    def evict(self) -> None:
        self.release()
        self._scope.cancel()
