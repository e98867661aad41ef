"""A real settlement service: its status, and 300 connected devices."""

import json

import pytest
import trio

from mesh.core.kinds import Role
from tests.support.processes.commands import TAPMESH
from tests.support.processes.nodes import stop
from tests.support.processes.programs import run
from tests.support.settlement.service import batches_of, connected, night, world

__all__ = ["world"]


def status(world, exit_code, *options):
    done = run(TAPMESH, "status", world.directory / "settlement", *options)
    assert done.returncode == exit_code, done.stderr
    return json.loads(done.stdout) if options else done.stdout


@pytest.mark.full
@pytest.mark.parametrize("killed", [False, True])
async def test_status_shows_the_ledger_of_a_running_and_a_stopped_service(world, killed):
    assert "Ledger: none yet" in status(world, 5)
    with world.service() as service:
        async with connected(world, "gateway", service.until("ready")["address"]) as client:
            await client.post_runs(batches_of(night(world.venue)))
            assert "running, 1 device connected" in status(world, 0)
            running = status(world, 0, "--json")
        if not killed:
            stop([service])
    stopped = status(world, 5, "--json")
    assert running.keys() == stopped.keys()
    assert running["settlement"]["ledger"]["taps"] == stopped["settlement"]["ledger"]["taps"] == 71
    assert "NOT RUNNING" in status(world, 5)


@pytest.mark.full
async def test_three_hundred_devices_stay_connected_and_a_gateway_still_settles(world):
    names = [world.device(f"reader {number}", Role.READER).name for number in range(300)]
    with world.service() as service:
        address = service.until("ready")["address"]
        clients = [world.client(name, address) for name in names]
        for wave in range(30):  # In waves, so that the handshake timeout does not measure this machine's speed.
            async with trio.open_nursery() as nursery:
                for client in clients[wave::30]:
                    nursery.start_soon(client.receipts, 0)
        assert status(world, 0, "--json")["settlement"]["devices_connected"] == 300
        async with connected(world, "gateway", address) as gateway:
            await gateway.post_runs(batches_of(night(world.venue)))
        for client in clients:
            assert len((await client.receipts(0)).receipts) == 4
            await client.close()
