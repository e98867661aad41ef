"""Editing and reading the old versions of a document, on real nodes."""

from contextlib import suppress

import pytest
import trio

from mesh.errors import LocalError
from mesh.node import Text, VersionError
from tests.support.documents import add_line, exchange, merge, mesh, notes, put, under_both_loops
from tests.support.library_mesh import carry

__all__ = ["mesh"]


async def put_at(node, version, **values):
    async with (await notes(node)).edit(at=version) as root:
        root.update(values)


async def refusal_of(node, version):
    """Return the reason for which a version can be neither read nor edited."""
    with pytest.raises(VersionError, match="'notes'") as reading:
        await (await notes(node)).as_of(version)
    with pytest.raises(VersionError) as editing:
        await put_at(node, version, refused=True)
    assert reading.value.reason == editing.value.reason
    assert "refused" not in await notes(node)
    return editing.value.reason


@under_both_loops
def test_saving_a_form_keeps_a_colleagues_line(mesh, run):
    async def main():
        async with mesh.open("a") as office, mesh.open("b") as hut:
            report = await notes(office)
            await put(office, body=Text("The gate is open.\n"))
            await exchange(mesh, office, hut)
            form, version = report["body"], report.version
            async with (await notes(hut)).edit() as root:
                root["body"] += "A bull is in field 3.\n"
            await exchange(mesh, hut, office)
            changes = report.changes()
            await put_at(office, version, body=form.replace("open", "shut"))
            assert report == {"body": "The gate is shut.\nA bull is in field 3.\n"}
            assert await anext(changes) == "body"
            await exchange(mesh, office, hut)
            assert await notes(hut) == report
            assert report.conflicts() == {}

    run(main)


async def test_every_version_works_after_a_restart_and_on_another_member(mesh):
    states = {}
    async with mesh.open("a") as a, mesh.open("b") as b:
        for number in range(3):
            for node in (a, b):
                document = await notes(node)
                states[document.version] = dict(document)
                await add_line(node, f"{node.name}{number}")
                states[document.version] = dict(document)
            await merge(a, b)
            assert (await notes(a)).version == (await notes(b)).version
    async with mesh.open("a") as a, mesh.open("c") as c:
        await carry(a, c)
        for node in (a, c):
            for version, contents in states.items():
                assert await (await notes(node)).as_of(version) == contents
                async with (await notes(node)).edit(at=version) as root:
                    assert root == contents
                    root.setdefault("saved", []).append(version)
        assert sorted((await merge(a, c))["saved"]) == sorted([*states] * 2)


async def test_old_edit_joins_a_newer_container_or_conflicts_with_its_deletion(mesh):
    async with mesh.open("a") as a:
        document = await notes(a)
        empty = document.version
        await put(a, kept=["new"], deleted=["new"])
        async with document.edit() as root:
            del root["deleted"]
        await put_at(a, empty, kept=["old"], deleted=["old"])
        assert list(document) == ["kept"]
        assert sorted(document["kept"]) == ["new", "old"]
        assert document.conflicts() in ({("deleted",): [["old", "new"]]}, {("deleted",): [["new", "old"]]})


async def test_malformed_and_unknown_versions_are_refused(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        for node in (a, b):
            await put(node, title=node.name)
        await carry(a, b)
        version, foreign = (await notes(b)).version, (await a.document("other")).version
        for malformed in ("", "é", "\0", f'"{version}"', f" {version}", version[:-1], version[:-64], foreign):
            assert await refusal_of(b, malformed) == "malformed"
        with pytest.raises(TypeError, match="must be a str, not bytes"):
            await put_at(b, version.encode())
        assert await refusal_of(a, version) == "unknown"
        await carry(b, a)
        await put_at(a, version, title="both")
        assert (await merge(a, b)).conflicts() == {}


async def test_revoked_version_is_refused_unless_a_trusted_edit_keeps_it(mesh):
    async with mesh.open("a") as a, mesh.open("c") as c:
        document = await notes(a)
        await put(c, kept=1)
        await carry(c, a)
        kept = document.version
        await put(a, honest=1)
        await put(c, stolen=1)
        await carry(c, a)
        revoked = document.version
        await mesh.authority.revoke("c", a, keep=[])
        assert await refusal_of(a, revoked) == "revoked"
        await put_at(a, kept, late=1)
        assert document == {"kept": 1, "honest": 1, "late": 1}


async def test_revocation_during_an_edit_of_an_old_version_refuses_it(mesh):
    async with mesh.open("a") as a, mesh.open("c") as c:
        document = await notes(a)
        await put(c, stolen=1)
        version = (await notes(c)).version
        await put(c, stolen=2)
        await carry(c, a)

        async def save_during_revocation():
            async with document.edit(at=version) as root:
                root["honest"] = 1
                await mesh.authority.revoke("c", a, keep=[])

        with pytest.raises(VersionError, match="that were revoked"):
            await save_during_revocation()
        assert document == {}


async def test_version_read_during_an_edit_matches_what_reads_show(mesh):
    async with mesh.open("a") as a:
        document = await notes(a)
        await put(a, body=Text("one"))
        async with document.edit() as root:
            root["body"] += " two"
            form, version = document["body"], document.version
            root["body"] += " three"
        await put_at(a, version, body=f"zero {form}")
        assert document == {"body": "zero one two three"}
        with suppress(InterruptedError):
            async with document.edit() as root:
                root["body"] += " undone"
                version = document.version
                raise InterruptedError
        assert await refusal_of(a, version) == "unknown"


async def test_failed_or_empty_edit_of_an_old_version_stores_nothing(mesh):
    mesh.authority.enrol(mesh.directory / "small", "small", quota_bytes=2**22)
    async with mesh.open("small") as small, mesh.open("b") as b:
        document = await notes(small)
        empty = document.version
        await put(small, first=1)
        await put_at(small, empty, second=2)
        version = document.version
        await put(small, third=3)
        await put_at(small, version)
        with pytest.raises(TypeError):
            await put_at(small, version, undone=[1], bad={1})
        with pytest.raises(LocalError, match="quota"):
            await put_at(small, version, photo=bytes(2**22 - 1000))
        with trio.CancelScope() as scope:
            async with document.edit(at=version) as root:
                root["cancelled"] = 1
                scope.cancel()
        await put_at(small, version, fourth=4)
        assert await merge(small, b) == {"first": 1, "second": 2, "third": 3, "fourth": 4}
        assert len(document.history()) == len(document)


async def test_successive_forms_share_an_actor_and_concurrent_ones_do_not(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        document = await notes(a)
        for number in range(4):
            version = document.version
            await put_at(a, version, current=number)
            await put_at(a, version, first=number)
            await put_at(a, version, second=number)
        assert await merge(a, b) == {"current": 3, "first": 3, "second": 3}
        actors = {applied.change.actor for applied in document._history.graph.applied.values()}
        assert len(actors) == len(document)


async def test_history_gives_each_edits_author_time_and_versions(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        expected = []
        for node in (a, b, a):
            document = await notes(node)
            before = document.version
            await add_line(node, node.name)
            expected.append((node.name, before, document.version))
            await merge(a, b)
        history = document.history()
        assert [(edit.author, edit.before, edit.after) for edit in history] == expected
        assert {(edit.entry, edit.time_ms) for edit in history} == {(entry, entry.time_ms) async for entry in a.read()}
        assert (await notes(b)).history() == history
        async with document.edit() as root:
            root["unstored"] = [1]
            assert document.history() == history


async def test_version_stays_short_with_many_empty_containers(mesh):
    rooms = {f"room{number}": [] for number in range(150)}
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as c:
        document = await notes(a)
        await put(a, title="Rooms", rooms=rooms)
        version = document.version
        assert len(version) == 72
        assert document.history()[-1].after == version
        assert await refusal_of(b, version) == "unknown"
        await put(c, rooms=rooms | {"attic": []})
        await merge(a, b, c)
        both = document.version
        assert (await notes(b)).version == both
        assert len(both) == 136
        assert await (await notes(b)).as_of(version) == {"title": "Rooms", "rooms": rooms}
        async with (await notes(b)).edit(at=version) as root:
            root["rooms"]["room7"].append("Ann")
        assert (await merge(a, b))["rooms"] == rooms | {"attic": [], "room7": ["Ann"]}
        assert document.history()[-1].before == version
        await mesh.authority.revoke("c", a, keep=[])
        assert await refusal_of(a, both) == "revoked"
