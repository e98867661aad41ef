"""A barrier passes when, and only when, both ends have the entries that existed at its creation."""

from itertools import combinations, pairwise

import pytest

from mesh.core.chain import parse_genesis
from mesh.core.entry import Position
from mesh.core.kinds import APPLICATION_KINDS
from mesh.replication import barrier as barriers
from mesh.replication.barrier import NONCE_BYTES, Barrier, NamedBarrier, hash_name
from mesh.replication.events import BatchImported
from mesh.replication.messages import Want
from tests.support.factory import LogWriter
from tests.support.replication.lockstep import Lockstep
from tests.support.replication.network import Puppet, runs_of


@pytest.fixture
def world():
    return Lockstep()


def start(world, end):
    barrier = Barrier(end.owner.node.waits.surveyor, end.number, world.now)
    return lambda *arguments: barrier.poll(world.now, *arguments)


def start_named(world, host, name):
    token = world.next_number().to_bytes(NONCE_BYTES, "big") + hash_name(name)
    barrier = host.node.waits.barriers.own[token] = NamedBarrier(host.node.waits.surveyor, token)

    def poll():
        barrier.retry()
        barrier.advance(world.now)
        return barrier.has_passed

    return poll


@pytest.mark.parametrize("caller", [0, 1])
@pytest.mark.parametrize("backlog", [0, 1])
def test_busy_pair_exchanges_what_existed(world, caller, backlog):
    hosts = world.members("a", "b")
    world.write_logs(hosts[backlog], 20)
    world.keep_writing(*hosts)
    end = world.link(hosts[caller], hosts[1 - caller])
    for _ in range(3):
        existing = set(world.written)
        assert world.until(start(world, end))
        assert all(existing <= host.store.everything() and not host.in_step for host in hosts)


def test_entries_that_were_pushed_but_have_not_arrived_are_awaited(world):
    a, b = world.members("a", "b")
    end = world.link(a, b)
    end.outbox.serve = lambda effect: None
    world.write_logs(a, 1)
    sender, receiver = start(world, end), start(world, end.other)
    assert not world.until(lambda: sender() or receiver())
    assert sender(lambda log_id: False), "unless the caller exempts their log"
    del end.outbox.serve
    assert world.until(lambda: sender() and receiver())


@pytest.mark.parametrize("counts", [(0, 0), (9, 1), (1, 9)])
def test_peer_that_exits_at_its_barrier_lets_ours_pass(world, counts):
    hosts = world.members("a", "b")
    for host, count in zip(hosts, counts, strict=True):
        world.write_logs(host, count)
    end = world.link(*hosts)
    first, second = start(world, end), start(world, end.other)
    assert world.until(lambda: first() | second())
    world.tick()
    world.round()
    world.unlink(end)
    assert first() and second()


@pytest.mark.parametrize("backlog", [0, -1])
def test_named_barrier_crosses_busy_relays_in_both_directions(world, backlog):
    hosts = world.members(*"abcd")
    world.write_logs(hosts[backlog], 60)
    world.keep_writing(*hosts)
    for pair in pairwise(hosts):
        world.connect(*pair)
    existing = hosts[0].store.everything() | hosts[-1].store.everything()
    assert world.until(start_named(world, hosts[0], "d"), 200)
    assert existing <= hosts[0].store.everything() & hosts[-1].store.everything()


def test_member_that_has_left_never_passes_and_the_flood_ends(world):
    *hosts, gone = world.members(*"abcd", "gone")
    world.write_logs(gone, 1)
    for pair in combinations(hosts, 2):
        world.connect(*pair)
    end = world.link(hosts[1], gone)
    assert world.until(start_named(world, hosts[0], "gone"))
    world.unlink(end)
    assert not world.until(start_named(world, hosts[0], "gone"), 30)
    world.until(lambda: False, 10)
    wants = [end.sent.count(Want) for end in world.ends]
    assert not world.until(lambda: wants != [end.sent.count(Want) for end in world.ends], 10)


def test_members_whose_turns_at_a_hub_never_overlap(world):
    a, hub, b = world.members("a", "hub", "b")
    passes = start_named(world, a, "b")
    for member in (a, b):
        world.write_logs(member, 1)
        end = world.link(member, hub)
        assert not world.until(passes, 20)
        world.unlink(end)
    world.link(a, hub)
    assert world.until(passes)
    assert a.store.everything() == b.store.everything() == world.written


def test_relayed_requests_are_bounded(world, monkeypatch):
    monkeypatch.setattr(barriers, "RELAYED_MAX", 3)
    hub, other = world.members("hub", "other")
    peer = Puppet(hub, other.device)
    for number in range(10):
        peer.say(Want(barriers.REQUEST, Position(1, bytes([number]) * 32), ()))
    assert len(hub.node.waits.barriers._relayed) == len(hub.node.waits.barriers._active) == 3


@pytest.mark.parametrize("lengths", [(1, 1), (1, 3), (3, 1)])
def test_fork_does_not_block_a_barrier(world, lengths):
    author, *hosts = world.members("author", "a", "b")
    for index, host in enumerate(hosts):
        log = LogWriter(author.device)
        for _ in range(lengths[index]):
            log.append(APPLICATION_KINDS[0], bytes([index]))
        host.post(BatchImported(parse_genesis(log.entries[0], world.venue.root), runs_of(log)[0]))
    assert world.until(start(world, world.link(*hosts)))
    assert log.log_id in hosts[0].node.untrusted_from
