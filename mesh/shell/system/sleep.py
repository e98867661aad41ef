"""Keep the computer from going to sleep by itself. Except on Windows, its screen may still turn off and lock.

No program can keep a laptop awake once its lid is closed, or its battery is empty.
"""

import os
import sys
import threading
from pathlib import Path
from typing import Final

import trio

LEAVE_SLEEP_ALONE: Final = {"WAKEPY_FAKE_SUCCESS": "1"}
"""The environment of a program that must neither ask the system nor warn, such as a demo's."""
_SESSION_VARIABLES: Final = ("DISPLAY", "WAYLAND_DISPLAY")
_FORCED_FAILURE_VARIABLE: Final = "WAKEPY_FORCE_FAILURE"
_DISPLAY_MANAGER: Final = Path("/etc/systemd/system/display-manager.service")
_SLEEP_STATES: Final = Path("/sys/power/state")


def may_sleep_with_screen_off() -> bool:
    """Windows laptops with Modern Standby are reported to sleep once the screen is off, despite an accepted request."""
    return sys.platform == "win32" and not any(map(os.environ.get, LEAVE_SLEEP_ALONE))


async def prevent_sleep() -> None:
    """Keep the computer awake until cancelled. Return only if that fails, and it may therefore go to sleep."""
    released = threading.Event()
    try:
        # The thread lasts as long as the program, so it takes none of the shared ones.
        await trio.to_thread.run_sync(_inhibit_until, released, abandon_on_cancel=True, limiter=trio.CapacityLimiter(1))
    finally:
        released.set()
    if not _may_sleep():
        await trio.sleep_forever()


def _inhibit_until(released: threading.Event) -> None:
    """Return at once if the system refuses. wakepy blocks, and must be entered and left in the same thread."""
    from wakepy import keep  # noqa: PLC0415 - no program waits for this import

    keep_awake = keep.presenting if may_sleep_with_screen_off() else keep.running
    with keep_awake(on_fail="pass") as mode:
        if mode.active:
            released.wait()


def _may_sleep() -> bool:
    """On Linux, it is a desktop or its login screen that suspends an idle computer. Servers and boards have neither."""
    if sys.platform == "linux" and not any(map(os.environ.get, (*_SESSION_VARIABLES, _FORCED_FAILURE_VARIABLE))):
        try:
            return _DISPLAY_MANAGER.exists() and bool(_SLEEP_STATES.read_bytes().strip())
        except OSError:
            return False
    return True
