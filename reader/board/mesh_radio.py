"""The mesh radio: an encrypted 802.11s network between boards, which needs no router or access point.

wpa_supplicant joins it, and the kernel forwards between its members. Devices see one more network with IPv6 link-local
addresses.
"""

import re
from dataclasses import dataclass
from functools import partial
from typing import Final

from reader.board import radios
from reader.board.machine import BoardError, Machine, deploy_file

RESERVATION: Final = radios.Reservation("mesh0", "mesh-radio", "the mesh", "--mesh-interface")
PACKAGES: Final = {
    "wpasupplicant": "wpa_supplicant",
    "iw": "iw",
    "rfkill": "rfkill",
    "iproute2": "ip",
    "procps": "sysctl",
}
UNIT: Final = "tapmesh-mesh-radio.service"
_CONFIGURATION: Final = "/etc/tapmesh/mesh-radio.conf"
_DEFAULT_CHANNEL: Final = 11
_CHANNEL_0_MHZ: Final = 2407
_CHANNEL_STEP_MHZ: Final = 5
_TEMPLATE: Final = """\
# Written by 'tapmesh board setup', which replaces this file.
country={country}
network={{
    ssid="tapmesh"
    mode=5
    frequency={frequency}
    key_mgmt=SAE
    ieee80211w=2
    sae_password={password}
    dot11MeshRetryTimeout=250
    dot11MeshConfirmTimeout=250
    dot11MeshMaxRetries=8
}}
"""
"""Mode 5 is a mesh point. The password is in hexadecimal, because wpa_supplicant's strings have no escapes. With the
default timeouts of 40 ms, a board that is busy starting misses its neighbours' handshakes."""


@dataclass(frozen=True, slots=True)
class MeshOptions:
    """The options as given on the command line; None where one was omitted."""

    password: str | None = None
    channel: int | None = None
    radio: str | None = None


def is_chosen(machine: Machine) -> bool:
    return RESERVATION.is_made(machine)


def saved_country(machine: Machine) -> str | None:
    return _saved(machine, "country")


def plan_mesh_radio(
    machine: Machine,
    options: MeshOptions,
    country: str | None,
    *,
    taken: set[str | None],
    may_replace: bool,
    may_disconnect: bool,
) -> radios.RadioPlan:
    """Check the options against the machine, without changing it. Omitted options keep their earlier values."""
    password = _saved(machine, "sae_password")
    if options.password is not None:
        password = radios.check_password("--mesh-password", options.password).encode().hex()
    radio = RESERVATION.choose(
        machine,
        options.radio,
        current=RESERVATION.find(machine),
        taken=taken,
        may_replace=may_replace,
        may_disconnect=may_disconnect,
        is_capable=partial(_has_mesh_mode, machine),
    )
    if not _has_mesh_mode(machine, radio):
        raise BoardError(
            f"the driver of {radio} has no 802.11s mode. A Raspberry Pi's own radio lacks it: plug in one of the USB "
            "adapters that docs/administration/network.md lists. Nothing was changed"
        )
    if password is None:
        raise BoardError("the mesh needs --mesh-password, the same on every board. Nothing was changed")
    if country is None:
        raise BoardError("the mesh needs --wifi-country, such as DE. Nothing was changed")
    frequency = _CHANNEL_0_MHZ + _CHANNEL_STEP_MHZ * (options.channel or _DEFAULT_CHANNEL)
    kept_frequency = None if options.channel else _saved(machine, "frequency")
    text = _TEMPLATE.format(country=country, frequency=kept_frequency or frequency, password=password)
    return radios.RadioPlan(radio, text)


def install(machine: Machine, mesh: radios.RadioPlan) -> None:
    """Write the configuration, and join the mesh."""
    machine.write_for(RESERVATION.part, _CONFIGURATION, mesh.configuration, private=True)
    machine.write_for(RESERVATION.part, f"/etc/systemd/system/{UNIT}", deploy_file("network", UNIT))
    RESERVATION.start(machine, mesh.radio, [UNIT])


def uninstall(machine: Machine) -> None:
    """Leave the mesh, and return the radio to NetworkManager. The password is kept."""
    if is_chosen(machine):
        machine.disable([UNIT])
        machine.remove(f"/etc/systemd/system/{UNIT}")
        machine.systemctl("daemon-reload")
        RESERVATION.cancel(machine, RESERVATION.find(machine))


def count_neighbours(machine: Machine) -> int:
    """Return the number of boards in range that have completed the handshake."""
    stations = machine.run_optional("iw", "dev", RESERVATION.name, "station", "dump")
    return len(re.findall(r"mesh plink:\s+ESTAB$", stations, re.MULTILINE))


def _has_mesh_mode(machine: Machine, radio: str) -> bool:
    phy = machine.read(f"/sys/class/net/{radio}/phy80211/name").strip()
    return re.search(r"^\s+\* mesh point$", machine.run("iw", "phy", phy, "info").stdout, re.MULTILINE) is not None


def _saved(machine: Machine, key: str) -> str | None:
    match = re.search(rf"^ *{key}=(\w+)$", machine.read(_CONFIGURATION), re.MULTILINE)
    return None if match is None else match[1]
