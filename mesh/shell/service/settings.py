"""Settings of the long-running programs: flag > environment > the device's file > the machine's file > default.

::

    tapmesh reader run --zone north          the flag
    TAPMESH_ZONE=north                       the environment
    DIR/device.toml:  zone = "north"         one TOML file a device
    /etc/tapmesh/device.toml                 for all devices of a machine; another path with TAPMESH_SETTINGS

Every key is the name of the option without its dashes. A key that is not known is refused, with the one that was
probably meant: a typing error must not leave a reader in the wrong zone without a word.
"""

from __future__ import annotations

import difflib
import json
import os
import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Final, TypeAlias

from mesh.core.text import decode_text
from mesh.errors import LocalError
from mesh.limits import SETTINGS_BYTES_MAX
from mesh.shell.system.files import AlreadyExists, CannotRead, read_file, write_new_file

SETTINGS_FILE: Final = "device.toml"
MACHINE_FILE: Final = Path("/etc/tapmesh/device.toml")
MACHINE_FILE_VARIABLE: Final = "TAPMESH_SETTINGS"
DIRECTORY_VARIABLE: Final = "TAPMESH_DIR"
VENUE_VARIABLE: Final = "TAPMESH_VENUE"

SettingValue: TypeAlias = "str | bool | list[str]"
_FALSE_WORDS: Final = frozenset({"0", "false", "f", "no", "n", "off"})
_ADDRESS: Final = re.compile(r"([^\s:]+|\[[^\s\]]+\]):[0-9]{1,5}")


class BadSettings(LocalError):
    """A settings file cannot be used; nothing was started."""


class SettingType(Enum):
    """What a setting's value may be; the text is for people."""

    TEXT = "a text in quotes"
    YES_NO = "true or false"
    ADDRESS = 'an address in quotes, like "192.0.2.7:7400"'
    ADDRESSES = 'a list of addresses, like ["192.0.2.7:7400"]'
    TEXTS = "a text in quotes, or a list of them"


@dataclass(frozen=True, slots=True)
class SettingSpec:
    """One setting: its key in the file, the option's parameter, and what it is for."""

    key: str
    parameter: str
    value_type: SettingType
    description: str

    @property
    def variable(self) -> str:
        return "TAPMESH_" + self.key.upper()


SETTING_SPECS: Final = (
    SettingSpec("zone", "zone", SettingType.TEXT, "the bar area this device is in"),
    SettingSpec("listen", "listen", SettingType.ADDRESS, "where to listen"),
    SettingSpec("peer", "peers", SettingType.ADDRESSES, "addresses to dial, where devices cannot find each other"),
    SettingSpec("network", "network", SettingType.YES_NO, "take part in the venue's network; a stall alone does not"),
    SettingSpec("mdns", "mdns", SettingType.YES_NO, "find other devices on the local network"),
    SettingSpec("interface", "interface", SettingType.TEXT, "use only the network interface with this IPv4 address"),
    SettingSpec("json", "as_json", SettingType.YES_NO, "say what happens as JSON lines"),
    SettingSpec("device", "device_path", SettingType.TEXT, "the NFC device, as nfcpy names it"),
    SettingSpec("screen", "screen_port", SettingType.TEXT, "the port of a reader's page for this machine's browser"),
    SettingSpec(
        "tablets", "tablets", SettingType.ADDRESS, "the address at which tablets on the bar's network may sell too"
    ),
    SettingSpec(
        "view", "fills_terminal", SettingType.YES_NO, "fill the reader's terminal with what a screen would show"
    ),
    SettingSpec("card_terminal", "card_terminal", SettingType.TEXT, "the card terminal's address, or 'by hand'"),
    SettingSpec(
        "texts", "texts", SettingType.TEXT, "the file with the venue's own language for pages, receipts and reports"
    ),
    SettingSpec("printer", "printer", SettingType.TEXT, "the receipt printer's address or device file"),
    SettingSpec("phones", "phones", SettingType.ADDRESS, "where the page for staff phones is served"),
    SettingSpec("shop", "shop_port", SettingType.TEXT, "the port where the settlement service answers the online shop"),
    SettingSpec(
        "patience", "patience_s", SettingType.TEXT, "the seconds for which the fiscal agent waits for an answer"
    ),
    SettingSpec("upstream", "upstreams", SettingType.TEXTS, "settlement services and backends to forward to"),
)
BY_PARAMETER: Final = {known.parameter: known for known in SETTING_SPECS}
_BY_KEY: Final = {known.key: known for known in SETTING_SPECS}


@dataclass(frozen=True, slots=True)
class DeviceSettings:
    """What the files say: values by key, and the file that each one is from."""

    values: Mapping[str, SettingValue]
    sources: Mapping[str, Path]

    def value(self, key: str) -> SettingValue | None:
        """What a program would take without a flag: the environment's value, else the files'."""
        known = _BY_KEY[key]
        written = os.environ.get(known.variable)
        if not written:
            return self.values.get(key)
        return written.split() if known.value_type in {SettingType.ADDRESSES, SettingType.TEXTS} else written

    def text(self, key: str) -> str | None:
        """The value of a setting that is a text."""
        value = self.value(key)
        return value if isinstance(value, str) else None

    def addresses(self, key: str) -> list[str]:
        """The value of a setting that is a list of addresses."""
        value = self.value(key)
        return value if isinstance(value, list) else []

    def is_off(self, key: str) -> bool:
        """Whether a setting that is yes where nothing is said was set to no, in a file or as click reads a variable."""
        value = self.value(key)
        return value is False or (isinstance(value, str) and value.lower() in _FALSE_WORDS)

    def by_parameter(self) -> dict[str, SettingValue]:
        """The values under the names of the options' parameters; of one that can be repeated, always a list."""
        return {
            _BY_KEY[key].parameter: [value]
            if _BY_KEY[key].value_type is SettingType.TEXTS and isinstance(value, str)
            else value
            for key, value in self.values.items()
        }


def machine_file() -> Path:
    """The settings file for all devices of this machine."""
    return Path(os.environ.get(MACHINE_FILE_VARIABLE) or MACHINE_FILE)


def read_settings(directory: Path) -> DeviceSettings:
    """What the machine's file and then the device's say, or :class:`BadSettings`; none of them need be there."""
    values: dict[str, SettingValue] = {}
    sources: dict[str, Path] = {}
    for path in (machine_file(), directory / SETTINGS_FILE):
        found = _read(path)
        values.update(found)
        sources.update(dict.fromkeys(found, path))
    return DeviceSettings(values, sources)


def write_initial_settings(directory: Path, zone: str) -> None:
    """Write the settings of a device that just joined; never over others."""
    written = json.dumps(zone, ensure_ascii=False)  # JSON's escapes of an emoji are no TOML
    text = f"# Settings of this device; 'tapmesh device settings' shows them all.\nzone = {written}\n"
    try:
        write_new_file(directory / SETTINGS_FILE, text.encode("utf-8"))
    except AlreadyExists:
        # Somebody wrote one meanwhile: theirs counts.
        return


def _read(path: Path) -> dict[str, SettingValue]:
    if not path.exists():
        return {}
    try:
        data = tomllib.loads(decode_text(read_file(path, bytes_max=SETTINGS_BYTES_MAX, meaning="the settings")))
    except UnicodeDecodeError as error:
        raise BadSettings(f"{path} is not text in UTF-8; nothing was started. Save it again as UTF-8") from error
    except tomllib.TOMLDecodeError as error:
        raise BadSettings(f"{path} is not TOML ({error}); nothing was started. Correct it or move it away") from error
    except CannotRead as error:
        raise BadSettings(f"{error}; nothing was started") from error
    problems = [problem for key, value in data.items() for problem in _problems(key, value)]
    if problems:
        raise BadSettings(f"{path}: {'; '.join(problems)}. Nothing was started: correct the file")
    return data


def _problems(key: str, value: object) -> list[str]:
    known = _BY_KEY.get(key)
    if known is None:
        close = difflib.get_close_matches(key, _BY_KEY, n=1)
        meant = f"did you mean {close[0]!r}?" if close else f"there are {', '.join(_BY_KEY)}"
        return [f"{key!r} is not a setting ({meant})"]
    if not _has_type(known.value_type, value):
        return [f"{key!r} must be {known.value_type.value}"]
    return []


def _has_type(shape: SettingType, value: object) -> bool:
    match shape:
        case SettingType.TEXT:
            return isinstance(value, str) and bool(value)
        case SettingType.YES_NO:
            return isinstance(value, bool)
        case SettingType.ADDRESS:
            return _is_address(value)
        case SettingType.ADDRESSES:
            return isinstance(value, list) and all(map(_is_address, value))
        case SettingType.TEXTS:
            texts = value if isinstance(value, list) else [value]
            return all(isinstance(text, str) and text for text in texts)


def _is_address(value: object) -> bool:
    return isinstance(value, str) and _ADDRESS.fullmatch(value) is not None
