"""Find the NFC reader that is plugged into a board or a laptop, by opening each candidate.

USB and PC/SC readers identify themselves. A serial PN532 must be asked, so only adapters that nothing else claims get
requests, and ever less often while they fail. The requests have no line feed, and therefore make no printer print.

A PC/SC slot of an unknown model comes last, because it may be built into a laptop and see no chips.
"""

import re
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from ctypes.util import find_library
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from nfc.clf.device import usb_device_map

from mesh.shell.system.device_files import restore_port_on_failure
from reader.board.machine import BoardError, Machine
from reader.board.pi_uart import PiBoot
from reader.board.serial_ports import SerialPort, list_usb_ports, ports_in_use
from reader.chips.link import BadDevicePath, HardwareAntenna
from reader.chips.pcsc import NEEDS_LINUX
from reader.chips.profile import NoReaderDevice
from reader.chips.radio import NO_DEVICE, open_hardware

BACKOFF_S_MIN: Final = 2.0
BACKOFF_S_MAX: Final = 60.0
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


@dataclass(frozen=True, slots=True)
class _PortFailure:
    problem: str
    plugged_ns: int
    backoff_s: float
    retry_s: float


class ReaderDetector:
    """Opens the first NFC reader that answers the service user. The port of `printer` is left alone.

    Without `tries_usb_first`, PC/SC comes first, and a USB reader's path names its model, so that it can be saved.
    """

    def __init__(
        self,
        machine: Machine,
        printer: str | None,
        *,
        tries_usb_first: bool = False,
        monotonic_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._machine = machine
        self._printer = printer
        self._tries_usb_first = tries_usb_first
        self._monotonic_s = monotonic_s
        self._failures: dict[Path, _PortFailure] = {}
        self._next_search_s: float | None = None
        """Set while an unknown PC/SC slot is in use."""
        self.problems: list[str] = []
        """Why each device that is plugged in was of no use in the latest attempt."""

    @property
    def uses_unknown_slot(self) -> bool:
        return self._next_search_s is not None

    def open(self) -> tuple[str, HardwareAntenna]:
        """Return a reader's path and its antenna, or raise :class:`NoReaderDevice` with every candidate's problem.

        The reader stays open, because some firmware opens only once each time that it is plugged in.
        """
        if found := self._open_supported() or self._open_unknown_slot():
            return found
        summary = "no NFC reader was found" if self.problems else "no NFC reader was found: plug it in"
        notes = self.problems if sys.platform == "linux" else [*self.problems, NEEDS_LINUX]
        sentences = (note[0].upper() + note[1:] for note in notes)
        raise NoReaderDevice(". ".join((summary, *sentences)), is_opening=True)

    def open_better(self) -> HardwareAntenna | None:
        """While an unknown PC/SC slot is in use, return a supported reader that has been plugged in since."""
        if self._next_search_s is None or self._monotonic_s() < self._next_search_s:
            return None
        if found := self._open_supported():
            return found[1]
        self._next_search_s = self._monotonic_s() + BACKOFF_S_MIN
        return None

    def _open_supported(self) -> tuple[str, HardwareAntenna] | None:
        self.problems, self._next_search_s = [], None
        return self._open_usb() or self._open_serial()

    def _open_unknown_slot(self) -> tuple[str, HardwareAntenna] | None:
        if not (_has_real_devices(self._machine) and self._machine.has_program("pcscd")):
            return None
        with suppress(NoReaderDevice), self._machine.as_service_user():
            antenna = open_hardware("pcsc")
            self._next_search_s = self._monotonic_s() + BACKOFF_S_MIN
            return "pcsc", antenna
        return None

    def _open_usb(self) -> tuple[str, HardwareAntenna] | None:
        for path, is_plugged_in in self._usb_candidates():
            if path == "pcsc" and (packages := _missing_packages(self._machine, path)):
                self.problems.append(f"the NFC reader on USB needs: sudo apt-get install {' '.join(packages)}")
                continue
            try:
                with self._machine.as_service_user():
                    return path, open_hardware(path)
            except NoReaderDevice as error:
                if is_plugged_in:
                    self.problems.append(error.problem)
        return None

    def _usb_candidates(self) -> Iterator[tuple[str, bool]]:
        """Yield each path to try, and whether Linux lists such a reader. If not, its failure explains nothing."""
        usb_ids = _usb_ids(self._machine)
        known = [usb_id for ids in usb_device_map if (usb_id := "{:04x}:{:04x}".format(*ids)) in usb_ids]
        if self._tries_usb_first and (known or _has_real_devices(self._machine)):
            yield "usb", bool(known)
        if any(map(_PCSC_READER.fullmatch, usb_ids)):
            yield "pcsc", True
        if not self._tries_usb_first:
            yield from ((f"usb:{usb_id}", True) for usb_id in known)

    def _open_serial(self) -> tuple[str, HardwareAntenna] | None:
        earlier, self._failures = self._failures, {}  # This forgets the ports that were unplugged.
        for port in self._serial_candidates():
            path, plugged_ns = f"tty:{port.path}:pn532", _plugged_ns(port.path)
            if not port.is_adapter:
                self.problems.append(
                    f"the port of {port.product} was not tried, because that is no known serial adapter. If it is the "
                    f"NFC reader, name it with '--device {path}' or in device.toml"
                )
                continue
            failure = earlier.get(port.path)
            if failure is None or failure.plugged_ns != plugged_ns:
                failure = _PortFailure("", plugged_ns, backoff_s=0, retry_s=0)
            if self._monotonic_s() >= failure.retry_s:
                try:
                    return path, self._open_port(port.path, path)
                except NoReaderDevice as error:
                    backoff_s = min(max(2 * failure.backoff_s, BACKOFF_S_MIN), BACKOFF_S_MAX)
                    failure = _PortFailure(error.problem, plugged_ns, backoff_s, self._monotonic_s() + backoff_s)
            self._failures[port.path] = failure
            self.problems.append(failure.problem)
        return None

    def _serial_candidates(self) -> list[SerialPort]:
        machine, ports = self._machine, list_usb_ports(self._machine)
        if (pi := _read_pi(machine)) is not None and machine.path(pi.header_port).exists():
            ports.insert(0, SerialPort(machine.path(pi.header_port)))
        printer = machine.path(self._printer).resolve() if self._printer else None
        return [port for port in ports if port.path.resolve() != printer]

    def _open_port(self, port: Path, path: str) -> HardwareAntenna:
        if port.resolve() in ports_in_use(self._machine):
            raise NoReaderDevice(f"the port {port} was not tried, because another program or the console is using it")
        with self._machine.as_service_user(), restore_port_on_failure(port):
            return open_hardware(path)


def detect(machine: Machine, printer: str | None) -> Detection:
    """Return the path of a board's NFC reader, for `tapmesh board setup` to save."""
    detector = ReaderDetector(machine, printer)
    try:
        path, antenna = detector.open()
    except NoReaderDevice:
        path = None
    else:
        antenna.close()
        if not detector.uses_unknown_slot:
            return Detection(path)
    return Detection(path, tuple(problem.replace("--device", "--nfc") for problem in detector.problems))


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


def _has_real_devices(machine: Machine) -> bool:
    return machine.root == Path("/")  # libusb and pcscd know no other root.


def _usb_ids(machine: Machine) -> set[str]:
    devices = (f"/sys/bus/usb/devices/{path.name}" for path in machine.path("/sys/bus/usb/devices").glob("*"))
    return {f"{machine.read(f'{usb}/idVendor').strip()}:{machine.read(f'{usb}/idProduct').strip()}" for usb in devices}


def _read_pi(machine: Machine) -> PiBoot | None:
    model = machine.read("/proc/device-tree/model").strip("\0\n")
    if not model.startswith("Raspberry Pi"):
        return None
    boot = "/boot/firmware" if machine.path("/boot/firmware/config.txt").exists() else "/boot"
    return PiBoot(model, boot, machine.read(f"{boot}/config.txt"), machine.read(f"{boot}/cmdline.txt"))


def _plugged_ns(port: Path) -> int:
    """Return a time that changes when a port is plugged in again or gets other permissions, or 0 if it is unknown."""
    if port.is_absolute():  # A COM port is not a file.
        with suppress(OSError):
            return port.stat().st_ctime_ns
    return 0
