"""Decides from a transport's statistics when a link is slow, without I/O (docs/spec/wire.md, "Slow links").

TLS delivers nothing until a record is complete, and TCP nothing behind a lost segment. On a slow link either can take
longer than the idle timeout although segments keep arriving, so those segments count as a sign of life.
"""

import math
from collections.abc import Callable
from typing import Final, NamedTuple

from mesh.limits import KEEPALIVE_S
from mesh.replication.events import Event, LinkSlow, Received

SLOW_ROUND_TRIP_S: Final = 0.5
"""A link with a longer round trip counts as slow. One full packet takes 0.4 s at 32 kbit/s."""
STALL_S: Final = KEEPALIVE_S + 0.25
"""After this long without readable data, the transport is asked whether segments still arrive."""
STALL_S_MAX: Final = 60.0
"""Segments that never become readable keep a link alive for at most this long."""
POLL_S: Final = 1.0
"""The interval between checks of a slow or stalled link."""


class LinkTiming(NamedTuple):
    """A transport's measurements of one connection."""

    silent_s: float
    """The time since the last data segment arrived, readable or not."""
    round_trip_s: float
    """The smoothed round trip time plus four times its deviation (RFC 6298)."""


class SlowLinkDetector:
    """The detector of one link. Its methods return the events to pass to the node."""

    def __init__(self, link: int, measure: Callable[[], LinkTiming | None], now: float) -> None:
        """`measure` returns None if the transport has no statistics. Such a link counts as fast."""
        self._link, self._measure = link, measure
        self._read_at = now
        self._polled_at = -math.inf
        self.deadline = now + STALL_S
        """The time at which to call :meth:`on_stalled`. A healthy link keeps postponing it."""

    def on_read(self, now: float) -> list[Event]:
        """Record that data was read, and report long round trips at most once per `POLL_S`."""
        self._read_at, self.deadline = now, now + STALL_S
        if now < self._polled_at + POLL_S:
            return []
        self._polled_at, timing = now, self._measure()
        return [LinkSlow(self._link)] if timing is not None and timing.round_trip_s > SLOW_ROUND_TRIP_S else []

    def on_stalled(self, now: float) -> list[Event]:
        """Report a sign of life if a segment arrived recently, allowing two round trips for a retransmission."""
        self.deadline = now + POLL_S
        timing = self._measure() if now < self._read_at + STALL_S_MAX else None
        if timing is None or timing.silent_s >= POLL_S + 2 * timing.round_trip_s:
            return []
        return [LinkSlow(self._link), Received(self._link, b"")]
