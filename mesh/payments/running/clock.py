"""This machine's wall clock: its source, its time zone, and both ends of the service that sets it.

No program of a device may set the clock. It asks `tapmesh-clock.socket`, which `tapmesh board setup` enables. The
request is a line with the Unix time of the boot in milliseconds, so the service's start-up time adds no error. The
response is a line with `ok`, or with the reason for a refusal.
"""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from mesh.errors import LocalError
from mesh.payments.device.time_source import TimeSource, is_plausible
from mesh.payments.formats.join import is_time_zone_name
from mesh.shell.system.runtime import Runtime

CLOCK_SOCKET: Final = "run/tapmesh-clock.sock"
TIMESYNCD_MARKER: Final = "run/systemd/timesync/synchronized"
DEVICE_TREE: Final = "sys/firmware/devicetree/base/model"
"""Single-board computers have one. PCs do not, and always have a battery clock."""
RTC_TIME: Final = "sys/class/rtc/rtc0/since_epoch"
LINE_BYTES_MAX: Final = 200
_RTC_ERROR_S_MAX: Final = 60
_RESPONSE_S_MAX: Final = 60.0
"""The service starts Python, perhaps on a slow board that is still booting."""
_OK: Final = "ok"


class ClockNotSet(LocalError):
    """The clock service is missing, or has refused."""


def read_boot_ms(runtime: Runtime) -> int:
    """Return the wall clock's time at boot, which changes only when the clock is set."""
    return runtime.unix_ms() - runtime.since_start()[1]


def has_clock_service(runtime: Runtime) -> bool:
    return (runtime.root / CLOCK_SOCKET).is_socket()


def has_network_time(runtime: Runtime) -> bool:
    """Return True if systemd-timesyncd has reached a server since the boot."""
    return os.path.exists(runtime.root / TIMESYNCD_MARKER)  # noqa: PTH110 - False also without permission


def read_time_source(runtime: Runtime, *, is_office: bool) -> TimeSource:
    """Return the machine's own source of time. A board that takes its time from the mesh is never the office."""
    if has_network_time(runtime):
        return TimeSource.NETWORK
    if os.path.exists(runtime.root / DEVICE_TREE) and not _has_running_rtc(runtime):  # noqa: PTH110
        return TimeSource.NONE
    return TimeSource.OFFICE if is_office and not has_clock_service(runtime) else TimeSource.BATTERY


def _has_running_rtc(runtime: Runtime) -> bool:
    """A Raspberry Pi 5 has a real-time clock even without a battery, but that one starts in 1970."""
    try:
        return abs(int((runtime.root / RTC_TIME).read_bytes()) - runtime.unix_ms() / 1000) <= _RTC_ERROR_S_MAX
    except OSError, ValueError:
        return False


def read_time_zone(runtime: Runtime) -> str | None:
    """Return the name of the system's time zone, such as Europe/Berlin, or None if it is unknown."""
    try:
        if sys.platform == "win32":
            from babel.localtime import get_localzone  # noqa: PLC0415 - it reads the registry when imported

            name = str(get_localzone())
        else:
            name = str((runtime.root / "etc/localtime").readlink()).rpartition("zoneinfo/")[2]
    except OSError, LookupError:
        return None
    return name if is_time_zone_name(name) else None


async def request_step(runtime: Runtime, boot_ms: int) -> None:
    """Have the clock service set the clock, or raise :class:`ClockNotSet`."""
    response = b""
    with trio.move_on_after(_RESPONSE_S_MAX), suppress(OSError, trio.BrokenResourceError):
        async with await trio.open_unix_socket(runtime.root / CLOCK_SOCKET) as stream:
            await stream.send_all(b"%d\n" % boot_ms)
            while not response.endswith(b"\n") and (data := await stream.receive_some(LINE_BYTES_MAX)):
                response += data
    if (text := response.decode(errors="replace").strip()) != _OK:
        raise ClockNotSet(text or "tapmesh-clock.socket does not respond")


def answer_request(request: bytes, runtime: Runtime, is_synchronised: bool, set_clock: Callable[[int], None]) -> str:
    """Check a request to the clock service, call `set_clock` with Unix milliseconds, and return the response."""
    try:
        unix_ms = int(request) + runtime.since_start()[1]
    except ValueError:
        return "the request is not a number"
    if not is_plausible(unix_ms):
        return "the requested time is before this software's release, or decades after it"
    if is_synchronised or has_network_time(runtime):
        return "this machine has network time"
    try:
        set_clock(unix_ms)
    except OSError as error:
        return f"the kernel refused ({error.strerror})"
    return _OK
