"""A stored checkpoint and rejected edits of `mesh.node` open whole, and continue. See `make_checkpointed_mesh.py`."""

import json

import pytest

from mesh.node import Cursor, open_node
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from tests.ondisk.make_checkpointed_mesh import identify, read_events, read_member
from tests.ondisk.make_library_mesh import HOST
from tests.support.processes.event import unpack_event


@pytest.fixture
def mesh(tmp_path):
    return unpack_event("f3c1a74c-checkpoint", tmp_path).directory


@pytest.fixture
def recorded(mesh):
    return json.loads((mesh / "north.json").read_bytes())


@pytest.mark.parametrize("has_new_format", [False, True], ids=["as stored", "rebuilt"])
async def test_member_reads_what_the_release_read(mesh, recorded, has_new_format, monkeypatch):
    assert (mesh / "north" / CHECKPOINT_FILE).exists()
    if has_new_format:
        monkeypatch.setattr("mesh.node.opening.CHECKPOINT_FORMAT", "a later format")
    async with open_node(mesh / "north", host=HOST) as north:
        assert await read_member(north) == recorded["north"]
        assert await read_events(north, Cursor(bytes.fromhex(recorded["cursor"]))) == recorded["unread"]


async def test_rejected_edits_stay_rejected_while_the_document_continues(mesh, recorded):
    rejected, waiting = recorded["north"]["rejected"], recorded["north"]["waiting"]
    assert (len(rejected), len(waiting)) == (2, 1)
    async with open_node(mesh / "north", host=HOST) as north, open_node(mesh / "south", host=HOST) as south:
        async with (await south.document("notes")).edit() as root:
            root["weather"] = "dry"
        for node in (south, north, south):
            await node.exchange(mesh / "folder")
        for node in (north, south):
            notes = await node.document("notes")
            assert dict(notes) == {"warden": "north", "weather": "dry"}
            assert (identify(notes.rejected()), identify(notes.waiting())) == (rejected, waiting)
