"""`wait_synced` and the order of one author's entries, with real stores and TLS on loopback."""

import pytest
import trio

from mesh.core.chain import validate_batch
from mesh.node import APPLICATION_KINDS, Authority, Cursor, open_node
from mesh.node.feed import Feed
from mesh.node.member import host_of
from mesh.replication.events import BatchImported
from mesh.replication.frontier import Segment
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST, forge
from tests.support.library_mesh import carry

KIND = APPLICATION_KINDS[0]


@pytest.fixture
def start(tmp_path):
    authority = Authority.create(tmp_path / "authority", "Test")
    for name in "abc":
        authority.enrol(tmp_path / name, name)
    return lambda name, *peers: open_node(tmp_path / name, host=HOST, peers=[(HOST, peer.port) for peer in peers])


async def read(node, cursor=None):
    return [event async for event in node.read(cursor)]


async def write_runs(start, count):
    """Return the entry of each run, and an event that imports its log."""
    entries, imports = [], []
    for _ in range(count):
        async with start("a") as node:
            entries.append(await node.append(KIND, b""))
            host, log_id = host_of(node), entries[-1].log_id
            batch = validate_batch(log_id, await host.read_entries(log_id, [Segment(0, 0, 1)]))
            imports.append(BatchImported(host.node.frontier.logs[log_id].genesis, batch))
    return entries, imports


async def test_append_wait_and_exit_syncs_with_a_member_behind_a_hub(start):
    async with start("b") as hub, start("a", hub) as a:
        async with start("c", hub) as c:
            entries = {await node.append(KIND, b"") for node in (a, c)}
            with trio.fail_after(DEADLINE_S):
                await c.wait_synced("a", "b", "c")
            assert (set(await read(c)), c.peers) == (entries, ["b"])
        assert set(await read(a)) == entries


async def test_import_holds_back_later_runs_but_not_for_an_unordered_feed(start):
    entries, imports = await write_runs(start, 4)
    async with start("b") as b:
        host, cursor = host_of(b), Cursor()
        with host.importing():
            host.post(imports[3])
            host.post(imports[1])
            own = await b.append(KIND, b"")
            assert await read(b, cursor) == [own]
            unordered = Feed(host, Cursor(), ordered=False)
            assert {await unordered.next_event() for _ in range(3)} == {entries[1], entries[3], own}
            host.post(imports[0])
        assert await read(b, cursor) == [*entries[:2], entries[3]]
        host.post(imports[2])
        assert await read(b, cursor) == [entries[2]]


async def test_runs_after_a_lost_log_are_readable_after_wait_synced(start):
    entries, imports = await write_runs(start, 3)
    async with start("b") as b:
        for event in imports[::2]:
            host_of(b).post(event)
        async with start("c", b) as c:
            with trio.fail_after(DEADLINE_S):
                await c.wait_synced()
            assert await read(c) == entries[::2]


async def test_new_member_gets_the_kept_runs_of_a_revoked_author_in_order(start, tmp_path):
    entries, imports = await write_runs(start, 4)
    async with start("b") as b:
        for event in imports:
            host_of(b).post(event)
        await Authority(tmp_path / "authority").revoke("a", b, keep=entries[:3])
        async with start("c", b) as c:
            with trio.fail_after(DEADLINE_S):
                await c.wait_synced("b")
            assert (await read(c))[1:] == entries[:3]


@pytest.mark.parametrize("waiter", ["b", "c"])
async def test_wait_covers_the_kept_entries_of_a_revoked_member(start, tmp_path, waiter):
    entries, imports = await write_runs(start, 3)
    async with start("b") as b, start("c", b) as c:
        with trio.fail_after(DEADLINE_S):
            await Authority(tmp_path / "authority").revoke("a", b, keep=entries[:2])
            await c.wait_synced()
            for node in (b, c):  # Only the wait itself may transfer them.
                for peer in host_of(node).node.waits.surveyor.links.values():
                    peer.quarantine_sent_at = float("inf")
            for event in imports:
                host_of(b).post(event)
            for peer in host_of(b).node.waits.surveyor.links.values():
                peer.announcements.clear()
            await {"b": b, "c": c}[waiter].wait_synced()
        assert (await read(c))[1:] == entries[:2]


async def test_node_that_leaves_after_a_wait_confirms_what_it_has_received(start):
    with trio.fail_after(DEADLINE_S):
        async with start("a") as a:
            async with start("b", a) as b:
                for _ in range(2):
                    await a.append(KIND, b"")
                    await b.wait_synced()
            await a.wait_replicated()


async def test_names_must_be_separate_arguments(start):
    async with start("a") as a:
        with pytest.raises(TypeError, match="must be a str, not list"):
            await a.wait_synced(["b"])


@pytest.mark.full
async def test_wait_ends_if_the_peers_head_is_in_the_middle_of_a_forked_log(start, tmp_path):
    async with start("a") as a, start("b") as b:
        entries = await a.append_many(KIND, [b""] * 2)
        await carry(a, b)
        await a.append(KIND, b"")
        async with start("c") as c:
            await carry(a, c)
            await forge(c, tmp_path / "a", entries[1], b"forged")
            await host_of(c).wait_for_comparisons()
        async with start("c", b) as c:
            with trio.fail_after(DEADLINE_S):
                await c.wait_synced("b")
        assert (await read(b))[1:] == entries[:1]


@pytest.mark.parametrize("waiter", ["b", "c"])
@pytest.mark.full
async def test_wait_covers_a_kept_branch_that_is_shorter_than_a_discarded_one(start, tmp_path, waiter):
    async with start("a") as a, start("b") as b:
        entries = await a.append_many(KIND, [b""] * 2)
        async with start("c") as c:
            await carry(a, c)
        await forge(a, tmp_path / "a", entries[0], *[b"forged"] * 3)
        await host_of(a).wait_for_comparisons()
        await carry(a, b, lambda batches: [batches[0], *batches[3:6]])
        await Authority(tmp_path / "authority").revoke("a", b, keep=entries)
        async with start("c", b) as c:
            with trio.fail_after(DEADLINE_S):
                await {"b": b, "c": c}[waiter].wait_synced()
            assert (await read(b))[-2:] == entries
