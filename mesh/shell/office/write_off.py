"""A manager's write-off of a selling device (:mod:`mesh.entries.night`)."""

from __future__ import annotations

from pathlib import Path

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Lane
from mesh.device.own_logs import EntryDraft
from mesh.entries.night import EVERY_NIGHT, REASON_CHARS_MAX
from mesh.entries.night_mark import SignOffType
from mesh.errors import LocalError
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, open_authority, open_manager
from mesh.shell.office.revoke import CutoffPreset, resolve_device
from mesh.views.device_views import DeviceViews
from mesh.views.night.nights import find_nights
from mesh.views.night.sign_off import draft_sign_off, sign_off_entries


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
        sign_off_type = SignOffType.WRITTEN_OFF if tonight else SignOffType.LOST
        body = draft_sign_off(device.views, target, sign_off_type, night or None, reason)
        if all(entry.body != body for entry in device.views.closes.sign_offs()):
            drafts = [EntryDraft(Lane.CONTROL, kind, encoded) for kind, encoded in sign_off_entries(body)]
            await device.with_pen(lambda writer: writer.append_all(drafts))
    return target, night


def _awaiting_night(views: DeviceViews, serial: int) -> int:
    """Return the first night in which the device has neither closed nor been written off, or else the newest."""
    nights = find_nights(views)
    parts = ((night.number, night.part_of(serial)) for night in nights)
    return next((number for number, part in parts if part and not (part.close or part.write_off)), len(nights))
