"""An office that is linked to a bar, on virtual time."""

from copy import replace

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.office.publishing import PublishingRound
from mesh.office.round_schedule import RoundSchedule
from mesh.payments.entries.sold_out import SoldOutSwitch
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.service.confirmations import run_confirmations
from mesh.shell.net.network import Endpoint
from tests.support.devices.cable import Cable, run_device
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue
from tests.support.replication.batches import FILLER
from tests.support.rules import config_log

BLOCK = Kind.WRISTBAND_BLOCK, WristbandBlock(b"lost one", 5).encode()
SWITCH = Kind.SOLD_OUT, SoldOutSwitch(7, 1, is_sold_out=True).encode()
LONG_S = 30


class Site:
    def __init__(self, office, bar):
        self.network, self.manager, self.bar, self.schedule = office, office.device, bar.device, RoundSchedule()
        self.schedule.watch(self.manager)

    def is_due(self, *, is_bar_nearby=True):
        return self.schedule.is_due(self.manager, lambda device: is_bar_nearby)

    async def append(self, kind, body):
        await self.manager.append(Lane.CONTROL, kind, body)


@pytest.fixture
async def site(tmp_path, nursery):
    venue = Venue()
    control, sales = config_log(venue), LogWriter(venue.device("bar", Role.READER))
    for name, log in (("office", control), ("bar", sales)):
        store_logs(log.device.write_directory(tmp_path / name), control, sales)
    at_office, at_bar = Cable(control.device.certificate), Cable(sales.device.certificate)
    at_office.other_end, at_bar.other_end = at_bar, at_office
    bar = await nursery.start(run_device, tmp_path / "bar", at_bar, ())
    site = Site(await nursery.start(run_device, tmp_path / "office", at_office, (Endpoint("bar", 1),)), bar)
    for _ in range(2):  # The first round distributes the bundle key.
        assert site.is_due()
        with site.schedule.running():
            await PublishingRound(site.manager, site.network, retired=()).run()
    assert not site.is_due()
    return site


@pytest.mark.parametrize("entry", [BLOCK, SWITCH])
@pytest.mark.parametrize(("confirms", "is_nearby", "is_due"), [(1, True, False), (0, True, True), (0, False, False)])
async def test_round_follows_only_if_a_nearby_bar_does_not_confirm(
    site, autojump_clock, nursery, entry, confirms, is_nearby, is_due
):
    if confirms:
        nursery.start_soon(run_confirmations, site.bar)
    await site.append(*entry)
    assert not site.is_due()
    await trio.sleep(LONG_S)
    assert site.is_due(is_bar_nearby=is_nearby) == is_due


async def test_other_entry_needs_a_round_even_if_a_block_follows_it(site, autojump_clock):
    await site.append(FILLER, b"")
    await site.append(*BLOCK)
    assert site.is_due()


async def test_block_needs_a_round_without_a_link(site, autojump_clock):
    site.network.settings = replace(site.network.settings, peers=())
    await site.network.move("north")
    await site.append(*BLOCK)
    assert site.is_due()


async def test_unconfirmed_block_needs_a_round_once_the_device_is_reopened(site, autojump_clock):
    await site.append(*BLOCK)
    site.schedule.watch(site.manager)
    assert site.is_due()


async def test_interrupted_round_stays_due(site, autojump_clock):
    with trio.move_on_after(1), site.schedule.running():
        await trio.sleep_forever()
    assert site.is_due()
