"""What a board runs, and with which settings. No I/O.

A board's settings are in a generated file, which the owner's files override. Those are therefore never edited.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from mesh.core.kinds import SELLING, Role
from mesh.payments.formats.programs import program_for

type Settings = Mapping[str, str | bool | list[str]]
type Changes = Mapping[str, str | None]
"""New values of settings. None removes a setting."""

HARDWARE_KEYS: Final = ("device", "screen", "tablets", "card_terminal", "printer", "phones", "texts")
"""The settings that describe the board. All others belong to its event."""
SCREEN_PORT: Final = "7480"
LEDGER_PORT: Final = 7443
CLOCK_UNIT: Final = "tapmesh-clock.socket"
_PLAIN_UNITS: Final = frozenset({"courier", "gateway", "settlement"})
"""Each has a unit without an instance name, for the directory of the same name."""
_HEADER: Final = (
    "# Written by 'tapmesh board setup', which replaces this file. Put your own settings into device.toml in this\n"
    "# directory: they take precedence.\n"
)


@dataclass(frozen=True, slots=True)
class Units:
    """The names of the systemd units for the device in /var/lib/tapmesh/NAME."""

    name: str

    def program(self, program: str) -> str:
        is_plain = program == self.name and program in _PLAIN_UNITS
        return f"tapmesh-{program}.service" if is_plain else f"tapmesh-{program}@{self.name}.service"

    @property
    def orders(self) -> str:
        return f"tapmesh-reader@{self.name}.socket"

    @property
    def kiosk(self) -> str:
        return self.program("kiosk")

    @property
    def fiscal(self) -> str:
        return "tapmesh-fiscal.service" if self.name == "settlement" else self.program("fiscal")

    def for_roles(self, roles: frozenset[Role]) -> list[str]:
        """Return the units that a device needs, its program last. The list is empty if it has nothing to run."""
        program = program_for(roles)
        if program == "node":
            return []
        return [self.orders, self.program(program)] if program == "reader" else [self.program(program)]

    def all(self) -> list[str]:
        """Return every unit that may use the device, in the order in which to start them."""
        programs = ("reader", *sorted(_PLAIN_UNITS), "dashboard", "fiscal")
        instances = (f"tapmesh-{program}@{self.name}.service" for program in programs)
        units = [CLOCK_UNIT, self.orders, *map(self.program, programs), *instances, self.fiscal, self.kiosk]
        return list(dict.fromkeys(units))


def apply_changes(saved: Settings, changes: Changes) -> Settings:
    return {key: value for key, value in {**saved, **changes}.items() if value is not None}


def overridden_keys(changes: Changes, own: Settings) -> list[str]:
    """Return the changes that would have no effect, because the owner's files say otherwise."""
    return [key for key, value in changes.items() if key in own and own[key] != value]


def default_settings(roles: frozenset[Role], effective: Settings, *, wants_screen: bool) -> Changes:
    """Return the settings that a device with these roles needs and that nobody has set."""
    defaults = {}
    if roles & SELLING and (wants_screen or "tablets" in effective):
        defaults["screen"] = SCREEN_PORT
    if program_for(roles) == "settlement":
        defaults["listen"] = f"{effective.get('interface', '0.0.0.0')}:{LEDGER_PORT}"
    return {key: value for key, value in defaults.items() if key not in effective}


def hardware_settings(saved: Settings, device: Settings, languages: frozenset[str]) -> Settings:
    """Return what outlasts the event, of the generated settings and those in the device's own file."""
    kept = {key: value for key, value in {**saved, **device}.items() if key in HARDWARE_KEYS}
    if str(device.get("texts", "")).lower() not in {"", *languages}:
        del kept["texts"]  # A translation file of the event.
    return kept


def render_settings(settings: Settings) -> str:
    """Return a TOML file. JSON's strings, booleans and lists are valid TOML, unless they escape surrogate pairs."""
    lines = (f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in sorted(settings.items()))
    return _HEADER + "".join(lines)
