"""The readers and tills whose last entries may never arrive."""

from __future__ import annotations

from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.sign_off import lost_serials


class LostDevice(NamedTuple):
    device: DeviceCertificate
    since_ms: int | None
    """The time of its last stored money entry, by its own clock; None if there is none."""


def lost_devices(holdings: Holdings) -> list[LostDevice]:
    """Return them by name."""
    views = holdings.views
    serials = lost_serials(views, find_nights(views))
    lost = []
    for device in sorted(views.devices.all(), key=lambda device: (device.name, device.serial)):
        if device.serial in serials and device.roles & SELLING:
            logs = holdings.last_ms.keys() & views.closes.money_logs(device.serial)
            lost.append(LostDevice(device, max((holdings.last_ms[log_id] for log_id in logs), default=None)))
    return lost
