"""The kernel's wall clock and the system's time zone."""

import ctypes
import sys
import time
from typing import Final

_TIME_ERROR: Final = 5
_TIMEX_BYTES_MAX: Final = 512


def unix_ms() -> int:
    return time.time_ns() // 1_000_000


def is_kernel_synchronised() -> bool:
    """Return True if any NTP client, such as chrony, controls the clock. `ProtectClock=yes` forbids this query."""
    if sys.platform != "linux":
        return False
    state: int = ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(_TIMEX_BYTES_MAX))
    return 0 <= state < _TIME_ERROR


def set_system_clock(unix_ms: int) -> None:
    if sys.platform != "linux":
        raise OSError(None, "setting the clock needs Linux")
    time.clock_settime_ns(time.CLOCK_REALTIME, unix_ms * 1_000_000)


def reload_time_zone() -> None:
    """The C library notices a new time zone only when asked to."""
    if sys.platform != "win32":
        time.tzset()
