"""Find the NFC reader that is plugged into a board.

USB and PC/SC readers identify themselves. A serial PN532 must be asked, so only ports that nothing else claims get a
request, which has no line feed and therefore makes no printer print.
"""

from __future__ import annotations

import os
import re
import termios
from collections.abc import Collection, Iterator
from contextlib import ExitStack, suppress
from ctypes.util import find_library
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import serial
from nfc.clf.device import usb_device_map

from mesh.shell.system.process import user_id, user_name
from reader.board.machine import BoardError, Machine
from reader.board.pi_uart import PiBoot
from reader.chips.link import BadDevicePath
from reader.chips.opening import FIRST_BAUD
from reader.chips.profile import NoReaderDevice
from reader.chips.radio import NO_DEVICE, open_hardware

RESPONSE_S_MAX: Final = 2.0
"""On a Raspberry Pi, the first bytes from a USB serial adapter can take a second."""
_ATTEMPTS: Final = 2
_GET_FIRMWARE_VERSION: Final = bytes(10) + bytes.fromhex("0000ff02fed4022a00")
_IS_PN532: Final = bytes.fromhex("0000ff06fad50332")
_VERSION_TAIL_BYTES: Final = 5
_GENERIC_ADAPTER: Final = re.compile(r"1a86|CH34|CP210|FTDI|Prolific|PN532", re.IGNORECASE)
_PCSC_READER: Final = re.compile(r"072f:....|054c:0dc[89]")
"""USB ids of ACS readers and of the Sony RC-S300."""
_PI_UART: Final = re.compile(r"tty:(/dev/(tty)?)?(AMA|S|serial)\d.*")


@dataclass(frozen=True, slots=True)
class Detection:
    """`path` is a value for `--device`, or None. `problems` explains readers that are plugged in but unusable."""

    path: str | None
    problems: tuple[str, ...] = ()


def check_path(machine: Machine, path: str) -> None:
    """Refuse a path that cannot work on this machine. A reader that is merely unplugged passes."""
    if packages := _missing_packages(machine, path):
        raise BoardError(f"--nfc {path} needs: sudo apt-get install {' '.join(packages)}. Nothing was changed")
    if path == NO_DEVICE:
        return
    try:
        with machine.as_service_user():
            open_hardware(path).close()
    except BadDevicePath as error:
        raise BoardError(f"{error.problem}. Nothing was changed") from error
    except NoReaderDevice:
        pass


def detect(machine: Machine, printer: str | None) -> Detection:
    """Return the first NFC reader that answers the service user. The port of `printer` is left alone."""
    usb_ids, problems = _usb_ids(machine), []
    has_pcsc_reader = any(map(_PCSC_READER.fullmatch, usb_ids))
    known = (f"{vendor:04x}:{product:04x}" for vendor, product in usb_device_map)
    paths = ["pcsc"] if has_pcsc_reader or machine.has_program("pcscd") else []
    for path in (*paths, *(f"usb:{usb_id}" for usb_id in known if usb_id in usb_ids)):
        if packages := _missing_packages(machine, path):
            problems.append(f"The NFC reader on USB needs: sudo apt-get install {' '.join(packages)}")
            continue
        try:
            with machine.as_service_user():
                open_hardware(path).close()
        except NoReaderDevice as error:
            if path != "pcsc" or has_pcsc_reader:
                problems.append(f"{path}: {error.problem.replace('--device', '--nfc')}")
        else:
            return Detection(path)
    if not any(_serial_ports(machine, ())):  # A waiting register asks every second, so spare it the scan of /proc.
        return Detection(None, tuple(problems))
    taken = _ports_in_use(machine) | ({machine.path(printer).resolve()} if printer else set())
    for port in _serial_ports(machine, taken):
        with machine.as_service_user():
            if _answers_as_pn532(port):
                return Detection(f"tty:{port}:pn532")
            if port.exists() and not os.access(port, os.R_OK | os.W_OK, effective_ids=True):
                remedy = f"run 'sudo adduser {user_name(user_id())} dialout', then log in again"
                problems.append(f"Permission denied for {port}. If that is the NFC reader, {remedy}")
    return Detection(None, tuple(problems))


def uart_advice(machine: Machine, path: str | None) -> list[str]:
    """Explain a Raspberry Pi's UART settings, if they are wrong and the reader at `path` may be on that UART."""
    pi = _read_pi(machine)
    if pi is None or (path is not None and not _PI_UART.fullmatch(path)) or not (steps := pi.missing_steps()):
        return []
    steps.append("Reboot, and run: sudo tapmesh board setup")
    heading = f"If the NFC reader is a PN532 on the header pins of this {pi.model}:"
    return [heading, *(f"  {number}. {step}" for number, step in enumerate(steps, 1))]


def _missing_packages(machine: Machine, path: str) -> list[str]:
    if path.partition(":")[0] == "pcsc":
        return [] if machine.has_program("pcscd") else ["pcscd", "libccid"]
    return ["libusb-1.0-0"] if path.partition(":")[0] == "usb" and find_library("usb-1.0") is None else []


def _usb_ids(machine: Machine) -> set[str]:
    devices = (f"/sys/bus/usb/devices/{path.name}" for path in machine.path("/sys/bus/usb/devices").glob("*"))
    return {f"{machine.read(f'{usb}/idVendor').strip()}:{machine.read(f'{usb}/idProduct').strip()}" for usb in devices}


def _read_pi(machine: Machine) -> PiBoot | None:
    model = machine.read("/proc/device-tree/model").strip("\0\n")
    if not model.startswith("Raspberry Pi"):
        return None
    boot = "/boot/firmware" if machine.path("/boot/firmware/config.txt").exists() else "/boot"
    return PiBoot(model, boot, machine.read(f"{boot}/config.txt"), machine.read(f"{boot}/cmdline.txt"))


def _ports_in_use(machine: Machine) -> set[Path]:
    """Return the kernel's consoles, and whatever any process has open under /dev."""
    taken = {machine.path(f"/dev/{name}") for name in machine.read("/sys/class/tty/console/active").split()}
    for process in machine.path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has ended.
            for descriptor in (process / "fd").iterdir():
                with suppress(OSError):
                    taken.add(descriptor.readlink())
    return taken


def _serial_ports(machine: Machine, taken: Collection[Path]) -> Iterator[Path]:
    """Yield the ports that may have a PN532, by a name that survives a reboot if there is one."""
    by_id, by_socket = (
        {link.resolve(): link for link in sorted(machine.path(f"/dev/serial/{kind}").glob("*"))}
        for kind in ("by-id", "by-path")
    )
    pi = _read_pi(machine)
    if pi is not None and (header := machine.path(pi.header_port)).exists() and header.resolve() not in taken:
        yield header
    adapters = {path.resolve(): path for path in sorted(machine.path("/dev").glob("ttyUSB*"))}
    # Cheap adapters have no serial number, so two of a kind compete for one link in by-id.
    stable = by_id if adapters.keys() <= by_id.keys() else by_socket
    for port, path in adapters.items():
        if port not in taken and (port not in by_id or _GENERIC_ADAPTER.search(by_id[port].name)):
            yield stable.get(port, path)


def _answers_as_pn532(port: Path) -> bool:
    """Ask for the firmware version, and restore the port's settings afterwards."""
    with suppress(OSError, termios.error), ExitStack() as stack:
        descriptor = os.open(port, os.O_RDWR | os.O_NOCTTY | os.O_NONBLOCK)
        stack.callback(os.close, descriptor)
        settings = termios.tcgetattr(descriptor)
        line = stack.enter_context(
            serial.Serial(str(port), FIRST_BAUD, timeout=RESPONSE_S_MAX, write_timeout=RESPONSE_S_MAX, exclusive=True)
        )
        stack.callback(termios.tcsetattr, descriptor, termios.TCSANOW, settings)
        for _ in range(_ATTEMPTS):
            line.write(_GET_FIRMWARE_VERSION)
            if line.read_until(_IS_PN532).endswith(_IS_PN532):
                line.read(_VERSION_TAIL_BYTES)
                return True
    return False
