"""A node with a store, against scripted peers."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from mesh.core.chain import parse_genesis
from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import (
    BRANCHES_PER_LOG_MAX,
    WANT_RETRY_S,
    WANTS_IN_FLIGHT_PER_LINK_MAX,
)
from mesh.replication import messages
from mesh.replication.announcements import REMIND_PAUSE_S
from mesh.replication.frontier import Branch
from mesh.replication.node import Node
from tests.factory import LogWriter, Venue
from tests.harness import Mote, Puppet, World, runs_of
from tests.vectors.make import flipped

VENUE = Venue()
SELF, AUTHOR, RELAY, OTHER_RELAY = (
    VENUE.device(name, Role.READER) for name in ("this one", "author", "relay", "other relay")
)
KIND = 99


def written(count: int, *, number: int = 0, lane: Lane = Lane.MONEY) -> LogWriter:
    log = LogWriter(AUTHOR, lane, number=number)
    for _ in range(count - 1):
        log.append(KIND, b"")
    return log


def head_of(log: LogWriter) -> Position:
    return Position(log.head_seq, log.head_id)


def of(kind: type[messages.Message], heard: Sequence[messages.Message]) -> list[messages.Message]:
    return [message for message in heard if isinstance(message, kind)]


@pytest.fixture
def mote() -> Mote:
    return World().join(SELF)


def held(mote: Mote, log: LogWriter) -> int:
    """How many entries of a log the store has."""
    return len(mote.store.entries(log.log_id))


def served(mote: Mote, log: LogWriter) -> Puppet:
    """A relay that announced the log and was asked for it."""
    relay = Puppet(mote, RELAY)
    relay.say(messages.Announce(((log.log_id, head_of(log)),)))
    assert of(messages.Want, relay.heard()) == [messages.Want(log.log_id, head_of(log), ())]
    return relay


# -- What is taken, and from whom ----------------------------------------------------------------------------------


def test_author_pushes_its_own_batch_unasked(mote: Mote) -> None:
    log = written(4)
    author = Puppet(mote, AUTHOR)
    author.send_run(runs_of(log)[0])
    assert held(mote, log) == 4
    assert author.connected


def test_unsolicited_batch_closes_the_link(mote: Mote) -> None:
    log = written(4)
    relay = Puppet(mote, RELAY)
    relay.send_run(runs_of(log)[0])
    assert not relay.connected
    assert mote.closed[-1].blame_peer
    assert "unsolicited" in mote.closed[-1].reason
    assert held(mote, log) == 0
    assert isinstance(relay.heard()[-1], messages.Bye)


def test_late_response_to_an_old_want_is_no_offence(mote: Mote) -> None:
    log = written(4)
    relay = served(mote, log)
    mote.world.tick(WANT_RETRY_S + 1)
    relay.send_run(runs_of(log)[0])
    relay.send_run(runs_of(log)[0])
    assert relay.connected
    assert held(mote, log) == 4


def test_chunk_of_a_log_whose_beginning_is_not_stored_closes_the_link(mote: Mote) -> None:
    author = Puppet(mote, AUTHOR)
    author.send_run(runs_of(written(4), 2)[0])
    assert not author.connected
    assert "genesis is unknown" in mote.closed[-1].reason


@pytest.mark.proves("S1.11")
def test_batch_with_a_forged_tip_closes_the_link_and_leaves_nothing_behind(mote: Mote) -> None:
    log = written(4)
    log.entries[3] = flipped(log.entries[3], -1)
    author = Puppet(mote, AUTHOR)
    author.send_run(runs_of(log)[0])
    assert not author.connected
    assert (held(mote, log), mote.node.frontier.logs) == (0, {})


@pytest.mark.proves("M7")
def test_log_of_another_venue_closes_the_link(mote: Mote) -> None:
    stranger = LogWriter(Venue("Elsewhere").device("bar", Role.READER))
    relay = Puppet(mote, RELAY)
    relay.say(messages.Announce(((stranger.log_id, head_of(stranger)),)))
    relay.send_run(runs_of(stranger)[0])
    assert not relay.connected
    assert mote.node.frontier.logs == {}


@pytest.mark.proves("S1.15")
def test_same_batch_again_changes_nothing(mote: Mote) -> None:
    log = written(6)
    author = Puppet(mote, AUTHOR)
    author.send_run(runs_of(log)[0])
    before = mote.node.frontier.digest()
    for first in range(6):
        for last in range(first, 6):
            author.send_run(runs_of(log, first, last)[0])
            while mote.questions:
                mote.answer()
    assert author.connected
    assert (mote.node.frontier.digest(), held(mote, log)) == (before, 6)


# -- Wants ---------------------------------------------------------------------------------------------------------


def test_announcer_that_never_serves_loses_its_place_and_the_entry_arrives_from_another(mote: Mote) -> None:
    log = written(3)
    liar = served(mote, log)
    relay = Puppet(mote, OTHER_RELAY)
    relay.say(messages.Announce(((log.log_id, head_of(log)),)))
    assert of(messages.Want, relay.heard()) == []
    mote.world.tick(WANT_RETRY_S)
    assert of(messages.Want, relay.heard()) == [messages.Want(log.log_id, head_of(log), ())]
    relay.send_run(runs_of(log)[0])
    assert held(mote, log) == 3
    assert liar.connected
    mote.world.tick(WANT_RETRY_S)
    assert of(messages.Want, liar.heard()) == []


def test_want_says_what_is_stored_at_growing_distances(mote: Mote) -> None:
    log = written(100)
    Puppet(mote, AUTHOR).send_run(runs_of(log, 0, 39)[0])
    for run in runs_of(log, 40, 80, length=1):
        Puppet(mote, AUTHOR).send_run(run)
    relay = Puppet(mote, RELAY)
    relay.say(messages.Announce(((log.log_id, head_of(log)),)))
    (want,) = of(messages.Want, relay.heard())
    assert isinstance(want, messages.Want)
    seqs = [position.seq for position in want.locator]
    assert seqs[0] == 80
    assert seqs[-1] == 0
    assert seqs == sorted(seqs, reverse=True)
    assert len(seqs) <= 12
    assert all(log.ids[position.seq] == position.id for position in want.locator)


def test_response_starts_after_the_highest_entry_that_both_have(mote: Mote) -> None:
    log = written(20)
    Puppet(mote, AUTHOR).send_run(runs_of(log)[0])
    relay = Puppet(mote, RELAY)
    relay.heard()
    stranger = Position(15, bytes(32))
    relay.say(messages.Want(log.log_id, head_of(log), (stranger, Position(12, log.ids[12]), Position(0, log.ids[0]))))
    heard = relay.heard()
    (plan,) = of(messages.TransferPlan, heard)
    assert isinstance(plan, messages.TransferPlan)
    assert (plan.entries, plan.bytes) == (7, sum(map(len, log.entries[13:])))
    assert sum(run.count for run in heard if isinstance(run, messages.BatchMessage)) == 7
    assert of(messages.Want, heard) == [
        messages.Want(log.log_id, stranger, tuple(mote.node.frontier.logs[log.log_id].locator()))
    ]


def test_more_wants_than_an_honest_peer_keeps_open_close_the_link(mote: Mote) -> None:
    log = written(2)
    Puppet(mote, AUTHOR).send_run(runs_of(log)[0])
    greedy = Puppet(mote, RELAY)
    for _ in range(WANTS_IN_FLIGHT_PER_LINK_MAX + 1):
        greedy.say(messages.Want(log.log_id, head_of(log), ()))
    assert not greedy.connected
    assert mote.closed[-1].blame_peer


# -- Comparing -----------------------------------------------------------------------------------------------------


def big_node(logs: int) -> Node:
    """A node that holds many logs of 40 entries each, as if read from its store."""
    node = Node(SELF.certificate, VENUE.root, "")
    genesis = parse_genesis(written(1).entries[0], VENUE.root)
    for number in range(logs):
        log_id = number.to_bytes(2, "little") * 8
        tips = [Position(0, log_id * 2), Position(39, log_id[::-1] * 2)]
        node.restore(log_id, genesis, [Branch(0, 0, bytes(32), tips[-1], None, True, tips)], own=False)
    return node


def test_nodes_with_three_thousand_equal_logs_say_hello_and_nothing_else(mote: Mote) -> None:
    mote.node = big_node(3000)
    twin = big_node(3000)
    peer = Puppet(mote, RELAY, hello=False)
    peer.say(messages.Hello(VENUE.root.venue_id, "", twin.frontier.digest()))
    mote.world.tick()
    assert [type(message) for message in peer.heard()] == [messages.Hello]


def test_one_log_among_three_thousand_that_differs_costs_its_bucket(mote: Mote) -> None:
    mote.node = big_node(3000)
    twin = big_node(2999)
    peer = Puppet(mote, RELAY, hello=False)
    peer.say(messages.Hello(VENUE.root.venue_id, "", twin.frontier.digest()))
    peer.say(messages.Buckets(tuple(twin.frontier.bucket_digests())))
    heard = peer.heard()
    (answer,) = of(messages.BucketLogs, heard)
    assert isinstance(answer, messages.BucketLogs)
    assert answer.buckets == {2999 % 256 % 64}
    assert len(answer.digests) == len(set(answer.digests)) == 47
    assert sum(len(messages.encode_message(message)) for message in heard) < 2048


@pytest.mark.proves("B2")
def test_fork_of_equal_height_shows_in_the_digest() -> None:
    log = written(3)
    branch = log.fork(2)
    branch.append(KIND, b"other")
    digests = set()
    for version in (log, branch):
        mote = World().join(SELF)
        Puppet(mote, AUTHOR).send_run(runs_of(version)[0])
        digests.add(mote.node.frontier.digest())
    assert len(digests) == 2


def test_digest_does_not_depend_on_the_order_in_which_logs_came() -> None:
    logs = [written(3, number=number) for number in range(5)]
    digests = set()
    for order in (logs, logs[::-1]):
        mote = World().join(SELF)
        for log in order:
            Puppet(mote, AUTHOR).send_run(runs_of(log)[0])
        digests.add(mote.node.frontier.digest())
    assert len(digests) == 1


def test_announcements_are_coalesced_and_not_echoed(mote: Mote) -> None:
    log = written(5)
    author, relay = Puppet(mote, AUTHOR), Puppet(mote, RELAY)
    author.heard()
    relay.heard()
    for run in runs_of(log, length=1):
        author.send_run(run)
    mote.world.tick()
    assert of(messages.Announce, relay.heard()) == [messages.Announce(((log.log_id, head_of(log)),), hops=1)]
    assert of(messages.Announce, author.heard()) == []


def test_sender_of_a_long_log_gets_no_announcements_of_it(mote: Mote) -> None:
    log = written(9)
    relay = served(mote, log)
    for run in runs_of(log, length=3)[:2]:
        relay.send_run(run)
        mote.world.tick()
    assert relay.heard() == []
    other = Puppet(mote, OTHER_RELAY)
    other.say(messages.Announce(((log.log_id, Position(2, runs_of(log, length=3)[0].tip_id)),)))
    relay.send_run(runs_of(log, length=3)[2])
    mote.world.tick()
    assert of(messages.Announce, relay.heard()) == []
    assert of(messages.Announce, other.heard()) == []
    mote.world.tick(REMIND_PAUSE_S)
    mote.world.tick(REMIND_PAUSE_S)
    assert of(messages.Announce, relay.heard()) == []
    assert of(messages.Announce, other.heard()) == [messages.Announce(((log.log_id, head_of(log)),))]


def test_shorter_fork_is_announced_to_a_peer_with_the_longer_one(mote: Mote) -> None:
    log = written(9)
    fork = log.fork(3)
    fork.append(KIND, b"another")
    relay = served(mote, log)
    relay.send_run(runs_of(log)[0])
    mote.world.tick()
    relay.heard()
    author = Puppet(mote, AUTHOR)
    author.send_run(runs_of(fork)[0])
    settle(mote)
    mote.world.tick()
    told = [head for heard in relay.heard() if isinstance(heard, messages.Announce) for _, head in heard.heads]
    assert head_of(fork) in told


def test_own_entries_are_pushed_to_whoever_has_what_they_follow(mote: Mote) -> None:
    relay = Puppet(mote, RELAY)
    relay.heard()
    log = mote.open_log()
    mote.append(log, KIND, b"first")
    runs = of(messages.BatchMessage, relay.heard())
    assert [run.count for run in runs if isinstance(run, messages.BatchMessage)] == [2], (
        "what waits for a link goes together"
    )


# -- Links ---------------------------------------------------------------------------------------------------------


def test_reader_takes_another_zone_only_from_couriers_and_gateways() -> None:
    mote = World().join(SELF, "north")
    assert not Puppet(mote, RELAY, "south").connected
    assert Puppet(mote, RELAY, "north").connected
    for role in (Role.COURIER, Role.GATEWAY):
        assert Puppet(mote, VENUE.device(role.value, role), "south").connected


def test_bytes_on_a_link_that_is_gone_are_ignored(mote: Mote) -> None:
    peer = Puppet(mote, RELAY)
    peer.leave()
    peer.say(messages.Digest(bytes(32)))
    assert mote.closed == []


# -- Forks ---------------------------------------------------------------------------------------------------------


def settle(mote: Mote) -> None:
    while mote.questions:
        mote.answer()


@pytest.mark.proves("B2")
@pytest.mark.parametrize("longer", [0, 1, 5])
def test_fork_is_kept_proven_and_untrusted_closes_no_link_and_stalls_no_other_log(mote: Mote, longer: int) -> None:
    log = written(4)
    branch = log.fork(2)
    for _ in range(2 + longer):
        branch.append(KIND, b"other")
    author, relay = Puppet(mote, AUTHOR), Puppet(mote, RELAY)
    for version in (log, branch):
        author.send_run(runs_of(version)[0])
    settle(mote)
    assert (held(mote, log), mote.contested) == (len({*log.entries, *branch.entries}), {log.log_id: 2})
    assert [proof.log_id for proof in mote.proofs] == [log.log_id]
    log.append(KIND, b"goes on")
    author.send_run(runs_of(log, 4)[0])
    other = written(3, number=1)
    author.send_run(runs_of(other)[0])
    assert held(mote, log) == len({*log.entries, *branch.entries})
    assert held(mote, other) == 3
    assert author.connected
    assert relay.connected


@pytest.mark.proves("B2")
def test_proof_in_anybodys_control_log_distrusts_a_log_that_is_not_even_stored(mote: Mote) -> None:
    log, branch = written(3), written(2)
    branch.append(KIND, b"other")
    witness = World().join(RELAY)
    Puppet(witness, AUTHOR).send_run(runs_of(log)[0])
    Puppet(witness, AUTHOR).send_run(runs_of(branch)[0])
    settle(witness)
    control = LogWriter(OTHER_RELAY, Lane.CONTROL)
    control.append(Kind.FORK_PROOF, witness.proofs[0].body)
    Puppet(mote, OTHER_RELAY).send_run(runs_of(control)[0])
    assert mote.contested == {log.log_id: 2}
    assert mote.proofs == []


def test_false_proof_accuses_nobody_and_closes_no_link(mote: Mote) -> None:
    control = LogWriter(RELAY, Lane.CONTROL)
    control.append(Kind.FORK_PROOF, b"\x80")
    relay = Puppet(mote, RELAY)
    relay.send_run(runs_of(control)[0])
    assert mote.contested == {}
    assert relay.connected
    assert "invalid fork proof" in mote.notes[-1]


@pytest.mark.proves("B2")
def test_author_of_more_branches_than_are_kept_stops_neither_node_nor_link(mote: Mote) -> None:
    log = written(3)
    author = Puppet(mote, AUTHOR)
    author.send_run(runs_of(log)[0])
    for number in range(BRANCHES_PER_LOG_MAX + 3):
        branch = log.fork(2)
        branch.append(KIND, bytes([number]))
        author.send_run(runs_of(branch)[0])
        settle(mote)
    assert len(mote.node.frontier.logs[log.log_id].branches) == BRANCHES_PER_LOG_MAX
    assert author.connected
    assert "branches" in mote.notes[-1]
    other = written(2, number=1)
    author.send_run(runs_of(other)[0])
    assert held(mote, other) == 2


@pytest.mark.proves("B2")
def test_fork_below_all_that_are_kept_is_proven_to_those_who_never_see_its_branch() -> None:
    """Otherwise two devices would not agree for ever on which sales of the liar count."""
    world = World()
    one, other = world.join(SELF), world.join(RELAY)
    log = written(20)
    kept = [log.fork(15) for _ in range(BRANCHES_PER_LOG_MAX - 1)]
    for number, branch in enumerate(kept):
        branch.append(KIND, bytes([number]))
    lowest = log.fork(4)
    lowest.append(KIND, b"one more than is kept")
    for mote, branches in ((one, [log, *kept, lowest]), (other, [log, *kept])):
        author = Puppet(mote, AUTHOR)
        for branch in branches:
            author.send_run(runs_of(branch)[0])
            world.settle()
        author.leave()
    assert (one.contested, other.contested) == ({log.log_id: 4}, {log.log_id: 15})
    world.connect(one, other)
    world.settle()
    assert other.contested == {log.log_id: 4}
    assert [len(mote.proofs) for mote in (one, other)] == [2, 1]


def test_batch_over_two_detached_segments_convicts_nobody(mote: Mote) -> None:
    log = written(12)
    author = Puppet(mote, AUTHOR)
    for first, last in ((0, 1), (8, 9), (4, 5)):
        author.send_run(runs_of(log, first, last)[0])
    assert len(mote.node.frontier.logs[log.log_id].detached()) == 2
    author.send_run(runs_of(log)[0])
    settle(mote)
    assert (mote.contested, mote.proofs, held(mote, log)) == ({}, [], 12)
    assert mote.node.frontier.logs[log.log_id].heads() == [head_of(log)]
    assert mote.node.frontier.logs[log.log_id].detached() == []


def test_gap_before_a_detached_segment_is_asked_for(mote: Mote) -> None:
    log = written(10)
    author, relay = Puppet(mote, AUTHOR), Puppet(mote, RELAY)
    author.send_run(runs_of(log, 0, 1)[0])
    author.send_run(runs_of(log, 6, 9)[0])
    relay.heard()
    relay.say(messages.Announce(((log.log_id, head_of(log)),)))
    (want,) = of(messages.Want, relay.heard())
    assert isinstance(want, messages.Want)
    assert want.locator[0] == Position(1, log.ids[1])


def test_detached_segment_with_a_bad_signature_inside_is_not_kept(mote: Mote) -> None:
    log = written(4)
    log.append_forged(KIND, b"")
    log.append(KIND, b"vouches")
    author = Puppet(mote, AUTHOR)
    author.send_run(runs_of(log, 0, 1)[0])
    author.send_run(runs_of(log, 3)[0])
    assert held(mote, log) == 2
    assert "bad signature at seq 4" in mote.notes[-1]
    assert author.connected


@pytest.mark.proves("B2")
def test_device_whose_key_somebody_else_signs_with_goes_on_selling(mote: Mote) -> None:
    log = mote.open_log()
    thief = log.fork()
    thief.append(KIND, b"not ours")
    Puppet(mote, SELF).send_run(runs_of(thief, 1)[0])
    mote.append(log, KIND, b"ours")
    settle(mote)
    assert mote.contested == {log.log_id: 1}
    assert len(mote.node.frontier.logs[log.log_id].heads()) == 2


@pytest.mark.parametrize(
    "pieces", [((4, 5), (4, 7)), ((4, 5), (6, 7)), ((4, 7), (4, 5)), ((2, 5), (3, 7)), ((4, 4), (4, 4))]
)
def test_what_somebody_else_signs_with_a_devices_key_is_kept_by_it_once(
    mote: Mote, pieces: Sequence[tuple[int, int]]
) -> None:
    log = mote.open_log()
    for _ in range(3):
        mote.append(log, KIND, b"sold here")
    clone = log.fork()
    for _ in range(4):
        clone.append(KIND, b"sold with a copy of the key")
    relay = Puppet(mote, RELAY)
    relay.say(messages.Announce(((log.log_id, head_of(clone)),)))
    last = max(last for _, last in pieces)
    for first, until in pieces:
        (run,) = runs_of(clone, first, until)
        relay.send_run(run)
        mote.world.settle()
    assert sorted(mote.store.entries(log.log_id)) == sorted(clone.entries[: last + 1])
    assert len(mote.node.frontier.logs[log.log_id].branches) == 2
    mote.append(log, KIND, b"and goes on")
    for first, until in pieces:
        relay.send_run(runs_of(clone, first, until)[0])
        mote.world.settle()
    assert sorted(mote.store.entries(log.log_id)) == sorted([*clone.entries[: last + 1], log.entries[4]])


def test_bad_signature_found_later_distrusts_the_log_from_there(mote: Mote) -> None:
    log = written(2)
    log.append_forged(KIND, b"")
    log.append(KIND, b"vouches")
    mote.world.forged[log.log_id] = [2]
    author = Puppet(mote, AUTHOR)
    author.send_run(runs_of(log)[0])
    assert mote.contested == {}
    mote.verify_everything()
    assert mote.contested == {log.log_id: 2}
    assert author.connected
