"""Open an NFC reader through nfcpy, and turn each failure into an actionable message.

Two programs can open one serial port, and they share its baud rate, so ports are opened exclusively. nfcpy starts at
115200 baud, switches the board to the fastest rate available and restores it on close. A killed process leaves the
board at the faster rate, so it may have to be reset first. A line that fails at the faster rate stays at 115200 baud.
"""

import errno
import importlib
import logging
import os
import re
import sysconfig
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import nfc.clf
import nfc.clf.device
import nfc.clf.pn53x
import nfc.clf.pn532
import nfc.clf.rcs380
import nfc.clf.transport
import serial
import usb1

from mesh.shell.system.device_files import TerminalError
from reader.chips.link import BadDevicePath
from reader.chips.profile import NoReaderDevice
from reader.chips.slow_ports import read_slow_ports, remember_slow_port

FIRST_BAUD: Final = 115_200
FASTEST_BAUD: Final = 921_600
LEFT_AT_BAUD: Final = (FASTEST_BAUD, 460_800, 230_400)
"""Baud rates at which nfcpy may have left a PN532, most likely first."""
ABORT_WAIT_S: Final = 0.01
"""Time for the board to abort a command left over from a killed process."""
WAKE_UP: Final = bytes(40)
"""A PN532 wakes at the fifth rising edge, and then needs up to 2 ms (NXP, UM0701-02, 7.2.11). nfcpy's preamble allows
0.5 ms, and this one 3 ms. Zeros make no printer print."""
SERIAL_TIMEOUT_S: Final = 0.05
"""nfcpy's initial timeout; each read overrides it."""
EXAMPLE_SERIAL_PATH: Final = "tty:USB0:pn532"
DRIVER_ERRORS: Final = (
    OSError,
    TerminalError,  # From pyserial, once the adapter is unplugged.
    nfc.clf.pn53x.Chipset.Error,
    nfc.clf.rcs380.StatusError,
    nfc.clf.rcs380.CommunicationError,
    usb1.USBError,
    # nfcpy's drivers raise these on a missing or truncated response.
    AttributeError,
    LookupError,
    TypeError,
    ValueError,
)
"""Exceptions from nfcpy that indicate a fault in the reader rather than in the chip."""
_RESETS_MAX: Final = 2
"""One for a board that was left at another rate, and one for a line that then fails at the fast rate."""
_ABSOLUTE_PORT: Final = re.compile(r"tty:(?P<port>/.+?|COM\d+)(?::(?P<driver>\w+))?")
_WINDOWS_ERROR: Final = re.compile(r"could not open port '[^']*': (?P<kind>PermissionError|FileNotFoundError)\(")
"""On Windows, pyserial's error has no number, and quotes the system's error instead."""
_BUSY: Final = frozenset({errno.EBUSY, errno.EAGAIN})
_FORBIDDEN: Final = frozenset({errno.EACCES, errno.EPERM})


def open_frontend(path: str) -> Any:
    """Return an nfcpy frontend for `path`, such as ``usb``, ``usb:072f:2200`` or ``tty:USB0:pn532``.

    Raises :class:`NoReaderDevice` with the cause and a suggested fix.
    """
    kind = transport_of(path)
    try:
        return _open_usb(path) if kind == "usb" else _open_serial(path)
    except DRIVER_ERRORS as error:
        code = _error_number(error)
        explanation = _explain_usb_error(code, error) if kind == "usb" else _explain_serial_error(path, code, error)
        is_malformed = kind == "tty" and code == errno.EINVAL
        raise (BadDevicePath if is_malformed else NoReaderDevice)(explanation, is_opening=True) from error


def _error_number(error: Exception) -> int | None:
    if quoted := _WINDOWS_ERROR.match(str(error)):
        # Windows has no permissions on COM ports. It denies access to one that another program has open.
        return {"PermissionError": errno.EBUSY, "FileNotFoundError": errno.ENOENT}[quoted["kind"]]
    return error.errno if isinstance(error, OSError) else None


def transport_of(path: str) -> str:
    """Return "usb" or "tty", or raise :class:`BadDevicePath`."""
    kind = path.split(":", maxsplit=1)[0]
    if kind not in {"usb", "tty"}:
        raise BadDevicePath(
            f"invalid NFC reader path '{path}': use 'usb', or '{EXAMPLE_SERIAL_PATH}' for a serial reader, or 'pcsc'",
            is_opening=True,
        )
    return kind


def _open_usb(path: str) -> Any:
    """Open a USB reader. On failure, retry by bus address: only then does nfcpy raise the underlying error."""
    frontend = nfc.clf.ContactlessFrontend()
    if frontend.open(path):
        return frontend
    for vendor, product, bus, number in nfc.clf.transport.USB.find(path) or ():
        if (vendor, product) in nfc.clf.device.usb_device_map and frontend.open(f"usb:{bus:03}:{number:03}"):
            return frontend
    raise OSError(errno.ENODEV, "nothing found")


def _open_serial(path: str) -> Any:
    # nfcpy finds only the kernel's names, which can change when an adapter is plugged in again.
    absolute = _ABSOLUTE_PORT.fullmatch(path)
    found = ([absolute["port"]], absolute["driver"], False) if absolute else nfc.clf.transport.TTY.find(path)
    if not found or not found[0]:
        raise OSError(errno.ENOENT, "no such serial port")
    ports, driver, _ = found
    if driver and driver not in nfc.clf.device.tty_driver_list:
        raise OSError(errno.EINVAL, "no such driver")
    last_error: Exception = OSError(errno.ENODEV, "nothing found")
    for name in [driver] if driver else nfc.clf.device.tty_driver_list:
        for port in ports:
            frontend = nfc.clf.ContactlessFrontend()
            try:
                frontend.device = _init_driver(name, port)
            except DRIVER_ERRORS as error:
                last_error = error
            else:
                frontend.device._path = port  # noqa: SLF001 - as nfcpy's own search does; the model's name needs it
                return frontend
    raise last_error


def _init_driver(name: str, port: str) -> Any:
    # nfcpy picks its Raspberry Pi workarounds by the kernel's name.
    transport = open_exclusive_tty(os.path.realpath(port) if port.startswith("/") else port)
    try:
        if name == "pn532":
            return _init_pn532(transport, port)
        return importlib.import_module(f"nfc.clf.{name}").init(transport)
    except BaseException:
        transport.close()
        raise


def _init_pn532(transport: _ExclusiveTty, port: str) -> Any:
    transport.is_slow = port in read_slow_ports()
    transport.write(WAKE_UP + nfc.clf.pn532.Chipset.ACK)  # An ACK aborts any command in progress.
    time.sleep(ABORT_WAIT_S)
    for _reset in range(_RESETS_MAX):
        try:
            return nfc.clf.pn532.init(transport)
        except DRIVER_ERRORS as error:
            failed_baud = transport.baudrate
            transport.is_slow |= failed_baud > FIRST_BAUD
            if _reset_baud_rate(transport):
                continue
            if failed_baud == FIRST_BAUD:
                raise
            remember_slow_port(port)
            raise NoReaderDevice(
                f"the NFC reader at {port} stopped responding at {failed_baud:,} baud: unplug it, and plug it in "
                f"again. It will then stay at {FIRST_BAUD:,} baud",
                is_opening=True,
            ) from error
    return nfc.clf.pn532.init(transport)


class _ExclusiveTty(nfc.clf.transport.TTY):  # type: ignore[misc]
    """An nfcpy serial transport that keeps an exclusive lock on its port, even across baud rate changes."""

    def __init__(self, port: str) -> None:
        self.is_slow = False
        """True to keep nfcpy from raising the baud rate."""
        self.tty: Any = serial.Serial(port, FIRST_BAUD, timeout=SERIAL_TIMEOUT_S, exclusive=True)
        with suppress(ValueError, NotImplementedError, AttributeError):  # Not every driver and system has this mode.
            self.tty.set_low_latency_mode(True)  # Otherwise an FTDI adapter delays each response by up to 16 ms.

    @property
    def port(self) -> str:
        """nfcpy has no option for the rate: it asks `stty` what this path accepts, so a slow line gives it none."""
        return f"{super().port}/slow" if self.is_slow else str(super().port)

    def open(self, port: str, baudrate: int) -> None:
        self.tty.flush()  # The board switches only after it has received the last byte at the old rate.
        self.tty.baudrate = baudrate

    def close(self) -> None:
        tty, self.tty = self.tty, None
        if tty is not None:
            with suppress(*DRIVER_ERRORS):  # nfcpy's own method would fail here and leave an unplugged port open.
                tty.flushOutput()
            tty.close()


def open_exclusive_tty(port: str) -> Any:
    """Return an nfcpy serial transport that keeps an exclusive lock on `port`."""
    return _ExclusiveTty(port)


def transfer_s(byte_count: int, baud: int) -> float:
    """Return the seconds that bytes take on a serial line, each with a start bit and a stop bit."""
    return byte_count * 10 / baud


def _reset_baud_rate(transport: Any) -> bool:
    """Reset a PN532 to :data:`FIRST_BAUD`. Return True if it responded at one of the other rates."""
    board = nfc.clf.pn532.Chipset(transport, logging.getLogger("nfc.clf.pn532"))
    for baudrate in LEFT_AT_BAUD:
        transport.baudrate = baudrate
        with suppress(*DRIVER_ERRORS):
            board.send_ack()
            time.sleep(ABORT_WAIT_S)
            board.get_firmware_version()  # The next request has a byte that is a command to a printer.
            board.set_serial_baudrate(FIRST_BAUD)
            return True
    return False


def _explain_usb_error(code: int | None, error: Exception) -> str:
    match code:
        case errno.ENOENT:
            return "no NFC reader is available on USB, because libusb is missing: run 'apt-get install libusb-1.0-0'"
        case _ if code in _BUSY:
            return (
                f"the NFC reader is in use by a kernel driver or another program: run '{setup_command()}' to disable "
                "the driver, or 'systemctl stop pcscd.socket pcscd' to stop pcscd"
            )
        case _ if code in _FORBIDDEN:
            return (
                f"permission denied for the NFC reader: run '{setup_command()}' to install a udev rule and add this "
                "user to the device's group, then log in again"
            )
        case _:
            detail = "" if code == errno.ENODEV else f" ({describe_driver_error(error)})"
            return f"no NFC reader found on USB{detail}: plug it in, or unplug and reconnect it"


def describe_driver_error(error: Exception) -> str:
    """Return an error's text without its number. A terminal's error would otherwise print as a tuple."""
    match error.args:
        case (int(), str(text)):
            return text
        case _:
            return str(error)


def _explain_serial_error(path: str, code: int | None, error: Exception) -> str:
    port = f"/dev/tty{path.removeprefix('tty').removeprefix(':').split(':', maxsplit=1)[0]}"
    if absolute := _ABSOLUTE_PORT.fullmatch(path):
        port = absolute["port"]
    is_windows = port.startswith("COM")
    match code:
        case errno.ENOENT:
            listing = "Device Manager" if is_windows else "'ls /dev/tty[AU]*'"
            return f"no NFC reader: {port} does not exist. Plug it in; {listing} lists the serial ports"
        case errno.EINVAL:
            return f"unknown serial NFC driver in '{path}': use a path like '{EXAMPLE_SERIAL_PATH}'"
        case _ if code in _BUSY:
            remedy = "close that program" if is_windows else f"find it with 'fuser -v {port}' and stop it"
            return f"another program is using the NFC reader at {port}: {remedy}"
        case _ if code in _FORBIDDEN:
            return (
                f"permission denied for the NFC reader at {port}: run '{setup_command()}' to add this user to the "
                "device's group, then log in again"
            )
        case _:
            return (
                f"no NFC reader responds at {port} ({describe_driver_error(error)}): reconnect it, and check that its "
                "switches are set to UART (HSU) and that its TX goes to the adapter's RX"
            )


def setup_command() -> str:
    """Return the command that sets up NFC access, using the installed script or the one in the source tree."""
    installed = Path(sysconfig.get_path("data"), "share", "tapmesh")
    folder = installed if installed.is_dir() else Path(__file__).parents[2] / "packaging"
    return f"sudo sh {folder / 'install'}"
