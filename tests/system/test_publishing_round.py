"""A publishing round confirms devices that are never exactly in step with the office, as in a busy zone."""

import pytest
import trio

from mesh.core.kinds import Role
from mesh.limits import TRACKED_REPLICAS_MAX
from mesh.office.publishing import PublishingRound
from mesh.office.venue import accept_response, create_venue, edit_document, enrol
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.replication.frontier import Frontier
from mesh.shell.identity.enrolment import make_device
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from tests.support.processes.deployment import HOST
from tests.support.rules import make_config


async def run_device(directory, peers=(), *, task_status):
    async with open_device(directory, zone="north") as device, trio.open_nursery() as nursery:
        network = Network(device, NetworkSettings(Endpoint(HOST, 0), peers, mdns=False))
        await nursery.start(network.run)
        task_status.started(network)


@pytest.mark.full
async def test_devices_confirm_without_ever_having_the_same_digest(tmp_path, nursery, monkeypatch):
    monkeypatch.setattr(Frontier, "main_digest", lambda frontier: id(frontier).to_bytes(32, "big"))
    venue, bars = tmp_path / "event", []
    await create_venue(venue, "manager", make_config())
    for name in map(str, range(TRACKED_REPLICAS_MAX + 1)):
        _, answer = await enrol(venue, make_device(tmp_path / name, name), frozenset({Role.READER}))
        accept_response(tmp_path / name, answer)
        bars.append(await nursery.start(run_device, tmp_path / name))
    await edit_document(venue, ConfigEdit(per_tap_cap_minor=2000))
    office = await nursery.start(run_device, venue / "manager", tuple(Endpoint(HOST, bar.port) for bar in bars))
    publishing = PublishingRound(office.device, office, retired=())
    await publishing.run()
    assert (len(publishing.reached), publishing.unreached(), publishing.was_in_sync) == (len(bars), [], True)
    assert {bar.device.venue.document().per_tap_cap_minor for bar in bars} == {2000}


@pytest.mark.full
async def test_connected_device_is_awaited_beyond_the_timeouts_for_finding_one(tmp_path, nursery, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    monkeypatch.setattr("mesh.office.publishing._NEXT_S", 0)
    venue = tmp_path / "event"
    await create_venue(venue, "manager", make_config())
    _, answer = await enrol(venue, make_device(tmp_path / "bar", "bar"), frozenset({Role.READER}))
    accept_response(tmp_path / "bar", answer)
    bar = await nursery.start(run_device, tmp_path / "bar")
    office = await nursery.start(run_device, venue / "manager", (Endpoint(HOST, bar.port),))
    while not office.outbound_handshakes and not office.links:
        await trio.lowlevel.checkpoint()
    publishing = PublishingRound(office.device, office, retired=())
    await publishing.run()
    assert publishing.unreached() == []
