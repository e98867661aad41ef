"""A device says which rules of money it knows, when it first runs a version that has new ones."""

from __future__ import annotations

from mesh.core.kinds import Kind, Lane
from mesh.entries.rules import NEWEST, encode_rules
from mesh.shell.devices.device import Device


async def say_rules(device: Device, newest: int = NEWEST) -> None:
    """Append a RULES entry, unless an earlier one says as much."""
    if device.views.rules.known(device.certificate.serial) < newest:
        await device.precedence.give_way()
        await device.append(Lane.CONTROL, Kind.RULES, encode_rules(newest))
