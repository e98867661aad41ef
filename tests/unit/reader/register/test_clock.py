"""Prices by the hour at a real device whose clock is wrong, and then set."""

from contextlib import asynccontextmanager
from copy import replace

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.device.clock_check import ClockFault
from mesh.payments.entries.catalogue import DAY_MINUTES, Catalogue, Product
from mesh.payments.running.device import open_device
from mesh.payments.service.status import StatusReporter
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from reader.program.equipment import EquipmentOptions, open_equipment
from reader.screen.command_parser import parse_command
from tests.support.factory import Venue
from tests.support.register.checkout import EUR

HOUR, DAY = 3_600_000, 86_400_000
PUBLISHED = 1_783_159_200_000
ALWAYS_HAPPY = Catalogue((Product(1, "Beer", "", 450, None, hours=((0, DAY_MINUTES, 300),)),))


class Stall:
    """A register that publishes its own price list, on a machine whose wall clock the test sets."""

    def __init__(self, directory):
        self.directory, self.venue, self.now_ms = directory, Venue(), PUBLISHED
        self.venue.device("stall", Role.READER, Role.MANAGER).write_directory(directory)

    @asynccontextmanager
    async def started_at(self, now_ms):
        self.now_ms = now_ms
        runtime = replace(SYSTEM_RUNTIME, since_start=lambda: ("boot", 0), unix_ms=lambda: self.now_ms)
        async with open_device(self.directory, surroundings=runtime) as self.device:
            if self.device.views.catalogue.current() is None:
                await self.device.append(Lane.CONTROL, Kind.CATALOGUE, ALWAYS_HAPPY.encode())
            equipment = await open_equipment(self.device, lambda: EUR, None, EquipmentOptions())
            self.register, self.clock = equipment.register, equipment.register.clock
            yield

    def price(self, line="order beer"):
        return parse_command(line, EUR, self.device.views.catalogue, self.clock.pricing_minute()).amount_minor

    async def warnings(self):
        return [warning["code"] for warning in (await StatusReporter(self.device).report())["warnings"]]


@pytest.fixture
async def stall(tmp_path):
    made = Stall(tmp_path / "stall")
    async with made.started_at(PUBLISHED):
        assert made.price() == 300
    return made


@pytest.mark.proves("C18")
@pytest.mark.parametrize("wrong_ms", [0, PUBLISHED - 3 * HOUR, PUBLISHED + 70 * 365 * DAY])
async def test_wrong_clock_warns_and_gives_usual_prices_until_it_is_set(stall, wrong_ms):
    async with stall.started_at(wrong_ms), trio.open_nursery() as nursery:
        send, shown = trio.open_memory_channel(4)
        nursery.start_soon(stall.clock.run, send.send_nowait, send.send_nowait)
        assert "follow this machine's local time" in await shown.receive()
        assert "Standard prices apply" in (await shown.receive()).text
        assert (stall.price(), stall.price("order @~ #1"), await stall.warnings()) == (450, 450, ["clock"])
        assert stall.price("order @~600 #1") == 300, "the guest pays what the page showed"
        stall.now_ms = PUBLISHED + HOUR
        assert (stall.price(), await stall.warnings()) == (300, [])
        nursery.cancel_scope.cancel()


async def test_entry_from_a_fast_clock_stops_counting_once_the_clock_is_set_back(stall):
    async with stall.started_at(PUBLISHED + 9 * HOUR):
        await stall.register.execute("float 100")
    async with stall.started_at(PUBLISHED + 10 * HOUR):
        stall.now_ms = PUBLISHED + HOUR
        assert stall.price() == 300
        await stall.register.execute("put in 5")
    async with stall.started_at(PUBLISHED + 2 * HOUR):
        assert stall.price() == 300


async def test_staff_can_overrule_a_timestamp_but_not_the_release_date(stall):
    async with stall.started_at(PUBLISHED + 9 * HOUR):
        await stall.register.execute("float 100")
    async with stall.started_at(PUBLISHED + HOUR):
        assert stall.clock.fault() is ClockFault.BEFORE_OWN_ENTRY
        assert "Timed prices apply" in (await stall.register.execute("clock is right")).text
        assert stall.price() == 300
        stall.now_ms = 0
        assert "clock is wrong" in (await stall.register.execute("clock is right")).text
        assert stall.price() == 450


async def test_two_peers_outvote_the_clock(stall):
    async with stall.started_at(PUBLISHED + HOUR):
        for name, price in (("bar A", 300), ("bar B", 450)):
            peer, neighbours = stall.venue.device(name, Role.READER).certificate, stall.device.neighbours
            neighbours.on_in_sync(peer)
            neighbours.on_entry(peer.serial, PUBLISHED + DAY, stall.now_ms, trio.current_time())
            assert stall.price() == price
        stall.now_ms = PUBLISHED + DAY
        assert stall.price() == 300
