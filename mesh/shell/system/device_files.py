"""Character devices, such as USB printers and serial ports. Windows has none."""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import trio

if sys.platform == "win32":
    DeviceStream = Any
    TerminalError = OSError
else:
    import fcntl
    import termios
    import tty

    DeviceStream = trio.lowlevel.FdStream
    TerminalError = termios.error


async def open_device_file(path: str) -> DeviceStream:
    """Open a device in a thread, because that can block while a USB printer wakes up."""
    if sys.platform == "win32" or not await trio.to_thread.run_sync(Path(path).is_char_device):
        raise FileNotFoundError(f"{path} is not a character device")  # Never overwrite a regular file.
    return DeviceStream(await trio.to_thread.run_sync(os.open, path, os.O_RDWR | os.O_NONBLOCK | os.O_NOCTTY))


def set_raw_mode(descriptor: int) -> None:
    """Stop the kernel from translating newline bytes on a serial port."""
    if sys.platform != "win32" and os.isatty(descriptor):
        tty.setraw(descriptor, termios.TCSANOW)


@contextmanager
def restore_port_on_failure(path: Path) -> Iterator[None]:
    """Restore a serial port's settings, such as its baud rate, if the block raises."""
    with ExitStack() as opened, ExitStack() as undo:
        if sys.platform != "win32":
            with suppress(OSError, TerminalError):  # The block reports a port that cannot be opened.
                descriptor = os.open(path, os.O_RDWR | os.O_NOCTTY | os.O_NONBLOCK)
                opened.callback(os.close, descriptor)
                settings = termios.tcgetattr(descriptor)

                @undo.callback
                def restore() -> None:
                    with suppress(TerminalError):  # It has been unplugged.
                        termios.tcsetattr(descriptor, termios.TCSANOW, settings)

        yield
        undo.pop_all()


def discard_unsent(descriptor: int) -> None:
    if sys.platform != "win32" and os.isatty(descriptor):
        termios.tcflush(descriptor, termios.TCOFLUSH)


def count_unsent(descriptor: int) -> int:
    """Return the size of the kernel's output queue for a device or a socket, or 0 if it is unknown."""
    if sys.platform != "win32":
        with suppress(OSError):
            return int.from_bytes(fcntl.ioctl(descriptor, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return 0
