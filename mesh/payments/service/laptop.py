"""How a laptop runs a register. The office's own register and `tapmesh reader open` share this."""

import socket
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.shell.system.files import replace_file

READER_OPTIONS: Final = ("--detect-device", "--wait-for-device")
"""Options of `tapmesh reader run` with which it sells for cash until an NFC reader is plugged in."""
_HAD_READER_FILE: Final = "had-nfc-reader"


def register_options(screen_port: int) -> list[str]:
    """Return the options of `tapmesh reader run`. The page keeps its port if it is free, so that it can reconnect."""
    try:
        socket.create_server(("127.0.0.1", screen_port)).close()
    except OSError:
        screen_port = 0
    return [*READER_OPTIONS, f"--screen={screen_port}"]


def upright_address(address: str) -> str:
    """Return the address of a register's page on which the guest's half is not upside down."""
    return address.replace("#", "?upright#")


def has_had_reader(directory: Path) -> bool:
    """Return True if the laptop's register in `directory` has ever opened an NFC reader."""
    return (directory / _HAD_READER_FILE).exists()


def remember_reader(directory: Path) -> None:
    if not has_had_reader(directory):
        with suppress(OSError):  # The register reports a failing disk itself.
            replace_file(directory / _HAD_READER_FILE, b"", mode=0o600)
