"""The checks of `tapmesh doctor` for a board's links: NetworkManager's settings, and the mesh radio."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from configparser import ConfigParser
from typing import Final

from mesh.core.text import format_count, printable
from mesh.shell.doctor.checks import Diagnosis, ExaminedDevice, Severity
from reader.board import links, mesh_radio, radios
from reader.board.machine import Machine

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
    return check_links(Machine(say=lambda line: None))


def check_links(machine: Machine) -> list[Diagnosis]:
    checks = [_check_mesh_radio(machine)] if mesh_radio.is_chosen(machine) else []
    if machine.run_optional("nmcli", "--get-values", "RUNNING", "general").strip() != "running":
        return checks
    is_board = links.profile_of(machine) is links.Profile.BOARD
    if faults := dict(_faults(machine, is_board=is_board)):
        remedies = "; ".join(dict.fromkeys(faults.values()))
        return [Diagnosis("links", Severity.REMARK, "; ".join(faults), remedies), *checks]
    wifi = "; Wi-Fi is retried for ever, without power saving" if is_board else ""
    return [Diagnosis("links", Severity.GOOD, f"links stay up without a DHCP server{wifi}"), *checks]


def _faults(machine: Machine, *, is_board: bool) -> Iterator[tuple[str, str]]:
    """Yield each harm with its remedy."""
    sections = _default_sections(machine)
    wanted = {_LOSES_LINK: links.KEEP_LINKS}
    if is_board:
        wanted |= {_GIVES_UP: links.RETRY_WIFI, _SAVES_POWER: links.NO_POWER_SAVING}
    profile = "laptop" if machine.is_laptop() and not is_board else "board"
    set_up = f"run 'sudo tapmesh board setup --network-settings {profile}'"
    for harm, settings in wanted.items():
        if wrong := [key for key, value in settings.items() if not _applies_everywhere(sections, key, value)]:
            is_overridden = f"{wrong[0]}={settings[wrong[0]]}" in machine.read(links.FILE)
            yield harm, f"remove {wrong[0]} from the other files in /etc/NetworkManager" if is_overridden else set_up
        elif harm == _GIVES_UP and not machine.unit_state(links.RETRY_TIMER).is_running and radios.radios(machine):
            yield harm, set_up
    for values in _active_connections(machine):
        name = values.get("connection.id", "")
        for key, (harmless, unset, harm) in _HARMFUL_OVERRIDES.items():
            if harm in wanted and values.get(key, unset) not in {harmless, unset}:
                command = printable(shlex.join(["sudo", "nmcli", "connection", "modify", name, key, unset]))
                yield f"{harm}: the connection {printable(name)} sets {key}", f"run: {command}"


def _default_sections(machine: Machine) -> list[Mapping[str, str]]:
    """Return the sections of all NetworkManager's files that have defaults for links, in the order of precedence."""
    merged = ConfigParser(strict=False, interpolation=None)
    merged.read_string(machine.run_optional("NetworkManager", "--print-config"))
    names = [name for name in merged.sections() if name.startswith(("main", "connection"))]
    return [merged[name] for name in sorted(names, key=lambda name: name == "connection")]


def _applies_everywhere(sections: list[Mapping[str, str]], key: str, value: str) -> bool:
    for section in (section for section in sections if key in section):
        if section[key] != value:
            return False
        if "match-device" not in section:
            return True
    return False


def _active_connections(machine: Machine) -> Iterator[dict[str, str]]:
    """Yield each connection's name and its own settings, which override the defaults."""
    fields = ",".join(["connection.id", *_HARMFUL_OVERRIDES])
    for uuid in machine.run_optional("nmcli", "--get-values", "UUID", "connection", "show", "--active").split():
        shown = machine.run_optional("nmcli", "--terse", "--fields", fields, "connection", "show", uuid)
        yield dict(line.split(":", 1) for line in shown.splitlines() if ":" in line)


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
