"""Priority for taps over background work, so that a tap never waits behind replication.

Under the GIL, background work delays every stage of a tap. Tasks that receive, store or verify entries therefore call
`yield_to_tap` before each small unit of work. During a tap (about 100 ms) the interpreter also switches threads sooner
and does not collect garbage.
"""

import gc
import math
import sys
from typing import Final

import trio

YIELD_S_MAX: Final = 0.5
"""Background work resumes after this long: so slow a tap was interrupted, or is waiting for a stalled disk."""

TAP_SWITCH_INTERVAL_S: Final = 0.0002
"""Python's default of 5 ms dominated the slowest taps. It is restored between taps, where it speeds up replication."""


class TapPriority:
    """The process's tap gate. :meth:`begin` and `in_tap` may be used from any thread, the rest only from trio's."""

    def __init__(self) -> None:
        self._in_tap = False
        self._tap_ended = trio.Event()
        self._yield_deadline = math.inf
        self._gc_was_enabled = gc.isenabled()
        self._switch_s = sys.getswitchinterval()

    @property
    def in_tap(self) -> bool:
        return self._in_tap

    def begin(self) -> None:
        """Pause background work, because a wristband was detected."""
        self._in_tap = True
        gc.disable()
        sys.setswitchinterval(TAP_SWITCH_INTERVAL_S)

    def end(self) -> None:
        """Resume background work. Does nothing outside a tap."""
        if self._in_tap:
            self._in_tap = False
            self._yield_deadline = math.inf
            sys.setswitchinterval(self._switch_s)
            if self._gc_was_enabled:
                gc.enable()
            self._tap_ended.set()
            self._tap_ended = trio.Event()

    async def end_step(self) -> None:
        """Let other tasks run, and then :meth:`yield_to_tap`. Call this between the steps of a long computation."""
        await trio.lowlevel.checkpoint()
        await self.yield_to_tap()

    async def yield_to_tap(self) -> None:
        """Wait for the current tap to end, for at most `YIELD_S_MAX`."""
        if self._in_tap:
            self._yield_deadline = min(self._yield_deadline, trio.current_time() + YIELD_S_MAX)
            with trio.move_on_at(self._yield_deadline):
                while self._in_tap:
                    await self._tap_ended.wait()
