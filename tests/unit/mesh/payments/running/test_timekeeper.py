"""Real devices on loopback, each on a machine with its own clock."""

from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import trio

from mesh.core.kinds import Role
from mesh.payments.device.time_source import TimeSource
from mesh.payments.running import timekeeper
from mesh.payments.running.clock import TIMESYNCD_MARKER
from mesh.payments.running.device import open_device
from mesh.replication.messages import Clock
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from tests.support.deadline import DEADLINE_S
from tests.support.devices.clocks import DAY, HOUR, ClockMachine, true_ms
from tests.support.factory import Venue


class Site:
    def __init__(self, directory, nursery):
        self._directory, self._nursery, self._venue = directory, nursery, Venue()
        self._polled = trio.lowlevel.ParkingLot()

    async def laptop(self, error_ms=0, *peers, name="laptop", role=Role.MANAGER):
        return await self._nursery.start(self._run, ClockMachine(error_ms, is_pc=True), name, role, peers)

    async def board(self, name, error_ms, *peers, role=Role.READER):
        return await self._nursery.start(self._run, ClockMachine(error_ms), name, role, peers)

    async def online(self, name, error_ms, *peers):
        machine = ClockMachine(error_ms)
        machine.write(TIMESYNCD_MARKER)
        return await self._nursery.start(self._run, machine, name, Role.READER, peers)

    async def poll(self, times):
        for _ in range(times):
            await self._polled.park()

    async def until(self, condition):
        while not condition():
            await self._polled.park()

    async def until_off_by(self, error_ms, *machines):
        await self.until(lambda: all(machine.is_off_by(error_ms) for machine in machines))

    async def _run(self, machine, name, role, peers, task_status):
        directory = self._venue.device(name, role).write_directory(self._directory / name)
        settings = NetworkSettings(Endpoint("127.0.0.1", 0), tuple(peer.address for peer in peers), mdns=False)
        machine.notes = []
        async with AsyncExitStack() as stack:
            stack.enter_context(machine)
            machine.scope = stack.enter_context(trio.CancelScope())
            device = await stack.enter_async_context(open_device(directory, surroundings=machine.runtime))
            nursery, network = await stack.enter_async_context(trio.open_nursery()), Network(device, settings)
            machine.keeper, machine.address = device.timekeeper, Endpoint("127.0.0.1", await nursery.start(network.run))

            def share(version, message):
                network.share_clock(version, message)
                self._polled.unpark_all()

            task_status.started(machine)
            await device.timekeeper.run(share, machine.notes.append)


@pytest.fixture
def open_site(tmp_path, monkeypatch):
    monkeypatch.setattr(timekeeper, "POLL_S", 0.01)

    @asynccontextmanager
    async def opened():
        with trio.fail_after(DEADLINE_S):
            async with trio.open_nursery() as nursery:
                yield Site(tmp_path, nursery)
                nursery.cancel_scope.cancel()

    return opened


async def test_slow_boards_take_the_laptops_time_and_pass_it_on_when_it_is_off(open_site):
    async with open_site() as site:
        laptop = await site.laptop()
        gateway = await site.board("gateway", -100 * DAY, laptop, role=Role.GATEWAY)
        bar = await site.board("bar", -100 * DAY, gateway)
        await site.until(lambda: gateway.notes and bar.notes)
        laptop.scope.cancel()
        late = await site.board("late", 3 * DAY, bar)
        await site.until_off_by(0, gateway, bar, late)
        assert [machine.steps for machine in (gateway, bar, late)] == [1, 1, 1]
        assert bar.notes[0].startswith("set this machine's clock to the office's clock, 2026-07-0")


async def test_staff_correct_a_wrong_laptop_and_then_their_own_mistake(open_site):
    async with open_site() as site:
        laptop = await site.laptop(2 * HOUR)
        first, second = await site.board("first", -DAY, laptop), await site.board("second", -DAY, laptop)
        await site.until_off_by(2 * HOUR, first, second)
        for board, error_ms in ((first, 30 * DAY), (second, 0)):
            await board.keeper.set(true_ms() + error_ms)
            await site.until_off_by(error_ms, first, second)
        assert laptop.is_off_by(2 * HOUR)
        assert "differs from the time that staff entered" in laptop.keeper.alerts()[0].text


async def test_boards_follow_a_laptop_that_its_owner_sets_back(open_site):
    async with open_site() as site:
        laptop = await site.laptop(2 * HOUR)
        bar = await site.board("bar", -DAY, laptop)
        await site.until_off_by(2 * HOUR, bar)
        laptop.error_ms = 0
        await site.until_off_by(0, bar)


async def test_boards_follow_a_laptop_that_was_set_back_while_its_program_did_not_run(open_site):
    async with open_site() as site:
        laptop = await site.laptop(2 * HOUR)
        bar = await site.board("bar", -DAY, laptop)
        await site.until_off_by(2 * HOUR, bar)
        laptop.scope.cancel()
        await site.laptop(0, bar, name="restarted")
        await site.until_off_by(0, bar)


async def test_ledger_with_a_slow_clock_does_not_overrule_the_office(open_site):
    async with open_site() as site:
        bar = await site.board("bar", -DAY, await site.laptop())
        await site.until_off_by(0, bar)
        ledger = await site.laptop(-3 * HOUR, bar, name="ledger", role=Role.SETTLEMENT)
        await site.until(ledger.keeper.alerts)
        await site.poll(20)
        assert ledger.keeper.alerts() and (bar.steps, ledger.keeper.known.revision) == (1, 0)


async def test_two_office_machines_that_disagree_stop_overruling_each_other(open_site):
    async with open_site() as site:
        first = await site.laptop(2 * HOUR)
        second = await site.laptop(0, first, name="second")
        await site.until(lambda: first.keeper.known.revision == second.keeper.known.revision == 2)
        await site.poll(20)
        assert first.keeper.known.revision == 2 and len(first.keeper.alerts() + second.keeper.alerts()) == 1


async def test_correction_outlasts_a_wrong_time_server_and_restarts(open_site):
    async with open_site() as site:
        wrong = await site.online("wrong", -5 * HOUR)
        bar = await site.board("bar", 0, wrong)
        await site.until(lambda: bar.notes)
        assert bar.notes[0].startswith("set this machine's clock to network time, ")
        assert bar.notes[0].endswith("(received from wrong)")
        await bar.keeper.set(true_ms())
        await site.until(lambda: wrong.notes or bar.steps > 2)
        assert bar.steps == 2
        wrong.scope.cancel()
        wrong = await site.online("rebooted", -5 * HOUR, bar)
        await site.until(lambda: wrong.notes)
        bar.scope.cancel()
        bar = await site.board("restarted", -DAY, wrong)
        await site.until_off_by(0, bar)
        wrong.error_ms -= HOUR  # Its time server steps the clock.
        await site.poll(20)
        assert bar.is_off_by(0) and (bar.steps, bar.keeper.known.revision) == (1, 1)
        (note,) = wrong.notes
        assert note.startswith("the clock of rebooted differs from the time that staff entered")
        assert "time server" in wrong.keeper.alerts()[0].todo


async def test_two_time_servers_that_disagree_stop_overruling_each_other(open_site):
    async with open_site() as site:
        first = await site.online("first", 2 * HOUR)
        second = await site.online("second", 0, first)
        await site.until(lambda: min(first.keeper.known.revision, second.keeper.known.revision) >= 2)
        await site.poll(20)
        assert first.keeper.known.revision == second.keeper.known.revision == 2
        assert len(first.keeper.alerts() + second.keeper.alerts()) == 1


async def test_boards_follow_a_time_server_each_time_that_it_is_set_back(open_site):
    async with open_site() as site:
        online = await site.online("online", 2 * HOUR)
        bar = await site.board("bar", -DAY, online)
        for error_ms in (2 * HOUR, HOUR, 0):
            online.error_ms = error_ms
            await site.until_off_by(error_ms, bar)


async def test_unknown_sources_and_impossible_times_are_ignored(open_site):
    async with open_site() as site:
        bar = await site.board("bar", 0)
        for message in (Clock(99, 0, true_ms()), Clock(TimeSource.NETWORK, 0, 0), Clock(TimeSource.OFFICE, 0, 2**62)):
            bar.keeper.on_peer_clock(message, "peer")
        assert bar.keeper.known.source is TimeSource.NONE


async def test_refusal_is_reported(open_site):
    async with open_site() as site:
        bar = await site.board("bar", -DAY)
        bar.is_synchronised = True
        await site.board("other", 0, bar, await site.laptop())
        await site.until(lambda: bar.notes)
        assert (bar.notes, bar.steps) == (["cannot set this machine's clock: this machine has network time"], 0)
