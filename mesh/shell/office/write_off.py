"""A manager's write-off of a selling device (:mod:`mesh.entries.night`)."""

from __future__ import annotations

from pathlib import Path

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.night import EVERY_NIGHT, REASON_CHARS_MAX, WriteOffBody
from mesh.errors import LocalError
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, open_authority, open_manager
from mesh.shell.office.revoke import CutoffPreset, resolve_device
from mesh.views.device_views import DeviceViews
from mesh.views.night.nights import find_nights


class BadWriteOff(LocalError):
    """The device or the reason is unsuitable; nothing was changed."""


async def write_off_device(venue: Path, name: str, reason: str, *, tonight: bool) -> tuple[DeviceCertificate, int]:
    """Sign a write-off, unless it exists. Return the device, and the number of the night or `EVERY_NIGHT`."""
    if len(reason) > REASON_CHARS_MAX or not reason.isprintable():
        raise BadWriteOff(f"the reason must be one line of at most {REASON_CHARS_MAX} characters; nothing was changed")
    # A request for a cutoff makes a reused name ambiguous, so that a replacement is never written off by mistake.
    target = resolve_device(open_authority(venue / AUTHORITY_DIRECTORY), venue, name, CutoffPreset.HELD)
    if not target.roles & SELLING:
        raise BadWriteOff(f"{target.name} is no reader or till, so no night waits for it; nothing was changed")
    async with open_manager(venue) as device:
        night = _awaiting_night(device.views, target.serial) if tonight else EVERY_NIGHT
        body = WriteOffBody(target.serial, night, reason)
        if all(entry.body != body for entry in device.views.closes.write_offs()):
            await device.append(Lane.CONTROL, Kind.WRITE_OFF, body.encode())
    return target, body.night


def _awaiting_night(views: DeviceViews, serial: int) -> int:
    """Return the first night in which the device has neither closed nor been written off, or else the newest."""
    nights = find_nights(views)
    parts = ((night.number, night.part_of(serial)) for night in nights)
    return next((number for number, part in parts if part and not (part.close or part.write_off)), len(nights))
