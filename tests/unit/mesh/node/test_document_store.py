"""documents.db only points into the logs, and may lag behind them."""

import pytest

from mesh.node.documents import merger
from mesh.node.documents.store import DocumentStore
from tests.support.documents import merge, mesh, notes, put

__all__ = ["mesh"]


async def test_edit_is_stored_once(mesh):
    async with mesh.open("a") as a:
        await put(a, photo=bytes(range(256)) * 4000)
        assert await a.documents() == ["notes"]
    assert (mesh.directory / "a" / "documents.db").stat().st_size < 100_000


async def test_edits_share_a_commit_and_those_after_it_are_found_again(mesh, monkeypatch):
    commits = []
    apply = DocumentStore.apply
    monkeypatch.setattr(DocumentStore, "apply", lambda *args: commits.append(len(args[1])) or apply(*args))
    monkeypatch.setattr(merger, "_UNSAVED_EVENTS_MAX", 3)
    async with mesh.open("a") as a:
        document = await notes(a)
        for number in range(6):
            async with document.edit() as root:
                root[str(number)] = number
    assert commits == [4]
    async with mesh.open("a") as a:
        assert await notes(a) == document


@pytest.mark.parametrize("gap", [0, 2, merger._GAP_MAX + 1])
async def test_document_gets_only_its_own_entries_from_among_others(mesh, monkeypatch, gap):
    monkeypatch.setattr(merger, "_READ_ENTRIES", 5)
    async with mesh.open("a") as a, mesh.open("b") as b:
        for number in range(4):
            await put(a, **{str(number): number})
            async with (await a.document("other")).edit() as root:
                root["other"] = number
            for _ in range(gap):
                await a.append(1000, b"unrelated")
        history = (await merge(b, a)).history()
    for name in "ab":
        async with mesh.open(name) as node:
            document = await notes(node)
            assert (document, document.history()) == ({"0": 0, "1": 1, "2": 2, "3": 3}, history)
