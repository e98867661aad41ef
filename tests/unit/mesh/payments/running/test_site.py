"""A real device's connection, as its site and `status` report it. tests/sim/test_uplinks.py has whole sites."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import trio

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.payments.device.connection import TAKEOVER_S
from mesh.payments.running.device import open_device
from mesh.payments.running.site import Site
from mesh.payments.service.status import StatusReporter
from mesh.payments.service.status_text import format_status
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from mesh.replication.events import BatchImported
from tests.support.devices.checkpoints import run_virtually, runtime
from tests.support.factory import LogWriter, Venue
from tests.support.rules import make_config

VENUE = Venue()
TILL, PEER = VENUE.device("till", Role.TILL), VENUE.device("bar", Role.READER)


def receive(device, log):
    device.post(BatchImported(parse_genesis(log.entries[0], device.root), validate_batch(log.log_id, log.entries)))


@asynccontextmanager
async def watching(tmp_path, zone="north"):
    """Run a till with one peer, in a venue whose zone Süd has a courier interval. Yield it and its links."""
    office = LogWriter(VENUE.device("office", Role.MANAGER), Lane.CONTROL)
    initial = make_initial_change(office.log_id, make_config(zones=("Süd", "north")))
    office.append(Kind.VENUE_CHANGE, initial)
    office.append(Kind.VENUE_CHANGE, make_change([initial], office.log_id, ConfigEdit(courier_zones=(("Süd", 30),))))
    directory = TILL.write_directory(tmp_path / "till")
    async with open_device(directory, zone=zone, surroundings=runtime(10**6)) as device, trio.open_nursery() as tasks:
        receive(device, office)
        node, links = device.node, {1: PEER.certificate}
        linked = SimpleNamespace(links=links, frontier=node.frontier, zone=node.zone, backlog=node.backlog)
        device.site = Site(device.certificate, linked, device.views, device.uplinks)
        tasks.start_soon(device.watch_site)
        yield device, links
        tasks.cancel_scope.cancel()


async def connection_after(device, seconds):
    await trio.sleep(seconds)
    return (await StatusReporter(device).report())["connection"]


def test_peer_without_a_path_is_reported_after_the_time_for_a_takeover(tmp_path):
    async def scenario():
        async with watching(tmp_path) as (device, links):
            assert await connection_after(device, TAKEOVER_S - 1) == "connecting"
            assert await connection_after(device, 2) == "no_ledger"
            assert "NO LEDGER: " in "\n".join(format_status(await StatusReporter(device).report()))
            links.clear()
            assert await connection_after(device, 1) == "no_network"

    run_virtually(scenario)


def test_short_loss_of_the_ledger_raises_no_alarm(tmp_path):
    async def scenario():
        async with watching(tmp_path) as (device, _):
            device.uplinks.append(uplink := SimpleNamespace(reached=True, remaining=lambda: 0))
            for _ in range(2):
                uplink.reached = True
                assert await connection_after(device, 60) == "online"
                uplink.reached = False
                assert await connection_after(device, 15) == "connecting"

    run_virtually(scenario)


@pytest.mark.parametrize("path", ["tethered", "relayed"])
def test_device_with_a_path_of_its_own_is_online_without_peers(tmp_path, path):
    async def scenario():
        async with watching(tmp_path) as (device, links):
            links.clear()
            if path == "tethered":
                device.uplinks.append(SimpleNamespace(reached=True, remaining=lambda: 0))
            else:
                device.site.on_relayed(trio.current_time() + 100)
            assert await connection_after(device, 60) == "online"

    run_virtually(scenario)


def test_peer_without_heartbeats_is_a_path_once_it_has_published_an_acknowledgement(tmp_path):
    async def scenario():
        async with watching(tmp_path) as (device, links):
            assert await connection_after(device, 60) == "no_ledger"
            receive(device, LogWriter(PEER, Lane.CONTROL, flags=LogFlag.ACKNOWLEDGEMENTS))
            assert await connection_after(device, 60) == "online"
            links[1] = VENUE.device("other bar", Role.READER).certificate
            assert await connection_after(device, 60) == "no_ledger"

    run_virtually(scenario)


def test_zone_with_a_courier_interval_raises_no_alarm(tmp_path):
    async def scenario():
        async with watching(tmp_path, zone="Süd") as (device, _):
            assert await connection_after(device, 60) == "courier"

    run_virtually(scenario)
