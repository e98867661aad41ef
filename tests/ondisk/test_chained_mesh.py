"""Stored chained logs, maps, outboxes and exchange folders open whole, and continue. See `make_chained_mesh.py`."""

import json

import pytest

from mesh.node import Authority, Cursor, Entry, ExchangeResult, Retraction, open_node
from mesh.node.map_store import MAPS_FILE
from mesh.node.member import host_of
from mesh.node.outbox import load_outbox
from tests.ondisk.make_chained_mesh import read_member
from tests.ondisk.make_library_mesh import HOST, KIND, describe, read
from tests.support.processes.event import unpack_event
from tests.support.tiers import first_is_quick

RELEASES = ("e6bce949", "632745f3", "ee4fa9aa", "457151c3", "535a43f4", "6b6ee71b", "522575ca")


@pytest.fixture(params=["744f56ab", *(pytest.param(commit, marks=pytest.mark.full) for commit in RELEASES)])
def mesh(request, tmp_path):
    return unpack_event(f"{request.param}-library", tmp_path).directory


@pytest.mark.full
@pytest.mark.parametrize("mesh", RELEASES, indirect=True)
async def test_members_read_what_the_release_read_and_the_receiver_gets_each_entry_once(mesh):
    recorded = json.loads((mesh / "members.json").read_bytes())
    sent = []

    async def send(batch):
        sent.extend(map(describe, batch))

    async with open_node(mesh / "north", host=HOST) as north, open_node(mesh / "south", host=HOST) as south:
        assert [await read_member(node) for node in (north, south)] == [recorded["north"], recorded["south"]]
        unread = await read(north, Cursor(bytes.fromhex(recorded["cursor"])))
        assert sorted(unread) == sorted([*recorded["unconfirmed"], ["west", "Revocation"]])
        await north.forward("archive", send, follow=False)
        assert sent == recorded["unconfirmed"]
        await north.exchange(mesh / "folder")
        await north.forward("archive", send, follow=False)
        received, stored = recorded["confirmed"] + sent, await read(north)
    trusted = [sorted(event for event in events if event[0] != "west") for events in (received, stored)]
    assert trusted[0] == trusted[1] and len(trusted[0]) == 7 + 4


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


@pytest.mark.parametrize("mesh", first_is_quick(["744f56ab", "e6bce949", "632745f3"]), indirect=True)
def test_outbox_migrates_whole_even_if_that_is_interrupted(mesh):
    (released,) = (mesh / "north").glob("forward-*")
    data = released.read_bytes()
    first = load_outbox(mesh / "north", "archive")
    assert first.pending and first.corrections and first.cursor.bookmarks
    released.write_bytes(data)
    for _ in range(2):
        outbox = load_outbox(mesh / "north", "archive")
        assert not released.exists()
        assert (outbox.pending, outbox.corrections) == (first.pending, first.corrections)
        assert vars(outbox.cursor) == vars(first.cursor)


async def test_map_continues_through_the_folder(mesh):
    assert (mesh / "north" / MAPS_FILE).exists()  # Before 0.4 it has no checksum, and is rebuilt.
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
