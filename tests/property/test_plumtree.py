"""Plumtree delivers every entry while trees break and heal, and exactly once in a stable mesh."""

from itertools import combinations
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.core.kinds import Lane, Role
from mesh.replication.announcements import REMIND_PAUSE_S
from mesh.replication.messages import BatchMessage, Prune
from tests.support.factory import LogWriter, Venue
from tests.support.replication.network import MemoryHost, Puppet, World, runs_of
from tests.support.tiers import costly_examples

VENUE: Final = Venue("Trees")
BARS: Final = [VENUE.device(f"bar {number}", Role.READER) for number in range(7)]
ROGUE: Final = VENUE.device("rogue", Role.READER)
KIND: Final = 99
SEEDS = st.integers(0, 2**32)


def connect_randomly(world: World, hosts: list[MemoryHost], extra: int) -> None:
    """Connect the nodes with a random spanning tree and `extra` more links."""
    for number in range(1, len(hosts)):
        world.connect(hosts[number], hosts[world.random.randrange(number)])
    linked = {frozenset((id(end.owner), id(end.other.owner))) for end in world.ends if end.other is not None}
    free = [pair for pair in combinations(hosts, 2) if frozenset(map(id, pair)) not in linked]
    for one, other in world.random.sample(free, min(extra, len(free))):
        world.connect(one, other)


def distances(author: MemoryHost) -> dict[str, int]:
    """Return the minimum hop count from the author, by device name."""
    found, row, hops = {author.device.certificate.name: 0}, [author], 0
    while row:
        hops += 1
        around = [end.other.owner for host in row for end in host.ends.values() if end.other is not None]
        row = [host for host in around if found.setdefault(host.device.certificate.name, hops) == hops]
    return found


def count_sent(world: World, kind: type[object]) -> int:
    return sum(each is kind for end in world.ends for each in end.sent)


@pytest.mark.proves("M3")
@settings(max_examples=costly_examples(15))
@given(SEEDS)
@pytest.mark.full
def test_entries_reach_everybody_over_links_that_come_and_go(seed: int) -> None:
    world = World(seed)
    rng = world.random
    hosts = [world.join(device) for device in BARS]
    logs = [
        host.open_log(lane) for host, lane in zip(hosts, (Lane.MONEY, Lane.CONTROL, Lane.TELEMETRY) * 3, strict=False)
    ]
    connect_randomly(world, hosts, extra=rng.randint(0, 6))
    branches = rogue_branches()
    for _ in range(40):
        number = rng.randrange(len(hosts))
        hosts[number].append(logs[number], KIND, rng.randbytes(rng.randint(0, 60)))
        world.run(rng.randint(0, 60))
        if rng.random() < 0.15 and world.ends:
            world.cut(rng.choice(world.ends))
        if rng.random() < 0.15:
            world.connect(*rng.sample(hosts, 2))
        if rng.random() < 0.1:
            push_branch(world, rng.choice(hosts), rng.choice(branches))
    connect_randomly(world, hosts, extra=2)
    world.heal()
    assert len({host.node.frontier.digest() for host in hosts}) == 1
    assert all(host.store.everything() == world.written for host in hosts)
    assert [close for host in hosts for close in host.closed if close.blame_peer] == []
    assert not any(host.node.pending_logs for host in hosts)


def rogue_branches() -> list[LogWriter]:
    log = LogWriter(ROGUE)
    for number in range(3):
        log.append(KIND, b"%d" % number)
    fork = log.fork(2)
    fork.append(KIND, b"another story")
    return [log, fork]


def push_branch(world: World, host: MemoryHost, log: LogWriter) -> None:
    """Push one branch of the rogue's log to a node, then disconnect."""
    puppet = Puppet(host, ROGUE)
    for run in runs_of(log):
        puppet.send_run(run)
        world.written.update(run.entries)
    puppet.leave()


@settings(max_examples=costly_examples(25))
@given(SEEDS, st.integers(0, 8))
@pytest.mark.full
def test_in_a_quiet_mesh_each_entry_enters_each_node_once(seed: int, extra: int) -> None:
    """Duplicates of the first entries prune any graph to a spanning tree."""
    world = World(seed)
    hosts = [world.join(device) for device in BARS]
    connect_randomly(world, hosts, extra)
    author = world.random.choice(hosts)
    log = author.open_log()
    for _ in range(2 * len(hosts)):
        author.append(log, KIND, b"a tree is found")
        world.settle()
    assert len({host.node.frontier.digest() for host in hosts}) == 1
    before, asked = count_sent(world, BatchMessage), count_sent(world, Prune)
    for _ in range(5):
        author.append(log, KIND, b"on the tree")
        world.settle()
    assert len({host.node.frontier.digest() for host in hosts}) == 1
    assert count_sent(world, BatchMessage) - before == 5 * (len(hosts) - 1)
    assert count_sent(world, Prune) == asked
    assert asked <= 4 * len(world.ends)


@settings(max_examples=costly_examples(25))
@given(SEEDS, st.integers(0, 8))
@pytest.mark.full
def test_trees_become_as_short_as_the_graph_lets_them(seed: int, extra: int) -> None:
    """Each log converges on shortest paths, whichever routes its first entries took."""
    world = World(seed)
    hosts = [world.join(device) for device in BARS]
    connect_randomly(world, hosts, extra)
    author = world.random.choice(hosts)
    log = author.open_log()
    for _ in range(3 * len(hosts)):
        author.append(log, KIND, b"on the tree")
        world.settle()
        for _ in range(4):
            world.tick(REMIND_PAUSE_S)
            world.settle()
    hops = {host.device.certificate.name: host.node._trees.hops(log.log_id) for host in hosts}
    assert hops == distances(author)
