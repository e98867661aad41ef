"""The readers and tills whose last entries may never arrive."""

from collections.abc import Container, Iterator, Mapping, Sequence
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis
from mesh.core.kinds import SELLING, Lane
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.clock_reports import ClockReports
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights


class LostDevice(NamedTuple):
    device: DeviceCertificate
    since_ms: int | None
    """The time of its last stored money entry, by its own clock; None if there is none."""


def lost_devices(holdings: Holdings) -> list[LostDevice]:
    """Return them by name."""
    views = holdings.views
    serials = lost_serials(views, find_nights(views), ClockReports(holdings))
    lost = []
    for device in sorted(views.devices.all(), key=lambda device: (device.name, device.serial)):
        if device.serial in serials and device.roles & SELLING:
            logs = holdings.last_ms.keys() & views.closes.money_logs(device.serial)
            lost.append(LostDevice(device, max((holdings.last_ms[log_id] for log_id in logs), default=None)))
    return lost


def lost_serials(views: DeviceViews, nights: Sequence[Night], clocks: ClockReports | None = None) -> set[int]:
    """Return the devices that may have entries which never sync.

    One that only rested for a night is not among them, nor one that was found and has closed since its write-off.
    `clocks` need the logs. Without them, a device that came back with a stopped clock may still count as lost.
    """
    retired = {one.body.serial for one in views.closes.sign_offs() if one.body.type is SignOffType.RETIRED}
    closed_ms = _own_closes_ms(nights, retired)
    given_up = _given_up(views, nights, closed_ms).union(retired - closed_ms.keys(), _not_closed_since_write_off(views))
    return {serial for serial in given_up if serial not in closed_ms or not _has_started_since(views, clocks, serial)}


def _own_closes_ms(nights: Sequence[Night], retired: Container[int]) -> dict[int, int]:
    """Return when each device itself closed its newest night, apart from nights in which it may still be selling."""
    parts = (part for night in nights for part in night.devices)
    ended = (part for part in parts if part.close or part.write_off or part.device.serial in retired)
    newest = {part.device.serial: part.close for part in ended}
    return {serial: close.time_ms for serial, close in newest.items() if close and not close.by_manager}


def _given_up(views: DeviceViews, nights: Sequence[Night], closed_ms: Mapping[int, int]) -> set[int]:
    sign_offs = views.closes.sign_offs()
    given_up_ms = dict(sorted((one.body.serial, one.time_ms) for one in sign_offs if one.body.type is SignOffType.LOST))
    found = {serial for serial, time_ms in given_up_ms.items() if closed_ms.get(serial, 0) > time_ms}
    written_off = ((part, part.write_off) for night in nights for part in night.devices if part.write_off)
    silent = {
        part.device.serial for part, how in written_off if how.is_for_good or (part.has_opened and not part.close)
    }
    return {*views.trust.revocations.serials(), *({*given_up_ms, *silent} - found)}


def _not_closed_since_write_off(views: DeviceViews) -> Iterator[int]:
    """A close that the write-off already names does not show that the device was found, however late it is dated."""
    for body in (sign_off.body for sign_off in views.closes.sign_offs() if sign_off.body.type is SignOffType.LOST):
        if all(close.seq <= body.heads.get(close.log_id, 0) for close in views.closes.closes(body.serial)):
            yield body.serial


def _has_started_since(views: DeviceViews, clocks: ClockReports | None, serial: int) -> bool:
    """A device that had closed before its write-off signs no further close, so only a start shows that it was found."""
    sign_offs = (entry for entry in views.closes.sign_offs() if entry.body.serial == serial)
    write_offs = [entry for entry in sign_offs if entry.body.type is SignOffType.LOST]
    if not write_offs or serial in views.trust.revocations:
        return False
    write_off = max(write_offs, key=lambda entry: entry.time_ms)
    # A fast clock may date a known start later, and a courier may bring an earlier start late.
    new_logs = (log_id for log_id in views.closes.logs(serial) if log_id not in write_off.body.heads)
    geneses = (views.closes.geneses[log_id] for log_id in new_logs)
    starts = (genesis for genesis in geneses if genesis.lane is Lane.CONTROL)
    return any(_started_ms(start, clocks) > write_off.time_ms for start in starts)


def _started_ms(start: Genesis, clocks: ClockReports | None) -> int:
    """A board without a battery clock has stood still while it was missing."""
    if clocks is None:
        return start.time_ms
    return start.time_ms + clocks.behind_ms(start.certificate, start.time_ms, has_restarted=True)
