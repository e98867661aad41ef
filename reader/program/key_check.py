"""Report missing wristband keys in `tapmesh status`, `doctor`, the night report and the dashboard."""

from __future__ import annotations

from typing import Final

from mesh.entries.health import Fault, FaultCode
from mesh.shell.devices.device import Device
from mesh.shell.system.alerts import Alert

_ALERT: Final = Alert(
    "wristband keys",
    "a wristband key has not arrived, so this device declines some keyed wristbands or cannot personalise new ones",
    "run 'tapmesh venue publish' at the office, then let this device sync or send a courier",
    blocking=True,
)


def report_missing_keys(device: Device) -> None:
    """Register the warning. Faults are polled, which also decrypts new keys before a tap needs them."""
    keyring = device.chip_keyring
    device.alerts.add_source(lambda: [_ALERT] if keyring.missing() else [])
    device.faults.add_source(lambda: [Fault(FaultCode.KEY_MISSING)] if keyring.missing() else [])
