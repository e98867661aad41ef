"""Quota warnings for `status` and `doctor`."""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from mesh.core.kinds import Lane
from mesh.core.quota import Quotas
from mesh.limits import QUOTA_STOP_SHARE, QUOTA_WARN_SHARE
from mesh.payments.views.quota_text import quota_advice, quota_problem
from mesh.shell.system.alerts import Alert

RENEW_QUOTA_ADVICE: Final = (
    "Stop restarting it. For a fresh quota, let it sync, run 'tapmesh venue retire', and enrol it in a new directory"
)


def quota_alerts(quotas: Quotas, revoked: Container[int], own_serial: int | None = None) -> list[Alert]:
    """Return a warning for each lane that is near or over its quota, fullest first. Revoked devices are left out."""
    alerts = []
    for usage in sorted(quotas.all(), key=lambda usage: -usage.share):
        if usage.device.serial in revoked:
            continue
        is_essential = usage.lane is not Lane.TELEMETRY
        blocking = is_essential and usage.device.serial == own_serial and usage.share >= QUOTA_STOP_SHARE
        if is_essential and QUOTA_WARN_SHARE <= usage.share <= 1:
            text = f"{usage.device.name} has used {int(100 * usage.share)}% of its quota ({usage.figures()})"
            if usage.lane is Lane.MONEY:
                text += f". It stops taking orders at {QUOTA_STOP_SHARE:.0%}; completed sales are safe"
            alerts.append(Alert("quota", text, RENEW_QUOTA_ADVICE, blocking))
        elif usage.is_limited:
            alerts.append(Alert("quota", quota_problem(usage), quota_advice(usage), blocking))
    return alerts
