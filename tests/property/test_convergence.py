"""Connected nodes converge despite reordering, broken links, forks and missing log prefixes.

The oracle is the set of all written entries. A failure reports its seed, which `World(seed)` replays.
"""

from collections import defaultdict
from itertools import pairwise
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.core.chain import EntryBatch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Lane, Role
from mesh.replication.messages import Announce, Digest, Hello
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.replication.network import MemoryHost, Puppet, World, runs_of
from tests.support.tiers import costly_examples

VENUE: Final = Venue("Convergence")
BARS: Final = [VENUE.device(f"bar {number}", Role.READER, Role.TILL) for number in range(4)]
ROGUE: Final = VENUE.device("rogue", Role.READER)
TELEMETRY_KIND: Final = 99
SEEDS = st.integers(0, 2**32)


def first_forks(written: set[bytes]) -> dict[bytes, int]:
    """Return the lowest seq with two entries, for each forked log."""
    ids: defaultdict[tuple[bytes, int], set[bytes]] = defaultdict(set)
    for data in written:
        entry = decode_entry(data)
        ids[entry.log_id, entry.seq].add(entry.id)
    forks: dict[bytes, int] = {}
    for (log_id, seq), different in ids.items():
        if len(different) > 1:
            forks[log_id] = min(seq, forks.get(log_id, seq))
    return forks


def push(host: MemoryHost, author: EnrolledDevice, run: EntryBatch) -> bool:
    """Connect as the author, push one batch and leave. Return False if the node closed the link."""
    puppet = Puppet(host, author)
    puppet.send_run(run)
    taken = puppet.connected
    puppet.leave()
    if taken:
        host.world.written.update(run.entries)
    return taken


def assert_converged(world: World) -> None:
    forks = first_forks(world.written)
    for host in world.hosts:
        assert host.store.everything() == world.written
        assert host.contested == forks
        assert host.node.untrusted_from == forks
        assert [close for close in host.closed if close.blame_peer] == []
        assert all(not log.detached() for log in host.node.frontier.logs.values())
    assert len({host.node.frontier.digest() for host in world.hosts}) == 1
    proven = {proof.log_id for host in world.hosts for proof in host.proofs}
    assert proven == set(forks)


def disturb(world: World) -> None:
    """Run some steps, and randomly break or add a link."""
    rng = world.random
    world.run(rng.randint(0, 20))
    if rng.random() < 0.1 and world.ends:
        world.cut(rng.choice(world.ends))
    if rng.random() < 0.1:
        world.connect(*rng.sample(world.hosts, 2))


def line_up(world: World) -> None:
    """Connect the nodes in a line."""
    for one, other in pairwise(world.hosts):
        world.connect(one, other)


@pytest.mark.proves("M3")
@pytest.mark.proves("S1.15")
@settings(max_examples=costly_examples())
@given(SEEDS)
def test_honest_logs_become_equal_at_every_node(seed: int) -> None:
    world = World(seed)
    hosts = [world.join(device) for device in BARS]
    logs = [host.open_log(lane) for host, lane in zip(hosts, (Lane.MONEY, Lane.TELEMETRY) * 2, strict=True)]
    line_up(world)
    for _ in range(20):
        disturb(world)
        number = world.random.randrange(len(hosts))
        hosts[number].append(logs[number], TELEMETRY_KIND, world.random.randbytes(world.random.randint(0, 40)))
    line_up(world)
    world.heal()
    assert_converged(world)


@pytest.mark.full
@pytest.mark.proves("B2")
@settings(max_examples=costly_examples())
@given(SEEDS)
def test_forks_and_pieces_without_beginning_become_equal_proven_and_contested_everywhere(seed: int) -> None:
    """A rogue pushes shuffled batches of up to four branches, of equal or greater height, to random nodes."""
    world = World(seed)
    rng = world.random
    hosts = [world.join(device) for device in BARS]
    logs = [host.open_log() for host in hosts]
    line_up(world)
    branches = grow_branches(world)
    for _ in range(20):
        disturb(world)
        number = rng.randrange(len(hosts))
        hosts[number].append(logs[number], TELEMETRY_KIND, b"honest")
        log, host = rng.choice(branches), rng.choice(hosts)
        first = rng.randrange(len(log.entries)) if log.log_id in host.node.frontier.logs else 0
        (run,) = runs_of(log, first, rng.randrange(first, len(log.entries)))
        assert push(host, ROGUE, run)
    for log in branches:
        for run in runs_of(log):
            assert push(rng.choice(hosts), ROGUE, run)
    line_up(world)
    world.heal()
    assert_converged(world)


def grow_branches(world: World) -> list[LogWriter]:
    rng = world.random
    log = LogWriter(ROGUE, number=rng.randrange(10**6))
    for _ in range(rng.randint(0, 8)):
        log.append(TELEMETRY_KIND, b"shared")
    branches = [log]
    for _ in range(rng.randint(0, 3)):
        origin = rng.choice(branches)
        branches.append(origin.fork(rng.randint(1, len(origin.entries))))
        for number, branch in enumerate(branches):
            for _ in range(rng.randint(1, 3)):
                branch.append(TELEMETRY_KIND, bytes([number]))
    return branches


@pytest.mark.full
@pytest.mark.proves("B2")
@settings(max_examples=costly_examples())
@given(SEEDS)
def test_key_that_was_copied_and_signs_on_at_two_places_is_proven_everywhere_and_stops_nobody(seed: int) -> None:
    world = World(seed)
    rng = world.random
    hosts = [world.join(device) for device in (*BARS[:3], BARS[2])]
    logs = [host.open_log() for host in hosts[:3]]
    logs.append(logs[2].fork())
    hosts[3].own(logs[3])
    line_up(world)
    for _ in range(16):
        disturb(world)
        number = rng.randrange(4)
        hosts[number].append(logs[number], TELEMETRY_KIND, bytes([number]))
    line_up(world)
    world.heal()
    assert_converged(world)


@pytest.mark.full
@pytest.mark.proves("M4")
@settings(max_examples=costly_examples())
@given(SEEDS)
def test_clone_is_blocked_at_every_node_that_has_both_taps(seed: int) -> None:
    world = World(seed)
    hosts = [world.join(device) for device in BARS]
    logs = [host.open_log() for host in hosts]
    band = Wristband(VENUE, seed)
    band.issue(logs[0], 2000)
    clone = band.clone()
    band.sell(logs[1], 650)
    clone.sell(logs[2], 400)
    for host, log in zip(hosts[:3], logs[:3], strict=True):
        host.own(log, 1)
    assert not any(host.cards.conflicts(band.card) for host in hosts)
    line_up(world)
    for _ in range(5):
        disturb(world)
    line_up(world)
    world.heal()
    assert_converged(world)
    for host in hosts:
        (conflict,) = host.cards.conflicts(band.card)
        assert {tap.log_id for tap in conflict.taps} == {logs[1].log_id, logs[2].log_id}
        assert (conflict.at_risk_minor, host.cards.account(band.card).balance_minor) == (650, 950)
        assert host.surfaced == [band.card]


@settings(max_examples=costly_examples())
@given(SEEDS)
def test_nodes_that_hold_the_same_exchange_nothing_but_hellos_and_digests(seed: int) -> None:
    world = World(seed)
    one, other = world.join(BARS[0]), world.join(BARS[1])
    for host in (one, other):
        host.append(host.open_log(), TELEMETRY_KIND, b"")
    world.connect(one, other)
    world.heal()
    near = world.connect(one, other)
    world.heal()
    assert near.other is not None
    for end in (near, near.other):
        assert end.sent[0] is Hello
        assert set(end.sent) <= {Hello, Digest, Announce}
        assert Announce not in end.sent


@pytest.mark.full
@pytest.mark.proves("B2")
@settings(max_examples=costly_examples())
@given(SEEDS)
def test_fork_right_above_a_bad_signature_travels_on_and_nobody_who_relays_it_is_blamed(seed: int) -> None:
    """Two different entries follow a badly signed one, at which no batch may end."""
    world = World(seed)
    hosts = [world.join(device) for device in BARS]
    log = LogWriter(ROGUE, number=seed)
    for _ in range(world.random.randint(0, 3)):
        log.append(TELEMETRY_KIND, b"shared")
    log.append_forged(TELEMETRY_KIND, b"forged")
    branch = log.fork()
    for version in (log, branch):
        version.append(TELEMETRY_KIND, b"vouches" if version is log else b"also vouches")
        assert push(hosts[0], ROGUE, runs_of(version)[0])
        world.run(10)
    line_up(world)
    world.heal()
    assert_converged(world)
    world.forged[log.log_id] = [log.head_seq - 1]
    for host in hosts:
        host.verify_everything()
        assert host.contested == {log.log_id: log.head_seq - 1}
