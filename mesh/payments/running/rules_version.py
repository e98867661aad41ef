"""Announcements of what this device's software supports: accounting rules and acknowledgement batches."""

from mesh.core.kinds import Kind, Lane
from mesh.limits import REOPENING_LOGS_MAX
from mesh.payments.device.upgrades import UpgradeTracker
from mesh.payments.entries.rules import RULES_LATEST, encode_rules
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.running.device import Device


async def announce_rules_version(device: Device, newest: int = RULES_LATEST) -> None:
    """Append a RULES entry, unless this version was already announced."""
    if not rules_of(device.views.rules.known(device.certificate.serial)).includes(newest):
        await device.precedence.yield_to_tap()
        await device.append(Lane.CONTROL, Kind.RULES, encode_rules(newest))


async def announce_upgrade(device: Device) -> None:
    """Open a control log if an older version opened this device's last log, so that gateways learn of the upgrade."""
    logs = device.node.frontier.logs
    own_logs = {log_id: logs[log_id] for log_id in device.own_logs if log_id in logs}
    if UpgradeTracker(own_logs, revoked=()).outdated() and len(device.usage(Lane.CONTROL).logs) < REOPENING_LOGS_MAX:
        await device.open_lane(Lane.CONTROL)
