"""List the serial ports that may have a PN532, without opening any."""

import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from serial.tools import list_ports

from reader.board.machine import Machine

_GENERIC_ADAPTER: Final = re.compile(r"1a86|CH34|CP210|FTDI|Prolific|PN532", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class SerialPort:
    """`path` survives a reboot if possible. `product` is what the device calls itself, if that is known."""

    path: Path
    product: str = ""

    @property
    def is_adapter(self) -> bool:
        """False for a product with a name of its own, such as a printer, a modem or a card terminal."""
        return not self.product or _GENERIC_ADAPTER.search(self.product) is not None


def list_usb_ports(machine: Machine) -> list[SerialPort]:
    return list(_list_linux_ports(machine)) if sys.platform == "linux" else _list_other_ports()


def _list_other_ports() -> list[SerialPort]:
    return [
        SerialPort(Path(port.device), f"{port.description}, {port.manufacturer}, {port.vid:04x}:{port.pid:04x}")
        for port in sorted(list_ports.comports())
        if port.vid is not None
    ]


def _list_linux_ports(machine: Machine) -> Iterator[SerialPort]:
    """Use udev's links, which pyserial's list lacks."""
    by_id, by_socket = (
        {link.resolve(): link for link in sorted(machine.path(f"/dev/serial/{kind}").glob("*"))}
        for kind in ("by-id", "by-path")
    )
    paths = (path for pattern in ("ttyUSB*", "ttyACM*") for path in sorted(machine.path("/dev").glob(pattern)))
    ports = {path.resolve(): path for path in paths}
    # Cheap adapters have no serial number, so two of a kind compete for one link in by-id.
    stable = by_id if ports.keys() <= by_id.keys() else by_socket
    for port, path in ports.items():
        yield SerialPort(stable.get(port, path), by_id[port].name if port in by_id else "")


def ports_in_use(machine: Machine) -> set[Path]:
    """Return Linux's consoles, and whatever any process has open. Other systems refuse to open a busy port."""
    taken = {machine.path(f"/dev/{name}") for name in machine.read("/sys/class/tty/console/active").split()}
    for process in machine.path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has ended.
            for descriptor in (process / "fd").iterdir():
                with suppress(OSError):
                    taken.add(descriptor.readlink())
    return taken
