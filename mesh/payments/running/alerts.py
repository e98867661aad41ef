"""A device's warnings for `status`, `doctor` and the console, and its faults for the night report."""

import shlex
from collections.abc import Callable, Container, Iterable
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Lane
from mesh.core.quota import Quotas
from mesh.limits import HEALTH_FAULTS_MAX, QUOTA_STOP_SHARE, QUOTA_WARN_SHARE
from mesh.payments.entries.health import Fault
from mesh.payments.views.quota_text import quota_advice, quota_problem
from mesh.shell.system.alerts import Alert

RENEW_QUOTA_ADVICE: Final = (
    "Stop restarting it. For a fresh quota, let it sync, run 'tapmesh venue retire', and enrol it in a new directory"
)

REVOKED_CODE: Final = "revoked"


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


def revocation_alerts(certificate: DeviceCertificate, revoked: Container[int], directory: Path) -> list[Alert]:
    """Return a blocking warning if the device is revoked, and otherwise nothing."""
    if certificate.serial not in revoked:
        return []
    effect = ", and it takes no payments" if certificate.roles & SELLING else ""
    text = f"{certificate.name} was revoked by the office: peers refuse it{effect}. Its entries are kept"
    todo = (
        f"to hand them in, stop this program, copy {shlex.quote(str(directory.absolute()))} to the office or another "
        "trusted device, and run 'tapmesh device load DIRECTORY' there. A replacement needs new keys and another name"
    )
    return [Alert(REVOKED_CODE, text, todo, blocking=True)]


class Faults:
    """The faults that a device publishes for the night report (docs/spec/health.md).

    They are collected like :mod:`mesh.shell.system.alerts`, but are plain data rather than sentences.
    """

    def __init__(self) -> None:
        self._sources: list[Callable[[], Iterable[Fault]]] = []

    def add_source(self, source: Callable[[], Iterable[Fault]]) -> None:
        """Register a source of faults. It is called twice a second in the event loop."""
        self._sources.append(source)

    def current(self) -> tuple[Fault, ...]:
        """Return the current faults in a canonical order."""
        return tuple(sorted(fault for source in self._sources for fault in source())[:HEALTH_FAULTS_MAX])
