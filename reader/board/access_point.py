"""The couriers' access point: hostapd and dnsmasq, configured from the files in deploy/access-point."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from mesh.payments.courier.poster import render_poster
from mesh.payments.service.program import ACCESS_POINT
from mesh.translations import LANGUAGES, load_catalogue
from reader.board import radios
from reader.board.machine import BoardError, Machine, deploy_file

PHONES: Final = f"{ACCESS_POINT[0]}:{ACCESS_POINT[1]}"
PACKAGES: Final = {
    "hostapd": "hostapd",
    "dnsmasq-base": "dnsmasq",
    "rfkill": "rfkill",
    "iproute2": "ip",
    "procps": "sysctl",
}
POSTER: Final = "/etc/tapmesh/courier-poster.html"
RESERVATION: Final = radios.Reservation("couriers0", "access-point", "the access point", "--wifi-interface")
_UNIT: Final = "tapmesh-access-point.service"
_DNSMASQ: Final = "/etc/tapmesh/dnsmasq.conf"
_LOCKS_PHONES_OUT: Final = re.compile(r"^ieee80211w=1\n", re.MULTILINE)
"""Optional protection of management frames is reported to keep phones off a Raspberry Pi's radio."""
_HOSTAPD_DROP_IN: Final = """\
# Written by 'tapmesh board setup'. A Raspberry Pi blocks its radio until a country is set, which hostapd does.
[Unit]
After=NetworkManager.service systemd-rfkill.service
# Started before its radio, hostapd can be stopped for good just as the radio appears.
After=sys-subsystem-net-devices-%i.device
StartLimitIntervalSec=0

[Service]
ExecStartPre=-rfkill unblock wlan
Restart=always
RestartSec=5
"""


@dataclass(frozen=True, slots=True)
class WifiOptions:
    """The options as given on the command line; None where one was omitted."""

    name: str | None = None
    password: str | None = None
    channel: int | None = None
    radio: str | None = None

    def hostapd_values(self) -> dict[str, str]:
        """Return the given options as hostapd's keys, or raise :class:`BoardError`."""
        if self.name is not None and not (1 <= len(self.name.encode(errors="replace")) <= 32 and _is_plain(self.name)):
            raise BoardError("--wifi-name must have 1 to 32 bytes, and no space at either end. Nothing was changed")
        password = None if self.password is None else radios.check_password("--wifi-password", self.password)
        values = {"ssid": self.name, "wpa_passphrase": password, "channel": self.channel}
        return {key: str(value) for key, value in values.items() if value is not None}


def find_radio(machine: Machine) -> str | None:
    """Return the present name of the access point's radio, or None if there is none or it is unplugged."""
    if RESERVATION.is_made(machine):
        return RESERVATION.find(machine)
    return name if (name := _configured_name(machine)) in radios.radios(machine) else None


def saved_country(machine: Machine) -> str | None:
    match = re.search(r"^country_code=(\w+)", _saved_hostapd(machine), re.MULTILINE)
    return None if match is None else match[1]


def plan_access_point(
    machine: Machine,
    options: WifiOptions,
    country: str | None,
    *,
    taken: set[str | None],
    may_replace: bool,
    may_disconnect: bool,
) -> radios.RadioPlan:
    """Check the options against the machine, without changing it. Omitted options keep their earlier values."""
    values = options.hostapd_values() | ({} if country is None else {"country_code": country})
    radio = RESERVATION.choose(
        machine,
        options.radio,
        current=find_radio(machine),
        taken=taken,
        may_replace=may_replace or _configured_name(machine) is None,
        may_disconnect=may_disconnect,
    )
    existing = _saved_hostapd(machine) or machine.read(_hostapd_file(radio))
    if not existing and not (options.password and country):
        raise BoardError(
            "the access point needs --wifi-password, the same on every board, and --wifi-country, such as DE. "
            "Nothing was changed"
        )
    return radios.RadioPlan(radio, _set_values(existing or deploy_file("access-point", "wlan0.conf"), values))


def install(machine: Machine, access_point: radios.RadioPlan, language: str) -> list[str]:
    """Write the configuration and the poster, and start the access point. Return its units."""
    language = language if language in LANGUAGES else "en"
    machine.write(POSTER, render_poster(access_point.configuration, load_catalogue(language), language), private=True)
    _configure(machine, access_point.configuration, RESERVATION.name)
    RESERVATION.start(machine, access_point.radio, units(machine))
    return units(machine)


def repair(machine: Machine) -> None:
    """Rewrite what an earlier version has set up. A radio that is unplugged keeps its name."""
    name, radio = _configured_name(machine), find_radio(machine)
    if name is None or not (hostapd := _saved_hostapd(machine)):
        return
    _configure(machine, hostapd, name if radio is None else RESERVATION.name)
    if radio is None:
        machine.systemctl("reenable", _UNIT)
    else:
        RESERVATION.start(machine, radio, units(machine))


def uninstall(machine: Machine) -> None:
    """Stop the access point and return the radio to NetworkManager. The name and password are kept."""
    if (name := _configured_name(machine)) is None:
        return
    machine.disable(units(machine)[::-1])
    machine.run("ip", "address", "delete", f"{ACCESS_POINT[0]}/24", "dev", name)
    for path in (POSTER, _drop_in_file(name), f"/etc/systemd/system/{_UNIT}"):
        machine.remove(path)
    machine.systemctl("daemon-reload")
    RESERVATION.cancel(machine, find_radio(machine))
    machine.remove(_DNSMASQ)  # Last, because it names the radio.


def units(machine: Machine) -> list[str]:
    """Return the access point's units in the order in which to start them; none if there is no access point."""
    name = _configured_name(machine)
    return [] if name is None else [f"hostapd@{name}.service", _UNIT]


def _configure(machine: Machine, hostapd: str, name: str) -> None:
    """Write the files for the interface `name`, and remove those for its earlier name."""
    part, earlier = RESERVATION.part, _configured_name(machine)
    hostapd = _LOCKS_PHONES_OUT.sub("", _set_values(hostapd, {"interface": name}))
    machine.write_for(part, _hostapd_file(name), hostapd, private=True)
    if earlier is not None and earlier != name:
        machine.disable(units(machine)[::-1])
        machine.remove(_drop_in_file(earlier))
        machine.remove(_hostapd_file(earlier))
        machine.say(f"The access point's settings have moved to {_hostapd_file(name)}.")
    dnsmasq = machine.read(_DNSMASQ) or deploy_file("access-point", "dnsmasq.conf")
    machine.write_for(part, _DNSMASQ, _set_values(dnsmasq, {"interface": name}))
    machine.write_for(part, f"/etc/systemd/system/{_UNIT}", deploy_file("access-point", _UNIT).replace("wlan0", name))
    machine.write_for(part, _drop_in_file(name), _HOSTAPD_DROP_IN)


def _configured_name(machine: Machine) -> str | None:
    match = re.search(r"^interface=(\S+)", machine.read(_DNSMASQ), re.MULTILINE)
    return None if match is None else match[1]


def _saved_hostapd(machine: Machine) -> str:
    name = _configured_name(machine) or RESERVATION.name
    return machine.read(_hostapd_file(name)) or machine.read(_hostapd_file(RESERVATION.name))


def _set_values(text: str, values: Mapping[str, str]) -> str:
    """Set keys of a configuration file, and keep all its other lines."""
    lines = text.splitlines()
    keys = [line.partition("=")[0] for line in lines]
    changed = [f"{key}={values[key]}" if key in values else line for key, line in zip(keys, lines, strict=True)]
    added = [f"{key}={value}" for key, value in values.items() if key not in keys]
    return "".join(f"{line}\n" for line in (*changed, *added))


def _hostapd_file(radio: str) -> str:
    return f"/etc/hostapd/{radio}.conf"


def _drop_in_file(radio: str) -> str:
    return f"/etc/systemd/system/hostapd@{radio}.service.d/tapmesh.conf"


def _is_plain(text: str) -> bool:
    return text.isprintable() and text == text.strip()
