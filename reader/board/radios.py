"""A board's Wi-Fi radios: choosing one, and reserving it for the access point or the mesh.

The kernel numbers radios in the order in which they appear, so wlan0 and wlan1 can swap at any boot. A reserved radio
is therefore renamed, and udev recognises it by its permanent address.
"""

import json
import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Final

from reader.board.machine import BoardError, Machine
from reader.board.network_manager import WIFI, saved_connections

_KERNEL_NAME: Final = re.compile(r"wlan\d+")
_COUNTRIES: Final = "/usr/share/zoneinfo/iso3166.tab"


@dataclass(frozen=True, slots=True)
class RadioPlan:
    """A checked configuration: the network interface, and the text for hostapd or wpa_supplicant."""

    radio: str
    configuration: str


@dataclass(frozen=True, slots=True)
class Reservation:
    """The purpose for which a radio is taken from NetworkManager. `name` is the interface name that it gets."""

    name: str
    part: str
    """The option of `board setup`, without its dashes."""
    title: str
    interface_option: str

    @property
    def _link_file(self) -> str:
        return f"/etc/systemd/network/10-tapmesh-{self.part}.link"

    @property
    def _unmanaged_file(self) -> str:
        return f"/etc/NetworkManager/conf.d/tapmesh-{self.part}.conf"

    def is_made(self, machine: Machine) -> bool:
        return machine.path(self._link_file).exists()

    def find(self, machine: Machine) -> str | None:
        """Return the present name of the reserved radio, or None if there is none or it is unplugged."""
        address = self._recorded(machine, "PermanentMACAddress=")
        return next((radio for radio in radios(machine) if address and _address(machine, radio) == address), None)

    def choose(
        self,
        machine: Machine,
        wanted: str | None,
        *,
        current: str | None,
        taken: Collection[str | None],
        may_replace: bool,
        may_disconnect: bool,
        is_capable: Callable[[str], bool] = lambda radio: True,
    ) -> str:
        """Return the `current` radio, or else a free one: preferably one that is capable and not connected.

        A reserved radio that is unplugged is replaced only if `may_replace`: the free one may be the board's own link.
        """
        if current is not None:
            if wanted not in {None, current, self._recorded(machine, "# Formerly ")}:
                raise _refusal(f"{self.title} already uses {current}: remove it with --no-{self.part} first")
            return current
        if not may_replace and wanted is None:
            raise _refusal(
                f"the Wi-Fi adapter of {self.title} is missing: plug it in, add --{self.part} to use another, or add "
                f"--no-{self.part}"
            )
        free = [radio for radio in radios(machine) if radio not in taken]
        if not free or wanted not in {None, *free}:
            found = f"no free Wi-Fi adapter {wanted} (found: {', '.join(free)})" if free else "no free Wi-Fi adapter"
            raise _refusal(f"this board has {found}: plug one in for {self.title}, or first free one that is in use")
        radio = wanted or min(free, key=lambda name: (not is_capable(name), is_up(machine, name)))
        if is_capable(radio) and is_up(machine, radio) and not may_disconnect:
            others = [name for name in _interfaces(machine) if name != radio and is_up(machine, name)]
            loss = "end its Wi-Fi connection" if others else "take away its only network link, so it could not sync"
            raise _refusal(
                f"this board is connected through {radio}, and {self.title} would {loss}. Use a cable or another Wi-Fi "
                f"adapter for the bars' network, or choose one with {self.interface_option}. To give the connection "
                "up, add --disconnect-wifi"
            )
        return radio

    def _make(self, machine: Machine, radio: str) -> None:
        """Take a radio from NetworkManager and rename it, now and whenever it appears."""
        if radio == self.name and self.find(machine) == radio:
            return
        machine.request_restart(self.part)
        address = _address(machine, radio)
        machine.write(self._unmanaged_file, f"[keyfile]\nunmanaged-devices+=interface-name:{self.name}\n")
        machine.write(
            self._link_file,
            f"# Written by 'tapmesh board setup'.\n# Formerly {radio}\n"
            f"[Match]\nPermanentMACAddress={address}\nType=wlan\n\n[Link]\nName={self.name}\n",
        )
        machine.run_optional("udevadm", "control", "--reload")
        # NetworkManager would block the radio again at each boot if it remembered Wi-Fi as off.
        _nmcli(machine, "general reload conf", f"device set {radio} managed no", "radio wifi on")
        _unbind_profiles(machine, radio)
        if problem := _rename(machine, radio, self.name):
            raise BoardError(
                f"{radio} could not be renamed to {self.name} ({problem}). Reboot, then repeat this command"
            )
        machine.say(f"The Wi-Fi adapter {radio} ({address}) is now called {self.name}, and serves only {self.title}.")

    def start(self, machine: Machine, radio: str, units: Iterable[str]) -> None:
        """Reserve a radio and start its units, anew if their configuration has changed."""
        self._make(machine, radio)
        with machine.pending_restart(self.part) as has_changed:
            if has_changed:
                machine.systemctl("daemon-reload")
            for unit in units:
                machine.start(unit, anew=has_changed)

    def cancel(self, machine: Machine, radio: str | None) -> None:
        """Return the radio, if it is plugged in, to NetworkManager."""
        former = self._recorded(machine, "# Formerly ")
        if radio == self.name:
            is_free = former is not None and former not in _interfaces(machine)
            _rename(machine, radio, former if former and is_free else "wlan%d")
            radio = self.find(machine)
        machine.remove(self._unmanaged_file)
        machine.remove(self._link_file)
        machine.run_optional("udevadm", "control", "--reload")
        _nmcli(machine, "general reload conf", *([f"device set {radio} managed yes"] if radio else []))

    def _recorded(self, machine: Machine, prefix: str) -> str | None:
        match = re.search(rf"^{prefix}(\S+)", machine.read(self._link_file), re.MULTILINE)
        return None if match is None else match[1]


def radios(machine: Machine) -> list[str]:
    return [name for name in _interfaces(machine) if machine.path(f"/sys/class/net/{name}/phy80211").exists()]


def is_up(machine: Machine, interface: str) -> bool:
    return machine.read(f"/sys/class/net/{interface}/operstate").strip() == "up"


def parse_country(machine: Machine, text: str) -> str:
    """Return the code of `--wifi-country` as the regulatory database has it."""
    if not re.fullmatch(r"[A-Za-z]{2}", text):
        raise _refusal("--wifi-country must be a code of two letters, such as DE or GB")
    code, countries = text.upper().replace("UK", "GB"), machine.read(_COUNTRIES)
    if countries and f"\n{code}\t" not in countries:
        raise _refusal(f"no country has the code {code}: give --wifi-country one such as DE or GB")
    return code


def check_password(option: str, password: str) -> str:
    if not re.fullmatch(r"[ -~]{8,63}", password) or password != password.strip():
        raise _refusal(f"{option} must have 8 to 63 ASCII characters, and no space at either end")
    return password


def _interfaces(machine: Machine) -> list[str]:
    return sorted(path.name for path in machine.path("/sys/class/net").glob("*"))


def _address(machine: Machine, radio: str) -> str | None:
    """Return the permanent address. While it scans, NetworkManager gives a radio a random one."""
    links = json.loads(machine.run("ip", "-json", "link", "show", "dev", radio).stdout or "[]")
    return next((str(link.get("permaddr", link["address"])) for link in links), None)


def _rename(machine: Machine, old: str, new: str) -> str:
    """Return the reason for a failure, or an empty string."""
    machine.run("ip", "link", "set", "dev", old, "down")
    return machine.run("ip", "link", "set", "dev", old, "name", new).stderr.strip()


def _unbind_profiles(machine: Machine, reserved: str) -> None:
    """The remaining radio may get any of the kernel's names, so no saved network may insist on one."""
    for uuid, values in saved_connections(machine, ["connection.interface-name"]).items():
        name, bound = values["connection.id"], values["connection.interface-name"]
        if values["connection.type"] == WIFI and (bound == reserved or _KERNEL_NAME.fullmatch(bound)):
            machine.run("nmcli", "connection", "modify", uuid, "connection.interface-name", "")
            machine.say(f"The saved Wi-Fi network {name!r} now uses any free adapter, and not only {bound}.")


def _nmcli(machine: Machine, *commands: str) -> None:
    for command in commands:
        machine.run_optional("nmcli", *command.split())


def _refusal(text: str) -> BoardError:
    return BoardError(f"{text}. Nothing was changed")
