"""The checks of `tapmesh doctor` for a board's links: NetworkManager's settings, and the radios."""

import sys
from collections.abc import Container, Iterator, Mapping
from configparser import ConfigParser
from typing import Final

from mesh.core.text import format_count, printable
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity
from reader.board import access_point, links, mesh_radio, radios, tethering
from reader.board.machine import Machine
from reader.board.network_manager import saved_connections

_LOSES_LINK: Final = "without a DHCP server, this machine loses every address for minutes, and stops syncing"
_GIVES_UP: Final = "Wi-Fi is not retried for ever"
_SAVES_POWER: Final = "Wi-Fi power saving may be on, which drops links"
_HARMFUL_OVERRIDES: Final[Mapping[str, tuple[str, str, str]]] = {
    **{key: (value, "0", _LOSES_LINK) for key, value in links.KEEP_LINKS.items()},
    "connection.autoconnect-retries": ("0", "-1", _GIVES_UP),
    "802-11-wireless.powersave": ("disable", "default", _SAVES_POWER),
}
"""For a connection's own setting: its only harmless value, the value that unsets it, and the harm."""


def board_links(device: ExaminedDevice) -> list[Diagnosis]:
    return check_links(Machine(say=lambda line: None)) if sys.platform == "linux" else []


def check_links(machine: Machine) -> list[Diagnosis]:
    is_managed = machine.run_optional("nmcli", "--get-values", "RUNNING", "general").strip() == "running"
    checks = [_check_network_manager(machine)] if is_managed else []
    if access_point.units(machine) and access_point.find_radio(machine) is None:
        todo = "plug it in, and run 'sudo tapmesh board setup'; to use another, add --access-point"
        checks.append(Diagnosis("access point", Severity.REMARK, "its Wi-Fi adapter is missing", todo))
    return [*checks, _check_mesh_radio(machine)] if mesh_radio.is_chosen(machine) else checks


def _check_network_manager(machine: Machine) -> Diagnosis:
    is_board = links.profile_of(machine) is links.Profile.BOARD
    wanted = {_LOSES_LINK: links.KEEP_LINKS}
    if is_board:
        wanted |= {_GIVES_UP: links.RETRY_WIFI, _SAVES_POWER: links.NO_POWER_SAVING}
    faults = dict([*_faults_of_defaults(machine, wanted), *_faults_of_connections(machine, wanted)])
    if is_board:
        faults.update(tethering.find_faults(machine))
    if faults:
        return Diagnosis("links", Severity.REMARK, "; ".join(faults), "; ".join(dict.fromkeys(faults.values())))
    wifi = "; Wi-Fi is retried for ever, without power saving" if is_board else ""
    return Diagnosis("links", Severity.GOOD, f"links stay up without a DHCP server{wifi}")


def _faults_of_defaults(machine: Machine, wanted: Mapping[str, Mapping[str, str]]) -> Iterator[tuple[str, str]]:
    """Yield each harm with its remedy. `wanted` has the settings that prevent each harm."""
    if not (sections := _default_sections(machine)):
        yield (
            "this user cannot read all of NetworkManager's settings",
            "to check them, run doctor with sudo, without -u",
        )
        return
    set_up = f"run 'sudo tapmesh board setup --network-settings {'laptop' if machine.is_laptop() else 'board'}'"
    for harm, settings in wanted.items():
        if wrong := [key for key, value in settings.items() if not _applies_everywhere(sections, key, value)]:
            is_overridden = f"{wrong[0]}={settings[wrong[0]]}" in machine.read(links.FILE)
            remove = f"remove {wrong[0]} or stop-match from your files in /etc/NetworkManager, but keep tapmesh.conf"
            yield harm, remove if is_overridden else set_up
        elif harm == _GIVES_UP and not machine.unit_state(links.RETRY_TIMER).is_running and radios.radios(machine):
            yield harm, "run 'sudo tapmesh board setup'"


def _faults_of_connections(machine: Machine, harms: Container[str]) -> Iterator[tuple[str, str]]:
    """Check connections that are down too, because their own settings may be the reason."""
    for uuid, values in saved_connections(machine, ["ipv6.method", *_HARMFUL_OVERRIDES]).items():
        wrong = [
            (key, unset)
            for key, (harmless, unset, harm) in _HARMFUL_OVERRIDES.items()
            if harm in harms and values.get(key, unset) not in {harmless, unset}
        ]
        if values.get("ipv6.method") == "disabled":
            wrong.append(("ipv6.method", "auto"))
        if wrong:
            keys, unset = ", ".join(key for key, _ in wrong), " ".join(f"{key} {value}" for key, value in wrong)
            found = (
                f"the connection {printable(values['connection.id'])} ({uuid[:8]}) can drop out because of its {keys}"
            )
            yield found, f"run 'sudo nmcli connection modify {uuid} {unset}', and reconnect"


def _default_sections(machine: Machine) -> list[Mapping[str, str]]:
    """Return the sections of all NetworkManager's files that have defaults for links, in the order of precedence."""
    merged = ConfigParser(strict=False, interpolation=None)
    merged.read_string(machine.run_optional("NetworkManager", "--print-config"))
    names = [name for name in merged.sections() if name.startswith(("main", "connection"))]
    return [merged[name] for name in sorted(names, key=lambda name: name == "connection")]


def _applies_everywhere(sections: list[Mapping[str, str]], key: str, value: str) -> bool:
    for section in (one for one in sections if key in one or one.get("stop-match") in {"yes", "true"}):
        if section.get(key) != value:
            return False
        if "match-device" not in section:
            return True
    return False


def _check_mesh_radio(machine: Machine) -> Diagnosis:
    radio = mesh_radio.RESERVATION.find(machine)
    if radio is None:
        todo = "plug it in, or run 'sudo tapmesh board setup --mesh-radio' to use another"
        return Diagnosis("mesh radio", Severity.BAD, "its Wi-Fi adapter is missing", todo)
    if not radios.is_up(machine, radio):
        todo = f"see 'sudo journalctl -u {mesh_radio.UNIT}'"
        return Diagnosis("mesh radio", Severity.BAD, f"{radio} has not joined the mesh", todo)
    neighbours = mesh_radio.count_neighbours(machine)
    facts = {"neighbours": neighbours}
    if not neighbours:
        todo = "if one is near, give both the same --mesh-password and --mesh-channel"
        return Diagnosis("mesh radio", Severity.REMARK, f"{radio} is up, and has no link to another board", todo, facts)
    return Diagnosis("mesh radio", Severity.GOOD, f"linked to {format_count(neighbours, 'board')}", facts=facts)
