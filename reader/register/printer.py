"""Driver for a network, USB or serial receipt printer. Failures become messages for staff and never stop a sale."""

import errno
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from typing import Final

import trio

from mesh.errors import LocalError
from mesh.limits import DIAL_S_MAX
from mesh.messages import Message, _
from mesh.shell.system.device_files import (
    DeviceStream,
    TerminalError,
    count_unsent,
    discard_unsent,
    open_device_file,
    set_raw_mode,
)
from mesh.shell.system.sockets import reset_on_close
from reader.register.printer_status import NO_PAPER, PrinterStatus, StatusRequest, describe_fault, find_response

PRINT_S_MAX: Final = 10.0
"""Timeout of a job, including its wait for earlier jobs."""
UNREACHABLE: Final = _("Printer not found: check that it is switched on and connected.")
TIMED_OUT: Final = _("The printer is not responding: switch it off and on, then print the receipt again.")
DISCONNECTED: Final = _("The printer was disconnected while printing: check its cable, then print the receipt again.")
INTERRUPTED: Final = _("The receipt may be incomplete, and the printer may still finish it. {fault}")

_STATUS_TIMEOUT_S: Final = 1.0
"""Some printers never report their status. They get the job after this delay."""
_QUIET_S: Final = 0.2
"""A job is complete once the output queue is empty and the printer has been silent for this long."""
_PRINTING_S: Final = 1.0
"""Time that a thermal printer needs for a receipt. Its status is read again after this delay."""

_ERRORS: Final = (trio.TooSlowError, trio.BrokenResourceError, OSError, ValueError, TerminalError)

type _Stream = trio.SocketStream | DeviceStream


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

    async def print(self, data: bytes | Callable[[], Awaitable[bytes]], *, needs_paper: bool = True) -> Message | None:
        """Send a job within the timeout. Return None on success, or else a message for staff.

        A printer that reports a fault does not get the job, and the unsent part of a failed job is discarded, so that
        it cannot print unexpectedly later. A job without `needs_paper`, such as a drawer pulse, is always sent.
        If `data` is a function, it is called only once the printer has passed its status check.
        """
        try:
            with trio.fail_after(self.patience_s) as timeout:
                async with self._lock, self._connected() as stream:
                    status = await self._status_before_job(stream) if needs_paper else {}
                    if fault := describe_fault(status):
                        return fault
                    job = data if isinstance(data, bytes) else await data()
                    await stream.send_all(job)
                    await _drain(stream)
                    timeout.deadline = math.inf  # The job is delivered, and the last check has its own timeouts.
                    if status and (fault := describe_fault(await _status_after_job(stream, status))):
                        return INTERRUPTED.format(fault=fault)
                    return None
        except _ERRORS as error:
            return self._describe_error(error)

    async def check(self) -> Message | None:
        """Return why a job would fail now, if it would. Nothing is printed."""
        try:
            with trio.fail_after(self.patience_s):
                async with self._lock, self._connected() as stream:
                    return describe_fault(await self._status_before_job(stream))
        except _ERRORS as error:
            return self._describe_error(error)

    def _describe_error(self, error: Exception) -> Message:
        match error:
            case trio.TooSlowError():
                return TIMED_OUT
            case trio.BrokenResourceError(__cause__=OSError(errno=errno.ENOSPC)):
                return NO_PAPER  # Linux reports a USB printer without paper as ENOSPC.
            case trio.BrokenResourceError():
                return DISCONNECTED
            case PermissionError():
                return _("The printer cannot be used: permission denied for {device}.").format(device=self._device)
            case _:
                return UNREACHABLE

    @asynccontextmanager
    async def _connected(self) -> AsyncIterator[_Stream]:
        stream = await self._open()
        try:
            set_raw_mode(_fileno(stream))
            yield stream
        except BaseException:
            _discard_output(stream)
            raise
        finally:
            await trio.aclose_forcefully(stream)

    async def _open(self) -> _Stream:
        if self._device is None:
            with trio.move_on_after(DIAL_S_MAX):
                return await trio.open_tcp_stream(self._address[0], int(self._address[1]))
            raise TimeoutError("the printer did not accept the connection")
        return await open_device_file(self._device)

    async def _status_before_job(self, stream: _Stream) -> PrinterStatus:
        """Read the status. If the printer has answered before, silence means that it is stuck."""
        status = await _read_status(stream, StatusRequest, math.inf if self._reports_status else _STATUS_TIMEOUT_S)
        self._reports_status |= bool(status)
        if describe_fault(status):
            # A stray byte, such as a late response to an earlier job, shifts all responses by one. Confirm the fault.
            await _ignore_input(stream, _QUIET_S)
            status |= await _read_status(stream, status, _STATUS_TIMEOUT_S)
        return status


async def _status_after_job(stream: _Stream, requests: Iterable[StatusRequest]) -> PrinterStatus:
    """Read the status once the job has had time to print. Some print servers disconnect instead, which is no fault."""
    with suppress(trio.BrokenResourceError):
        await _ignore_input(stream, _PRINTING_S)
        return await _read_status(stream, requests, _STATUS_TIMEOUT_S)
    return {}


async def _read_status(
    stream: _Stream, requests: Iterable[StatusRequest], first_timeout_s: float
) -> dict[StatusRequest, int]:
    """Send requests until one goes unanswered, because its late response would be mistaken for that of the next."""
    status: dict[StatusRequest, int] = {}
    for request in requests:
        response = None
        with trio.move_on_after(_STATUS_TIMEOUT_S if status else first_timeout_s):
            await stream.send_all(request.encode())
            while response is None:
                response = find_response(await _receive(stream))
        if response is None:
            break
        status[request] = response
    return status


async def _ignore_input(stream: _Stream, duration_s: float) -> None:
    with trio.move_on_after(duration_s):
        while True:
            await _receive(stream)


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
            if count_unsent(_fileno(stream)):
                raise
        if not count_unsent(_fileno(stream)):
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


def _discard_output(stream: _Stream) -> None:
    """Drop queued output, so that it is never printed and closing does not block."""
    with suppress(OSError, TerminalError):
        if isinstance(stream, trio.SocketStream):
            reset_on_close(stream.socket)
        else:
            discard_unsent(stream.fileno())


def _fileno(stream: _Stream) -> int:
    return stream.socket.fileno() if isinstance(stream, trio.SocketStream) else stream.fileno()
