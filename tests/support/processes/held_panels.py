"""The reader's half of :mod:`tests.support.processes.panel_clock`, which the fork server installs in its children."""

import os
import sys
from pathlib import Path

CLOCK_VARIABLE = "TAPMESH_TEST_PANEL_CLOCK"
"""Names a file that grows by one byte whenever the panels' clock jumps ahead."""
HOLD_S = 86_400
"""The display time of every panel, and the length of a jump.

Stopping the clock would not do: a page disconnects from a reader whose panel outlasts its announced time.
"""


def install():
    """Hold the panels of this process, if it is a reader and its test asks for that."""
    if CLOCK_VARIABLE not in os.environ or "reader.program.app" not in sys.modules:
        return
    app, live = sys.modules["reader.program.app"], sys.modules["reader.screen.live"]
    clock = Path(os.environ[CLOCK_VARIABLE])

    class HeldScreen(live.LiveScreen):
        def __init__(self, *, now_us, painted, **options):
            self._ahead_us = 0
            super().__init__(
                now_us=lambda: now_us() + self._ahead_us,
                painted=lambda tap_id, at_us: painted(tap_id, at_us - self._ahead_us),
                **options,
            )

        def _read_clock(self):
            """Not on every use of the time: a jump must not overtake an event that the reader has printed already."""
            self._ahead_us = clock.stat().st_size * HOLD_S * 1_000_000

        def current(self, *screen):
            self._read_clock()
            return super().current(*screen)

        def _update(self, transient, sound, tap_id):
            self._read_clock()
            super()._update(transient and (transient[0], HOLD_S), sound, tap_id)

        def _reply(self, panel, _seconds, screen):
            self._read_clock()
            super()._reply(panel, HOLD_S, screen)

    app.LiveScreen = HeldScreen
    live.FOLLOW_UP_S = HOLD_S
