"""The settings that keep NetworkManager's links up when the router dies.

By default, it gives a link up after four attempts at DHCP, and removes even its link-local address for five minutes. A
laptop is somebody's own computer, so it gets only the setting that syncing needs, and only until its event ends.
"""

import re
from collections.abc import Mapping
from enum import Enum
from typing import Final

from reader.board import power_cuts, radios, tethering
from reader.board.machine import Machine, deploy_file

FILE: Final = "/etc/NetworkManager/conf.d/tapmesh.conf"
RETRY_TIMER: Final = "tapmesh-wifi-retry.timer"
_RETRY_SERVICE: Final = "tapmesh-wifi-retry.service"
_FOREVER: Final = "2147483647"
_HEADER: Final = "# Written by 'tapmesh board setup --network-settings {}'.\n"
_SECTION: Final = "connection-tapmesh"
_WAITING_LINK: Final = re.compile(r"([^:]+):(ethernet:disconnected|(ethernet|wifi):connecting)")
_RECONNECT_S: Final = "8"
"""Enough to get a link-local address. Without DHCP, nmcli would wait for ever."""

KEEP_LINKS: Final[Mapping[str, str]] = {"ipv4.dhcp-timeout": _FOREVER, "ipv6.ra-timeout": _FOREVER}
RETRY_WIFI: Final[Mapping[str, str]] = {"autoconnect-retries-default": "0"}
NO_POWER_SAVING: Final[Mapping[str, str]] = {"wifi.powersave": "2"}


class Profile(Enum):
    """The values of `--network-settings`."""

    BOARD = "board"
    LAPTOP = "laptop"
    NONE = "none"


_SECTIONS: Final[Mapping[Profile, Mapping[str, Mapping[str, str]]]] = {
    Profile.BOARD: {"main": RETRY_WIFI, _SECTION: {**KEEP_LINKS, **NO_POWER_SAVING}},
    Profile.LAPTOP: {_SECTION: KEEP_LINKS},
    Profile.NONE: {},
}
_REPORTS: Final[Mapping[Profile, str]] = {
    Profile.BOARD: (
        "NetworkManager now keeps links up without a DHCP server, retries Wi-Fi for ever, and switches Wi-Fi power "
        f"saving off ({FILE}). It prefers a tethered phone for the internet. "
        "'sudo tapmesh board setup --network-settings none' undoes this."
    ),
    Profile.LAPTOP: (
        f"NetworkManager now keeps this laptop's links up without a DHCP server ({FILE}). Its Wi-Fi settings are "
        "otherwise its own. 'sudo tapmesh board retire' undoes this."
    ),
    Profile.NONE: "NetworkManager has none of tapmesh's settings now, so syncing needs a DHCP server.",
}


def profile_of(machine: Machine) -> Profile:
    """Return the profile that was written, or else the one that suits the machine."""
    written = [profile for profile in Profile if machine.read(FILE).startswith(_HEADER.format(profile.value))]
    return written[0] if written else Profile.LAPTOP if machine.is_laptop() else Profile.BOARD


def install(machine: Machine, profile: Profile | None = None) -> None:
    """Write the settings of a profile, and report a change. A link that has its addresses is not interrupted."""
    if not machine.has_program("nmcli"):
        return
    profile = profile or profile_of(machine)
    text = _HEADER.format(profile.value) + "".join(
        f"\n[{section}]\n" + "".join(f"{key}={value}\n" for key, value in values.items())
        for section, values in _SECTIONS[profile].items()
    )
    machine.write_for("links", FILE, text)
    for unit in (RETRY_TIMER, _RETRY_SERVICE) if profile is Profile.BOARD else ():
        machine.write_for("links", f"/etc/systemd/system/{unit}", deploy_file("network", unit))
    with machine.pending_restart("links") as has_changed:
        if has_changed:
            machine.systemctl("daemon-reload")
            machine.run("nmcli", "general", "reload", "conf")
            machine.say(_REPORTS[profile])
            if profile is not Profile.NONE:
                _restart_waiting_links(machine)
    if profile is not Profile.BOARD:
        machine.disable([RETRY_TIMER])
        tethering.uninstall(machine)
        return
    tethering.install(machine)
    power_cuts.back_up_netplan_profiles(machine)
    machine.start(RETRY_TIMER)
    for radio in radios.radios(machine):  # NetworkManager does it only when it connects.
        machine.run_optional("iw", "dev", radio, "set", "power_save", "off")


def _restart_waiting_links(machine: Machine) -> None:
    """A link that is waiting for DHCP still has the old timeout, and one that has given up would rest for minutes."""
    for line in machine.run("nmcli", "--get-values", "DEVICE,TYPE,STATE", "device", "status").stdout.splitlines():
        if waiting := _WAITING_LINK.match(line):
            machine.say(f"Restarting {waiting[1]}, which has no address from a DHCP server.")
            machine.run("nmcli", "--wait", _RECONNECT_S, "device", "connect", waiting[1])


def restore_laptop(machine: Machine) -> None:
    """Give a laptop its own settings back. A board keeps ours for its next event."""
    profile = profile_of(machine)
    is_personal = profile is Profile.LAPTOP or (profile is Profile.BOARD and machine.is_laptop())
    if is_personal and machine.path(FILE).exists():
        machine.disable([RETRY_TIMER])
        tethering.uninstall(machine)
        machine.remove(FILE)
        machine.run_optional("nmcli", "general", "reload", "conf")
        machine.say(f"Removed {FILE}, so this laptop waits for DHCP as it did before.")
