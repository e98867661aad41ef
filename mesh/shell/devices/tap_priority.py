"""While a wristband is at the reader all else in the process gives way: a tap never waits behind replication.

Python runs one thread at a time, and whatever is being worked on when a stage of a tap is done is finished first. So
what takes in others' entries, writes them down or checks their signatures asks before each small piece of work whether
a tap is under way. One is over in a tenth of a second; where it takes longer, all goes on after `YIELD_S_MAX`.

A thread that is at a piece of work already hands the interpreter over sooner than it usually would
(`TAP_SWITCH_INTERVAL_S`).

Garbage is collected between taps too: in one, a collection would only come at the worst moment.
"""

from __future__ import annotations

import gc
import math
import sys
from typing import Final

import trio

YIELD_S_MAX: Final = 0.5
"""A wristband whose tap takes longer than this is torn, or the disk is: others' entries wait no longer for it."""

TAP_SWITCH_INTERVAL_S: Final = 0.0002
"""In a tap a thread computes this long, at most, while another waits. Python's usual five milliseconds, met once or
twice, are what the slowest taps were made of. Not between taps: replication is faster where threads may go on."""


class TapPriority:
    """One per process that sells. :meth:`begin` may be called in any thread, all else in the event loop."""

    def __init__(self) -> None:
        self._in_tap = False
        self._tap_ended = trio.Event()
        self._yield_deadline = math.inf
        self._gc_was_enabled = gc.isenabled()
        self._switch_s = sys.getswitchinterval()

    def begin(self) -> None:
        """A wristband was found."""
        self._in_tap = True
        gc.disable()
        sys.setswitchinterval(TAP_SWITCH_INTERVAL_S)

    def end(self) -> None:
        """Its tap is over, whatever became of it. Without a tap nothing happens."""
        if self._in_tap:
            self._in_tap, self._yield_deadline = False, math.inf
            sys.setswitchinterval(self._switch_s)
            if self._gc_was_enabled:
                gc.enable()
            self._tap_ended.set()
            self._tap_ended = trio.Event()

    async def yield_to_tap(self) -> None:
        """Wait until no tap is under way; returns at once where none is."""
        if self._in_tap:
            self._yield_deadline = min(self._yield_deadline, trio.current_time() + YIELD_S_MAX)
            with trio.move_on_at(self._yield_deadline):
                while self._in_tap:
                    await self._tap_ended.wait()
