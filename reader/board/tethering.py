"""The NetworkManager connection for a phone on a USB cable (spec/boards.md, "Tethering").

Without it, a phone is just a second Ethernet link, and loses to a router on the first even if that has no internet.
"""

from __future__ import annotations

from typing import Final

from reader.board.machine import Machine, deploy_file

_NAME: Final = "tapmesh-tethering.nmconnection"
FILE: Final = f"/etc/NetworkManager/system-connections/{_NAME}"
_PART: Final = "tethering"


def install(machine: Machine) -> None:
    """Add the connection. A phone that is plugged in already gets it when it is next plugged in."""
    machine.write_for(_PART, FILE, deploy_file("network", _NAME), private=True)
    _load(machine)


def uninstall(machine: Machine) -> None:
    if machine.path(FILE).exists():
        machine.request_restart(_PART)
        machine.remove(FILE)
    _load(machine)


def _load(machine: Machine) -> None:
    """Make NetworkManager read the file if it has changed, or drop the connection if it is gone."""
    with machine.pending_restart(_PART) as has_changed:
        if has_changed:
            machine.run_optional("nmcli", "connection", "load", FILE)
