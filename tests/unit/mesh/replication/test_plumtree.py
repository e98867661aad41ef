"""Eager push, graft, prune and quarantine, observed through a node."""

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.limits import BUCKETS_COUNT
from mesh.replication.announcements import ANNOUNCE_PAUSE_S, REMIND_PAUSE_S
from mesh.replication.anti_entropy import QUARANTINE_PAUSE_S
from mesh.replication.events import Accepted, LinkDown, Note, ReadBack, ReadBackDone, Revoked, Serve
from mesh.replication.frontier import EMPTY_QUARANTINE_DIGEST, Frontier, LogSummary, Segment
from mesh.replication.ingest import VERIFY_AT_ONCE_ENTRIES_MAX
from mesh.replication.messages import Announce, BucketLogs, Digest, FrontierPart, Missing, Prune, Want
from mesh.replication.plumtree import IDLE_LOG_S, PUSHED_BYTES_MAX
from tests.support.factory import LogWriter
from tests.support.replication.batches import forked, proof_of
from tests.support.replication.node_driver import KIND, OneNode, SentMessage, at, run_of, taken, written
from tests.support.replication.sample_logs import AUTHOR, OTHER, RELAY, SELF, VENUE, connected

FROM_AUTHOR, TO_RELAY, TO_OTHER = 1, 2, 3


def announces(effects):
    return [effect for effect in effects if isinstance(effect, SentMessage) and isinstance(effect.message, Announce)]


def pushed(link, log, first_seq, last_seq):
    return Serve(link, log.log_id, (Segment(0, first_seq, last_seq),), (), int(Lane.MONEY), pushed=True, hops=1)


def announce(log, seq=-1, *, hops=1):
    return Announce(((log.log_id, at(log, seq)),), hops)


def want(log, target, *locator):
    return Want(log.log_id, target, tuple(at(log, seq) for seq in locator))


def with_subscriber():
    """Return a node with three entries from the author. RELAY subscribes to the log, and OTHER is a lazy peer."""
    log = written(AUTHOR, 3)
    bar = connected(AUTHOR, RELAY, OTHER)
    bar.hears_run(FROM_AUTHOR, run_of(log))
    (served,) = bar.hears(TO_RELAY, want(log, at(log)))
    assert isinstance(served, Serve) and not served.pushed
    assert bar.hears(TO_OTHER, announce(log)) == []
    assert bar.ticks(ANNOUNCE_PAUSE_S) == []
    return bar, log


def with_parent(*others):
    """Return a node with four entries from RELAY on link 1. `others` are (peer, advertised seq) pairs."""
    log = written(AUTHOR, 4)
    bar = connected(RELAY)
    assert bar.hears(1, announce(log)) == [SentMessage(1, want(log, at(log)))]
    assert bar.hears_run(1, run_of(log), hops=1) == [taken(run_of(log), log)]
    for link, (peer, seq) in enumerate(others, 2):
        bar.meets(link, peer)
        if seq is not None:
            assert bar.hears(link, announce(log, seq)) == []
    return bar, log


# -- As a parent ---------------------------------------------------------------------------------------------------


def test_entry_is_pushed_unchanged_to_subscribers_only():
    bar, log = with_subscriber()
    log.append(KIND, b"next")
    effects = bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    assert effects == [taken(run_of(log, 3), log), pushed(TO_RELAY, log, 3, 3)]
    assert isinstance(effects[1], Serve)
    assert effects[1].blob == run_of(log, 3).blob
    log.append(KIND, b"and next")
    assert bar.hears_run(FROM_AUTHOR, run_of(log, 4))[1:] == [pushed(TO_RELAY, log, 4, 4)]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == []


def test_subscriber_that_is_ahead_gets_no_push():
    bar, log = with_subscriber()
    log.append(KIND, b"next")
    assert bar.hears(TO_RELAY, announce(log)) == [SentMessage(TO_RELAY, want(log, at(log), 2, 0))]
    assert bar.hears_run(FROM_AUTHOR, run_of(log, 3)) == [taken(run_of(log, 3), log)]


def test_only_small_batches_are_pushed_from_memory():
    bar = connected(RELAY)
    log = written(SELF, 2)
    (_, served) = bar.appends(log)
    assert isinstance(served, Serve) and served.blob == run_of(log).blob
    log.append(KIND, bytes(PUSHED_BYTES_MAX))
    (_, served) = bar.appends(log, 2)
    assert isinstance(served, Serve) and (served.pushed, served.blob) == (True, b"")


def test_batch_with_an_unverified_tip_is_pushed_from_the_store():
    """A batch is split before a detached segment, so its first part ends in an unverified signature."""
    bar, log = with_subscriber()
    for _ in range(4):
        log.append(KIND, b"")
    (detached,) = bar.hears_run(FROM_AUTHOR, run_of(log, 5))
    assert isinstance(detached, Accepted) and not detached.attached
    effects = bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    (served,) = (effect for effect in effects if isinstance(effect, Serve))
    assert served == pushed(TO_RELAY, log, 3, 4)
    assert served.blob == b""
    assert SentMessage(TO_RELAY, announce(log)) in bar.ticks(ANNOUNCE_PAUSE_S)


@pytest.mark.parametrize("count", range(1, VERIFY_AT_ONCE_ENTRIES_MAX + 2))
def test_only_a_small_batch_is_fully_verified_on_arrival(count):
    bar, log = with_subscriber()
    for _ in range(count):
        log.append(KIND, b"")
    accepted, _ = bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    assert accepted.signatures_verified == (count <= VERIFY_AT_ONCE_ENTRIES_MAX)


@pytest.mark.parametrize("forged", range(3))
def test_small_batch_with_a_bad_signature_is_relayed_and_left_to_the_verifier(forged):
    bar, log = with_subscriber()
    for index in range(4):
        (log.append_forged if index == forged else log.append)(KIND, b"")
    accepted, served = bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    assert not accepted.signatures_verified and not accepted.run.is_signed
    assert served == pushed(TO_RELAY, log, 3, 6)


def test_prune_stops_pushes_until_the_next_want():
    bar, log = with_subscriber()
    assert bar.hears(TO_RELAY, Prune(log.log_id)) == []
    log.append(KIND, b"unheard")
    assert bar.hears_run(FROM_AUTHOR, run_of(log, 3)) == [taken(run_of(log, 3), log)]
    (served,) = bar.hears(TO_RELAY, want(log, at(log), 2, 0))
    assert isinstance(served, Serve) and not served.pushed
    log.append(KIND, b"heard again")
    assert bar.hears_run(FROM_AUTHOR, run_of(log, 4)) == [taken(run_of(log, 4), log), pushed(TO_RELAY, log, 4, 4)]


def test_prune_of_an_unknown_log_is_ignored():
    bar, _ = with_subscriber()
    assert bar.hears(TO_RELAY, Prune(b"unknown to all. ")) == []
    assert TO_RELAY in bar.node.links


def test_forked_log_is_announced_instead_of_pushed():
    bar, log = with_subscriber()
    other = forked(log, 1, 2)
    bar.hears_run(FROM_AUTHOR, run_of(other, 1))
    bar.does(ReadBackDone(1, [log.entries[:3]]))
    bar.ticks(ANNOUNCE_PAUSE_S)
    log.append(KIND, b"goes on")
    effects = bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    assert effects == [taken(run_of(log, 3), log)]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == [SentMessage(link, announce(log)) for link in (TO_RELAY, TO_OTHER)]


@pytest.mark.parametrize(("device", "peer", "pauses"), [(SELF, RELAY, 1), (RELAY, SELF, 2)])
def test_lazy_peer_is_reminded_after_a_delay_set_by_serial_order(device, peer, pauses):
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


def test_first_entry_after_startup_skips_the_reminder_delay():
    """No trees exist after startup, and a revocation must not wait for a reminder at each hop."""
    log = written(AUTHOR, 3)
    bar = connected(AUTHOR, RELAY, logs=[log])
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


def test_reminder_is_dropped_if_the_peer_advertised_the_head():
    bar, log = with_subscriber()
    log.append(KIND, b"next")
    bar.hears_run(FROM_AUTHOR, run_of(log, 3))
    assert bar.hears(TO_OTHER, announce(log)) == []
    assert [announces(bar.ticks(2 * REMIND_PAUSE_S)) for _ in range(3)] == [[], [], []]


def test_new_reminders_wait_for_the_next_round():
    bar, logs = connected(AUTHOR, RELAY), [written(AUTHOR, 3, number=number) for number in range(2)]
    for log in logs:
        bar.hears(2, announce(log, 1))
    outcome = []
    for come in (logs[:1], logs[1:], [], []):
        for log in come:
            bar.hears_run(1, run_of(log))
        outcome.append(announces(bar.ticks(REMIND_PAUSE_S)))
    assert outcome == [[], [SentMessage(2, announce(logs[0]))], [SentMessage(2, announce(logs[1]))], []]


# -- As a child ----------------------------------------------------------------------------------------------------


def test_duplicates_cause_one_prune_per_subscription():
    bar, log = connected(AUTHOR, RELAY), written(AUTHOR, 4)
    assert bar.hears(2, announce(log, 2)) == [SentMessage(2, want(log, at(log, 2)))]
    bar.hears_run(1, run_of(log, 0, 2))
    prune = [SentMessage(2, Prune(log.log_id))]
    assert bar.hears_run(2, run_of(log, 0, 2)) == prune
    assert bar.hears_run(2, run_of(log, 0, 2)) == []
    assert bar.hears(2, announce(log)) == [SentMessage(2, want(log, at(log), 2, 0))]
    bar.hears_run(1, run_of(log, 3))
    assert bar.hears_run(2, run_of(log, 3)) == prune
    assert bar.hears_run(1, run_of(log, 3)) == []


def test_author_replaces_the_parent():
    bar, log = with_parent((AUTHOR, 3))
    log.append(KIND, b"next")
    assert bar.hears_run(2, run_of(log, 4)) == [taken(run_of(log, 4), log), SentMessage(1, Prune(log.log_id))]
    log.append(KIND, b"and next")
    assert bar.hears_run(2, run_of(log, 5)) == [taken(run_of(log, 5), log)]


def test_lost_parent_is_replaced_by_the_most_advanced_peer():
    bar, log = with_parent((AUTHOR, 0), (OTHER, 3), (AUTHOR, None), (OTHER, 3))
    assert bar.does(LinkDown(1)) == [SentMessage(3, want(log, at(log), 3))]
    assert bar.does(LinkDown(3)) == [SentMessage(5, want(log, at(log), 3))]
    assert bar.does(LinkDown(5)) == [SentMessage(2, want(log, at(log, 0), 3, 0))]
    assert bar.does(LinkDown(2)) == [SentMessage(4, want(log, at(log), 3))], "it advertised no head"
    assert bar.does(LinkDown(4)) == []


def test_tree_of_an_idle_log_is_not_repaired_but_its_next_entry_is_fetched():
    bar, log = with_parent((OTHER, 3))
    bar.now += IDLE_LOG_S
    assert bar.does(LinkDown(1)) == []
    log.append(KIND, b"after a quiet hour")
    assert bar.hears(2, announce(log)) == [SentMessage(2, want(log, at(log), 3, 0))]


def test_parent_that_goes_down_is_replaced_by_the_peer_nearest_to_the_author():
    bar, log = with_parent((OTHER, None), (AUTHOR, None), (RELAY, None))
    for link, hops in ((2, 3), (3, 1), (4, 2)):
        assert bar.hears(link, announce(log, hops=hops)) == []
    assert bar.does(LinkDown(1)) == [SentMessage(3, want(log, at(log), 3))]


def test_child_is_grafted_only_as_a_last_resort():
    bar, log = with_parent((OTHER, 3), (AUTHOR, 0))
    bar.hears(2, want(log, at(log), 3))
    assert bar.does(LinkDown(1)) == [SentMessage(3, want(log, at(log, 0), 3, 0))]
    assert bar.does(LinkDown(3)) == [SentMessage(2, want(log, at(log), 3))]
    log.append(KIND, b"comes from there")
    assert bar.hears_run(2, run_of(log, 4)) == [taken(run_of(log, 4), log)]


def test_want_from_the_parent_grafts_another_peer_but_no_child():
    bar, log = with_parent((OTHER, 3), (AUTHOR, 3))
    bar.hears(2, want(log, at(log), 3))
    effects = bar.hears(1, want(log, at(log), 3))
    assert [effect for effect in effects if isinstance(effect, SentMessage)] == [SentMessage(3, want(log, at(log), 3))]
    effects = bar.hears(3, want(log, at(log), 3))
    assert [effect for effect in effects if isinstance(effect, SentMessage)] == []


def test_missing_response_removes_the_parent():
    bar, log = with_parent((OTHER, None))
    assert bar.does(LinkDown(1)) == [SentMessage(2, want(log, at(log), 3))]
    assert bar.hears(2, Missing(log.log_id, at(log))) == []
    bar.meets(3, RELAY)
    assert bar.hears(3, announce(log)) == []
    log.append(KIND, b"heard from who comes next")
    assert bar.hears(3, announce(log)) == [SentMessage(3, want(log, at(log), 3, 0))]


# -- Nearer to the author ------------------------------------------------------------------------------------------


def test_nearer_peer_becomes_the_parent():
    bar, log = with_parent((OTHER, None))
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


def test_peer_that_is_nearer_and_behind_does_not_take_over():
    bar, log = with_parent((OTHER, None))
    assert bar.hears(2, announce(log, 2, hops=0)) == []


def test_distant_peer_is_offered_our_shorter_path():
    bar, log = with_parent((OTHER, None))
    assert bar.hears(2, announce(log, hops=3)) == []
    assert bar.hears(2, announce(log, 2, hops=4)) == [SentMessage(2, announce(log, hops=2))]
    bar.hears(2, want(log, at(log), 3))
    assert bar.hears(2, announce(log, hops=4)) == [], "already our child"


def test_false_hop_count_is_believed_only_once():
    """The liar claims zero hops but sends nothing, so entries arrive through reminders."""
    bar, log = with_parent((OTHER, None))
    liar, relay = 2, 1
    believed = 0
    for number in range(12):
        believed += bool(bar.hears(liar, announce(log, hops=0)))
        log.append(KIND, b"%d" % number)
        if bar.hears(relay, announce(log, hops=1)):
            bar.hears_run(relay, run_of(log, log.head_seq), hops=1)
    assert believed == 1
    assert bar.node.frontier.logs[log.log_id].heads() == [at(log)]


def test_losing_a_lazy_link_changes_no_tree():
    bar, _ = with_parent((OTHER, 3), (AUTHOR, 3))
    assert bar.does(LinkDown(3)) == []


# -- Quarantine ----------------------------------------------------------------------------------------------------


def revoke(bar, device, *cut, number=1):
    control = LogWriter(SELF, Lane.CONTROL, number=number)
    control.append(Kind.REVOCATION, VENUE.revocation(device, *cut, number=number))
    return bar.appends(control)


def test_revocation_quarantines_current_and_future_logs():
    log, later = written(AUTHOR, 3), written(AUTHOR, 2, number=7)
    bar = connected(RELAY, logs=[log])
    assert bar.node.frontier.quarantined == set()
    assert any(isinstance(effect, Revoked) for effect in revoke(bar, AUTHOR))
    assert bar.node.frontier.quarantined == {log.log_id}
    main = bar.node.frontier.main_digest()
    bar.hears(1, announce(later))
    bar.hears_run(1, run_of(later))
    assert bar.node.frontier.quarantined == {log.log_id, later.log_id}
    assert bar.node.frontier.main_digest() == main


def test_log_that_forked_is_quarantined_with_its_proof():
    log = written(AUTHOR, 3)
    other = forked(log, 1, 2)
    bar = connected(AUTHOR, logs=[log])
    bar.hears_run(1, run_of(other, 1))
    assert bar.node.frontier.quarantined == set()
    bar.does(ReadBackDone(1, [log.entries[:2]]))
    assert bar.node.frontier.quarantined == {log.log_id}
    assert bar.node.frontier.main_digest() == Frontier().main_digest() != bar.digest
    assert bar.node.frontier.quarantine_digest() != EMPTY_QUARANTINE_DIGEST


def test_fork_proof_quarantines_a_log_before_it_arrives():
    log = written(AUTHOR, 3)
    other = forked(log, 1, 2)
    proof = proof_of(log, other, 1)
    control = LogWriter(RELAY, Lane.CONTROL)
    control.append(Kind.FORK_PROOF, proof)
    bar = connected(RELAY)
    bar.hears_run(1, run_of(control))
    assert bar.node.frontier.quarantined == {log.log_id}
    main = bar.node.frontier.main_digest()
    bar.hears(1, announce(log))
    bar.hears_run(1, run_of(log))
    assert bar.node.frontier.main_digest() == main


def test_quarantined_log_has_the_lowest_priority():
    log = written(AUTHOR, 3)
    bar = connected(RELAY, logs=[log])
    revoke(bar, AUTHOR)
    (served,) = bar.hears(1, want(log, at(log)))
    assert isinstance(served, Serve)
    assert served.lane == 3 > max(Lane)


def test_quarantined_logs_are_compared_on_their_own_schedule():
    log = written(AUTHOR, 3)
    bar = connected(RELAY, logs=[log])
    revoke(bar, AUTHOR)
    frontier = bar.node.frontier
    bar.hears(1, Digest(frontier.main_digest(), frontier.quarantine_digest()))
    outcome = Digest(frontier.main_digest(), EMPTY_QUARANTINE_DIGEST)
    part = SentMessage(1, FrontierPart((frontier.logs[log.log_id].summary(),)))
    assert bar.hears(1, outcome) == [part]
    assert bar.hears(1, outcome) == []
    bar.now += QUARANTINE_PAUSE_S - 0.001
    assert bar.hears(1, outcome) == []
    bar.now += 0.001
    assert bar.hears(1, outcome) == [part]
    bar.now += QUARANTINE_PAUSE_S
    assert bar.hears(1, Digest(frontier.main_digest(), frontier.quarantine_digest())) == []


def test_untrusted_bytes_are_bounded_until_the_cutoff_is_raised(monkeypatch):
    log = written(AUTHOR, 20)
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", sum(map(len, log.entries[:4])))
    bar = connected(RELAY)
    revoke(bar, AUTHOR)
    bar.hears(1, announce(log))
    for seq in range(4):
        assert bar.hears_run(1, run_of(log, seq, seq))[0] == taken(run_of(log, seq, seq), log)
    notes = [effect for seq in range(4, 10) for effect in bar.hears_run(1, run_of(log, seq, seq))]
    assert [type(note) for note in notes] == [Note]
    assert log.log_id.hex() in str(notes) and "still growing" in str(notes)
    assert bar.node.frontier.logs[log.log_id].heads() == [at(log, 3)]
    bar.hears(1, Missing(log.log_id, at(log)))
    assert bar.hears(1, FrontierPart((LogSummary(log.log_id, (at(log),), ()),))) == [], "not requested again"
    revoke(bar, AUTHOR, (log, 6), number=2)
    assert Accepted in {type(effect) for effect in bar.hears_run(1, run_of(log, 4, 9))}
    assert bar.node.frontier.logs[log.log_id].heads() == [at(log, 6)]
    assert bar.hears_run(1, run_of(log, 7)) == []


def test_endless_fork_is_bounded_and_closes_no_link(monkeypatch):
    log = written(AUTHOR, 12)
    branch = log.fork(6)
    for number in range(12):
        branch.append(KIND, b"story %02d" % number)
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", 3 * len(branch.entries[-1]))
    bar = connected(AUTHOR)
    bar.hears_run(1, run_of(log, 0, 6))
    (question,) = bar.hears_run(1, run_of(branch, 6, 6))
    assert isinstance(question, ReadBack)
    bar.does(ReadBackDone(question.token, [log.entries[s.first_seq : s.last_seq + 1] for (s,) in question.pieces]))
    assert bar.node.untrusted_from == {log.log_id: 6}
    notes = [effect for seq in range(7, 18) for effect in bar.hears_run(1, run_of(branch, seq, seq))]
    assert sum(isinstance(effect, Note) for effect in notes) == 1
    assert bar.node.frontier.logs[log.log_id].heads() == [at(log, 6), at(branch, 9)]
    assert 1 in bar.node.links


def test_stale_announcement_is_not_wanted():
    bar, log = connected(AUTHOR, RELAY), written(AUTHOR, 30)
    for seq in range(30):
        bar.hears_run(1, run_of(log, seq, seq))
    assert [seq for seq in range(30) if bar.hears(2, announce(log, seq))] == []


def test_pending_comparison_causes_no_prune():
    log = written(AUTHOR, 4)
    branch = forked(log, 2, 3)
    bar = connected(AUTHOR, RELAY, logs=[log])
    log.append(KIND, b"x")
    bar.hears_run(1, run_of(log, 4))
    bar.hears(2, announce(branch))
    bar.hears(2, FrontierPart((LogSummary(branch.log_id, (at(branch), at(log)), ()),)))
    assert not [sent for sent in bar.hears_run(2, run_of(branch, 1, 2)) if isinstance(sent, SentMessage)]
