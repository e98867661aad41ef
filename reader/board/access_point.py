"""The couriers' access point: hostapd and dnsmasq, configured from the files in deploy/access-point."""

from __future__ import annotations

import re
import sysconfig
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.courier.payments.poster import render_poster
from mesh.shell.service.program import ACCESS_POINT
from mesh.translations import LANGUAGES, load_catalogue
from reader.board.machine import BoardError, Machine

PHONES: Final = f"{ACCESS_POINT[0]}:{ACCESS_POINT[1]}"
PACKAGES: Final = {
    "hostapd": "hostapd",
    "dnsmasq-base": "dnsmasq",
    "rfkill": "rfkill",
    "iproute2": "ip",
    "procps": "sysctl",
}
POSTER: Final = "/etc/tapmesh/courier-poster.html"
_PART: Final = "access-point"
_UNIT: Final = "tapmesh-access-point.service"
_DNSMASQ: Final = "/etc/tapmesh/dnsmasq.conf"
_UNMANAGED: Final = "/etc/NetworkManager/conf.d/tapmesh-access-point.conf"
_TEMPLATE_RADIO: Final = "wlan0"
_HOSTAPD_DROP_IN: Final = """\
# Written by 'tapmesh board setup'. A Raspberry Pi blocks its radio until a country is set, which hostapd does.
[Unit]
After=NetworkManager.service systemd-rfkill.service

[Service]
ExecStartPre=-rfkill unblock wlan
"""


@dataclass(frozen=True, slots=True)
class WifiOptions:
    """The options as given on the command line; None where one was omitted."""

    name: str | None = None
    password: str | None = None
    country: str | None = None
    channel: int | None = None
    radio: str | None = None
    may_disconnect: bool = False

    def hostapd_values(self) -> dict[str, str]:
        """Return the given options as hostapd's keys, or raise :class:`BoardError`."""
        if self.name is not None and not (1 <= len(self.name.encode(errors="replace")) <= 32 and _is_plain(self.name)):
            raise BoardError("--wifi-name must have 1 to 32 bytes, and no space at either end. Nothing was changed")
        if self.password is not None and not (re.fullmatch(r"[ -~]{8,63}", self.password) and _is_plain(self.password)):
            raise BoardError(
                "--wifi-password must have 8 to 63 ASCII characters, and no space at either end. Nothing was changed"
            )
        if self.country is not None and not re.fullmatch(r"[A-Za-z]{2}", self.country):
            raise BoardError("--wifi-country must be a code of two letters, such as DE or GB. Nothing was changed")
        country = self.country and self.country.upper().replace("UK", "GB")
        values = {"ssid": self.name, "wpa_passphrase": self.password, "country_code": country, "channel": self.channel}
        return {key: str(value) for key, value in values.items() if value is not None}


@dataclass(frozen=True, slots=True)
class AccessPoint:
    """A checked configuration: the network interface, and the text of its hostapd.conf."""

    radio: str
    hostapd: str


def plan_access_point(machine: Machine, options: WifiOptions) -> AccessPoint:
    """Check the options against the machine, without changing it. Omitted options keep their earlier values."""
    values, current = options.hostapd_values(), _current_radio(machine)
    if current is not None and options.radio not in {None, current}:
        raise BoardError(
            f"the access point already uses {current}: remove it with --no-access-point first. Nothing was changed"
        )
    radio = _choose_radio(machine, options.radio or current)
    existing = machine.read(_hostapd_file(radio))
    if not existing and not (options.password and options.country):
        raise BoardError(
            "the access point needs --wifi-password, the same on every board, and --wifi-country, such as DE. "
            "Nothing was changed"
        )
    if current is None and _is_up(machine, radio) and not options.may_disconnect:
        others = [name for name in _interfaces(machine) if name != radio and _is_up(machine, name)]
        loss = "end its Wi-Fi connection" if others else "take away its only network link, so it could not sync"
        raise BoardError(
            f"this board is connected through {radio}, and the access point would {loss}. Use a cable or a second "
            "Wi-Fi adapter for the bars' network. To give the connection up, add --disconnect-wifi. Nothing was changed"
        )
    return AccessPoint(radio, _set_values(existing or _template("wlan0.conf", radio), values))


def install(machine: Machine, access_point: AccessPoint, language: str) -> list[str]:
    """Write the configuration and the poster, and start the access point. Return its units."""
    radio = access_point.radio
    files = {
        _DNSMASQ: machine.read(_DNSMASQ) or _template("dnsmasq.conf", radio),
        _hostapd_file(radio): access_point.hostapd,
        f"/etc/systemd/system/{_UNIT}": _template(_UNIT, radio),
        _drop_in_file(radio): _HOSTAPD_DROP_IN,
        _UNMANAGED: f"[keyfile]\nunmanaged-devices+=interface-name:{radio}\n",
    }
    for path, text in files.items():
        if machine.read(path) != text:
            machine.request_restart(_PART)
            machine.write(path, text, private=path == _hostapd_file(radio))
    language = language if language in LANGUAGES else "en"
    machine.write(POSTER, render_poster(access_point.hostapd, load_catalogue(language), language), private=True)
    with machine.pending_restart(_PART) as has_changed:
        if has_changed:
            machine.systemctl("daemon-reload")
            # NetworkManager would block the radio again at each boot if it remembered Wi-Fi as off.
            _nmcli(machine, "general reload conf", f"device set {radio} managed no", "radio wifi on")
        for unit in units(machine):
            machine.start(unit, anew=has_changed)
    return units(machine)


def uninstall(machine: Machine) -> None:
    """Stop the access point and return the radio to NetworkManager. The name and password are kept."""
    if (radio := _current_radio(machine)) is None:
        return
    machine.disable(units(machine)[::-1])
    machine.run("ip", "address", "delete", f"{ACCESS_POINT[0]}/24", "dev", radio)
    for path in (_UNMANAGED, POSTER, _drop_in_file(radio), f"/etc/systemd/system/{_UNIT}"):
        machine.remove(path)
    machine.systemctl("daemon-reload")
    _nmcli(machine, "general reload conf", f"device set {radio} managed yes")
    machine.remove(_DNSMASQ)  # Last, because it names the radio.


def units(machine: Machine) -> list[str]:
    """Return the access point's units in the order in which to start them; none if there is no access point."""
    radio = _current_radio(machine)
    return [] if radio is None else [f"hostapd@{radio}.service", _UNIT]


def _choose_radio(machine: Machine, wanted: str | None) -> str:
    """Prefer a radio that is not connected."""
    radios = [name for name in _interfaces(machine) if machine.path(f"/sys/class/net/{name}/phy80211").exists()]
    if not radios or wanted not in {None, *radios}:
        found = f"no Wi-Fi adapter {wanted} (found: {', '.join(radios)})" if radios else "no Wi-Fi adapter"
        raise BoardError(
            f"this board has {found}: plug one in for the access point, or add --no-access-point. Nothing was changed"
        )
    return wanted or min(radios, key=lambda name: _is_up(machine, name))


def _interfaces(machine: Machine) -> list[str]:
    return sorted(path.name for path in machine.path("/sys/class/net").glob("*"))


def _is_up(machine: Machine, interface: str) -> bool:
    return machine.read(f"/sys/class/net/{interface}/operstate").strip() == "up"


def _current_radio(machine: Machine) -> str | None:
    match = re.search(r"^interface=(\S+)", machine.read(_DNSMASQ), re.MULTILINE)
    return None if match is None else match[1]


def _set_values(text: str, values: Mapping[str, str]) -> str:
    """Set keys of a hostapd.conf, and keep all its other lines."""
    lines = text.splitlines()
    keys = [line.partition("=")[0] for line in lines]
    changed = [f"{key}={values[key]}" if key in values else line for key, line in zip(keys, lines, strict=True)]
    added = [f"{key}={value}" for key, value in values.items() if key not in keys]
    return "".join(f"{line}\n" for line in (*changed, *added))


def _nmcli(machine: Machine, *commands: str) -> None:
    if machine.has_program("nmcli"):
        for command in commands:
            machine.run("nmcli", *command.split())  # Fails harmlessly if NetworkManager is not running.


def _template(name: str, radio: str) -> str:
    installed = Path(sysconfig.get_path("data"), "share", "tapmesh", "access-point")
    source = Path(__file__).parents[2] / "deploy" / "access-point"
    return ((source if source.is_dir() else installed) / name).read_text("utf-8").replace(_TEMPLATE_RADIO, radio)


def _hostapd_file(radio: str) -> str:
    return f"/etc/hostapd/{radio}.conf"


def _drop_in_file(radio: str) -> str:
    return f"/etc/systemd/system/hostapd@{radio}.service.d/tapmesh.conf"


def _is_plain(text: str) -> bool:
    return text.isprintable() and text == text.strip()
