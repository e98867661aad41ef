"""Settings of the long-running programs: flag > environment > the device's file > the machine's file > default.

::

    tapmesh reader run --zone north          the flag
    TAPMESH_ZONE=north                       the environment
    DIR/device.toml:  zone = "north"         the device's file
    /etc/tapmesh/device.toml                 for all devices of a machine; another path with TAPMESH_SETTINGS
    /etc/tapmesh/board.toml                  written by 'tapmesh board setup'

Every key is the name of the option without its dashes. An unknown key is rejected with a suggestion, so that a typo
cannot silently leave a reader in the wrong zone.
"""

import json
import os
import re
import tomllib
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Final

from mesh.core.encoding import decode_text
from mesh.core.text import suggest_name
from mesh.errors import LocalError
from mesh.limits import SETTINGS_BYTES_MAX
from mesh.shell.system.files import AlreadyExists, CannotRead, read_file, write_new_file

SETTINGS_FILE: Final = "device.toml"
MACHINE_FILE: Final = Path("/etc/tapmesh/device.toml")
MACHINE_FILE_VARIABLE: Final = "TAPMESH_SETTINGS"
DIRECTORY_VARIABLE: Final = "TAPMESH_DIR"
VENUE_VARIABLE: Final = "TAPMESH_VENUE"
STATE_VARIABLE: Final = "XDG_STATE_HOME"
"""Locates :func:`state_directory`."""

type SettingValue = str | bool | list[str]
_FALSE_WORDS: Final = frozenset({"0", "false", "f", "no", "n", "off"})
_ADDRESS: Final = re.compile(r"([^\s:]+|\[[^\s\]]+\]):[0-9]{1,5}")


class BadSettings(LocalError):
    """A settings file cannot be used; nothing was started."""


class SettingType(Enum):
    """The type of a setting. Values are used in error messages."""

    TEXT = "a quoted string"
    YES_NO = "true or false"
    ADDRESS = 'a quoted address, like "192.0.2.7:7400"'
    ADDRESSES = 'a list of addresses, like ["192.0.2.7:7400"]'
    TEXTS = "a quoted string or a list of strings"


@dataclass(frozen=True, slots=True)
class SettingSpec:
    """The definition of a setting: `key` in the TOML file supplies the click `parameter`."""

    key: str
    parameter: str
    value_type: SettingType
    description: str

    @property
    def variable(self) -> str:
        return "TAPMESH_" + self.key.upper()


SETTING_SPECS: Final = (
    SettingSpec("zone", "zone", SettingType.TEXT, "zone (bar area) of this device"),
    SettingSpec("listen", "listen", SettingType.ADDRESS, "address to listen on"),
    SettingSpec("peer", "peers", SettingType.ADDRESSES, "peer addresses, for networks without discovery"),
    SettingSpec("network", "network", SettingType.YES_NO, "connect to other devices; off for a standalone stall"),
    SettingSpec("mdns", "mdns", SettingType.YES_NO, "find other devices on the local network"),
    SettingSpec("separate_zones", "separate_zones", SettingType.YES_NO, "stay within the zone, for rehearsals"),
    SettingSpec("interface", "interface", SettingType.TEXT, "use only the network interface with this IPv4 address"),
    SettingSpec("heartbeats", "heartbeats", SettingType.YES_NO, "send heartbeats for 'tapmesh night'"),
    SettingSpec("json", "as_json", SettingType.YES_NO, "print events as JSON lines"),
    SettingSpec("metrics", "metrics", SettingType.ADDRESS, "address on which to serve health checks and metrics"),
    SettingSpec("device", "device_path", SettingType.TEXT, "NFC reader, such as pcsc or tty:USB0:pn532"),
    SettingSpec("detect_device", "detect_device", SettingType.YES_NO, "no alarm until an NFC reader has been found"),
    SettingSpec("wait_for_device", "wait_for_device", SettingType.YES_NO, "start even if the NFC reader is missing"),
    SettingSpec("keep_field", "keep_field", SettingType.YES_NO, "keep a PN532's field on while an order waits"),
    SettingSpec("screen", "screen_port", SettingType.TEXT, "port of the reader's web page for a local browser"),
    SettingSpec("browser", "browser", SettingType.YES_NO, "open the register in the browser at startup"),
    SettingSpec("tablets", "tablets", SettingType.ADDRESS, "address on which to serve the register to tablets"),
    SettingSpec("view", "fills_terminal", SettingType.YES_NO, "show a full-screen display in the reader's terminal"),
    SettingSpec("card_terminal", "card_terminal", SettingType.TEXT, "card terminal's address, 'by hand' or 'none'"),
    SettingSpec("texts", "texts", SettingType.TEXT, "translation file for pages, receipts and reports"),
    SettingSpec("printer", "printer", SettingType.TEXT, "address or device file of the receipt printer"),
    SettingSpec("phones", "phones", SettingType.ADDRESS, "address on which to serve the page for staff phones"),
    SettingSpec("shop", "shop_port", SettingType.TEXT, "port of the settlement service's API for the online shop"),
    SettingSpec("ledger", "ledger", SettingType.TEXT, "PostgreSQL address of the settlement service's ledger"),
    SettingSpec("ledger_listen", "ledger_listen", SettingType.ADDRESS, "address of a gateway's own ledger"),
    SettingSpec("phone_uplink_listen", "phone_uplink_listen", SettingType.ADDRESS, "a gateway's port for mobile data"),
    SettingSpec("fiscal_metrics", "fiscal_metrics", SettingType.ADDRESS, "the fiscal agent's address for metrics"),
    SettingSpec("patience", "patience_s", SettingType.TEXT, "response timeout of the fiscal agent, in seconds"),
    SettingSpec("uplink", "uplink", SettingType.YES_NO, "connect to the ledger; off keeps the device off the internet"),
    SettingSpec("metered", "metered", SettingType.YES_NO, "do not download other sites' sales, even by phone"),
    SettingSpec("upstream", "upstreams", SettingType.TEXTS, "settlement services and backends to forward to"),
)
BY_PARAMETER: Final = {spec.parameter: spec for spec in SETTING_SPECS}
_BY_KEY: Final = {spec.key: spec for spec in SETTING_SPECS}


@dataclass(frozen=True, slots=True)
class DeviceSettings:
    """The merged settings files: each key's value, and the file that it came from."""

    values: Mapping[str, SettingValue]
    sources: Mapping[str, Path]
    flags: Mapping[str, SettingValue] = field(default_factory=dict)
    """Values from a command line, which override all others."""

    def value(self, key: str) -> SettingValue | None:
        """Return the value from the environment, or else from the files."""
        if key in self.flags:
            return self.flags[key]
        spec = _BY_KEY[key]
        raw = os.environ.get(spec.variable)
        if not raw:
            return self.values.get(key)
        return raw.split() if spec.value_type in {SettingType.ADDRESSES, SettingType.TEXTS} else raw

    def text(self, key: str) -> str | None:
        value = self.value(key)
        return value if isinstance(value, str) else None

    def addresses(self, key: str) -> list[str]:
        value = self.value(key)
        return value if isinstance(value, list) else []

    def is_off(self, key: str) -> bool:
        """Return True if a boolean setting is explicitly false, in any spelling that click accepts."""
        value = self.value(key)
        return value is False or (isinstance(value, str) and value.lower() in _FALSE_WORDS)

    def is_on(self, key: str) -> bool:
        """Return True if a boolean setting is set and not false."""
        return bool(self.value(key)) and not self.is_off(key)

    def by_parameter(self) -> dict[str, SettingValue]:
        """Return the values by click parameter name. Repeatable options always get a list."""
        return {
            _BY_KEY[key].parameter: [value]
            if _BY_KEY[key].value_type is SettingType.TEXTS and isinstance(value, str)
            else value
            for key, value in self.values.items()
        }


def state_directory() -> Path:
    """The directory for what this user's commands remember. Raises `RuntimeError` if the user has no home."""
    return Path(os.environ.get(STATE_VARIABLE) or Path.home() / ".local/state", "tapmesh")


def machine_file() -> Path:
    """The settings file for all devices of this machine."""
    return Path(os.environ.get(MACHINE_FILE_VARIABLE) or MACHINE_FILE)


def board_file() -> Path:
    """The settings that `tapmesh board setup` writes. Both other files override them."""
    return machine_file().with_name("board.toml")


def read_settings(directory: Path) -> DeviceSettings:
    """Merge the board's, the machine's and the device's files, all optional. Raises :class:`BadSettings`."""
    values: dict[str, SettingValue] = {}
    sources: dict[str, Path] = {}
    for path in (board_file(), machine_file(), directory / SETTINGS_FILE):
        found = read_settings_file(path)
        values.update(found)
        sources.update(dict.fromkeys(found, path))
    return DeviceSettings(values, sources)


def is_set_metered(directory: Path) -> bool:
    """Return the setting `metered` of a stopped device. Bad settings must not keep anybody from inspecting it."""
    try:
        return read_settings(directory).is_on("metered")
    except BadSettings, OSError:
        return False


def write_initial_settings(directory: Path, zone: str) -> None:
    """Create the settings file of a newly joined device, unless it exists."""
    quoted = json.dumps(zone, ensure_ascii=False)  # TOML does not allow JSON's surrogate-pair escapes.
    text = f"# Settings of this device; 'tapmesh device settings' shows them all.\nzone = {quoted}\n"
    with suppress(AlreadyExists):
        write_new_file(directory / SETTINGS_FILE, text.encode("utf-8"))


def read_settings_file(path: Path) -> dict[str, SettingValue]:
    """Return the settings in one file, or none if it does not exist. Raises :class:`BadSettings`."""
    if not path.exists():
        return {}
    try:
        data = tomllib.loads(decode_text(read_file(path, bytes_max=SETTINGS_BYTES_MAX, meaning="the settings")))
    except UnicodeDecodeError as error:
        raise BadSettings(f"{path} is not valid UTF-8; nothing was started. Save it again as UTF-8") from error
    except tomllib.TOMLDecodeError as error:
        raise BadSettings(
            f"{path} is not valid TOML ({error}); nothing was started. Correct it or move it away"
        ) from error
    except CannotRead as error:
        raise BadSettings(f"{error}; nothing was started") from error
    problems = [problem for key, value in data.items() for problem in _problems(key, value)]
    if problems:
        raise BadSettings(f"{path}: {'; '.join(problems)}. Nothing was started: correct the file")
    return data


def _problems(key: str, value: object) -> list[str]:
    spec = _BY_KEY.get(key)
    if spec is None:
        return [f"unknown setting {key!r} ({suggest_name(key, _BY_KEY, 'valid settings')})"]
    if not _has_type(spec.value_type, value):
        return [f"{key!r} must be {spec.value_type.value}"]
    return []


def _has_type(value_type: SettingType, value: object) -> bool:
    match value_type:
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
