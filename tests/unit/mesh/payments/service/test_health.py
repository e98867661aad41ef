"""The HEALTH and CLOCKS entries of a real device, on a virtual clock."""

from contextlib import asynccontextmanager
from copy import replace

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.quota import MIB
from mesh.payments.entries.clocks import LEDGER
from mesh.payments.entries.health import Fault, FaultCode, Health
from mesh.payments.running.device import open_device
from mesh.payments.service.health import BURST_MAX, REFILL_S, publish_health, watch_free_space
from mesh.payments.service.heartbeats import HeartbeatWriter, append_telemetry
from tests.support.devices.checkpoints import run_virtually, runtime
from tests.support.factory import Venue

GATE = Venue().device("gate", Role.GATEWAY)
DOWN = Fault(FaultCode.BACKEND_DOWN, 0, "shop.example")


@asynccontextmanager
async def running(directory, faults=(), free_bytes=lambda directory: 1024 * MIB):
    machine = replace(runtime(10**6), free_bytes=free_bytes)
    async with open_device(directory, zone="north", surroundings=machine) as device, trio.open_nursery() as tasks:
        device.faults.add_source(lambda: faults)
        tasks.start_soon(watch_free_space, device)
        tasks.start_soon(publish_health, device)
        yield device
        tasks.cancel_scope.cancel()


async def published(device, after_s=6):
    await trio.sleep(after_s)
    return device.views.health.of(GATE.certificate.serial)


def test_disk_is_reported_before_it_is_full_and_a_later_process_clears_it(tmp_path):
    async def scenario():
        directory, free_mib = GATE.write_directory(tmp_path / "gate"), [1024]
        async with running(directory, free_bytes=lambda _: free_mib[0] * MIB) as device:
            assert await published(device) is None
            for free_mib[0], code in ((200, FaultCode.DISK_LOW), (10, FaultCode.DISK_FULL)):
                assert (await published(device)).faults == (Fault(code, free_mib[0]),)
        async with running(directory) as device:
            assert (await published(device)).faults == ()

    run_virtually(scenario)


def test_flapping_fault_is_rate_limited_and_its_last_state_is_published(tmp_path):
    async def scenario():
        faults = []
        async with running(GATE.write_directory(tmp_path / "gate"), faults) as device:
            for turn in range(60):
                faults[:] = [DOWN] * (turn % 2)
                await trio.sleep(1)
            health = await published(device, REFILL_S)
            assert health.faults == (DOWN,) and health.revision <= BURST_MAX + 1

    run_virtually(scenario)


def test_fault_that_a_running_copy_insists_on_is_not_erased_again(tmp_path):
    async def scenario():
        async with running(GATE.write_directory(tmp_path / "gate")) as device:
            for revision, faults in ((1, ()), (3, (DOWN,)), (7, ())):  # The last is from before a restore.
                await append_telemetry(device, (Kind.HEALTH, Health(revision, "", (DOWN,)).encode()))
                assert (await published(device)).faults == faults

    run_virtually(scenario)


def test_faults_use_the_last_of_the_telemetry_quota(tmp_path):
    async def scenario():
        async with running(GATE.write_directory(tmp_path / "gate"), [DOWN]) as device:
            usage = device.usage(Lane.TELEMETRY)
            usage.size_bytes = int(0.99 * usage.quota.size_bytes)
            assert (await published(device)).faults == (DOWN,)

    run_virtually(scenario)


def test_heartbeat_comes_early_with_a_clock_that_differs_and_then_agrees_again(tmp_path):
    async def scenario():
        async with running(GATE.write_directory(tmp_path / "gate")) as device, trio.open_nursery() as tasks:
            tasks.start_soon(HeartbeatWriter(device).run)
            await trio.sleep(5.5)
            for offset_s, expected in ((3600, [LEDGER]), (0, [])):
                for _ in range(8):
                    time_ms = device.surroundings.unix_ms() + 1000 * offset_s
                    device.neighbours.clocks.on_device(LEDGER, time_ms, trio.current_time())
                    await trio.sleep(0.5)
                (log,) = device.views.heartbeats.logs()
                assert [clock.party for clock in log.clocks] == expected
            tasks.cancel_scope.cancel()

    run_virtually(scenario)
