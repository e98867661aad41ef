"""Opening the reader's NFC device, which nfcpy drives; and one sentence for each way in which that fails.

A serial line can be opened twice, and its speed belongs to the line, not to a program. nfcpy begins at 115200 baud,
sets the board to the fastest speed that the line has, and back when it is closed. So a line is opened here for one
program only, and a board that a killed program left at another speed is set back first.
"""

from __future__ import annotations

import errno
import importlib
import logging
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

from reader.chips.profile import NoReaderDevice

FIRST_BAUD: Final = 115_200
LEFT_AT_BAUD: Final = (921_600, 460_800, 230_400)
"""What nfcpy sets a PN532 to, the likeliest first."""
ABORT_WAIT_S: Final = 0.01
"""For the board to give up the command that it was killed in."""
SERIAL_TIMEOUT_S: Final = 0.05
"""As nfcpy has it; each read sets its own."""
EXAMPLE_SERIAL_PATH: Final = "tty:USB0:pn532"
DRIVER_ERRORS: Final = (
    OSError,
    nfc.clf.pn53x.Chipset.Error,
    nfc.clf.rcs380.StatusError,
    nfc.clf.rcs380.CommunicationError,
    usb1.USBError,
    # What its drivers run into where a device gave no answer, or a short one.
    AttributeError,
    LookupError,
    TypeError,
    ValueError,
)
"""What nfcpy raises where the device, not the chip, is in trouble."""
_BUSY: Final = frozenset({errno.EBUSY, errno.EAGAIN})
_FORBIDDEN: Final = frozenset({errno.EACCES, errno.EPERM})


def open_frontend(path: str) -> Any:
    """nfcpy's frontend with the device at `path`: ``usb``, ``usb:072f:2200``, ``tty:USB0:pn532``.

    Raises :class:`NoReaderDevice`, with what happened and the command that mends it.
    """
    kind = path.split(":", maxsplit=1)[0]
    if kind not in {"usb", "tty"}:
        raise NoReaderDevice(
            f"'{path}' names no NFC reader: say 'usb', or '{EXAMPLE_SERIAL_PATH}' for one on a serial line. Nothing "
            "was charged"
        )
    try:
        return _open_usb(path) if kind == "usb" else _open_serial(path)
    except DRIVER_ERRORS as error:
        number = error.errno if isinstance(error, OSError) else None
        said = _explain_usb_error(number, error) if kind == "usb" else _explain_serial_error(path, number, error)
        raise NoReaderDevice(f"{said}. Nothing was charged") from error


def _open_usb(path: str) -> Any:
    """What nfcpy finds. It is silent about why a device could not be opened, unless that very one was asked for."""
    frontend = nfc.clf.ContactlessFrontend()
    if frontend.open(path):
        return frontend
    for vendor, product, bus, number in nfc.clf.transport.USB.find(path) or ():
        if (vendor, product) in nfc.clf.device.usb_device_map and frontend.open(f"usb:{bus:03}:{number:03}"):
            return frontend
    raise OSError(errno.ENODEV, "nothing found")


def _open_serial(path: str) -> Any:
    found = nfc.clf.transport.TTY.find(path)
    if not found or not found[0]:
        raise OSError(errno.ENOENT, "no such line")
    ports, driver, _ = found
    if driver and driver not in nfc.clf.device.tty_driver_list:
        raise OSError(errno.EINVAL, "no such driver")
    failed: Exception = OSError(errno.ENODEV, "nothing found")
    for name in [driver] if driver else nfc.clf.device.tty_driver_list:
        for port in ports:
            frontend = nfc.clf.ContactlessFrontend()
            try:
                frontend.device = _init_driver(name, port)
            except DRIVER_ERRORS as error:
                failed = error
            else:
                return frontend
    raise failed


def _init_driver(name: str, port: str) -> Any:
    line = open_exclusive_tty(port)
    init = importlib.import_module(f"nfc.clf.{name}").init
    try:
        try:
            return init(line)
        except DRIVER_ERRORS:
            if name != "pn532" or not _reset_baud_rate(line):
                raise
            return init(line)
    except BaseException:
        line.close()
        raise


def open_exclusive_tty(port: str) -> Any:
    """nfcpy's serial line, for this program only. nfcpy closes it to change its speed; here it stays open."""
    line = nfc.clf.transport.TTY()
    line.tty = serial.Serial(port, FIRST_BAUD, timeout=SERIAL_TIMEOUT_S, exclusive=True)

    def change_speed(port: str, baudrate: int) -> None:
        line.tty.flush()  # the board changes its speed when it has heard the last byte at the old one
        line.tty.baudrate = baudrate

    line.open = change_speed
    return line


def _reset_baud_rate(line: Any) -> bool:
    """Make a PN532 listen at :data:`FIRST_BAUD` again; whether one was found at another speed."""
    board = nfc.clf.pn532.Chipset(line, logging.getLogger("nfc.clf.pn532"))
    for baudrate in LEFT_AT_BAUD:
        line.baudrate = baudrate
        with suppress(*DRIVER_ERRORS):
            board.send_ack()
            time.sleep(ABORT_WAIT_S)
            board.set_serial_baudrate(FIRST_BAUD)
            return True
    return False


def _explain_usb_error(number: int | None, error: Exception) -> str:
    match number:
        case errno.ENOENT:
            return "no NFC reader on USB can be used, because libusb is missing: 'apt-get install libusb-1.0-0'"
        case _ if number in _BUSY:
            return (
                "the NFC reader is there, but a driver of the kernel or another program has it: "
                f"'{_setup_command()}' takes it from the kernel, 'systemctl stop pcscd.socket pcscd' from pcscd"
            )
        case _ if number in _FORBIDDEN:
            return (
                "the NFC reader is there, but this user may not open it: "
                f"'{_setup_command()}' makes a udev rule and puts the user into its group; then log in again"
            )
        case _:
            why = "" if number == errno.ENODEV else f" ({error})"
            return (
                f"no NFC reader answers on USB{why}: plug it in. One on a serial line is not found by itself: "
                f"'--device {EXAMPLE_SERIAL_PATH}'"
            )


def _explain_serial_error(path: str, number: int | None, error: Exception) -> str:
    line = f"/dev/tty{path.removeprefix('tty').removeprefix(':').split(':', maxsplit=1)[0]}"
    match number:
        case errno.ENOENT:
            return f"no NFC reader: there is no {line}. Plug it in; 'ls /dev/tty[AU]*' shows the lines that there are"
        case errno.EINVAL:
            return (
                f"'{path}' names no kind of NFC reader that is known on serial lines: say it like "
                f"'{EXAMPLE_SERIAL_PATH}'"
            )
        case _ if number in _BUSY:
            return f"another program uses the NFC reader at {line}: 'fuser -v {line}' names it; stop that one first"
        case _ if number in _FORBIDDEN:
            return (
                f"this user may not open {line}, where the NFC reader is: "
                f"'{_setup_command()}' puts the user into its group; then log in again"
            )
        case _:
            return (
                f"nothing at {line} answers as an NFC reader does ({error}): plug it in again, and look whether its "
                "switches say UART (HSU)"
            )


def _setup_command() -> str:
    """The command that prepares a machine for NFC readers: from the installed package, or from its source tree."""
    installed = Path(sysconfig.get_path("data"), "share", "tapmesh")
    folder = installed if installed.is_dir() else Path(__file__).parents[2] / "packaging"
    return f"sudo sh {folder / 'install'}"
