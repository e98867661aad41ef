"""Stored documents, join requests, approvals and retirements open whole, and continue. See `make_document_mesh.py`."""

import json

import pytest

from mesh.errors import LocalError
from mesh.node import Authority, Document, accept_approval, open_node
from tests.ondisk.make_document_mesh import PHOTO
from tests.ondisk.make_library_mesh import HOST, KIND
from tests.support.processes.event import unpack_event

pytestmark = pytest.mark.full
TENT = {"pegs": 12, "kg": 2.5, "pitched": True, "owner": None, "report": "All dry"}
VISITS = {"north": ["Monday"], "west": ["Monday"]}


@pytest.fixture(params=["ee4fa9aa", "457151c3", "535a43f4", "6b6ee71b", "522575ca"])
def mesh(request, tmp_path):
    return unpack_event(f"{request.param}-documents", tmp_path).directory


async def test_document_opens_whole_and_merges_an_unsent_edit(mesh):
    async with open_node(mesh / "north", host=HOST) as north, open_node(mesh / "south", host=HOST) as south:
        notes = await north.document("notes")
        assert dict(notes) == {"tent": TENT, "photo": PHOTO, "visits": VISITS, "warden": "north"}
        assert notes.conflicts() == {("warden",): ["west"]}
        parts = [entry async for entry in north.read() if entry.kind == Document.KIND]
        assert len(parts) > 3, "one of the three edits has several entries"

        async with notes.edit() as root:
            root["tent"]["report"] += " today"
        for node in (north, south, north):
            await node.exchange(mesh / "stick")
        for node in (north, south):
            assert (await node.document("notes"))["tent"] == TENT | {"report": "Mostly dry today"}


async def test_retired_member_still_reads_but_cannot_write(mesh):
    async with open_node(mesh / "west", host=HOST) as west:
        assert [member.name for member in west.status().members if member.retired] == ["west"]
        assert (await west.document("notes"))["visits"] == VISITS
        with pytest.raises(LocalError, match="west has retired"):
            await west.append(KIND, b"late")


async def test_pending_members_join_and_their_new_containers_merge_with_the_stored_one(mesh):
    fingerprints = json.loads((mesh / "fingerprints.json").read_bytes())
    assert Authority(mesh / "authority", moved=True).approve(mesh / "stick", fingerprints["hut"]) == "hut"
    expected = dict(VISITS)
    for name in ("east", "hut"):
        accept_approval(mesh / name, mesh / "stick", fingerprints["authority"])
        async with open_node(mesh / name, host=HOST) as node:
            notes = await node.document("notes")
            async with notes.edit() as root:
                root.setdefault("visits", {})[name] = ["Tuesday"]
            await node.exchange(mesh / "stick")
            expected[name] = ["Tuesday"]
            assert notes["visits"] == expected
