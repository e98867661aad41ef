"""Stored chained logs, maps, outboxes and exchange folders open whole, and continue. See `make_chained_mesh.py`."""

from contextlib import closing

import pytest

from mesh.node import Authority, Entry, ExchangeResult, Retraction, open_node
from mesh.node.map_store import MAPS_FILE, MapStore
from mesh.node.member import host_of
from tests.ondisk.make_chained_mesh import HOST, KIND
from tests.support.processes.event import unpack_event


@pytest.fixture
def mesh(tmp_path):
    return unpack_event("744f56ab-library", tmp_path).directory


async def test_forwarding_resumes_with_the_unconfirmed_batch(mesh):
    sent = []

    async def send(batch):
        sent.extend(batch)

    for body in (b"new", b"newer"):
        async with open_node(mesh / "north", host=HOST) as north:
            await north.append(KIND, body)
            await north.forward("archive", send, follow=False)
    retraction, *entries = sent
    assert retraction == Retraction("west", retraction.log_id, 1)
    assert [entry.body for entry in entries] == [b"unconfirmed", b"new", b"newer"]


async def test_map_continues_through_the_folder(mesh):
    with closing(MapStore(mesh / "north" / MAPS_FILE)) as store:
        assert store.cursor.bookmarks, "the file was discarded as damaged"
    async with open_node(mesh / "north", host=HOST) as north, open_node(mesh / "south", host=HOST) as south:
        stock = await north.map("stock")
        assert stock == {"beer": 23, "wine": 6}
        assert await north.exchange(mesh / "folder") == ExchangeResult(imported=4, exported=0, problems=())
        assert stock == {"beer": 23, "wine": 4}

        await stock.set("wine", 3)
        for node in (north, south):
            await node.exchange(mesh / "folder")
        assert [version.value for version in (await south.map("stock")).versions("wine")] == [3]


async def test_new_log_extends_the_stored_chain(mesh):
    async with open_node(mesh / "south", host=HOST) as south:
        await south.append(KIND, b"run 3")
        await south.exchange(mesh / "folder")
    Authority(mesh / "authority", moved=True).enrol(mesh / "east", "east")
    async with open_node(mesh / "east", host=HOST) as east:
        await east.exchange(mesh / "folder")
        entries = [event async for event in east.read() if isinstance(event, Entry) and event.kind == KIND]
        assert {entry.author for entry in entries} == {"north", "south"}
        runs = [entry for entry in entries if entry.author == "south"]
        assert [entry.body for entry in runs] == [b"run 1", b"run 2", b"run 3"]
        genesis = host_of(east).node.frontier.logs[runs[2].log_id].genesis
        assert [head.log_id for head in genesis.known_heads] == [runs[1].log_id]
