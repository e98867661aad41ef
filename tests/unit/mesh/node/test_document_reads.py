"""Reads are plain copies, and ask the binding only about what has changed."""

import pytest

from mesh.node import Text
from mesh.node.documents.contents import Contents
from tests.support.documents import merge, mesh, notes, put

__all__ = ["mesh"]

RECORDS = {f"{number:03}": {"lead": "Dee", "hours": number} for number in range(120)}


@pytest.fixture
def listed(monkeypatch):
    """The maps and lists that were read from the binding."""
    containers = []
    children_of = Contents._children_of
    monkeypatch.setattr(Contents, "_children_of", lambda *args: containers.append(args[1]) or children_of(*args))
    return containers


async def test_read_lists_only_the_containers_that_have_changed(mesh, listed):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, shifts=RECORDS)
        assert (await notes(a))["shifts"] == RECORDS
        assert len(listed) == 1
        document = await merge(a, b)
        async with (await notes(b)).edit() as root:
            root["shifts"]["007"]["lead"] = "Eli"
        for node in (b, a):
            await node.exchange(mesh.directory / "stick")
        listed.clear()
        assert document["shifts"] == RECORDS | {"007": {"lead": "Eli", "hours": 7}}
        assert document.conflicts() == {}
        assert len(listed) == 1


async def test_results_and_the_document_change_independently(mesh):
    async with mesh.open("a") as a:
        await put(a, tent={"faults": [{"part": "zip"}], "report": Text("Dry")})
        document = await notes(a)
        changed, kept = document["tent"], document["tent"]
        changed["faults"][0]["part"] = "pole"
        changed["faults"].clear()
        assert document["tent"] == kept == {"faults": [{"part": "zip"}], "report": "Dry"}
        with pytest.raises(InterruptedError):  # noqa: PT012
            async with document.edit() as root:
                root["tent"]["faults"][0]["part"] = "peg"
                assert document["tent"]["faults"] == [{"part": "peg"}]
                raise InterruptedError
        assert document["tent"] == kept
        async with document.edit() as root:
            root["tent"]["report"] += "!"
        assert (document["tent"]["report"], kept["report"]) == ("Dry!", "Dry")
        assert [type(kept), type(kept["faults"]), type(kept["report"])] == [dict, list, Text]
