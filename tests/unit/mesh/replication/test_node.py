"""A node with a store, against scripted peers."""

import pytest

from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import BRANCHES_PER_LOG_MAX, WANT_RETRY_S, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.replication import messages
from mesh.replication.announcements import REMIND_PAUSE_S
from tests.support.factory import LogWriter, Venue
from tests.support.replication.batches import forked
from tests.support.replication.network import Puppet, World, runs_of
from tests.support.replication.node_driver import KIND, at, run_of, written
from tests.support.replication.sample_logs import AUTHOR, OTHER, RELAY, SELF, VENUE
from tests.vectors.make import flipped


def of(kind, received):
    return [message for message in received if isinstance(message, kind)]


@pytest.fixture
def replica():
    return World().join(SELF)


def stored_count(replica, log):
    return len(replica.store.entries(log.log_id))


def served(replica, log):
    """A relay that announced the log and was asked for it."""
    relay = Puppet(replica, RELAY)
    relay.say(messages.Announce(((log.log_id, at(log)),)))
    assert of(messages.Want, relay.heard()) == [messages.Want(log.log_id, at(log), ())]
    return relay


# -- Accepting batches ---------------------------------------------------------------------------------------------


def test_unsolicited_batch_closes_the_link(replica):
    log = written(AUTHOR, 4)
    relay = Puppet(replica, RELAY)
    relay.send_run(run_of(log))
    assert not relay.connected
    assert replica.closed[-1].blame_peer
    assert "unsolicited" in replica.closed[-1].reason.text
    assert stored_count(replica, log) == 0
    assert isinstance(relay.heard()[-1], messages.Bye)


def test_late_response_is_accepted(replica):
    log = written(AUTHOR, 4)
    relay = served(replica, log)
    replica.world.tick(WANT_RETRY_S + 1)
    relay.send_run(run_of(log))
    relay.send_run(run_of(log))
    assert relay.connected
    assert stored_count(replica, log) == 4


def test_unknown_genesis_closes_the_link(replica):
    author = Puppet(replica, AUTHOR)
    author.send_run(runs_of(written(AUTHOR, 4), 2)[0])
    assert not author.connected
    assert "genesis is unknown" in replica.closed[-1].reason.text


@pytest.mark.proves("S1.11")
def test_batch_with_a_forged_tip_closes_the_link_and_leaves_nothing_behind(replica):
    log = written(AUTHOR, 4)
    log.entries[3] = flipped(log.entries[3], -1)
    author = Puppet(replica, AUTHOR)
    author.send_run(run_of(log))
    assert not author.connected
    assert (stored_count(replica, log), replica.node.frontier.logs) == (0, {})


@pytest.mark.proves("M7")
def test_log_of_another_venue_closes_the_link(replica):
    stranger = LogWriter(Venue("Elsewhere").device("bar", Role.READER))
    relay = Puppet(replica, RELAY)
    relay.say(messages.Announce(((stranger.log_id, at(stranger)),)))
    relay.send_run(run_of(stranger))
    assert not relay.connected
    assert replica.node.frontier.logs == {}


@pytest.mark.proves("S1.15")
def test_same_batch_again_changes_nothing(replica):
    log = written(AUTHOR, 6)
    author = Puppet(replica, AUTHOR)
    author.send_run(run_of(log))
    before = replica.node.frontier.digest()
    for first in range(6):
        for last in range(first, 6):
            author.send_run(run_of(log, first, last))
            settle(replica)
    assert author.connected
    assert (replica.node.frontier.digest(), stored_count(replica, log)) == (before, 6)


# -- Wants ---------------------------------------------------------------------------------------------------------


def test_unserved_request_is_retried_at_another_peer(replica):
    log = written(AUTHOR, 3)
    liar = served(replica, log)
    relay = Puppet(replica, OTHER)
    relay.say(messages.Announce(((log.log_id, at(log)),)))
    assert of(messages.Want, relay.heard()) == []
    replica.world.tick(WANT_RETRY_S)
    assert of(messages.Want, relay.heard()) == [messages.Want(log.log_id, at(log), ())]
    relay.send_run(run_of(log))
    assert stored_count(replica, log) == 3
    assert liar.connected
    replica.world.tick(WANT_RETRY_S)
    assert of(messages.Want, liar.heard()) == []


def test_locator_is_exponentially_spaced(replica):
    log = written(AUTHOR, 100)
    Puppet(replica, AUTHOR).send_run(run_of(log, 0, 39))
    for batch in runs_of(log, 40, 80, length=1):
        Puppet(replica, AUTHOR).send_run(batch)
    relay = Puppet(replica, RELAY)
    relay.say(messages.Announce(((log.log_id, at(log)),)))
    (want,) = of(messages.Want, relay.heard())
    seqs = [position.seq for position in want.locator]
    assert seqs[0] == 80
    assert seqs[-1] == 0
    assert seqs == sorted(seqs, reverse=True)
    assert len(seqs) <= 12
    assert all(log.ids[position.seq] == position.id for position in want.locator)


def test_response_starts_after_the_highest_entry_that_both_have(replica):
    log = written(AUTHOR, 20)
    Puppet(replica, AUTHOR).send_run(run_of(log))
    relay = Puppet(replica, RELAY)
    relay.heard()
    stranger = Position(15, bytes(32))
    relay.say(messages.Want(log.log_id, at(log), (stranger, Position(12, log.ids[12]), Position(0, log.ids[0]))))
    received = relay.heard()
    (plan,) = of(messages.TransferPlan, received)
    assert (plan.entries, plan.bytes) == (7, sum(map(len, log.entries[13:])))
    assert sum(batch.count for batch in received if isinstance(batch, messages.BatchMessage)) == 7
    assert of(messages.Want, received) == [
        messages.Want(log.log_id, stranger, tuple(replica.node.frontier.logs[log.log_id].locator()))
    ]


def test_more_wants_than_an_honest_peer_keeps_open_close_the_link(replica):
    log = written(AUTHOR, 2)
    Puppet(replica, AUTHOR).send_run(run_of(log))
    greedy = Puppet(replica, RELAY)
    for _ in range(WANTS_IN_FLIGHT_PER_LINK_MAX + 1):
        greedy.say(messages.Want(log.log_id, at(log), ()))
    assert not greedy.connected
    assert replica.closed[-1].blame_peer


# -- Comparing -----------------------------------------------------------------------------------------------------


@pytest.mark.proves("B2")
def test_fork_of_equal_height_shows_in_the_digest():
    log = written(AUTHOR, 3)
    branch = forked(log, 2, 3)
    digests = set()
    for version in (log, branch):
        replica = World().join(SELF)
        Puppet(replica, AUTHOR).send_run(run_of(version))
        digests.add(replica.node.frontier.digest())
    assert len(digests) == 2


def test_digest_does_not_depend_on_the_order_in_which_logs_came():
    logs = [written(AUTHOR, 3, number=number) for number in range(5)]
    digests = set()
    for order in (logs, logs[::-1]):
        replica = World().join(SELF)
        for log in order:
            Puppet(replica, AUTHOR).send_run(run_of(log))
        digests.add(replica.node.frontier.digest())
    assert len(digests) == 1


def test_sender_of_a_long_log_gets_no_announcements_of_it(replica):
    log = written(AUTHOR, 9)
    relay = served(replica, log)
    for batch in runs_of(log, length=3)[:2]:
        relay.send_run(batch)
        replica.world.tick()
    assert relay.heard() == []
    other = Puppet(replica, OTHER)
    other.say(messages.Announce(((log.log_id, Position(2, runs_of(log, length=3)[0].tip_id)),)))
    relay.send_run(runs_of(log, length=3)[2])
    replica.world.tick()
    assert of(messages.Announce, relay.heard()) == []
    assert of(messages.Announce, other.heard()) == []
    replica.world.tick(REMIND_PAUSE_S)
    replica.world.tick(REMIND_PAUSE_S)
    assert of(messages.Announce, relay.heard()) == []
    assert of(messages.Announce, other.heard()) == [messages.Announce(((log.log_id, at(log)),))]


def test_shorter_fork_is_announced_to_a_peer_with_the_longer_one(replica):
    log = written(AUTHOR, 9)
    fork = forked(log, 3, 4)
    relay = served(replica, log)
    relay.send_run(run_of(log))
    replica.world.tick()
    relay.heard()
    author = Puppet(replica, AUTHOR)
    author.send_run(run_of(fork))
    settle(replica)
    replica.world.tick()
    announced = [
        head for received in relay.heard() if isinstance(received, messages.Announce) for _, head in received.heads
    ]
    assert at(fork) in announced


def test_queued_own_entries_are_pushed_as_one_batch(replica):
    relay = Puppet(replica, RELAY)
    relay.heard()
    log = replica.open_log()
    replica.append(log, KIND, b"first")
    batches = of(messages.BatchMessage, relay.heard())
    assert [batch.count for batch in batches if isinstance(batch, messages.BatchMessage)] == [2], "merged"


# -- Links ---------------------------------------------------------------------------------------------------------


def test_separate_zones_admit_only_couriers_and_gateways():
    replica = World().join(SELF, "north")
    replica.node.zone_bound = True
    assert not Puppet(replica, RELAY, "south").connected
    assert Puppet(replica, RELAY, "north").connected
    for role in (Role.COURIER, Role.GATEWAY):
        assert Puppet(replica, VENUE.device(role.value, role), "south").connected


# -- Forks ---------------------------------------------------------------------------------------------------------


def settle(replica):
    while replica.questions:
        replica.answer()


@pytest.mark.proves("B2")
@pytest.mark.parametrize("longer", [0, 1, 5])
def test_fork_is_proven_without_disrupting_replication(replica, longer):
    log = written(AUTHOR, 4)
    branch = log.fork(2)
    for _ in range(2 + longer):
        branch.append(KIND, b"other")
    author, relay = Puppet(replica, AUTHOR), Puppet(replica, RELAY)
    for version in (log, branch):
        author.send_run(run_of(version))
    settle(replica)
    assert (stored_count(replica, log), replica.contested) == (len({*log.entries, *branch.entries}), {log.log_id: 2})
    assert [proof.log_id for proof in replica.proofs] == [log.log_id]
    log.append(KIND, b"goes on")
    author.send_run(run_of(log, 4))
    other = written(AUTHOR, 3, number=1)
    author.send_run(run_of(other))
    assert stored_count(replica, log) == len({*log.entries, *branch.entries})
    assert stored_count(replica, other) == 3
    assert author.connected
    assert relay.connected


@pytest.mark.proves("B2")
def test_proof_distrusts_a_log_before_it_is_stored(replica):
    log, branch = written(AUTHOR, 3), written(AUTHOR, 2)
    branch.append(KIND, b"other")
    witness = World().join(RELAY)
    Puppet(witness, AUTHOR).send_run(run_of(log))
    Puppet(witness, AUTHOR).send_run(run_of(branch))
    settle(witness)
    control = LogWriter(OTHER, Lane.CONTROL)
    control.append(Kind.FORK_PROOF, witness.proofs[0].body)
    Puppet(replica, OTHER).send_run(run_of(control))
    assert replica.contested == {log.log_id: 2}
    assert replica.proofs == []


def test_invalid_proof_is_reported_and_ignored(replica):
    control = LogWriter(RELAY, Lane.CONTROL)
    control.append(Kind.FORK_PROOF, b"\x80")
    relay = Puppet(replica, RELAY)
    relay.send_run(run_of(control))
    assert replica.contested == {}
    assert relay.connected
    assert "invalid fork proof" in replica.notes[-1]


@pytest.mark.proves("B2")
def test_excess_branches_do_not_disrupt_replication(replica):
    log = written(AUTHOR, 3)
    author = Puppet(replica, AUTHOR)
    author.send_run(run_of(log))
    for number in range(BRANCHES_PER_LOG_MAX + 3):
        branch = log.fork(2)
        branch.append(KIND, bytes([number]))
        author.send_run(run_of(branch))
        settle(replica)
    assert len(replica.node.frontier.logs[log.log_id].branches) == BRANCHES_PER_LOG_MAX
    assert author.connected
    assert "branches" in replica.notes[-1]
    other = written(AUTHOR, 2, number=1)
    author.send_run(run_of(other))
    assert stored_count(replica, other) == 2


@pytest.mark.proves("B2")
def test_dropped_lower_fork_is_still_proven_to_peers():
    """Otherwise replicas would permanently disagree on which sales are valid."""
    world = World()
    one, other = world.join(SELF), world.join(RELAY)
    log = written(AUTHOR, 20)
    kept = [log.fork(15) for _ in range(BRANCHES_PER_LOG_MAX - 1)]
    for number, branch in enumerate(kept):
        branch.append(KIND, bytes([number]))
    lowest = forked(log, 4, 5)
    for replica, branches in ((one, [log, *kept, lowest]), (other, [log, *kept])):
        author = Puppet(replica, AUTHOR)
        for branch in branches:
            author.send_run(run_of(branch))
            world.settle()
        author.leave()
    assert (one.contested, other.contested) == ({log.log_id: 4}, {log.log_id: 15})
    world.connect(one, other)
    world.settle()
    assert other.contested == {log.log_id: 4}
    assert [len(replica.proofs) for replica in (one, other)] == [2, 1]


def test_batch_across_detached_segments_is_not_a_fork(replica):
    log = written(AUTHOR, 12)
    author = Puppet(replica, AUTHOR)
    for first, last in ((0, 1), (8, 9), (4, 5)):
        author.send_run(run_of(log, first, last))
    assert len(replica.node.frontier.logs[log.log_id].detached()) == 2
    author.send_run(run_of(log))
    settle(replica)
    assert (replica.contested, replica.proofs, stored_count(replica, log)) == ({}, [], 12)
    assert replica.node.frontier.logs[log.log_id].heads() == [at(log)]
    assert replica.node.frontier.logs[log.log_id].detached() == []


def test_gap_before_a_detached_segment_is_asked_for(replica):
    log = written(AUTHOR, 10)
    author, relay = Puppet(replica, AUTHOR), Puppet(replica, RELAY)
    author.send_run(run_of(log, 0, 1))
    author.send_run(run_of(log, 6, 9))
    relay.heard()
    relay.say(messages.Announce(((log.log_id, at(log)),)))
    (want,) = of(messages.Want, relay.heard())
    assert want.locator[0] == Position(1, log.ids[1])


def test_detached_segment_with_a_bad_signature_inside_is_not_kept(replica):
    log = written(AUTHOR, 4)
    log.append_forged(KIND, b"")
    log.append(KIND, b"vouches")
    author = Puppet(replica, AUTHOR)
    author.send_run(run_of(log, 0, 1))
    author.send_run(run_of(log, 3))
    assert stored_count(replica, log) == 2
    assert "bad signature at seq 4" in replica.notes[-1]
    assert author.connected


@pytest.mark.proves("B2")
def test_cloned_device_can_still_append(replica):
    log = replica.open_log()
    thief = log.fork()
    thief.append(KIND, b"not ours")
    Puppet(replica, SELF).send_run(run_of(thief, 1))
    replica.append(log, KIND, b"ours")
    settle(replica)
    assert replica.contested == {log.log_id: 1}
    assert len(replica.node.frontier.logs[log.log_id].heads()) == 2


@pytest.mark.parametrize(
    "ranges", [((4, 5), (4, 7)), ((4, 5), (6, 7)), ((4, 7), (4, 5)), ((2, 5), (3, 7)), ((4, 4), (4, 4))]
)
def test_entries_from_a_clone_are_stored_once(replica, ranges):
    log = replica.open_log()
    for _ in range(3):
        replica.append(log, KIND, b"sold here")
    clone = log.fork()
    for _ in range(4):
        clone.append(KIND, b"sold with a copy of the key")
    relay = Puppet(replica, RELAY)
    relay.say(messages.Announce(((log.log_id, at(clone)),)))
    last = max(last for _, last in ranges)
    for first, until in ranges:
        (batch,) = runs_of(clone, first, until)
        relay.send_run(batch)
        replica.world.settle()
    assert sorted(replica.store.entries(log.log_id)) == sorted(clone.entries[: last + 1])
    assert len(replica.node.frontier.logs[log.log_id].branches) == 2
    replica.append(log, KIND, b"and goes on")
    for first, until in ranges:
        relay.send_run(run_of(clone, first, until))
        replica.world.settle()
    assert sorted(replica.store.entries(log.log_id)) == sorted([*clone.entries[: last + 1], log.entries[4]])


def test_bad_signature_found_later_distrusts_the_log_from_there(replica):
    log = written(AUTHOR, 2)
    log.append_forged(KIND, b"")
    log.append(KIND, b"vouches")
    replica.world.forged[log.log_id] = [2]
    author = Puppet(replica, AUTHOR)
    author.send_run(run_of(log))
    assert replica.contested == {}
    replica.verify_everything()
    assert replica.contested == {log.log_id: 2}
    assert author.connected
