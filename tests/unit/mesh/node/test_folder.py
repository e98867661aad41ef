"""Sync through a folder, and its keys, between members that have no network path."""

import errno
import os
import shutil
from pathlib import Path

import pytest
import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from mesh.core.kinds import KEY_GRANT_KIND, Lane
from mesh.errors import LocalError
from mesh.node import Authority, Entry, ExchangeResult, Fork, Revocation, folder, open_node
from mesh.node.folder_files import FolderFiles
from mesh.node.grants import MEMBERSHIP, sign_grants
from mesh.node.member import host_of
from mesh.replication.events import Stored
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST, forge

KIND = 1000
NOTHING = ExchangeResult(0, 0, ())
LARGE = bytes(30_000)


@pytest.fixture
def authority(tmp_path):
    authority = Authority.create(tmp_path / "authority", "Test")
    for name in ("alice", "bob", "carol"):
        authority.enrol(tmp_path / name, name)
    return authority


@pytest.fixture
def start(authority, tmp_path):
    return lambda name: open_node(tmp_path / name, host=HOST)


@pytest.fixture
def stick(tmp_path):
    (tmp_path / "usb").mkdir()
    return tmp_path / "usb" / "mesh"


def files(stick):
    return sorted(path for path in stick.rglob("*") if path.is_file())


async def bodies(node):
    return [event.body async for event in node.read() if isinstance(event, Entry)]


async def has_event(node, kind):
    return kind in [type(event) async for event in node.read()]


async def carry(stick, *nodes):
    return [await node.exchange(stick) for node in nodes][-1]


async def test_first_trip_is_encrypted_and_relayed_and_an_unchanged_folder_is_not_read(start, stick, monkeypatch):
    async with start("alice") as a, start("bob") as b, start("carol") as c:
        await b.append(KIND, b"confidential")
        assert await b.exchange(stick) == ExchangeResult(0, 1, ())
        assert await a.exchange(stick) == ExchangeResult(1, 0, ())
        await carry(stick.with_name("other"), a, c)
        assert await bodies(c) == [b"confidential"]
        assert b"confidential" not in b"".join(map(Path.read_bytes, files(stick)))
        monkeypatch.delattr(folder, "read_file")
        assert await a.exchange(stick) == await b.exchange(stick) == NOTHING


async def test_imported_entries_are_synced_to_disk_on_return(start, stick):
    async with start("alice") as a, start("bob") as b:
        durable, post = {}, host_of(b).post

        def record(event):
            if isinstance(event, Stored):
                durable.update(event.heights)
            post(event)

        host_of(b).post = record
        for _ in range(2):
            entry = await a.append(KIND, b"")
            await carry(stick, a, b)
            assert durable == {entry.log_id: entry.seq}


async def test_concurrent_and_frequent_calls_leave_one_file_per_small_log(start, stick):
    async def work(node):
        for number in range(8):
            await node.append(KIND, b"%d" % number)
            await node.exchange(stick)

    async with start("alice") as a, start("bob") as b:
        async with trio.open_nursery() as nursery:
            for node in (a, a, b):
                nursery.start_soon(work, node)
        assert await carry(stick, a, b, a) == NOTHING
        assert (len(await bodies(a)), len(await bodies(b)), len(files(stick))) == (24, 24, 2)


async def test_follower_receives_the_runs_of_an_author_in_order(start, stick):
    for number in range(5):
        async with start("alice") as a:
            await a.append(KIND, bytes([number]))
            assert await a.exchange(stick) == ExchangeResult(0, 1, ())
    async with start("bob") as b, trio.open_nursery() as nursery:
        nursery.start_soon(b.exchange, stick)
        events = b.follow()
        with trio.fail_after(DEADLINE_S):
            assert [(await anext(events)).body[0] for _ in range(5)] == [0, 1, 2, 3, 4]


def flip(path, offset):
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.write_bytes(data)


DAMAGE = {
    "truncated": (1, lambda path: os.truncate(path, 100)),
    "huge": (1, lambda path: os.truncate(path, 2**32)),
    "flipped": (1, lambda path: flip(path, 1000)),
    "flipped key id": (1, lambda path: flip(path, 5)),
    "renamed": (1, lambda path: path.rename(path.with_name(path.name.replace(".0.", ".1.")))),
    "deleted": (0, Path.unlink),
    **({"fifo": (0, lambda path: path.unlink() or os.mkfifo(path))} if hasattr(os, "mkfifo") else {}),
    "symlink": (0, lambda path: path.unlink() or path.symlink_to("missing")),
}


@pytest.mark.parametrize(("reported", "damage"), DAMAGE.values(), ids=DAMAGE)
async def test_author_replaces_a_damaged_file(start, stick, reported, damage):
    async with start("alice") as a, start("bob") as b:
        await a.append_many(KIND, [LARGE] * 10)
        await a.exchange(stick)
        damage(files(stick)[0])
        assert len((await b.exchange(stick)).problems) == len((await a.exchange(stick)).problems) == reported
        assert await b.exchange(stick) == ExchangeResult(8, 0, ())
        assert (await bodies(b), len(files(stick))) == ([LARGE] * 10, 2)


async def test_foreign_files_and_other_meshes_are_left_alone(start, stick, tmp_path):
    Authority.create(tmp_path / "other", "Test").enrol(tmp_path / "stranger", "alice")
    async with start("alice") as a, start("stranger") as stranger:
        for node in (a, stranger):
            await node.append(KIND, b"")
            assert await node.exchange(stick) == ExchangeResult(0, 1, ())
        for directory in (*stick.iterdir(), stick):
            (directory / "1-notes-00000000.chunk").write_text("mine")
        before, result = files(stick), await a.exchange(stick)
        assert (result.imported, result.exported, files(stick)) == (0, 0, before)
        assert ["1-notes" in problem for problem in result.problems] == [True, True]  # Not the other mesh's.


async def test_full_stick_keeps_imports_and_carries_the_revocation_first(authority, start, stick, monkeypatch):
    def fsync_until_full(descriptor):
        if len(files(stick)) > 2:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    async with start("alice") as a, start("bob") as b:
        await a.append(KIND, b"a")
        await b.append(KIND, b"b")
        await b.exchange(stick)
        await authority.revoke("carol", a)
        with monkeypatch.context() as patch:
            patch.setattr(os, "fsync", fsync_until_full)
            with pytest.raises(LocalError, match="No space left"):
                await a.exchange(stick)
        assert (sorted(await bodies(a)), len(files(stick))) == ([b"a", b"b"], 2)
        assert await b.exchange(stick) == NOTHING and await has_event(b, Revocation)
        assert (await carry(stick, a, b)).imported == 1


async def test_export_resumes_after_a_cancellation_and_a_pulled_stick(start, stick, tmp_path, monkeypatch):
    scope, write = trio.CancelScope(), FolderFiles.write
    interruptions = [lambda: stick.parent.rename(tmp_path / "pocket"), lambda: trio.from_thread.run_sync(scope.cancel)]

    def write_and_interrupt(*arguments):
        file = write(*arguments)
        if interruptions:
            interruptions.pop()()
        return file

    monkeypatch.setattr(FolderFiles, "write", write_and_interrupt)
    async with start("alice") as a, start("bob") as b:
        await a.append_many(KIND, [LARGE] * 20)
        with scope:
            await a.exchange(stick)
        for _ in range(2):
            with pytest.raises(LocalError, match=r"No such file|not found|cannot find"):
                await a.exchange(stick)
        assert scope.cancelled_caught and not stick.parent.exists()
        (tmp_path / "pocket").rename(stick.parent)
        assert ((await a.exchange(stick)).exported, (await b.exchange(stick)).imported) == (4, 20)


async def test_forks_are_relayed_but_their_proofs_are_hidden_from_a_revoked_member(authority, start, stick, tmp_path):
    async with start("alice") as a, start("bob") as b, start("carol") as c:
        entries = await b.append_many(KIND, [b"1", b"2", b"3"])
        await carry(stick.with_name("other"), b, a)
        await forge(a, tmp_path / "bob", entries[1], b"x", b"y")
        with trio.fail_after(DEADLINE_S):
            while not host_of(a).own_logs:
                await host_of(a).followers.park()
        await authority.revoke("carol", a)
        await carry(stick, a, c)
        assert host_of(c).is_revoked and not host_of(c).node.untrusted_from
        assert (await b.exchange(stick)).imported == 2
        assert await has_event(b, Fork) and await bodies(b) == [b"1"]
        assert await carry(stick, a, b) == NOTHING


async def test_revoked_member_reads_only_revocations_while_others_catch_up(authority, start, stick, tmp_path):
    authority.enrol(tmp_path / "dave", "dave")
    for name in ("carol", "dave"):
        async with start("alice") as a:
            await authority.revoke(name, a)
            await a.append(KIND, name.encode())
            await a.exchange(stick)
    async with start("bob") as b, start("carol") as c:
        assert await b.exchange(stick) == ExchangeResult(2, 0, ())
        result = await c.exchange(stick)
        assert result.imported == 0 and "carol was revoked" in result.problems[-1] and await has_event(c, Revocation)


async def test_member_enrolled_after_a_revocation_relays_it_on_its_first_trip(authority, start, stick, tmp_path):
    async with start("alice") as a:
        await authority.revoke("carol", a)
    authority.enrol(tmp_path / "dave", "dave")
    async with start("bob") as b, start("carol") as c, start("dave") as d:
        await d.append(KIND, b"new")
        await carry(stick, d, c, b)
        assert (await bodies(b), await bodies(c)) == ([b"new"], [])


async def test_node_that_knows_a_revocation_without_its_key_exports_no_entries(authority, start, stick):
    async with start("alice") as a, start("bob") as b:
        await authority.revoke("carol", a)
        revocations = host_of(a).node.revocations
        await host_of(b).apply_revocation(revocations.holding(*revocations.serials())[0].body)
        await b.append(KIND, b"")
        with pytest.raises(LocalError, match="lacks the current encryption key"):
            await b.exchange(stick)
        (genesis,) = files(stick)  # Of an empty control log, which identifies the member.
        assert genesis.name.startswith("0-") and ".0.0." in genesis.name
        assert (await carry(stick, a, b, a)).imported == 1


async def test_member_cannot_plant_a_key(start, stick):
    async with start("alice") as a, start("bob") as b:
        (grant,) = sign_grants(Ed25519PrivateKey.generate(), MEMBERSHIP, [host_of(b).certificate], os.urandom)
        for body in (grant, b"malformed"):
            await host_of(a).append(Lane.CONTROL, KEY_GRANT_KIND, body)
        await b.append(KIND, b"")
        assert await carry(stick, a, b, a) == ExchangeResult(1, 0, ())


async def test_revocations_of_a_restored_authority_merge_with_forgotten_ones(authority, start, stick, tmp_path):
    authority.enrol(tmp_path / "dave", "dave")
    restored = Authority(shutil.copytree(tmp_path / "authority", tmp_path / "backup"), moved=True)
    async with start("alice") as a, start("bob") as b, start("carol") as c, start("dave") as d:
        await authority.revoke("carol", a)
        await restored.revoke("dave", b)
        await b.append(KIND, b"")
        await carry(stick, a, b)
        assert [(await node.exchange(stick)).imported for node in (c, d, a)] == [0, 0, 1]


async def test_share_keys_reaches_members_of_an_earlier_release_by_folder(authority, start, stick, tmp_path):
    for path in tmp_path.glob("*/*.grant"):
        path.unlink()
    async with start("alice") as a, start("bob") as b:
        await a.append(KIND, b"")
        with pytest.raises(LocalError, match="share_keys"):
            await a.exchange(stick)
        await authority.share_keys(a)
        assert await carry(stick, a, b) == ExchangeResult(1, 0, ())
        stored = host_of(b).entries_held
        await authority.share_keys(b)
        assert host_of(b).entries_held == stored
