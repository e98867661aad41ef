"""Validation of each setting on its own, by the programs that use it."""

from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

import click

from mesh.errors import LocalError, TapmeshError
from mesh.payments.doctor.checks import ExaminedDevice
from mesh.payments.service.preflight import Preflight, load_preflight
from mesh.payments.service.program import require_zone_name
from mesh.payments.service.settings import SETTING_SPECS, DeviceSettings, SettingSpec, SettingType, SettingValue
from mesh.redaction import redact
from mesh.shell.identity.keys import Identity

_PROGRAMS: Final = ("reader", "gateway", "settlement", "fiscal")
"""Between them, these use every setting."""


def invalid_settings(directory: Path, settings: DeviceSettings) -> dict[str, str]:
    """Return the problem of each invalid setting, by key."""
    preflights, problems = list(map(load_preflight, _PROGRAMS)), {}
    for spec in SETTING_SPECS:
        if (value := settings.value(spec.key)) is None:
            continue
        try:
            _validate(spec, value, directory, preflights)
        except click.BadParameter as error:
            problems[spec.key] = redact(error.message)
        except TapmeshError as error:
            problems[spec.key] = str(error)
    return problems


def default_zone(directory: Path) -> str | None:
    """Return the zone that the venue configuration gives a device without a `zone` setting."""
    device = ExaminedDevice(directory, None, 0.0)
    if isinstance(device.identity, Identity) and device.config is not None:
        return device.config.zone_of(device.identity.certificate.name)
    return None


def _validate(spec: SettingSpec, value: SettingValue, directory: Path, preflights: list[Preflight]) -> None:
    if spec.key == "zone":
        _require_known_zone(str(value), directory)
    elif spec.key == "interface":
        _require_ipv4(str(value))
    given = [value] if spec.value_type is SettingType.TEXTS and isinstance(value, str) else value
    for preflight in preflights:
        options = (option for option in preflight.command.params if option.name == spec.parameter)
        parsed = next((option.type_cast_value(click.Context(preflight.command), given) for option in options), given)
        if (validate := preflight.validators.get(spec.parameter)) is not None:
            validate(parsed, directory)


def _require_known_zone(zone: str, directory: Path) -> None:
    require_zone_name(zone)
    config = ExaminedDevice(directory, None, 0.0).config
    if config is not None and zone not in config.zones:
        raise LocalError(f"{zone!r} is not in the venue configuration (zones: {', '.join(config.zones)})")


def _require_ipv4(text: str) -> None:
    try:
        IPv4Address(text)
    except ValueError as error:
        raise LocalError(f"{text!r} is not an IPv4 address, such as 192.0.2.7") from error
