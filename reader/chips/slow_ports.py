"""The serial ports that cannot carry the fastest baud rate that they accept.

A PN532 that was switched to such a rate is out of reach until it loses power. The next attempt may be another
command's, so the ports are also listed in a file, if the user has a home directory.
"""

import os
from contextlib import suppress
from typing import Final

from mesh.payments.service.settings import state_directory
from mesh.shell.system.files import replace_advisory_file

SLOW_PORTS_FILE: Final = "slow-serial-ports"
_known: Final[set[str]] = set()


def read_slow_ports() -> set[str]:
    with suppress(OSError, RuntimeError):
        return _known | set(os.fsdecode((state_directory() / SLOW_PORTS_FILE).read_bytes()).splitlines())
    return set(_known)


def remember_slow_port(port: str) -> None:
    _known.add(port)
    with suppress(OSError, RuntimeError):
        state_directory().mkdir(mode=0o700, parents=True, exist_ok=True)
        text = "".join(f"{name}\n" for name in sorted(read_slow_ports()))
        replace_advisory_file(state_directory() / SLOW_PORTS_FILE, os.fsencode(text))
