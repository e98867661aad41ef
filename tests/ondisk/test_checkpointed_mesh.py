"""A stored checkpoint and rejected edits of `mesh.node` open whole, and continue. See `make_checkpointed_mesh.py`."""

import json
from unittest.mock import create_autospec

import pytest

from mesh.core.checkpoint_format import CHECKPOINT_FORMAT
from mesh.node import Cursor, index, open_node
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile
from tests.ondisk.make_checkpointed_mesh import identify, read_events, read_member
from tests.ondisk.make_library_mesh import HOST
from tests.support.processes.event import unpack_event

FORMATS = {
    "f3c1a74c": "19-7d637053d26c mesh.node 3",
    "457151c3": "21-d17ed72fe1c7 mesh.node 3",
    "535a43f4": "21-d17ed72fe1c7 mesh.node 3",
    "6b6ee71b": "22-91e78195ee93 mesh.node 3",
    "522575ca": "22-91e78195ee93 mesh.node 3",
}
"""The format of each release's checkpoint. Only the current one is used as stored."""


@pytest.fixture(params=FORMATS)
def release(request):
    return request.param


@pytest.fixture
def mesh(release, tmp_path):
    return unpack_event(f"{release}-checkpoint", tmp_path).directory


@pytest.fixture
def recorded(mesh):
    return json.loads((mesh / "north.json").read_bytes())


@pytest.mark.parametrize("program", [index.CHECKPOINT_FORMAT, "later"], ids=["current format", "later format"])
async def test_member_reads_what_the_release_read(mesh, recorded, release, program, monkeypatch):
    assert (mesh / "north" / CHECKPOINT_FILE).exists()
    monkeypatch.setattr("mesh.node.opening.CHECKPOINT_FORMAT", program)
    discard = create_autospec(CheckpointFile.discard, side_effect=CheckpointFile.discard)
    monkeypatch.setattr(CheckpointFile, "discard", discard)
    async with open_node(mesh / "north", host=HOST) as north:
        assert discard.called == (FORMATS[release] != f"{CHECKPOINT_FORMAT} {program}")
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
