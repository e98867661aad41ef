"""The announcement of the accounting rules that this device's software supports."""

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.rules import RULES_LATEST, encode_rules
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.running.device import Device


async def announce_rules_version(device: Device, newest: int = RULES_LATEST) -> None:
    """Append a RULES entry, unless this version was already announced."""
    if not rules_of(device.views.rules.known(device.certificate.serial)).includes(newest):
        await device.precedence.yield_to_tap()
        await device.append(Lane.CONTROL, Kind.RULES, encode_rules(newest))
