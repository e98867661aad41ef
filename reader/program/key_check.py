"""Report missing wristband keys in `tapmesh status`, `doctor`, the night report and the dashboard."""

from __future__ import annotations

from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.running.device import Device
from mesh.payments.running.sealed_keys import MISSING_KEY_ALERT


def report_missing_keys(device: Device) -> None:
    """Register the warning. Faults are polled, which also decrypts new keys before a tap needs them."""
    keyring = device.chip_keyring
    device.alerts.add_source(lambda: [MISSING_KEY_ALERT] if keyring.missing() else [])
    device.faults.add_source(lambda: [Fault(FaultCode.KEY_MISSING)] if keyring.missing() else [])
