"""Listing a node's documents, learning of their changes, and opening them from the cache."""

import pytest
import trio

from mesh.node import Document
from mesh.node.documents import graph, snapshot
from mesh.node.documents.entries import encode_edit
from mesh.node.documents.history import History
from mesh.node.member import host_of
from tests.support.deadline import DEADLINE_S
from tests.support.document_fuzz import edit
from tests.support.documents import add_line, exchange, merge, mesh, notes, put, under_both_loops
from tests.support.library_mesh import carry

__all__ = ["mesh"]


@pytest.fixture
def checked_changes(monkeypatch):
    """Cache even the smallest document, and list the changes whose operations are checked."""
    checked = []
    decode = graph.decode_operations
    monkeypatch.setattr(snapshot, "_UNCACHED_CHANGES_MAX", 0)
    monkeypatch.setattr(graph, "decode_operations", lambda change: checked.append(change) or decode(change))
    return checked


async def write(node, name):
    async with (await node.document(name)).edit() as root:
        root["count"] = root.get("count", 0) + 1


@under_both_loops
def test_documents_are_listed_and_watched_without_opening_them(mesh, run, checked_changes):
    async def main():
        async with mesh.open("a") as a, mesh.open("b") as b:
            changes = b.document_changes()
            await a.document("unedited")
            await (await a.map("a map")).set("key", 1)
            for name in ("wells", "gates", "wells"):
                await write(a, name)
            checked_changes.clear()
            await exchange(mesh, a, b)
            assert [await anext(changes), await anext(changes)] == ["gates", "wells"]
            assert await a.documents() == await b.documents() == ["gates", "wells"]
            assert checked_changes == []
            await mesh.authority.revoke("a", b, keep=[])
            assert {await anext(changes), await anext(changes)} == {"gates", "wells"}
            assert await b.documents() == []
        with pytest.raises(trio.ClosedResourceError):
            await b.documents()
        with pytest.raises(trio.ClosedResourceError):
            await anext(changes)

    run(main)


@under_both_loops
def test_watching_alone_reports_an_edit_that_arrives_by_link(mesh, run):
    async def main():
        async with mesh.open("a") as a, mesh.open("b", a) as b:
            changes = b.document_changes()
            for name in ("wells", "gates"):
                await write(a, name)
                assert await anext(changes) == name
                assert await b.document(name) == {"count": 1}

    run(main)


async def test_open_document_is_reported_once_its_change_can_be_read(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        document = await notes(a)
        changes = a.document_changes()
        await put(b, remote=1)
        await write(b, "unopened")
        with trio.fail_after(DEADLINE_S):
            async with document.edit():
                await carry(b, a)
                assert await anext(changes) == "unopened"
            assert await anext(changes) == "notes"
        assert document == {"remote": 1}


async def test_name_that_cannot_be_opened_is_not_listed(mesh):
    async with mesh.open("a") as a:
        changes = a.document_changes()
        _, written = edit(History("a"), lambda root: root.update(count=1))
        await host_of(a).appender.append(Document.KIND, encode_edit("a" * 257, written))
        await write(a, "wells")
        assert await a.documents() == [await anext(changes)] == ["wells"]


@under_both_loops
def test_reopening_checks_only_the_changes_that_are_new(mesh, run, checked_changes):
    async def main():
        async with mesh.open("b") as b:
            async with mesh.open("a") as a:
                await add_line(a, "cached")
            await put(b, new=1)
            await exchange(mesh, b)
            async with mesh.open("a") as a:
                await exchange(mesh, a)
                checked_changes.clear()
                assert await notes(a) == {"days": {"monday": ["cached"]}, "new": 1}
                assert len(checked_changes) == 1
                await add_line(a, "later")
                await exchange(mesh, a, b)
                assert await notes(b) == await notes(a)

    run(main)


async def test_revocation_while_a_document_is_closed_overrules_its_cache(mesh, checked_changes):
    async with mesh.open("a") as a, mesh.open("c") as c:
        await put(a, honest=1)
        await put(c, stolen=1)
        await merge(a, c)
    async with mesh.open("a") as a:
        await mesh.authority.revoke("c", a, keep=[])
    async with mesh.open("a") as a:
        assert await notes(a) == {"honest": 1}
    async with mesh.open("a") as a:
        await mesh.authority.accept_entries("c", a)
        assert await notes(a) == {"honest": 1, "stolen": 1}


async def test_concurrent_and_cancelled_openings_never_show_a_partial_document(mesh, checked_changes):
    async def open_and_check(node):
        assert await notes(node) == {"title": "cached"}

    async def cancel_after(scope, turns):
        for _ in range(turns):
            await trio.lowlevel.checkpoint()
        scope.cancel()

    async with mesh.open("a") as a:
        await put(a, title="cached")
    for turns in (0, 3, 30, 300):
        async with mesh.open("a") as a:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(open_and_check, a)
                nursery.start_soon(cancel_after, nursery.cancel_scope, turns)
            async with trio.open_nursery() as nursery:
                for _ in range(3):
                    nursery.start_soon(open_and_check, a)


async def test_edit_that_is_open_at_closing_is_not_cached(mesh, checked_changes):
    async with mesh.open("a") as a:
        await put(a, stored=1)
        editing = (await notes(a)).edit()
        (await editing.__aenter__())["unstored"] = [1]
    with pytest.raises(trio.ClosedResourceError):
        await editing.__aexit__(None, None, None)
    async with mesh.open("a") as a:
        assert await notes(a) == {"stored": 1}
