"""While a wristband is at the reader all else in the process gives way: a tap never waits behind replication.

Python runs one thread at a time, and whatever is being worked on when a stage of a tap is done is finished first. So
what takes in others' entries, writes them down or checks their signatures asks before each small piece of work whether
a tap is under way. One is over in a tenth of a second; where it takes longer, all goes on after `GIVE_WAY_S_MAX`.

A thread that is at a piece of work already hands the interpreter over sooner than it usually would (`SWITCH_S`).

Garbage is collected between taps too: in one, a collection would only come at the worst moment.
"""

from __future__ import annotations

import gc
import math
import sys
from typing import Final

import trio

GIVE_WAY_S_MAX: Final = 0.5
"""A wristband whose tap takes longer than this is torn, or the disk is: others' entries wait no longer for it."""

SWITCH_S: Final = 0.0002
"""In a tap a thread computes this long, at most, while another waits. Python's usual five milliseconds, met once or
twice, are what the slowest taps were made of. Not between taps: replication is faster where threads may go on."""


class Precedence:
    """One per process that sells. :meth:`begin` may be called in any thread, all else in the event loop."""

    def __init__(self) -> None:
        self._in_tap = False
        self._over = trio.Event()
        self._patience_ends = math.inf
        self._collects = gc.isenabled()
        self._switch_s = sys.getswitchinterval()

    def begin(self) -> None:
        """A wristband was found."""
        self._in_tap = True
        gc.disable()
        sys.setswitchinterval(SWITCH_S)

    def end(self) -> None:
        """Its tap is over, whatever became of it. Without a tap nothing happens."""
        if self._in_tap:
            self._in_tap, self._patience_ends = False, math.inf
            sys.setswitchinterval(self._switch_s)
            if self._collects:
                gc.enable()
            self._over.set()
            self._over = trio.Event()

    async def give_way(self) -> None:
        """Wait until no tap is under way; returns at once where none is."""
        if self._in_tap:
            self._patience_ends = min(self._patience_ends, trio.current_time() + GIVE_WAY_S_MAX)
            with trio.move_on_at(self._patience_ends):
                while self._in_tap:
                    await self._over.wait()
