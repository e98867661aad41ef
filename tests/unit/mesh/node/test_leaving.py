"""Retiring a member, and accepting the entries that a revocation excluded."""

import shutil

import pytest

from mesh.core.kinds import RETIREMENT_KIND, Lane
from mesh.errors import LocalError
from mesh.node import Entry
from mesh.node.member import host_of
from mesh.node.retirement import sign_retirement
from mesh.replication import ingest
from mesh.shell.identity.keys import LOG_KEY_FILE, load_private_key
from tests.support.library import forge
from tests.support.library_mesh import Mesh, carry


@pytest.fixture
def mesh(tmp_path):
    return Mesh(tmp_path)


async def trusted(node):
    return {event async for event in node.read() if isinstance(event, Entry)}


async def test_retired_member_keeps_work_that_is_under_way_or_that_a_restore_forgot(mesh, tmp_path):
    shutil.copytree(tmp_path / "c", tmp_path / "backup")
    async with mesh.open("c") as c:
        forgotten = await c.append(1000, b"left at the hut")
        await c.exchange(tmp_path / "hut")
    async with mesh.open("a") as a, mesh.open("backup") as c:
        await mesh.authority.retire("c", a)
        unaware = await c.append(1000, b"written before it knows")
        for node in (a, c, a):
            await node.exchange(tmp_path / "stick")
        await a.exchange(tmp_path / "hut")
        assert await trusted(a) == {forgotten, unaware}
        assert [(member.name, member.retired) for member in a.status().members] == [("a", False), ("c", True)]
        assert a.status().errors == {}
    async with mesh.open("backup") as c:
        assert c.status().retired
        with pytest.raises(LocalError, match="c has retired"):
            await c.append(1000, b"")
        with pytest.raises(LocalError, match="c has retired"):
            await (await c.map("plots")).set("plot", 1)


async def test_only_the_authority_retires_a_member(mesh, tmp_path):
    async with mesh.open("a") as a:
        (member,) = a.status().members
        for body in (b"", sign_retirement(load_private_key(tmp_path / "a" / LOG_KEY_FILE).sign, member.serial)):
            await host_of(a).append(Lane.CONTROL, RETIREMENT_KIND, body)
        assert not a.status().retired


async def test_accepting_without_the_stick_says_that_it_has_more(mesh, tmp_path, monkeypatch):
    monkeypatch.setattr(ingest, "UNTRUSTED_BYTES_PER_LOG_MAX", 10_000)
    stick = tmp_path / "stick"
    async with mesh.open("a") as a, mesh.open("c") as c:
        await c.append_many(1000, [bytes(30_000)] * 30)
        await mesh.authority.revoke("c", a)
        for node in (c, a):
            await node.exchange(stick)
        removed = stick.rename(tmp_path / "removed")
        assert 0 < await mesh.authority.accept_entries("c", a) < 30
        assert "accept again" in a.status().errors[f"folder {stick}"]
        assert not stick.exists()
        assert (await a.exchange(removed)).refused  # The limit applies again.


async def test_excluded_entries_are_counted_until_they_are_accepted(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as c:
        maps = [await node.map("plots") for node in (a, b, c)]
        await maps[2].set("early", 1)
        await carry(c, a)
        with pytest.raises(LocalError, match="c is not revoked"):
            await mesh.authority.accept_entries("c", a)
        await mesh.authority.revoke("c", a)
        for key in ("late", "later"):
            await maps[2].set(key, 1)
            await carry(c, a)
            assert a.status().untrusted == {"c": 1}
            assert "Authority.accept_entries()" in a.status().errors["untrusted c"]
            assert await mesh.authority.accept_entries("c", a) == 1
            await carry(a, b)
            assert dict(maps[0]) == dict(maps[1]) == dict(maps[2])
            assert (a.status().untrusted, a.status().errors) == ({}, {})
        assert await mesh.authority.accept_entries("c", a) == 0


async def test_document_shows_accepted_edits(mesh):
    async with mesh.open("a") as a, mesh.open("c") as c:
        notes = await a.document("notes")
        await mesh.authority.revoke("c", a)
        async with (await c.document("notes")).edit() as root:
            root["plots"] = ["surveyed"]
        await carry(c, a)
        assert dict(notes) == {}
        await mesh.authority.accept_entries("c", a)
        assert dict(notes) == {"plots": ["surveyed"]}


async def test_revoking_again_ends_the_error_but_not_the_count(mesh):
    async with mesh.open("a") as a, mesh.open("c") as c:
        await c.append(1000, b"stolen")
        await mesh.authority.revoke("c", a)
        await carry(c, a)
        await mesh.authority.revoke("c", a)
    async with mesh.open("a") as a:
        assert (a.status().untrusted, a.status().errors) == ({"c": 1}, {})


@pytest.mark.parametrize("is_linked", [False, pytest.param(True, marks=pytest.mark.full)])
async def test_one_step_accepts_entries_beyond_the_untrusted_limit(mesh, tmp_path, monkeypatch, is_linked):
    monkeypatch.setattr(ingest, "UNTRUSTED_BYTES_PER_LOG_MAX", 10_000)
    async with mesh.open("b") as b, mesh.open("c") as c:
        entries = await c.append_many(1000, [bytes(30_000)] * 30)
        await carry(c, b)
        await mesh.authority.revoke("c", b, keep=[])
        await b.exchange(tmp_path / "stick")
        async with mesh.open("a", *[b] * is_linked) as a:
            await (a.wait_synced() if is_linked else a.exchange(tmp_path / "stick"))
            assert 0 < a.status().untrusted["c"] < 30
            assert await mesh.authority.accept_entries("c", a) == 30
            assert await trusted(a) == set(entries)
            assert a.status().errors == {}


async def test_accepting_stops_at_a_fork_and_keeps_logs_that_the_node_lacks(mesh, tmp_path):
    async with mesh.open("a") as a, mesh.open("b") as b:
        async with mesh.open("c") as c:
            kept = await c.append(1000, b"only at b")
            await carry(c, b)
        await mesh.authority.revoke("c", b)
        with pytest.raises(LocalError, match="Sync it first"):
            await mesh.authority.accept_entries("c", a)
        async with mesh.open("c") as c:
            late, forked = await c.append_many(1000, [b"late", b"forked"])
            await carry(c, b)
        await carry(b, a, lambda batches: [batch for batch in batches if batch.run.log_id != kept.log_id])
        await forge(a, tmp_path / "c", forked, b"rival")
        await host_of(a).wait_for_comparisons()
        assert await mesh.authority.accept_entries("c", a) == 1
        await carry(a, b)
        assert await trusted(b) == {kept, late}


async def test_work_that_only_the_revoked_member_has_is_accepted_from_its_directory(mesh, tmp_path, monkeypatch):
    monkeypatch.setattr(ingest, "UNTRUSTED_BYTES_PER_LOG_MAX", 10_000)
    async with mesh.open("a") as a:
        async with mesh.open("c") as c:
            early = await c.append(1000, b"early")
            await carry(c, a)
            late = await c.append_many(1000, [bytes(30_000)] * 30)
        async with mesh.open("c") as c:
            late.append(await c.append(1000, b"in another run"))
            await mesh.authority.revoke("c", a)
            await carry(a, c)
            assert "directory=" in c.status().errors["untrusted c"]
            with pytest.raises(LocalError, match="is in use"):
                await mesh.authority.accept_entries("c", a, directory=tmp_path / "c")
        secret = await a.append(1000, b"secret")
        with pytest.raises(LocalError, match="accept_entries"):
            await mesh.authority.retire("c", a)
        with pytest.raises(LocalError, match="is not the directory of c"):
            await mesh.authority.accept_entries("c", a, directory=tmp_path / "b")
        shutil.copytree(tmp_path / "c", tmp_path / "copy", ignore=shutil.ignore_patterns("*.key"))
        assert await mesh.authority.accept_entries("c", a, directory=tmp_path / "copy") == len(late)
        assert await mesh.authority.accept_entries("c", a, directory=tmp_path / "c") == 0
        assert await trusted(a) == {early, *late, secret}
        assert a.status().errors == {}
    async with mesh.open("c") as c:
        assert await trusted(c) == {early}


async def test_kept_entries_that_only_the_revoked_member_has_come_from_its_directory(mesh, tmp_path):
    async with mesh.open("c") as c:
        kept = await c.append(1000, b"")
    async with mesh.open("a") as a:
        await mesh.authority.revoke("c", a, keep=[kept])
        assert "pass its directory" in a.status().errors["gaps"]
        await mesh.authority.accept_entries("c", a, directory=tmp_path / "c")
        assert (await trusted(a), a.status().errors) == ({kept}, {})
