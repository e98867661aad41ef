"""Replicated maps, on real nodes."""

import json
import shutil
from contextlib import closing

import pytest
import trio
import trio.testing

from mesh.errors import LocalError, StorageError
from mesh.node import Entry, Map, map_store
from mesh.node.map_writes import CLOCK_MAX
from mesh.node.member import host_of
from tests.support.deadline import DEADLINE_S
from tests.support.library import forge
from tests.support.library_mesh import Mesh, carry


@pytest.fixture
def mesh(tmp_path):
    return Mesh(tmp_path)


def values(board, key):
    return [version.value for version in board.versions(key)]


async def write_raw(node, *bodies):
    encoded = [body if isinstance(body, bytes) else json.dumps(body).encode() for body in bodies]
    await host_of(node).appender.append(Map.KIND, encoded)


async def test_map_reads_like_a_dict_and_is_separate_from_other_maps(mesh):
    async with mesh.open("a") as a:
        board, other = await a.map("board"), await a.map("other")
        for key, value in {"z": {"tags": ["é", 1.5]}, "": None, "gone": 1, "nul\0": "\0"}.items():
            await board.set(key, value)
        await board.delete("gone")
        await board.delete("never set")
        board["z"]["tags"].clear()
        assert list(board.items()) == [("", None), ("nul\0", "\0"), ("z", {"tags": ["é", 1.5]})]
        assert (len(board), board.get("gone", 7), "" in board, dict(other)) == (3, 7, True, {})
        assert await a.map("board") is board
        assert [event.kind async for event in a.read()] == [Map.KIND] * 5
        snapshot = board.items()
        await board.delete("z")
        assert "z" in dict(snapshot) and "z" not in board


async def test_changes_name_local_and_remote_keys_once(mesh):
    async with mesh.open("a") as a, mesh.open("b", a) as b:
        here, there = await a.map("m"), await b.map("m")
        local, remote = here.changes(), there.changes()
        for key in "xxy":
            await here.set(key, key)
        with trio.CancelScope() as scope:
            scope.cancel()
            await anext(local)
        with trio.fail_after(DEADLINE_S):
            assert [await anext(local), await anext(local)] == ["x", "y"]
            while await anext(remote) != "y":
                pass
        assert there == here
    with pytest.raises(trio.ClosedResourceError):
        await anext(local)


async def test_map_is_current_when_wait_synced_returns(mesh):
    async with mesh.open("a") as a:
        await write_raw(a, *({"map": "m", "key": str(n), "clock": 1, "replaces": [], "value": n} for n in range(1500)))
        async with mesh.open("b", a) as b:
            board = await b.map("m")
            await b.wait_synced("a")
            assert len(board) == 1500


async def test_concurrent_writes_are_listed_until_one_replaces_them(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        here, there = await a.map("m"), await b.map("m")
        await here.set("k", "first")
        await here.delete("k")
        await there.set("k", "later by the wall clock")
        await carry(a, b)
        assert "k" not in there
        assert [(one.author, one.is_deleted) for one in there.versions("k")] == [("a", True), ("b", False)]
        assert there.conflicts() == ["k"]
        await there.set("k", "resolved")
        assert there.conflicts() == []
        await carry(b, a)
        assert values(here, "k") == ["resolved"]


async def test_write_that_arrives_after_its_replacement_is_no_conflict(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as c:
        first, second, late = await a.map("m"), await b.map("m"), await c.map("m")
        await first.set("k", "old")
        await carry(a, b)
        await second.set("k", "new")
        (replacement,) = [entry.log_id async for entry in b.read() if entry.author == "b"]
        await carry(b, c, lambda batches: [batch for batch in batches if batch.run.log_id == replacement])
        assert values(late, "k") == ["new"]
        await carry(a, c)
        assert values(late, "k") == ["new"]


async def test_tasks_of_one_node_do_not_conflict(mesh):
    async with mesh.open("a") as a:
        board = await a.map("m")
        async with trio.open_nursery() as nursery:
            for number in range(10):
                nursery.start_soon(board.set, "k", number)
        assert len(board.versions("k")) == 1


async def test_revocation_removes_only_its_members_writes_and_can_be_corrected(mesh):
    async with mesh.open("a") as a, mesh.open("b") as thief:
        honest, stolen = await a.map("m"), await thief.map("m")
        for key in ("overwritten", "deleted", "repaired"):
            await honest.set(key, "old")
        await carry(a, thief)
        for key in ("overwritten", "repaired", "added"):
            await stolen.set(key, "stolen")
        await stolen.delete("deleted")
        await carry(thief, a)
        await honest.set("repaired", "new")
        before, changes = dict(honest), honest.changes()
        await mesh.authority.revoke("b", a, keep=[])
        assert honest == {"overwritten": "old", "deleted": "old", "repaired": "new"}
        assert {await anext(changes) for _ in range(4)} == {*honest, "added"}
        await mesh.authority.revoke("b", a, keep=[entry async for entry in a.read(untrusted=True)])
        assert honest == before


async def test_fork_while_no_map_is_open_takes_effect_at_the_next_opening(mesh, tmp_path):
    async with mesh.open("a") as a, mesh.open("b") as b:
        for number in (1, 2):
            await (await a.map("m")).set("k", number)
        await carry(a, b)
        assert await b.map("m") == {"k": 2}
        _, second = [event async for event in b.read()]
    async with mesh.open("b") as b:
        await forge(b, tmp_path / "a", second, b"other")
        await host_of(b).wait_for_comparisons()
        assert await b.map("m") == {"k": 1}
        assert {entry.body async for entry in b.read(untrusted=True)} == {second.body, b"other"}


@pytest.mark.parametrize("clock", [1, CLOCK_MAX])
async def test_false_clock_neither_locks_a_key_nor_undoes_a_later_write(mesh, clock):
    async with mesh.open("a") as a, mesh.open("b") as b:
        board = await a.map("m")
        for number in range(4):
            await board.set("k", number)
        last = [event async for event in a.read() if isinstance(event, Entry)][-1]
        await write_raw(b, {"map": "m", "key": "k", "clock": clock, "replaces": [last.id[:16].hex()], "value": "b"})
        await carry(b, a)
        await board.set("k", "later")
        assert values(board, "k") == ["later"]
        await mesh.authority.revoke("b", a, keep=[])
        assert board["k"] == "later"


async def test_malformed_writes_are_ignored(mesh):
    good = {"map": "m", "key": "k", "clock": 1, "replaces": [], "value": 1}
    faults = [("key", 1), ("key", "\ud800"), ("clock", 2**70), ("replaces", [1]), ("value", float("nan")), ("map", [])]
    async with mesh.open("a") as a:
        await write_raw(a, b"\xff", b"[" * 30_000, [], *({**good, name: value} for name, value in faults), good)
        board = await a.map("m")
        assert (dict(board), values(board, "k")) == ({"k": 1}, [1])


async def test_bad_arguments_write_nothing_and_the_largest_ones_fit(mesh):
    loop = []
    loop.append(loop)
    refused = [(1, 1), ("k" * 257, 1), ("k", b""), ("k", {1: 2}), ("k", loop), ("k", "v" * 25_000), ("k", float("inf"))]
    async with mesh.open("a") as a:
        board = await a.map("\0" * 256)
        for key, value in refused:
            with pytest.raises((TypeError, ValueError)):
                await board.set(key, value)
        assert [event async for event in a.read()] == []
        key, largest = "\0" * 256, "v" * (24 * 1024 - 2)
        await write_raw(a, *({"map": key, "key": key, "clock": 1, "replaces": [], "value": n} for n in range(200)))
        await (await a.map(key)).set(key, largest)
        assert board[key] == largest


async def test_opening_decodes_only_the_new_writes(mesh, monkeypatch):
    async with mesh.open("a") as a:
        for number in range(5):
            await (await a.map("m")).set("k", number)
    decoded, decode = [], map_store.decode_write
    monkeypatch.setattr(map_store, "decode_write", lambda entry: decoded.append(entry) or decode(entry))
    async with mesh.open("a") as a:
        board = await a.map("m")
        assert (board["k"], decoded) == (4, [])
        await board.set("k", 5)
        assert (values(board, "k"), len(decoded)) == ([5], 1)


@pytest.mark.parametrize("page", range(10))
async def test_damaged_file_is_rebuilt_from_the_logs(mesh, tmp_path, page):
    async def write(key):
        async with mesh.open("a") as a:
            board = await a.map("m")
            await board.set(key, 1)
            return dict(board)

    await write("x")
    with (tmp_path / "a" / "maps.db").open("r+b") as file:
        file.seek(page * 4096)
        file.write(b"\xaa" * 4096)
    assert await write("y") == {"x": 1, "y": 1}


async def test_write_after_a_restore_is_concurrent_with_the_forgotten_one(mesh, tmp_path):
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    async with mesh.open("b") as b:
        for directory in ("a", "backup"):
            async with mesh.open(directory) as a:
                await (await a.map("m")).set("k", directory)
                await carry(a, b)
        assert sorted(values(await b.map("m"), "k")) == ["a", "backup"]


def hold_appends(node, monkeypatch, error=None):
    """Make the next append wait for the returned event, and then raise `error`, if any."""
    appender, release = host_of(node).appender, trio.Event()

    async def append(*arguments):
        monkeypatch.undo()
        await release.wait()
        if error:
            raise error
        return await appender.append(*arguments)

    monkeypatch.setattr(appender, "append", append)
    return release


async def test_concurrent_deletions_are_no_conflict(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        for node in (a, b):
            board = await node.map("m")
            await board.set("k", 1)
            await board.delete("k")
        await carry(a, b)
        assert (len(board.versions("k")), board.conflicts()) == (2, [])


async def test_concurrent_tasks_read_each_others_pending_writes(mesh):
    async def take():
        await stock.set("tents", stock["tents"] - 1)

    async with mesh.open("a") as a:
        stock = await a.map("m")
        await stock.set("tents", 10)
        async with trio.open_nursery() as nursery:
            for _ in range(10):
                nursery.start_soon(take)
        assert values(stock, "tents") == [0]


async def test_value_that_arrives_during_pending_writes_is_not_replaced(mesh, monkeypatch):
    async with mesh.open("a") as a, mesh.open("b") as b:
        board = await a.map("m")
        await (await b.map("m")).set("k", "unseen")
        release = hold_appends(a, monkeypatch)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(board.set, "k", "first")
            await trio.testing.wait_all_tasks_blocked()
            await carry(b, a)
            assert values(board, "k") == ["first"]
            release.set()
            await board.set("k", "second")
        assert values(board, "k") == ["second", "unseen"]


async def test_failed_write_is_taken_back_with_those_that_built_on_it_and_followers_are_told(mesh, monkeypatch):
    async def take():
        with pytest.raises(LocalError, match="quota"):
            await stock.set("tents", stock["tents"] - 1)
        assert stock == {"tents": 10}

    async with mesh.open("a") as a:
        stock = await a.map("m")
        await stock.set("tents", 10)
        changes, release = stock.changes(), hold_appends(a, monkeypatch, LocalError("no quota"))
        with trio.fail_after(DEADLINE_S):
            async with trio.open_nursery() as nursery:
                for _ in range(3):
                    nursery.start_soon(take)
                await trio.testing.wait_all_tasks_blocked()
                assert stock == {"tents": 7}
                release.set()
                assert (await anext(changes), stock) == ("tents", {"tents": 10})
        assert len([event async for event in a.read()]) == 1
    with pytest.raises(trio.ClosedResourceError):
        await stock.set("tents", 0)
    assert stock == {"tents": 10}


async def test_write_is_cancelled_only_before_others_can_read_it(mesh, monkeypatch):
    async with mesh.open("a") as a:
        board, release = await a.map("m"), hold_appends(a, monkeypatch)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(board.set, "visible", 1)
            await trio.testing.wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
            release.set()
            await board.set("too late", 1)
        assert (board, len([event async for event in a.read()])) == ({"visible": 1}, 1)


async def test_cancelled_node_ends_its_pending_writes(mesh, monkeypatch):
    async def write(number):
        with pytest.raises(trio.ClosedResourceError):
            await board.set("k", number)

    async with trio.open_nursery() as nursery:
        with trio.CancelScope() as scope:
            async with mesh.open("a") as a:
                board = await a.map("m")
                hold_appends(a, monkeypatch)
                for number in range(10):
                    nursery.start_soon(write, number)
                await trio.testing.wait_all_tasks_blocked()
                scope.cancel()
    assert board == {}


@pytest.mark.parametrize("lost", ["entry", "branch", "fork"])
async def test_file_that_is_ahead_of_restored_logs_is_rebuilt(mesh, tmp_path, lost):
    backup = shutil.copytree(tmp_path / "b", tmp_path / "backup")
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("backup") as restored:
        board = await a.map("m")
        await board.set("tents", 40)
        await carry(a, restored)
        await board.set("tents", 12)
        await carry(a, b)
        _, second = [event async for event in b.read()]
        if lost == "fork":
            await carry(a, restored)
            await forge(b, tmp_path / "a", second, b"other")
            await host_of(b).wait_for_comparisons()
        elif lost == "branch":
            async with mesh.open("c") as c:
                await carry(a, c)
                await forge(c, tmp_path / "a", second, b"other")
                await host_of(c).wait_for_comparisons()
                await carry(c, restored, lambda batches: [one for one in batches if one.run.fields[0][6] == b"other"])
        ahead = dict(await b.map("m"))
    shutil.copy(tmp_path / "b" / "maps.db", backup)
    async with mesh.open("backup") as restored:
        assert await restored.map("m") == {"tents": 12 if lost == "fork" else 40} != ahead


@pytest.mark.full
@pytest.mark.parametrize("backup", ["torn", "stale"])
@pytest.mark.parametrize("writes", [1, 3, 8])
async def test_file_with_the_wal_of_another_moment_is_rebuilt_at_once(mesh, tmp_path, backup, writes):
    file = tmp_path / "a" / ("maps.db" if backup == "torn" else "maps.db-wal")
    async with mesh.open("a") as a:
        await write_raw(a, *({"map": "m", "key": f"{n}", "clock": 1, "replaces": [], "value": 0} for n in range(300)))
        await a.map("m")
    async with mesh.open("a") as a:
        board = await a.map("m")
        await board.set("1", 1)
        copies = {file: file.read_bytes()}
        for number in range(writes):
            await board.set(f"{37 * number}", 2)
    if backup == "torn":
        async with mesh.open("a") as a:
            board = await a.map("m")
            await board.set("299", 3)
            copies[wal] = (wal := tmp_path / "a" / "maps.db-wal").read_bytes()
    for path, data in copies.items():
        path.write_bytes(data)
    async with mesh.open("a") as a:
        restored = await a.map("m")
        assert (dict(restored), restored.conflicts()) == (dict(board), [])


async def test_checksum_follows_replacements_and_retractions_and_notices_any_old_page(mesh, tmp_path):
    path, versions = tmp_path / "a" / "maps.db", []
    for run in range(2):
        async with mesh.open("a") as a, mesh.open("b") as b:
            await (await a.map("m")).set("k", run)
            await carry(a, b)
            await (await b.map("m")).set("k", "b")
            await carry(b, a)
            await a.map("m")
            if run:
                await mesh.authority.revoke("b", a, keep=[])
        versions.append(path.read_bytes())
    with closing(map_store.MapStore(path)) as store:
        assert store.cursor.bookmarks
    old, new = versions
    for start in range(4096, len(old), 4096):
        path.write_bytes(mixed := new[:start] + old[start : start + 4096] + new[start + 4096 :])
        path.with_name("maps.db-wal").touch()
        with closing(map_store.MapStore(path)) as store:
            assert bool(store.cursor.bookmarks) == (mixed == new)


async def test_durable_write_succeeds_although_the_file_then_fails(mesh, monkeypatch):
    def fail(store, events):
        raise StorageError("disk full")

    seen = []
    with monkeypatch.context() as patch, pytest.RaisesGroup(StorageError, flatten_subgroups=True):
        async with mesh.open("a") as a:
            board = await a.map("m")
            patch.setattr(map_store.MapStore, "apply", fail)
            await board.set("k", 1)
            seen.append(dict(board))
            await trio.sleep_forever()
    async with mesh.open("a") as a:
        assert seen == [{"k": 1}] == [await a.map("m")]
