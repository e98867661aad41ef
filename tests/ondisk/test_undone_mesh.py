"""A document's snapshot, versions, `Whole` values and undo open whole, and continue. See `make_undone_mesh.py`."""

import json
import logging
import shutil

import pytest

from mesh.node import open_node
from mesh.node.documents import snapshot
from tests.ondisk.make_library_mesh import HOST
from tests.ondisk.make_undone_mesh import DIARY, read_history
from tests.support.processes.event import unpack_event

pytestmark = pytest.mark.full
NOTES = {"diary": DIARY, "report": "All dry today", "warden": "north", "position": [47.1, 8.5]}


@pytest.fixture(params=["457151c3", "535a43f4", "6b6ee71b", "522575ca"])
def mesh(request, tmp_path):
    return unpack_event(f"{request.param}-undone", tmp_path).directory


@pytest.mark.parametrize("has_snapshot", [True, False], ids=["as stored", "rebuilt"])
async def test_document_has_the_contents_and_versions_of_the_release(mesh, has_snapshot, caplog):
    recorded = json.loads((mesh / "north.json").read_bytes())
    assert snapshot.path_of(mesh / "north", "notes").exists()
    if not has_snapshot:
        shutil.rmtree(mesh / "north" / snapshot.DIRECTORY)
    caplog.set_level(logging.INFO, "mesh.node")
    async with open_node(mesh / "north", host=HOST) as north:
        notes = await north.document("notes")
        assert (dict(notes), notes.version) == (NOTES, recorded["version"])
        assert await read_history(notes) == recorded["history"]
    assert snapshot.DIRECTORY not in caplog.text, "the snapshot was ignored"


async def test_stored_undo_is_not_repeated_and_can_be_undone(mesh):
    async with open_node(mesh / "north", host=HOST) as north:
        notes = await north.document("notes")
        _, undone, undo, *_ = history = notes.history()
        await notes.undo([undone.entry])
        assert notes.history() == history

        await notes.undo([undo.entry])
        assert (notes["report"], notes.get("warden")) == ("Not dry today", None)


async def test_whole_values_conflict_instead_of_merging(mesh):
    async with open_node(mesh / "north", host=HOST) as north, open_node(mesh / "south", host=HOST) as south:
        for node in (south, north):
            await node.exchange(mesh / "stick")
        notes = await north.document("notes")
        assert dict(await south.document("notes")) == dict(notes)
        assert sorted([notes["position"], *notes.conflicts()[("position",)]]) == [[46.9, 7.4], [47.1, 8.5]]
