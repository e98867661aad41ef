"""The library's promises, with real stores and TLS on loopback."""

import shutil
import socket
import threading
from contextlib import suppress
from copy import replace

import pytest
import trio
import trio.testing

import mesh.node
from mesh import limits
from mesh.core.kinds import KEY_GRANT_KIND, Kind
from mesh.errors import LocalError, StorageError
from mesh.node import APPLICATION_KINDS, Authority, Cursor, Entry, Fork, Retraction, Revocation, member, open_node
from mesh.node.index import LogIndex
from mesh.replication.events import Received
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.own_logs import LogWriter
from mesh.shell.storage.store import BatchStore
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST, forge

KIND = APPLICATION_KINDS[0]


@pytest.fixture
def authority(tmp_path):
    authority = Authority.create(tmp_path / "authority", "Test")
    for name in "abc":
        authority.enrol(tmp_path / name, name)
    return authority


@pytest.fixture
def start(authority, tmp_path):
    return lambda name, *peers: open_node(tmp_path / name, host=HOST, peers=[(HOST, peer.port) for peer in peers])


async def take(events, count):
    with trio.fail_after(DEADLINE_S):
        return [await anext(events) for _ in range(count)]


async def read(node, cursor=None):
    return [event async for event in node.read(cursor)]


async def write(node, count):
    return [await node.append(KIND, b"%d" % number) for number in range(count)]


def serial(tmp_path, name):
    return load_identity(tmp_path / name).certificate.serial


def test_every_public_name_is_documented_and_no_payment_kind_is_in_the_reserved_range():
    assert all(getattr(mesh.node, name).__doc__ for name in mesh.node.__all__)
    assert max(Kind) < KEY_GRANT_KIND < APPLICATION_KINDS[0] and APPLICATION_KINDS[-1] == limits.ENTRY_KIND_MAX


async def test_stored_and_live_entries_reach_a_node_two_hops_away(start):
    async with start("a") as a, start("b", a) as b, start("c", b) as c:
        stored, events = await write(a, 3), c.follow()
        assert await take(events, 3) == stored
        live = await a.append(KIND + 1, b"live")
        assert await take(events, 1) == [live]
        assert (live.author, live.seq, live.kind, live.body, b.peers) == ("a", 4, KIND + 1, b"live", ["a", "c"])


async def test_saved_cursor_continues_after_a_restart_with_each_entry_once(start):
    cursor = Cursor()
    async with start("a") as a:
        first = await write(a, 3)
        assert await take(a.read(cursor), 2) == first[:2]
    async with start("a") as a:
        second = await write(a, 1)
        cursor = Cursor(bytes(cursor))
        assert await read(a, cursor) == [first[2], *second]
        assert await read(a, cursor) == []
        assert await read(a) == first + second


async def test_cursor_that_is_ahead_of_the_store_waits_for_it(start):
    cursor = Cursor()
    async with start("a") as a:
        await write(a, 3)
        await read(a, cursor)
        async with start("b") as b:
            assert await read(b, cursor) == []
        later = await write(a, 1)
        async with start("b", a) as b:
            assert await take(b.follow(cursor), 1) == later


async def test_cancelled_steps_lose_no_event(start):
    async with start("a") as a:
        entries, events, seen = await write(a, 3), a.follow(), []

        async def step(scope):
            seen.append(await anext(events))
            scope.cancel()

        turns = 0
        while len(seen) < len(entries):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(step, nursery.cancel_scope)
                for _ in range(turns := turns + 1):
                    await trio.lowlevel.checkpoint()
                nursery.cancel_scope.cancel()
        assert seen == entries


@pytest.mark.full
async def test_restart_folds_only_the_entries_after_the_checkpoint(start, authority, monkeypatch):
    monkeypatch.setattr("mesh.node.host.SYSTEM_RUNTIME", replace(SYSTEM_RUNTIME, checkpoint_entries=10))
    async with start("a") as a, start("b", a) as b:
        entries = await write(a, 15)
        await take(b.follow(), 15)
        await member.host_of(b).checkpoints.wait_until_saved()
    folded, fold = [], LogIndex.fold
    monkeypatch.setattr(
        LogIndex, "fold", lambda index, batch, *rest: folded.extend(batch.ids) or fold(index, batch, *rest)
    )
    async with start("b") as b:
        assert len(folded) < 10
        assert await read(b) == entries
        await authority.revoke("a", b, keep=entries[:2])  # This needs the ids in the checkpoint.
        assert (await read(b))[1:] == entries[:2]


async def test_fork_retracts_entries_from_its_position_on_every_node(start, tmp_path):
    async with start("a") as a, start("b", a) as b:
        entries, at_a, at_b = await write(a, 4), a.follow(), b.follow()
        assert await take(at_a, 4) == await take(at_b, 4) == entries
        await forge(b, tmp_path / "a", entries[2], b"forged", b"forged too")
        fork, retraction = Fork("a", entries[0].log_id, 3), Retraction("a", entries[0].log_id, 3)
        assert await take(at_a, 2) == await take(at_b, 2) == [fork, retraction]
        assert [retraction.covers(entry) for entry in entries] == [False, False, True, True]
        assert await read(b) == [fork, *entries[:2]]
        later = await a.append(KIND, b"in a new log")
        assert await take(at_b, 1) == [later]


async def test_revocation_decides_which_entries_of_a_forked_log_count(start, authority, tmp_path):
    cursor = Cursor()
    async with start("b") as b:
        async with start("a", b) as a:
            entries = await write(a, 4)
            await take(b.follow(cursor), 4)
        log_id, revocation = entries[0].log_id, Revocation(serial(tmp_path, "a"), "a")
        await forge(b, tmp_path / "a", entries[2], b"forged")
        await take(b.follow(cursor), 2)
        await authority.revoke("a", b)
        assert await read(b, cursor) == [revocation]
        await authority.revoke("a", b, keep=entries)
        assert await read(b, cursor) == [revocation, *entries[2:]]
        await authority.revoke("a", b, keep=entries[:1])
        assert await read(b, cursor) == [revocation, Retraction("a", log_id, 2)]
        await authority.revoke("a", b, keep=[])
        assert await read(b, cursor) == [revocation, Retraction("a", log_id, 1)]
    async with start("b") as b:
        assert await read(b, Cursor(bytes(cursor))) == []
        assert await read(b) == [revocation, Fork("a", log_id, 3)]


async def test_entries_that_a_revoked_member_wrote_while_disconnected_are_retracted(start, authority, tmp_path):
    async with start("a") as a, start("c", a) as c:
        kept, events = await write(a, 2), c.follow()
        async with start("b", a) as b:
            await take(b.follow(), 2)
        late = await write(a, 1)
        assert await take(events, 3) == kept + late
        async with start("b") as b:
            await authority.revoke("a", b)
        async with start("b", c) as b:
            assert await take(events, 2) == [Revocation(serial(tmp_path, "a"), "a"), Retraction("a", late[0].log_id, 3)]
            assert "a" not in c.peers
            assert [event for event in await read(b) if isinstance(event, Entry)] == kept


async def test_cursor_from_a_branch_that_the_node_does_not_have_is_rewound(start):
    cursor = Cursor()
    async with start("a") as a:
        entries = await write(a, 3)
        await read(a, cursor)
        cursor.bookmarks = {log_id: mark._replace(seq=2) for log_id, mark in cursor.bookmarks.items()}
        assert await read(a, cursor) == [Retraction("a", entries[0].log_id, 1), *entries]


@pytest.mark.full
async def test_replicated_entries_return_to_a_member_that_was_restored(start, tmp_path):
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    async with start("b") as b:
        with trio.fail_after(DEADLINE_S):
            async with start("a", b) as a:
                entries = await write(a, 2)
                await a.wait_replicated()
            async with start("backup", b) as a:
                await a.wait_synced()
                assert await read(a) == entries
                later = await write(a, 1)
                assert await take(b.follow(), 3) == entries + later


async def test_revocation_retracts_entries_of_a_log_that_the_node_does_not_have(start, authority, tmp_path):
    cursor = Cursor()
    async with start("a") as a, start("b") as b:
        (entry,) = await write(a, 1)
        await read(a, cursor)
        await authority.revoke("a", b, keep=[])
        expected = [Revocation(serial(tmp_path, "a"), None), Retraction("a", entry.log_id, 1)]
        assert await read(b, Cursor(bytes(cursor))) == expected


async def test_revocation_by_a_restored_authority_outranks_those_that_it_has_forgotten(
    start, authority, tmp_path, monkeypatch
):
    shutil.copytree(tmp_path / "authority", tmp_path / "backup")
    async with start("b") as b:
        async with start("a", b) as a:
            entries = await write(a, 1)
            await take(b.follow(), 1)
        for _ in range(2):
            await authority.revoke("a", b)
        later_ms = SYSTEM_RUNTIME.unix_ms() + 60_000
        monkeypatch.setattr("mesh.node.host.SYSTEM_RUNTIME", replace(SYSTEM_RUNTIME, unix_ms=lambda: later_ms))
        async with start("c") as c:
            await Authority(tmp_path / "backup").revoke("a", c, keep=[])
        events = b.follow()
        assert (await take(events, 2))[1:] == entries
        async with start("c", b):
            assert (await take(events, 2))[1] == Retraction("a", entries[0].log_id, 1)


async def test_wait_synced_awaits_every_named_peer(start):
    async with start("a") as a, start("b") as b:
        entries = await write(a, 20)
        async with start("c", b, a) as c:
            with trio.fail_after(DEADLINE_S):
                await c.wait_synced("a", "b")
            assert await read(c) == entries


async def test_wait_synced_does_not_rely_on_a_link_that_was_in_sync_before_it_stalled(start, monkeypatch):
    async with start("b") as b, start("c", b) as c, trio.open_nursery() as nursery:
        with trio.fail_after(DEADLINE_S):
            await c.wait_synced("b")
        node, stalled = member.host_of(c).node, []
        handle = node.handle

        def hold_received(event, now):
            return stalled.append(event) or [] if isinstance(event, Received) else handle(event, now)

        async def deliver():
            await trio.testing.wait_all_tasks_blocked()
            monkeypatch.undo()
            for event in stalled:
                member.host_of(c).post(event)

        monkeypatch.setattr(node, "handle", hold_received)
        entries = await write(b, 3)
        nursery.start_soon(deliver)
        with trio.fail_after(DEADLINE_S):
            await c.wait_synced("b")
        assert node.handle == handle, "it returned while the link was stalled"
        assert await read(c) == entries


@pytest.mark.full
async def test_wait_replicated_returns_while_appends_continue(start):
    async with start("b") as b, start("a", b) as a, trio.open_nursery() as writers:
        await write(a, 1)
        writers.start_soon(write, a, 10**9)
        with trio.fail_after(DEADLINE_S):
            await a.wait_replicated()
        writers.cancel_scope.cancel()


async def test_concurrent_appends_stay_within_the_quota(start, monkeypatch):
    monkeypatch.setattr(limits, "QUOTA_MONEY_BYTES_MAX", 2000)

    async def append(node):
        with suppress(LocalError):
            await node.append(KIND, bytes(1000))

    async with start("a") as a:
        async with trio.open_nursery() as nursery:
            for _ in range(10):
                nursery.start_soon(append, a)
        assert len(await read(a)) == 2


async def test_concurrent_appends_share_a_commit_and_get_their_own_entries(start, monkeypatch):
    commits, append_all, entries = [], LogWriter.append_all, {}
    monkeypatch.setattr(LogWriter, "append_all", lambda *arguments: commits.append(1) or append_all(*arguments))

    async def append(body):
        entries[body] = await a.append(KIND, body)

    async with start("a") as a:
        async with trio.open_nursery() as nursery:
            for number in range(100):
                nursery.start_soon(append, b"%d" % number)
        assert len(entries) == 100 and len(commits) <= 2
        assert {entry.body: entry for entry in await read(a)} == entries


@pytest.mark.parametrize(("count", "size"), [(limits.BATCH_ENTRIES_MAX + 1, 1), (20, limits.ENTRY_BODY_BYTES_MAX)])
async def test_commit_larger_than_a_batch_replicates_and_reopens(start, count, size):
    async with start("a") as a, start("b", a) as b:
        entries = await write(a, 1)
        await take(b.follow(), 1)
        entries += await a.append_many(KIND, (bytes(size) for _ in range(count)))
        assert await take(b.follow(), count + 1) == entries
    async with start("a") as a, start("c", a) as c:
        assert await take(c.follow(), count + 1) == entries


async def test_append_many_stores_all_or_nothing(start, monkeypatch):
    monkeypatch.setattr(limits, "QUOTA_MONEY_BYTES_MAX", 1_000_000)
    append_batch, body = BatchStore.append_batch, bytes(30_000)

    def fail_second_batch(store, batch, *arguments, **options):
        if batch.first_seq:
            raise StorageError("the disk is full")
        append_batch(store, batch, *arguments, **options)

    monkeypatch.setattr(BatchStore, "append_batch", fail_second_batch)
    async with start("a") as a:
        assert await a.append_many(KIND, []) == []
        for bodies, error in (([body, "text"], TypeError), ([body] * 40, LocalError), ([body] * 20, StorageError)):
            with pytest.raises(error):
                await a.append_many(KIND, bodies)
    async with start("a") as a:
        assert await read(a) == []


async def test_closing_finishes_the_commit_in_progress_and_refuses_the_waiting_calls(start, monkeypatch):
    writing, may_finish, append_all, stored = trio.Event(), threading.Event(), LogWriter.append_all, []

    def stall(*arguments):
        trio.from_thread.run_sync(writing.set)
        may_finish.wait(DEADLINE_S)
        return append_all(*arguments)

    async def append():
        stored.append(await a.append(KIND, b""))

    async def be_refused(call):
        with pytest.raises(trio.ClosedResourceError):
            await call()
        may_finish.set()

    monkeypatch.setattr(LogWriter, "append_all", stall)
    async with trio.open_nursery() as handlers, start("a") as a:
        handlers.start_soon(append)
        await writing.wait()
        handlers.start_soon(be_refused, append)
        handlers.start_soon(be_refused, a.follow().__anext__)
        await trio.testing.wait_all_tasks_blocked()
    async with start("a") as a:
        assert len(stored) == 1 and await read(a) == stored


@pytest.mark.parametrize("name", ["Test", "TEST"])
async def test_member_may_have_the_name_of_its_mesh(start, authority, tmp_path, name):
    authority.enrol(tmp_path / name, name)
    async with start("a") as a, start(name, a) as namesake, start("b", namesake) as b:
        assert await write(a, 1) == await take(b.follow(), 1)


@pytest.mark.usefixtures("authority")
async def test_unreachable_peer_is_logged(tmp_path, monkeypatch):
    send, warnings = trio.open_memory_channel(10)
    monkeypatch.setattr("mesh.node.last_errors.LOGGER.handle", send.send_nowait)
    with socket.socket() as closed:
        closed.bind((HOST, 0))
        port = closed.getsockname()[1]
        async with open_node(tmp_path / "a", host=HOST, peers=[(HOST, port)]):
            (record,) = await take(warnings, 1)
    assert record.levelname == "WARNING"
    assert record.getMessage() == f"peer {HOST}:{port}: cannot be reached: connection refused; still trying"


async def test_iterators_that_share_a_cursor_divide_the_events(start):
    async with start("a") as a:
        entries, cursor = await write(a, 4), Cursor()
        assert [await anext(events) for events in (a.read(cursor), a.read(cursor)) * 2] == entries


@pytest.mark.parametrize("error", [KeyboardInterrupt, SystemExit])
async def test_exit_from_the_block_is_not_wrapped_in_a_group(start, error):
    with pytest.raises(error):
        async with start("a"):
            raise error


@pytest.mark.parametrize(
    ("kind", "body", "error"),
    [(Kind.REVOCATION, b"", ValueError), (2**16, b"", ValueError), (KIND, "text", TypeError), (1000.0, b"", TypeError)],
)
async def test_invalid_entry_is_refused_with_an_ordinary_exception(start, kind, body, error):
    with pytest.raises(error, match="kind"):
        async with start("a") as a:
            await a.append(kind, body)


async def test_append_stops_at_the_size_limit_the_quota_and_the_end_of_the_block(start, monkeypatch):
    monkeypatch.setattr(limits, "QUOTA_MONEY_BYTES_MAX", limits.ENTRY_BODY_BYTES_MAX)
    async with start("a") as a:
        with pytest.raises(ValueError, match="32,768"):
            await a.append(KIND, bytes(limits.ENTRY_BODY_BYTES_MAX + 1))
        entry = await a.append(KIND, bytes(limits.ENTRY_BODY_BYTES_MAX))
        with pytest.raises(LocalError, match="quota"):
            await a.append(KIND, b"")
        assert await read(a) == [entry]
        events = a.follow()
    for call in (lambda: a.append(KIND, b""), events.__anext__):
        with pytest.raises(trio.ClosedResourceError):
            await call()


@pytest.mark.parametrize("damage", [lambda saved: saved[:-1], lambda saved: b"\x84" + saved[1:], lambda _: bytes(4)])
def test_damaged_cursor_is_refused(damage):
    with pytest.raises(LocalError, match="cursor is damaged"):
        Cursor(damage(bytes(Cursor())))


async def test_mistakes_in_set_up_name_their_cause(start, authority, tmp_path):
    with pytest.raises(LocalError, match="'a' is already enrolled"):
        authority.enrol(tmp_path / "d", "A")
    assert not (tmp_path / "d").exists()
    with pytest.raises(LocalError, match=r"not the directory of a mesh\.node authority"):
        Authority(tmp_path / "a")
    other = Authority.create(tmp_path / "other", "Other")
    async with start("a") as a:
        for revoker, name, cause in (
            (other, "b", "another mesh"),
            (authority, "d", "no member"),
            (authority, "a", "a is or would be revoked"),
        ):
            with pytest.raises(LocalError, match=cause):
                await revoker.revoke(name, a)
        cursor = Cursor()
        await read(a, cursor)
        other.enrol(tmp_path / "stranger", "stranger")
        async with start("stranger") as stranger:
            with pytest.raises(LocalError, match="another mesh"):
                stranger.read(Cursor(bytes(cursor)))
        with pytest.raises(TypeError, match="expected a Cursor"):
            a.read(bytes(cursor))
        with pytest.raises(TypeError, match="only Entry objects"):
            await authority.revoke("b", a, keep=[b"an id"])
        for name, port, cause in ("a", 0, "in use by process"), ("b", a.port, "in use"), ("d", 0, "does not exist"):
            with pytest.raises(LocalError, match=cause):
                async with open_node(tmp_path / name, host=HOST, port=port):
                    pass
        with pytest.raises(ValueError, match=r"not a \(host, port\) tuple"):
            async with open_node(tmp_path / "b", host=HOST, peers=[f"{HOST}:{a.port}"]):
                pass
