"""Eager push, graft, prune and quarantine, observed through a node."""

from __future__ import annotations

from typing import Final

import pytest

from mesh.core.entry import Position
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import BUCKETS_COUNT
from mesh.replication.announcements import ANNOUNCE_PAUSE_S, REMIND_PAUSE_S
from mesh.replication.anti_entropy import QUARANTINE_PAUSE_S
from mesh.replication.events import Accepted, LinkDown, Note, ReadBack, ReadBackDone, Revoked, Serve
from mesh.replication.frontier import EMPTY_QUARANTINE_DIGEST, Frontier, LogSummary, Segment
from mesh.replication.messages import Announce, BucketLogs, Digest, FrontierPart, Missing, Prune, Want
from mesh.replication.plumtree import PUSHED_BYTES_MAX
from tests.factory import EnrolledDevice, LogWriter, Venue
from tests.one_node import KIND, DecodedEffect, OneNode, SentMessage, at, holding, run_of, taken, written

VENUE: Final = Venue("Feeding")
SELF, AUTHOR, RELAY, OTHER = (VENUE.device(name, Role.READER) for name in ("this one", "author", "relay", "other"))
FROM_AUTHOR, TO_RELAY, TO_OTHER = 1, 2, 3


def announces(answers: list[DecodedEffect]) -> list[DecodedEffect]:
    """Without keepalives, and what else is said."""
    return [answer for answer in answers if isinstance(answer, SentMessage) and isinstance(answer.message, Announce)]


def pushed(link: int, log: LogWriter, first_seq: int, last_seq: int) -> Serve:
    return Serve(link, log.log_id, (Segment(0, first_seq, last_seq),), (), int(Lane.MONEY), pushed=True, hops=1)


def announce(log: LogWriter, seq: int = -1, *, hops: int = 1) -> Announce:
    return Announce(((log.log_id, at(log, seq)),), hops)


def want(log: LogWriter, target: Position, *locator: int) -> Want:
    return Want(log.log_id, target, tuple(at(log, seq) for seq in locator))


def feeding() -> tuple[OneNode, LogWriter]:
    """A node that holds three entries of a log from its author, and feeds the relay; the other one knows of it."""
    log = written(AUTHOR, 3)
    bar = OneNode(SELF)
    for link, peer in enumerate((AUTHOR, RELAY, OTHER), 1):
        bar.meets(link, peer)
    bar.hears_run(FROM_AUTHOR, run_of(log))
    (served,) = bar.hears(TO_RELAY, want(log, at(log)))
    assert isinstance(served, Serve) and not served.pushed
    assert bar.hears(TO_OTHER, announce(log)) == []
    assert bar.ticks(ANNOUNCE_PAUSE_S) == []
    return bar, log


def fed_by_relay(*others: tuple[EnrolledDevice, int | None]) -> tuple[OneNode, LogWriter]:
    """A node that got four entries of a log from the relay on link 1; the others said up to where they have it."""
    log = written(AUTHOR, 4)
    bar = OneNode(SELF)
    bar.meets(1, RELAY)
    assert bar.hears(1, announce(log)) == [SentMessage(1, want(log, at(log)))]
    assert bar.hears_run(1, run_of(log), hops=1) == [taken(run_of(log), log)]
    for link, (peer, seq) in enumerate(others, 2):
        bar.meets(link, peer)
        if seq is not None:
            assert bar.hears(link, announce(log, seq)) == []
    return bar, log


# -- Feeding others ------------------------------------------------------------------------------------------------


def test_entry_is_pushed_unchanged_to_subscribers_only() -> None:
    bar, log = feeding()
    log.append(KIND, b"next")
    answers = bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    assert answers == [taken(run_of(log, 3), log), pushed(TO_RELAY, log, 3, 3)]
    assert isinstance(answers[1], Serve)
    assert answers[1].blob == run_of(log, 3).blob
    log.append(KIND, b"and next")
    assert bar.hears_run(FROM_AUTHOR, run_of(log, 4))[1:] == [pushed(TO_RELAY, log, 4, 4)]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == []


def test_subscriber_that_is_ahead_gets_no_push() -> None:
    bar, log = feeding()
    log.append(KIND, b"next")
    assert bar.hears(TO_RELAY, announce(log)) == [SentMessage(TO_RELAY, want(log, at(log), 2, 0))]
    assert bar.hears_run(FROM_AUTHOR, run_of(log, 3)) == [taken(run_of(log, 3), log)]


def test_own_entries_travel_as_they_were_written_and_large_ones_are_read_from_the_store() -> None:
    bar = OneNode(SELF)
    bar.meets(1, RELAY)
    log = written(SELF, 2)
    (_, served) = bar.appends(log)
    assert isinstance(served, Serve) and served.blob == run_of(log).blob
    log.append(KIND, bytes(PUSHED_BYTES_MAX))
    (_, served) = bar.appends(log, 2)
    assert isinstance(served, Serve) and (served.pushed, served.blob) == (True, b"")


def test_chunk_whose_own_tip_nobody_verified_is_pushed_from_the_store() -> None:
    """A run is cut before an island that it reaches; the store joins both to a run that ends with a good signature."""
    bar, log = feeding()
    for _ in range(4):
        log.append(KIND, b"")
    (island,) = bar.hears_run(FROM_AUTHOR, run_of(log, 5))
    assert isinstance(island, Accepted) and not island.attached
    answers = bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    (served,) = (answer for answer in answers if isinstance(answer, Serve))
    assert served == pushed(TO_RELAY, log, 3, 4)
    assert served.blob == b""
    assert SentMessage(TO_RELAY, announce(log)) in bar.ticks(ANNOUNCE_PAUSE_S)


def test_prune_stops_pushes_until_the_next_want() -> None:
    bar, log = feeding()
    assert bar.hears(TO_RELAY, Prune(log.log_id)) == []
    log.append(KIND, b"unheard")
    assert bar.hears_run(FROM_AUTHOR, run_of(log, 3)) == [taken(run_of(log, 3), log)]
    (served,) = bar.hears(TO_RELAY, want(log, at(log), 2, 0))
    assert isinstance(served, Serve) and not served.pushed
    log.append(KIND, b"heard again")
    assert bar.hears_run(FROM_AUTHOR, run_of(log, 4)) == [taken(run_of(log, 4), log), pushed(TO_RELAY, log, 4, 4)]


def test_prune_of_an_unknown_log_is_ignored() -> None:
    bar, _ = feeding()
    assert bar.hears(TO_RELAY, Prune(b"unknown to all. ")) == []
    assert TO_RELAY in bar.node.links


def test_forked_log_is_announced_instead_of_pushed() -> None:
    bar, log = feeding()
    other = log.fork(1)
    other.append(KIND, b"another story")
    bar.hears_run(FROM_AUTHOR, run_of(other, 1))
    bar.does(ReadBackDone(1, [log.entries[:3]]))
    bar.ticks(ANNOUNCE_PAUSE_S)
    log.append(KIND, b"goes on")
    answers = bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    assert answers == [taken(run_of(log, 3), log)]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == [SentMessage(link, announce(log)) for link in (TO_RELAY, TO_OTHER)]


@pytest.mark.parametrize(("device", "peer", "pauses"), [(SELF, RELAY, 1), (RELAY, SELF, 2)])
def test_lazy_peer_is_reminded_after_a_delay_set_by_serial_order(
    device: EnrolledDevice, peer: EnrolledDevice, pauses: int
) -> None:
    bar, log = OneNode(device), written(AUTHOR, 3)
    bar.meets(1, AUTHOR)
    bar.meets(2, peer)
    assert bar.hears(2, announce(log, 1)) == [SentMessage(2, want(log, at(log, 1)))]
    bar.hears_run(1, run_of(log))
    assert bar.node.deadline() == bar.now + pauses * REMIND_PAUSE_S
    assert announces(bar.ticks(pauses * REMIND_PAUSE_S)) == [], "it begins to wait for a whole pause"
    assert announces(bar.ticks(pauses * REMIND_PAUSE_S - 0.001)) == []
    assert announces(bar.ticks(0.001)) == [SentMessage(2, announce(log))]
    assert bar.ticks(0.25) == []


def test_first_entry_after_startup_skips_the_reminder_delay() -> None:
    """After a start nobody feeds anybody: a revocation must not wait for a reminder at each hop."""
    log = written(AUTHOR, 3)
    bar = holding(SELF, log)
    bar.meets(1, AUTHOR)
    bar.meets(2, RELAY)
    index = log.log_id[0] % BUCKETS_COUNT
    assert bar.hears(2, BucketLogs(frozenset({index}), tuple(bar.node.frontier.bucket_logs(index)))) == []
    log.append(KIND, b"first after the start")
    assert bar.hears_run(1, run_of(log, 3)) == [taken(run_of(log, 3), log)]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == [SentMessage(2, announce(log))]
    log.append(KIND, b"next")
    assert bar.hears_run(1, run_of(log, 4)) == [taken(run_of(log, 4), log)]
    assert bar.ticks(REMIND_PAUSE_S) == []
    assert bar.ticks(REMIND_PAUSE_S - 0.001) == []
    assert bar.ticks(0.001) == [SentMessage(2, announce(log))]


def test_reminder_is_dropped_if_the_peer_advertised_the_head() -> None:
    bar, log = feeding()
    log.append(KIND, b"next")
    bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    assert bar.hears(TO_OTHER, announce(log)) == []
    assert [announces(bar.ticks(2 * REMIND_PAUSE_S)) for _ in range(3)] == [[], [], []]


def test_new_reminders_wait_for_the_next_round() -> None:
    bar, logs = OneNode(SELF), [written(AUTHOR, 3, number=number) for number in range(2)]
    bar.meets(1, AUTHOR)
    bar.meets(2, RELAY)
    for log in logs:
        bar.hears(2, announce(log, 1))
    told = []
    for come in (logs[:1], logs[1:], [], []):
        for log in come:
            bar.hears_run(1, run_of(log))
        told.append(announces(bar.ticks(REMIND_PAUSE_S)))
    assert told == [[], [SentMessage(2, announce(logs[0]))], [SentMessage(2, announce(logs[1]))], []]


# -- Being fed -----------------------------------------------------------------------------------------------------


def test_duplicates_cause_one_prune_per_subscription() -> None:
    bar, log = OneNode(SELF), written(AUTHOR, 4)
    bar.meets(1, AUTHOR)
    bar.meets(2, RELAY)
    assert bar.hears(2, announce(log, 2)) == [SentMessage(2, want(log, at(log, 2)))]
    bar.hears_run(1, run_of(log, 0, 2))
    quiet = [SentMessage(2, Prune(log.log_id))]
    assert bar.hears_run(2, run_of(log, 0, 2)) == quiet
    assert bar.hears_run(2, run_of(log, 0, 2)) == []
    assert bar.hears(2, announce(log)) == [SentMessage(2, want(log, at(log), 2, 0))]
    bar.hears_run(1, run_of(log, 3))
    assert bar.hears_run(2, run_of(log, 3)) == quiet
    assert bar.hears_run(1, run_of(log, 3)) == []


def test_author_replaces_the_parent() -> None:
    bar, log = fed_by_relay((AUTHOR, 3))
    log.append(KIND, b"next")
    assert bar.hears_run(2, run_of(log, 4)) == [taken(run_of(log, 4), log), SentMessage(1, Prune(log.log_id))]
    log.append(KIND, b"and next")
    assert bar.hears_run(2, run_of(log, 5)) == [taken(run_of(log, 5), log)]


def test_lost_parent_is_replaced_by_the_most_advanced_peer() -> None:
    bar, log = fed_by_relay((AUTHOR, 0), (OTHER, 3), (AUTHOR, None), (OTHER, 3))
    assert bar.does(LinkDown(1)) == [SentMessage(3, want(log, at(log), 3))]
    assert bar.does(LinkDown(3)) == [SentMessage(5, want(log, at(log), 3))]
    assert bar.does(LinkDown(5)) == [SentMessage(2, want(log, at(log, 0), 3, 0))]
    assert bar.does(LinkDown(2)) == [SentMessage(4, want(log, at(log), 3))], (
        "it never said that it has anything of the log"
    )
    assert bar.does(LinkDown(4)) == []


def test_parent_that_goes_down_is_replaced_by_the_peer_nearest_to_the_author() -> None:
    bar, log = fed_by_relay((OTHER, None), (AUTHOR, None), (RELAY, None))
    for link, hops in ((2, 3), (3, 1), (4, 2)):
        assert bar.hears(link, announce(log, hops=hops)) == []
    assert bar.does(LinkDown(1)) == [SentMessage(3, want(log, at(log), 3))]


def test_child_is_grafted_only_as_a_last_resort() -> None:
    bar, log = fed_by_relay((OTHER, 3), (AUTHOR, 0))
    bar.hears(2, want(log, at(log), 3))
    assert bar.does(LinkDown(1)) == [SentMessage(3, want(log, at(log, 0), 3, 0))]
    assert bar.does(LinkDown(3)) == [SentMessage(2, want(log, at(log), 3))]
    log.append(KIND, b"comes from there")
    assert bar.hears_run(2, run_of(log, 4)) == [taken(run_of(log, 4), log)]


def test_want_from_the_parent_grafts_another_peer_but_no_child() -> None:
    bar, log = fed_by_relay((OTHER, 3), (AUTHOR, 3))
    bar.hears(2, want(log, at(log), 3))
    answers = bar.hears(1, want(log, at(log), 3))
    assert [answer for answer in answers if isinstance(answer, SentMessage)] == [SentMessage(3, want(log, at(log), 3))]
    answers = bar.hears(3, want(log, at(log), 3))
    assert [answer for answer in answers if isinstance(answer, SentMessage)] == []


def test_missing_response_removes_the_parent() -> None:
    bar, log = fed_by_relay((OTHER, None))
    assert bar.does(LinkDown(1)) == [SentMessage(2, want(log, at(log), 3))]
    assert bar.hears(2, Missing(log.log_id, at(log))) == []
    bar.meets(3, RELAY)
    assert bar.hears(3, announce(log)) == []
    log.append(KIND, b"heard from who comes next")
    assert bar.hears(3, announce(log)) == [SentMessage(3, want(log, at(log), 3, 0))]


# -- Nearer to the author ------------------------------------------------------------------------------------------


def test_peer_that_is_nearer_to_the_author_takes_over_and_nothing_is_sent_twice() -> None:
    bar, log = fed_by_relay((OTHER, None))
    assert bar.hears(2, announce(log, hops=1)) == []
    assert bar.hears(2, announce(log, hops=0)) == [
        SentMessage(2, want(log, at(log), 3)),
        SentMessage(1, Prune(log.log_id)),
    ]
    log.append(KIND, b"was on its way")
    assert bar.hears_run(1, run_of(log, 4), hops=1) == [taken(run_of(log, 4), log)]
    assert bar.hears_run(2, run_of(log, 4), hops=0) == []
    log.append(KIND, b"next")
    assert bar.hears_run(2, run_of(log, 5), hops=0) == [taken(run_of(log, 5), log)]


def test_peer_that_is_nearer_and_behind_does_not_take_over() -> None:
    bar, log = fed_by_relay((OTHER, None))
    assert bar.hears(2, announce(log, 2, hops=0)) == []


def test_distant_peer_is_offered_our_shorter_path() -> None:
    bar, log = fed_by_relay((OTHER, None))
    assert bar.hears(2, announce(log, hops=3)) == []
    assert bar.hears(2, announce(log, 2, hops=4)) == [SentMessage(2, announce(log, hops=2))]
    bar.hears(2, want(log, at(log), 3))
    assert bar.hears(2, announce(log, hops=4)) == [], "it is fed here"


def test_false_hop_count_is_believed_only_once() -> None:
    """It says that it is the author's neighbour, and never sends anything: what it withholds comes by reminders."""
    bar, log = fed_by_relay((OTHER, None))
    liar, relay = 2, 1
    believed = 0
    for number in range(12):
        believed += bool(bar.hears(liar, announce(log, hops=0)))
        log.append(KIND, b"%d" % number)
        if bar.hears(relay, announce(log, hops=1)):
            bar.hears_run(relay, run_of(log, log.head_seq), hops=1)
    assert believed == 1
    assert bar.node.frontier.logs[log.log_id].heads() == [at(log)]


def test_losing_a_lazy_link_changes_no_tree() -> None:
    bar, _ = fed_by_relay((OTHER, 3), (AUTHOR, 3))
    assert bar.does(LinkDown(3)) == []


# -- Set aside -----------------------------------------------------------------------------------------------------


def revoke(bar: OneNode, device: EnrolledDevice, *cut: tuple[LogWriter, int], number: int = 1) -> list[DecodedEffect]:
    """The authority's statement arrives in this node's own control log."""
    control = LogWriter(SELF, Lane.CONTROL, number=number)
    control.append(Kind.REVOCATION, VENUE.revocation(device, *cut, number=number))
    return bar.appends(control)


def test_revocation_quarantines_current_and_future_logs() -> None:
    log, later = written(AUTHOR, 3), written(AUTHOR, 2, number=7)
    bar = holding(SELF, log)
    bar.meets(1, RELAY)
    assert bar.node.frontier.quarantined == set()
    assert any(isinstance(answer, Revoked) for answer in revoke(bar, AUTHOR))
    assert bar.node.frontier.quarantined == {log.log_id}
    main = bar.node.frontier.main_digest()
    bar.hears(1, announce(later))
    bar.hears_run(1, run_of(later))
    assert bar.node.frontier.quarantined == {log.log_id, later.log_id}
    assert bar.node.frontier.main_digest() == main


def test_log_that_forked_is_quarantined_with_its_proof() -> None:
    log = written(AUTHOR, 3)
    other = log.fork(1)
    other.append(KIND, b"other")
    bar = holding(SELF, log)
    bar.meets(1, AUTHOR)
    bar.hears_run(1, run_of(other, 1))
    assert bar.node.frontier.quarantined == set()
    bar.does(ReadBackDone(1, [log.entries[:2]]))
    assert bar.node.frontier.quarantined == {log.log_id}
    assert bar.node.frontier.main_digest() == Frontier().main_digest() != bar.digest
    assert bar.node.frontier.quarantine_digest() != EMPTY_QUARANTINE_DIGEST


def test_fork_proof_quarantines_a_log_before_it_arrives() -> None:
    log = written(AUTHOR, 3)
    other = log.fork(1)
    other.append(KIND, b"other")
    proof = prove_fork(log.entries[0], log.entries[1], other.entries[1], VENUE.root)
    assert proof is not None
    control = LogWriter(RELAY, Lane.CONTROL)
    control.append(Kind.FORK_PROOF, proof.body)
    bar = OneNode(SELF)
    bar.meets(1, RELAY)
    bar.hears_run(1, run_of(control))
    assert bar.node.frontier.quarantined == {log.log_id}
    main = bar.node.frontier.main_digest()
    bar.hears(1, announce(log))
    bar.hears_run(1, run_of(log))
    assert bar.node.frontier.main_digest() == main


def test_log_that_is_quarantined_is_served_behind_every_lane() -> None:
    log = written(AUTHOR, 3)
    bar = holding(SELF, log)
    bar.meets(1, RELAY)
    revoke(bar, AUTHOR)
    (served,) = bar.hears(1, want(log, at(log)))
    assert isinstance(served, Serve)
    assert served.lane == 3 > max(Lane)


def test_quarantined_logs_are_compared_on_their_own_schedule() -> None:
    log = written(AUTHOR, 3)
    bar = holding(SELF, log)
    bar.meets(1, RELAY)
    revoke(bar, AUTHOR)
    frontier = bar.node.frontier
    bar.hears(1, Digest(frontier.main_digest(), frontier.quarantine_digest()))
    told = Digest(frontier.main_digest(), EMPTY_QUARANTINE_DIGEST)
    part = SentMessage(1, FrontierPart((frontier.logs[log.log_id].summary(),)))
    assert bar.hears(1, told) == [part]
    assert bar.hears(1, told) == []
    bar.now += QUARANTINE_PAUSE_S - 0.001
    assert bar.hears(1, told) == []
    bar.now += 0.001
    assert bar.hears(1, told) == [part]
    bar.now += QUARANTINE_PAUSE_S
    assert bar.hears(1, Digest(frontier.main_digest(), frontier.quarantine_digest())) == []


def test_untrusted_bytes_are_bounded_until_the_cutoff_is_raised(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    log = written(AUTHOR, 20)
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", sum(map(len, log.entries[:4])))
    bar = OneNode(SELF)
    bar.meets(1, RELAY)
    revoke(bar, AUTHOR)
    bar.hears(1, announce(log))
    for seq in range(4):
        assert bar.hears_run(1, run_of(log, seq, seq))[0] == taken(run_of(log, seq, seq), log)
    notes = [answer for seq in range(4, 10) for answer in bar.hears_run(1, run_of(log, seq, seq))]
    assert [type(note) for note in notes] == [Note]
    assert log.log_id.hex() in str(notes) and "still growing" in str(notes)
    assert bar.node.frontier.logs[log.log_id].heads() == [at(log, 3)]
    revoke(bar, AUTHOR, (log, 6), number=2)
    assert Accepted in {type(answer) for answer in bar.hears_run(1, run_of(log, 4, 9))}
    assert bar.node.frontier.logs[log.log_id].heads() == [at(log, 6)]
    assert bar.hears_run(1, run_of(log, 7)) == []


def test_endless_fork_is_bounded_and_closes_no_link(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    log = written(AUTHOR, 12)
    branch = log.fork(6)
    for number in range(12):
        branch.append(KIND, b"story %02d" % number)
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", 3 * len(branch.entries[-1]))
    bar = OneNode(SELF)
    bar.meets(1, AUTHOR)
    bar.hears_run(1, run_of(log, 0, 6))
    (question,) = bar.hears_run(1, run_of(branch, 6, 6))
    assert isinstance(question, ReadBack)
    bar.does(ReadBackDone(question.token, [log.entries[s.first_seq : s.last_seq + 1] for (s,) in question.pieces]))
    assert bar.node.untrusted_from == {log.log_id: 6}
    notes = [answer for seq in range(7, 18) for answer in bar.hears_run(1, run_of(branch, seq, seq))]
    assert sum(isinstance(answer, Note) for answer in notes) == 1
    assert bar.node.frontier.logs[log.log_id].heads() == [at(log, 6), at(branch, 9)]
    assert 1 in bar.node.links


def test_stale_announcement_is_not_wanted() -> None:
    bar, log = OneNode(SELF), written(AUTHOR, 30)
    bar.meets(1, AUTHOR)
    bar.meets(2, RELAY)
    for seq in range(30):
        bar.hears_run(1, run_of(log, seq, seq))
    assert [seq for seq in range(30) if bar.hears(2, announce(log, seq))] == []


def test_entries_over_the_budget_are_not_requested_again(monkeypatch: pytest.MonkeyPatch) -> None:
    log = written(AUTHOR, 20)
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", sum(map(len, log.entries[:4])))
    bar = OneNode(SELF)
    bar.meets(1, RELAY)
    revoke(bar, AUTHOR)
    bar.hears(1, announce(log))
    for seq in range(8):
        bar.hears_run(1, run_of(log, seq, seq))
    bar.node._fetches.on_missing(1, log.log_id, at(log))
    assert bar.hears(1, FrontierPart((LogSummary(log.log_id, (at(log),), ()),))) == []


def test_branch_that_the_store_must_compare_is_no_duplicate() -> None:
    log = written(AUTHOR, 4)
    branch = log.fork(2)
    branch.append(KIND, b"new")
    bar = holding(SELF, log)
    bar.meets(1, AUTHOR)
    bar.meets(2, RELAY)
    log.append(KIND, b"x")
    bar.hears_run(1, run_of(log, 4))
    bar.hears(2, announce(branch))
    bar.hears(2, FrontierPart((LogSummary(branch.log_id, (at(branch), at(log)), ()),)))
    assert not [said for said in bar.hears_run(2, run_of(branch, 1, 2)) if isinstance(said, SentMessage)]
