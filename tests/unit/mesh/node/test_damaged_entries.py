"""A node reports damage in its own files, and passes none of it on."""

import re
from urllib.parse import urlsplit

import pytest
import trio

from mesh.errors import StorageError
from mesh.node import Authority, open_node
from mesh.node.member import host_of
from tests.support.couriers.site import Phone, Place
from tests.support.deadline import DEADLINE_S
from tests.support.devices.replicas import damage_entries
from tests.support.library import HOST
from tests.support.library_mesh import Mesh, carry

REPORT = r"replica\.db has a damaged entry.*Move it and its -wal and -shm files elsewhere"


async def test_body_that_changed_on_disk_is_reported_instead_of_delivered(tmp_path):
    Authority.create(tmp_path / "authority", "Tickets").enrol(tmp_path / "north", "north")
    async with open_node(tmp_path / "north", host="127.0.0.1") as node:
        await node.append_many(1000, [b"ticket 1", b"ticket 2"])
        damage_entries(tmp_path / "north/own.db", b"ticket 1")
        with pytest.raises(StorageError, match=r"own\.db has a damaged entry"):
            await anext(node.read())


@pytest.fixture
def mesh(tmp_path):
    return Mesh(tmp_path, ["sensor", "hub", "new"])


async def fill_and_damage(mesh, hub):
    """Damage the last entry of a log, which no later entry vouches for."""
    async with mesh.open("sensor") as sensor:
        await sensor.append_many(1000, [b"depth 1", b"depth 2"])
        await carry(sensor, hub)
    await hub.append(1000, b"intact")
    await host_of(hub).verifier.wait_idle()
    await host_of(hub).replica.flushed()
    damage_entries(mesh.directory / "hub/replica.db", b"depth 2")


async def bodies(node):
    return {entry.body async for entry in node.read()}


async def test_link_carries_the_other_logs_and_the_advice_repairs_the_hub(mesh, tmp_path, caplog):
    with trio.fail_after(DEADLINE_S):
        async with mesh.open("hub") as hub:
            await fill_and_damage(mesh, hub)
            async with mesh.open("new", hub) as new:
                events = new.follow()
                assert {(await anext(events)).body for _ in range(2)} == {b"depth 1", b"intact"}
                assert re.search(REPORT, caplog.text)
                assert re.search(REPORT, hub.status().errors["store_damaged"])
                assert not new.status().errors
        for path in (tmp_path / "hub").glob("replica.db*"):
            path.rename(tmp_path / path.name)
        async with mesh.open("hub") as hub, mesh.open("sensor", hub):
            await hub.wait_synced("sensor")
            assert await bodies(hub) == {b"depth 1", b"depth 2", b"intact"}
            assert not hub.status().errors


async def test_folder_gets_the_other_logs(mesh, tmp_path):
    async with mesh.open("hub") as hub, mesh.open("new") as new:
        await fill_and_damage(mesh, hub)
        (problem,) = (await hub.exchange(tmp_path / "stick")).problems
        assert re.search(REPORT, problem)
        assert not (await new.exchange(tmp_path / "stick")).problems
        assert await bodies(new) == {b"depth 1", b"intact"}


async def test_phone_gets_the_other_logs(mesh):
    phone = Phone()
    async with mesh.open("hub") as hub, mesh.open("new") as new:
        await fill_and_damage(mesh, hub)
        for node in (hub, new):
            await phone.visit(Place(urlsplit(await node.serve_couriers(host=HOST, port=0)).port))
        assert re.search(REPORT, hub.status().errors["store_damaged"])
        assert await bodies(new) == {b"depth 1", b"intact"}


async def test_reading_and_forwarding_raise(mesh):
    async def send(batch):
        assert [entry.body for entry in batch] == [b"intact"]

    async with mesh.open("hub") as hub:
        await fill_and_damage(mesh, hub)
        with pytest.raises(StorageError, match=REPORT):
            await bodies(hub)
        with pytest.raises(StorageError, match=REPORT):
            await hub.forward("archive", send, follow=False)


async def test_map_is_not_built_from_damaged_entries(mesh):
    async def open_map():
        async with mesh.open("hub") as hub:
            await fill_and_damage(mesh, hub)
            await hub.map("stock")

    with pytest.raises((StorageError, ExceptionGroup)) as raised:  # Its background task may be first.
        await open_map()
    assert re.search(REPORT, repr(raised.value))


@pytest.mark.parametrize("part", ["stock", "lemonade", "plenty", "sensor", "cursor"])
async def test_map_is_rebuilt_whichever_copy_of_a_field_changes(mesh, tmp_path, part):
    async with mesh.open("sensor") as sensor:
        stock = await sensor.map("stock")
        await stock.set("lemonade", "plenty")
        versions = stock.versions("lemonade")
        content = host_of(sensor).root.venue_id if part == "cursor" else part.encode()
    path = tmp_path / "sensor/maps.db"
    intact = path.read_bytes()
    for offset in {intact.index(content), intact.rindex(content)}:
        damaged = bytearray(intact)
        damaged[offset] ^= 1
        path.write_bytes(damaged)
        async with mesh.open("sensor") as sensor:
            assert (await sensor.map("stock")).versions("lemonade") == versions


async def test_comparison_with_damaged_entries_neither_stops_the_node_nor_finds_a_fork(mesh, tmp_path):
    async with mesh.open("sensor") as sensor, mesh.open("hub") as hub:
        await sensor.append_many(1000, [b"depth %d" % number for number in range(5)])
        await carry(sensor, hub)
        damage_entries(tmp_path / "sensor/own.db", b"depth 2")
        await carry(hub, sensor)
        assert "store_damaged" in sensor.status().errors
        assert not host_of(sensor).node.untrusted_from
