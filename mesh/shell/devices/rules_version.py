"""Announcement of the newest version of the accounting rules that this device supports."""

from __future__ import annotations

from mesh.core.kinds import Kind, Lane
from mesh.entries.rules import RULES_LATEST, encode_rules
from mesh.shell.devices.device import Device


async def announce_rules_version(device: Device, newest: int = RULES_LATEST) -> None:
    """Append a RULES entry, unless this version was already announced."""
    if device.views.rules.known(device.certificate.serial) < newest:
        await device.precedence.yield_to_tap()
        await device.append(Lane.CONTROL, Kind.RULES, encode_rules(newest))
