"""A receipt printer on the network or at this machine. What is wrong with it is said to staff and stops no sale."""

from __future__ import annotations

import errno
import fcntl
import math
import os
import socket
import struct
import sys
import termios
import tty
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final, TypeAlias

import trio

from mesh.errors import LocalError
from mesh.limits import DIAL_S_MAX

PRINT_S_MAX: Final = 10.0
"""One job, with its wait for the jobs before it."""
UNREACHABLE: Final = "The printer is not there: check that it is switched on and connected."
NO_PAPER: Final = "The printer has no paper: put in a new roll, then print the receipt again."
TIMED_OUT: Final = "The printer does not take the receipt: switch it off and on, then print the receipt again."
DISCONNECTED: Final = "The printer went away while it printed: check its cable, then print the receipt again."

_QUERY_PAPER: Final = b"\x10\x04\x04"
"""DLE EOT 4: answered at once, also by a printer that has stopped."""
_STATUS_TIMEOUT_S: Final = 1.0
"""Some printers never answer: they get their job after this long."""
_QUIET_S: Final = 0.2
"""A job is taken when nothing of it waits here and the printer has been silent for this long."""

_Stream: TypeAlias = trio.SocketStream | trio.lowlevel.FdStream


class Printer:
    """One printer, for one job after the other."""

    def __init__(self, where: str, patience_s: float = PRINT_S_MAX) -> None:
        """`where` is HOST:PORT or a device file like /dev/usb/lp0; `LocalError` if it is neither."""
        host, _, port = where.rpartition(":")
        if not where.startswith("/") and not (host and port.isdecimal() and 0 < int(port) < 65_536):
            raise LocalError(f"{where!r} is no printer: write it like 192.0.2.7:9100 or /dev/usb/lp0")
        self._device = where if where.startswith("/") else None
        self._address = host.strip("[]"), port
        self.patience_s = patience_s
        self._lock = trio.Lock()
        self._reports_status = False
        """Whether it has ever said how its paper is."""

    async def print(self, data: bytes, *, needs_paper: bool = True) -> str | None:
        """Send a job. None when the printer took it, otherwise a sentence for staff; at most 10 s later.

        A job that the printer does not take is forgotten: it does not come out later.
        """
        with trio.move_on_after(self.patience_s):
            async with self._lock:
                try:
                    async with self._connected() as stream:
                        if needs_paper and not await self._has_paper(stream):
                            return NO_PAPER
                        await stream.send_all(data)
                        await _drain(stream)
                        return None
                except trio.BrokenResourceError as error:
                    # Linux says so for a printer on USB.
                    no_paper = isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.ENOSPC
                    return NO_PAPER if no_paper else DISCONNECTED
                except PermissionError:
                    return f"The printer may not be used: this program has no right to write to {self._device}."
                except (OSError, ValueError, termios.error, trio.TooSlowError):
                    return UNREACHABLE
        return TIMED_OUT

    @asynccontextmanager
    async def _connected(self) -> AsyncIterator[_Stream]:
        stream = await self._open()
        try:
            if os.isatty(_fileno(stream)):
                # Otherwise the system changes bytes that look like the end of a line.
                tty.setraw(_fileno(stream), termios.TCSANOW)
            yield stream
        except BaseException:
            _discard_output(stream)
            raise
        finally:
            await trio.aclose_forcefully(stream)

    async def _open(self) -> _Stream:
        if self._device is None:
            with trio.fail_after(DIAL_S_MAX):
                return await trio.open_tcp_stream(self._address[0], int(self._address[1]))
        return trio.lowlevel.FdStream(await trio.to_thread.run_sync(_open_device, self._device))

    async def _has_paper(self, stream: _Stream) -> bool:
        """False only where the printer says so. One that has answered before is waited for: silent now, it hangs."""
        await stream.send_all(_QUERY_PAPER)
        with trio.move_on_after(math.inf if self._reports_status else _STATUS_TIMEOUT_S):
            while True:
                # Bits 1 and 4 are set in every answer, 0 and 7 in none; 5 and 6 say that the paper is out.
                answers = [one for one in await _receive(stream) if one & 0b1001_0011 == 0b0001_0010]
                if answers:
                    self._reports_status = True
                    return all(one & 0b0110_0000 != 0b0110_0000 for one in answers)
        return True


def _open_device(path: str) -> int:
    """In a thread, because a printer on USB may have to wake up first."""
    if not Path(path).is_char_device():
        raise FileNotFoundError(f"{path} is no device")  # and if it is a file, nothing is written over it
    return os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_NOCTTY)


async def _drain(stream: _Stream) -> None:
    """Return when nothing waits in this machine any more.

    What the printer says meanwhile is read: a connection that is closed with unread bytes loses what the other side
    has not read yet.
    """
    await trio.lowlevel.wait_writable(_fileno(stream))  # only then does a printer on USB have the last part
    while True:
        try:
            with trio.move_on_after(_QUIET_S):
                await _receive(stream)
        except trio.BrokenResourceError:
            if _unsent_bytes(stream):
                raise
        if not _unsent_bytes(stream):
            return


async def _receive(stream: _Stream) -> bytes:
    """What the printer says next. Many on USB say nothing: then this waits until the caller has no more patience."""
    try:
        said = await stream.receive_some(256)
    except trio.BrokenResourceError:
        if isinstance(stream, trio.SocketStream):
            raise
        said = b""
    if said:
        return bytes(said)
    if isinstance(stream, trio.SocketStream):
        raise trio.BrokenResourceError("the printer closed the connection")
    return await trio.sleep_forever()


def _unsent_bytes(stream: _Stream) -> int:
    """Bytes that the printer has not taken from this machine; 0 where the system does not know."""
    with suppress(OSError):
        return int.from_bytes(fcntl.ioctl(_fileno(stream), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return 0


def _discard_output(stream: _Stream) -> None:
    """Let nothing that still waits here reach the printer later, and closing wait for nothing."""
    with suppress(OSError, termios.error):
        if isinstance(stream, trio.SocketStream):
            stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        elif os.isatty(stream.fileno()):
            termios.tcflush(stream.fileno(), termios.TCOFLUSH)


def _fileno(stream: _Stream) -> int:
    return stream.socket.fileno() if isinstance(stream, trio.SocketStream) else stream.fileno()
