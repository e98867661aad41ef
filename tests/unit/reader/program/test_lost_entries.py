"""A register whose last sale was lost with the end of own.db, before any peer had it."""

import shutil

import pytest
import trio

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.running.device import open_device
from mesh.payments.service.night import open_night
from mesh.payments.storage.high_water import HIGH_WATER_FILE
from mesh.payments.views.night.completeness import measure_nights
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from mesh.replication.events import BatchImported
from mesh.shell.system.runtime import Runtime
from reader.program.closing import announce_lost_entries, announce_opening
from reader.program.night import NightKeeper, resume_night
from tests.support.factory import LogWriter, Venue
from tests.support.inline_threads import run_inline

INLINE = Runtime(in_thread=run_inline)


async def close(device):
    nothing = trio.lowlevel.checkpoint
    await NightKeeper(device, list, bool, on_change=bool, on_closed_by_office=nothing, end_shift=nothing).close()


def progress(directory):
    with open_night(directory) as (holdings, _):
        nights = measure_nights(holdings, find_nights(holdings.views))
    return [bar.is_complete for night in nights for bar in night.devices]


@pytest.mark.parametrize("before", ["nothing", "sale", "sale and close"])
async def test_night_is_incomplete_until_a_manager_writes_the_lost_sale_off(tmp_path, before):
    venue, damaged = Venue(), tmp_path / "damaged"
    intact = venue.device("Bar", Role.READER).write_directory(tmp_path / "intact")
    async with open_device(intact, surroundings=INLINE) as device:
        await resume_night(device)
        await announce_opening(device)
        if "sale" in before:
            await device.append(Lane.MONEY, Kind.SALE, b"")
        if "close" in before:
            await close(device)
        shutil.copytree(intact, damaged)
        await device.append(Lane.MONEY, Kind.SALE, b"")
    shutil.copy(intact / HIGH_WATER_FILE, damaged)

    async with open_device(damaged, surroundings=INLINE) as device:
        await resume_night(device)
        await announce_lost_entries(device)
        await announce_opening(device)
        assert not device.views.ends.ended(device.trust.counts), "it counts as running"
        await close(device)
    assert progress(damaged) == [False]

    office = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    async with open_device(damaged, surroundings=INLINE) as device:
        await announce_lost_entries(device)
        assert len(device.views.closes.shutdowns(device.certificate.serial)) == 2 + ("close" in before)
        for entry in sign_off_entries(draft_sign_off(device.views, device.certificate, SignOffType.WRITTEN_OFF, 1)):
            office.append(*entry)
        batch = validate_batch(office.log_id, office.entries)
        device.post(BatchImported(parse_genesis(office.entries[0], venue.root), batch))
    assert progress(damaged) == [True]
