"""The NetworkManager connection for a phone on a USB cable (spec/boards.md, "Tethering").

Without it, a phone is just a second Ethernet link, and loses to a router on the first even if that has no internet.

NetworkManager gives a device the fitting connection with the highest priority, however loosely that fits. Raspberry Pi
OS's wired connection fits every Ethernet device, so a phone would take it from a cable that has no carrier yet. But
some Ethernet adapters have a phone's driver, and must keep a connection that their owner has bound to them. Hence the
order: bound connections at the default priority 0, tethering at -1, and unbound connections at -2.
"""

from collections.abc import Iterator
from typing import Final

from mesh.core.text import printable
from reader.board.machine import Machine, deploy_file
from reader.board.network_manager import ETHERNET, saved_connections

_NAME: Final = "tapmesh-tethering.nmconnection"
FILE: Final = f"/etc/NetworkManager/system-connections/{_NAME}"
_PART: Final = "tethering"
_AUTOCONNECT: Final = "connection.autoconnect"
_PRIORITY: Final = "connection.autoconnect-priority"
_DEFAULT_PRIORITY: Final = "0"
_UNBOUND_PRIORITY: Final = "-2"
_BINDINGS: Final = (
    "connection.interface-name",
    "802-3-ethernet.mac-address",
    "match.interface-name",
    "match.driver",
    "match.path",
)


def install(machine: Machine) -> None:
    """Add the connection. A phone that is plugged in already gets it when it is next plugged in."""
    machine.write_for(_PART, FILE, deploy_file("network", _NAME), private=True)
    _move_unbound_connections(machine, _DEFAULT_PRIORITY, _UNBOUND_PRIORITY)
    _load(machine)


def uninstall(machine: Machine) -> None:
    if machine.path(FILE).exists():
        _move_unbound_connections(machine, _UNBOUND_PRIORITY, _DEFAULT_PRIORITY)
        machine.request_restart(_PART)
        machine.remove(FILE)
    _load(machine)


def find_faults(machine: Machine) -> Iterator[tuple[str, str]]:
    """Yield each connection that would take a phone, such as one saved since setup, with the remedy."""
    for uuid, values in _unbound_connections(machine).items():
        if int(values[_PRIORITY]) > int(_UNBOUND_PRIORITY):
            found = f"the connection {printable(values['connection.id'])} ({uuid[:8]}) would take a tethered phone"
            yield found, f"run 'sudo nmcli connection modify {uuid} {_PRIORITY} {_UNBOUND_PRIORITY}'"


def _unbound_connections(machine: Machine) -> dict[str, dict[str, str]]:
    """Return the wired connections that start by themselves and name no particular adapter, by UUID."""
    return {
        uuid: values
        for uuid, values in saved_connections(machine, [_AUTOCONNECT, _PRIORITY, *_BINDINGS]).items()
        if values["connection.type"] == ETHERNET
        and values.get(_AUTOCONNECT) == "yes"
        and not any(values.get(key) and "*" not in values[key] for key in _BINDINGS)
    }


def _move_unbound_connections(machine: Machine, old_priority: str, new_priority: str) -> None:
    """A priority that the owner has chosen is kept. No link is interrupted."""
    for uuid, values in _unbound_connections(machine).items():
        if values[_PRIORITY] == old_priority:
            machine.run("nmcli", "connection", "modify", uuid, _PRIORITY, new_priority)


def _load(machine: Machine) -> None:
    """Make NetworkManager read the file if it has changed, or drop the connection if it is gone."""
    with machine.pending_restart(_PART) as has_changed:
        if has_changed:
            machine.run_optional("nmcli", "connection", "load", FILE)
