"""The readers and tills whose last entries may never arrive."""

from collections.abc import Iterator, Sequence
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
    given_up = _given_up(views, nights).union(_not_closed_since_write_off(views))
    return {serial for serial in given_up if not _is_back_and_closed(views, nights, clocks, serial)}


def _given_up(views: DeviceViews, nights: Sequence[Night]) -> set[int]:
    sign_offs = views.closes.sign_offs()
    newest = {part.device.serial: part.close for night in nights for part in night.devices}
    closed_ms = {serial: close.time_ms for serial, close in newest.items() if close and not close.by_manager}
    given_up_ms = dict(sorted((one.body.serial, one.time_ms) for one in sign_offs if one.body.type is SignOffType.LOST))
    found = {serial for serial, time_ms in given_up_ms.items() if closed_ms.get(serial, 0) > time_ms}
    retired = {one.body.serial for one in sign_offs if one.body.type is SignOffType.RETIRED}
    written_off = ((part, part.write_off) for night in nights for part in night.devices if part.write_off)
    silent = {
        part.device.serial for part, how in written_off if how.is_for_good or (part.has_opened and not part.close)
    }
    return {*views.trust.revocations.serials(), *({*given_up_ms, *silent} - found), *(retired - closed_ms.keys())}


def _not_closed_since_write_off(views: DeviceViews) -> Iterator[int]:
    """A close that the write-off already names does not show that the device was found, however late it is dated."""
    for body in (sign_off.body for sign_off in views.closes.sign_offs() if sign_off.body.type is SignOffType.LOST):
        if all(close.seq <= body.heads.get(close.log_id, 0) for close in views.closes.closes(body.serial)):
            yield body.serial


def _is_back_and_closed(views: DeviceViews, nights: Sequence[Night], clocks: ClockReports | None, serial: int) -> bool:
    """Return True if it has started since it was given up, and has itself closed all that it is known to have sold.

    A device that had closed before it went missing signs no further close, so only its start shows that it was found.
    """
    sign_offs = (entry for entry in views.closes.sign_offs() if entry.body.serial == serial)
    write_offs = [entry for entry in sign_offs if entry.body.type is SignOffType.LOST]
    if not write_offs or serial in views.trust.revocations:
        return False
    write_off = max(write_offs, key=lambda entry: entry.time_ms)
    # A fast clock may date a known start later, and a courier may bring an earlier start late.
    new_logs = (log_id for log_id in views.closes.logs(serial) if log_id not in write_off.body.heads)
    geneses = (views.closes.geneses[log_id] for log_id in new_logs)
    starts = (genesis for genesis in geneses if genesis.lane is Lane.CONTROL)
    has_started_since = any(_started_ms(start, clocks) > write_off.time_ms for start in starts)
    parts = [part for night in nights if (part := night.part_of(serial)) is not None]
    close = parts[-1].close if parts else None
    return has_started_since and close is not None and not close.by_manager


def _started_ms(start: Genesis, clocks: ClockReports | None) -> int:
    """A board without a battery clock has stood still while it was missing."""
    if clocks is None:
        return start.time_ms
    return start.time_ms + clocks.behind_ms(start.certificate, start.time_ms, has_restarted=True)
