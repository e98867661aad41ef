"""`Node.sync` connects, makes both ends durable and disconnects."""

from contextlib import AsyncExitStack

import pytest
import trio

from mesh.errors import LocalError, PeerError
from mesh.node import Entry, appender, dialling
from mesh.node.member import host_of
from mesh.replication.barrier import SURVEY_STALE_S, Barrier
from mesh.replication.messages import Digest
from mesh.shell.net import network
from mesh.shell.net.link import Link
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST
from tests.support.library_mesh import Mesh, carry

pytestmark = pytest.mark.full


@pytest.fixture
def mesh(tmp_path):
    return Mesh(tmp_path)


async def entries(node):
    return {event async for event in node.read() if isinstance(event, Entry)}


async def until(condition):
    with trio.fail_after(DEADLINE_S):
        while not condition():  # noqa: ASYNC110
            await trio.sleep(0.01)


async def until_disconnected(*nodes):
    await until(lambda: not any(host_of(node).network.links for node in nodes))


async def test_both_ends_are_durable_and_disconnected(mesh, monkeypatch):
    monkeypatch.setattr("mesh.shell.storage.replica.REPLICA_SYNC_S", 3600)
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as c:
        written = set()
        for _ in range(2):  # A replica's first flush is immediate anyway.
            written |= {await node.append(1000, b"") for node in (a, b, c)}
            await carry(c, a)
            assert await a.sync(("localhost", b.port)) == "b"
            assert (a.peers, a.status().unconfirmed, b.status().unconfirmed) == ([], 0, 0)
            assert await entries(a) == await entries(b) == written
        await until_disconnected(a, b)
        assert a.status().errors == b.status().errors == {}
        assert host_of(a).network.addresses_of(host_of(b).certificate.node) == []


async def test_overlapping_and_mutual_calls_end_although_both_keep_writing(mesh):
    async def keep_writing(node):
        while True:
            await node.append(1000, b"")

    async def write_and_sync(node, peer, host):
        entry = await node.append(1000, b"awaited")
        await node.sync((host, peer.port))
        assert await host_of(peer).read_entry(entry.log_id, entry.seq)

    async with mesh.open("a") as a, mesh.open("b") as b, trio.open_nursery() as writers:
        async with trio.open_nursery() as calls:
            for node, peer in ((a, b), (b, a)):
                writers.start_soon(keep_writing, node)
                for host in (HOST, HOST, "localhost"):
                    calls.start_soon(write_and_sync, node, peer, host)
        await until_disconnected(a, b)
        writers.cancel_scope.cancel()


async def test_existing_link_is_used_and_stays_open(mesh):
    async with mesh.open("b") as b, mesh.open("a", b) as a:
        await until(lambda: a.peers and b.peers)
        links = host_of(a).node.links
        assert [await a.sync((HOST, b.port)), await b.sync((HOST, a.port))] == ["b", "a"]
        assert host_of(a).node.links == links
        assert a.status().errors == b.status().errors == {}


async def test_errors_name_their_cause(mesh, tmp_path):
    (tmp_path / "other").mkdir()
    async with mesh.open("a") as a, mesh.open("b") as b:
        async with Mesh(tmp_path / "other").open("a") as stranger:
            with pytest.raises(PeerError, match="another mesh"):
                await a.sync((HOST, stranger.port))
        with pytest.raises(PeerError, match=r"cannot reach .* connection refused"):
            await a.sync((HOST, stranger.port))
        with pytest.raises(PeerError, match="a itself"):
            await a.sync((HOST, a.port))
        with pytest.raises(ValueError, match=r"not a \(host, port\) tuple"):
            await a.sync(HOST)
        await mesh.authority.revoke("b", a)
        with pytest.raises(LocalError, match="b was revoked"):
            await b.sync((HOST, a.port))
        with pytest.raises(PeerError, match="b was revoked"):
            await a.sync((HOST, b.port))


async def test_stalled_transfer_shows_in_the_status_and_can_be_cancelled_or_times_out(mesh, monkeypatch):
    monkeypatch.setattr(Link, "serve", lambda link, effect: None)
    async with mesh.open("a") as a, mesh.open("b") as b:
        await b.append_many(1000, [b""] * 9)
        async with trio.open_nursery() as calls:
            calls.start_soon(a.sync, (HOST, b.port))
            await until(lambda: [peer.entries_to_receive for peer in a.status().peers] == [10])  # With the genesis.
            calls.cancel_scope.cancel()
        await until_disconnected(a, b)
        monkeypatch.setattr(dialling, "STALL_S", 0.2)
        with pytest.raises(PeerError, match="stalled"):
            await a.sync((HOST, b.port))


async def test_keepalives_count_as_progress_only_while_surveys_are_held_up(mesh):
    async with mesh.open("b") as b, mesh.open("a", b) as a:
        await until(lambda: a.peers)
        surveyor = host_of(a).node.waits.surveyor
        (link,) = surveyor.links
        barrier = Barrier(surveyor, link, 0)
        fresh = barrier.progress(0)
        stale = barrier.progress(SURVEY_STALE_S + 1)
        surveyor.on_message(link, Digest(bytes(32), bytes(16)))
        assert barrier.progress(0) == fresh
        assert barrier.progress(SURVEY_STALE_S + 1) != stale


async def test_entries_beyond_a_quota_are_reported_at_either_end(mesh, tmp_path, monkeypatch):
    monkeypatch.setattr(appender, "_QUOTA_SHARE_MAX", 2)
    mesh.authority.enrol(tmp_path / "d", "d", quota_bytes=4 * 1024 * 1024)
    async with mesh.open("a") as a, mesh.open("d") as d:
        await d.append_many(1000, [bytes(32_000)] * 160)
        for node, peer in ((a, d), (d, a)):
            with pytest.raises(PeerError, match="d is over its quota"):
                await node.sync((HOST, peer.port))


async def test_sync_that_loses_crossing_dials_succeeds_after_the_other_has_ended(mesh, monkeypatch):
    exchange_instances = network.exchange_instances

    async def dial_back(stream, instance):
        answer = await exchange_instances(stream, instance)
        if trio.lowlevel.current_task() is caller:
            monkeypatch.setattr(network, "exchange_instances", exchange_instances)
            await winning_link.enter_async_context(host_of(winner).network.connect(network.Endpoint(HOST, loser.port)))
            await until(lambda: loser.peers)
        return answer

    async def end_winning_link(stream, reason):
        if trio.lowlevel.current_task() is caller:
            await winning_link.aclose()
            await until_disconnected(loser)

    async def delay_admission(self, stream, connection, scope):
        if self is host_of(winner).network and connection.candidate is None:
            await until(lambda: host_of(loser).network.links)
        return await admit(self, stream, connection, scope)

    admit = network.Network._admit
    caller = trio.lowlevel.current_task()
    monkeypatch.setattr(network, "exchange_instances", dial_back)
    monkeypatch.setattr(network, "_reject", end_winning_link)
    monkeypatch.setattr(network.Network, "_admit", delay_admission)
    async with mesh.open("a") as a, mesh.open("b") as b, AsyncExitStack() as winning_link:
        winner, loser = sorted((a, b), key=lambda node: host_of(node).certificate.serial)
        assert await dialling.sync(host_of(loser), network.Endpoint(HOST, winner.port)) == winner.name
