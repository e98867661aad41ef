"""Driver for a network, USB or serial receipt printer. Failures become messages for staff and never stop a sale."""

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
from mesh.messages import _

PRINT_S_MAX: Final = 10.0
"""Timeout of a job, including its wait for earlier jobs."""
UNREACHABLE: Final = _("The printer is not there: check that it is switched on and connected.")
NO_PAPER: Final = _("The printer has no paper: put in a new roll, then print the receipt again.")
TIMED_OUT: Final = _("The printer does not take the receipt: switch it off and on, then print the receipt again.")
DISCONNECTED: Final = _("The printer went away while it printed: check its cable, then print the receipt again.")

_QUERY_PAPER: Final = b"\x10\x04\x04"
"""DLE EOT 4, a real-time status request that even a halted printer answers."""
_STATUS_TIMEOUT_S: Final = 1.0
"""Some printers never report their status. They get the job after this delay."""
_QUIET_S: Final = 0.2
"""A job is complete once the output queue is empty and the printer has been silent for this long."""

_Stream: TypeAlias = trio.SocketStream | trio.lowlevel.FdStream


class Printer:
    def __init__(self, location: str, patience_s: float = PRINT_S_MAX) -> None:
        """`location` is HOST:PORT or a device file such as /dev/usb/lp0. Raise `LocalError` otherwise."""
        host, _, port = location.rpartition(":")
        if not location.startswith("/") and not (host and port.isdecimal() and 0 < int(port) < 65_536):
            raise LocalError(f"{location!r} is not a printer address: write it like 192.0.2.7:9100 or /dev/usb/lp0")
        self._device = location if location.startswith("/") else None
        self._address = host.strip("[]"), port
        self.patience_s = patience_s
        self._lock = trio.Lock()
        self._reports_status = False
        """True once the printer has answered a status request."""

    async def print(self, data: bytes, *, needs_paper: bool = True) -> str | None:
        """Send a job within the timeout. Return None on success, otherwise a message for staff.

        A failed job is discarded, so that it cannot print unexpectedly later.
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
                    # Linux reports a USB printer without paper as ENOSPC.
                    no_paper = isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.ENOSPC
                    return NO_PAPER if no_paper else DISCONNECTED
                except PermissionError:
                    return _("The printer may not be used: this program has no right to write to {device}.").format(
                        device=self._device
                    )
                except (OSError, ValueError, termios.error, trio.TooSlowError):
                    return UNREACHABLE
        return TIMED_OUT

    @asynccontextmanager
    async def _connected(self) -> AsyncIterator[_Stream]:
        stream = await self._open()
        try:
            if os.isatty(_fileno(stream)):
                # Raw mode stops the kernel from translating newline bytes.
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
        """Return False if the printer reports no paper. If it has answered before, silence means that it is stuck."""
        await stream.send_all(_QUERY_PAPER)
        with trio.move_on_after(math.inf if self._reports_status else _STATUS_TIMEOUT_S):
            while True:
                # Bits 1 and 4 are set in every answer, 0 and 7 in none; 5 and 6 say that the paper is out.
                statuses = [byte for byte in await _receive(stream) if byte & 0b1001_0011 == 0b0001_0010]
                if statuses:
                    self._reports_status = True
                    return all(byte & 0b0110_0000 != 0b0110_0000 for byte in statuses)
        return True


def _open_device(path: str) -> int:
    """Open a device file. This can block while a USB printer wakes up, so call it in a thread."""
    if not Path(path).is_char_device():
        raise FileNotFoundError(f"{path} is not a character device")  # Never overwrite a regular file.
    return os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_NOCTTY)


async def _drain(stream: _Stream) -> None:
    """Wait until the output queue is empty.

    Input is read meanwhile, because closing a socket with unread data resets it and loses the end of the job.
    """
    await trio.lowlevel.wait_writable(_fileno(stream))  # A USB printer has the last block only now.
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
    """Return the printer's next bytes. Many USB printers send none, so the caller must set a timeout."""
    try:
        received = await stream.receive_some(256)
    except trio.BrokenResourceError:
        if isinstance(stream, trio.SocketStream):
            raise
        received = b""
    if received:
        return bytes(received)
    if isinstance(stream, trio.SocketStream):
        raise trio.BrokenResourceError("the printer closed the connection")
    return await trio.sleep_forever()


def _unsent_bytes(stream: _Stream) -> int:
    """Return the size of the kernel's output queue, or 0 if it is unknown."""
    with suppress(OSError):
        return int.from_bytes(fcntl.ioctl(_fileno(stream), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return 0


def _discard_output(stream: _Stream) -> None:
    """Drop queued output, so that it is never printed and closing does not block."""
    with suppress(OSError, termios.error):
        if isinstance(stream, trio.SocketStream):
            stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        elif os.isatty(stream.fileno()):
            termios.tcflush(stream.fileno(), termios.TCOFLUSH)


def _fileno(stream: _Stream) -> int:
    return stream.socket.fileno() if isinstance(stream, trio.SocketStream) else stream.fileno()
