"""Publish a NIGHT_END entry on a device, whether or not its program is running."""

from pathlib import Path
from typing import Final

import trio

from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.device.closing import archive_drafts
from mesh.payments.entries.night import NIGHT_ENDERS, decode_night_end
from mesh.payments.running.device import Device, open_device
from mesh.payments.service.spool import submit
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.report import NightReport
from mesh.shell.system.files import read_file
from mesh.shell.system.lock import StoreInUse

NIGHT_END_SUFFIX: Final = ".night"


def end_night(directory: Path, holdings: Holdings, report: NightReport) -> bool:
    """Publish the end of a reported night, so that its readers move on. False if the device's role cannot."""
    if not holdings.certificate.roles & NIGHT_ENDERS:
        return False
    body = find_nights(holdings.views)[report.night - 1].end_body().encode()
    try:
        trio.run(_append_while_stopped, directory, body)
    except StoreInUse:
        submit(directory, NIGHT_END_SUFFIX, body)
    return True


async def _append_while_stopped(directory: Path, body: bytes) -> None:
    async with open_device(directory) as device:
        await _append_night_end(device, body)


async def end_night_from_file(device: Device, path: Path) -> int:
    """Handle the request that :func:`end_night` passes to a running program."""
    body = await device.surroundings.in_thread(
        lambda: read_file(path, bytes_max=ENTRY_BODY_BYTES_MAX, meaning="the end of a night")
    )
    return await _append_night_end(device, body)


async def _append_night_end(device: Device, body: bytes) -> int:
    end = decode_night_end(body)
    if all(entry.body != end for entry in device.views.closes.night_ends()):
        await device.with_pen(lambda writer: writer.append_all(archive_drafts(end)))
    return end.night
