"""The readers and tills whose last entries may never arrive."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.device_views import DeviceViews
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
    serials = lost_serials(views, find_nights(views)).union(_not_closed_since_write_off(views))
    lost = []
    for device in sorted(views.devices.all(), key=lambda device: (device.name, device.serial)):
        if device.serial in serials and device.roles & SELLING:
            logs = holdings.last_ms.keys() & views.closes.money_logs(device.serial)
            lost.append(LostDevice(device, max((holdings.last_ms[log_id] for log_id in logs), default=None)))
    return lost


def _not_closed_since_write_off(views: DeviceViews) -> Iterator[int]:
    """A close that the write-off already names does not show that the device was found, however late it is dated."""
    for body in (sign_off.body for sign_off in views.closes.sign_offs() if sign_off.body.type is SignOffType.LOST):
        if all(close.seq <= body.heads.get(close.log_id, 0) for close in views.closes.closes(body.serial)):
            yield body.serial
