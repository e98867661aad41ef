"""A node's pushes, announcements and trust changes after new entries."""

import pytest

from mesh.core.entry import LOG_ID_BYTES, entry_id
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import NotTheAuthority, parse_revocation
from mesh.errors import PeerError
from mesh.limits import ANNOUNCE_LOGS_PER_FRAME_MAX, KEEPALIVE_S, WANT_RETRY_S
from mesh.replication import events
from mesh.replication.announcements import ANNOUNCE_PAUSE_S, REMIND_PAUSE_S
from mesh.replication.frontier import Segment
from mesh.replication.messages import Announce, Digest, Hello, RevocationNotice, Want
from tests.support.factory import LogWriter, Venue
from tests.support.replication.batches import forked, proof_of
from tests.support.replication.node_driver import (
    KIND,
    OneNode,
    SentMessage,
    at,
    genesis_of,
    hung_up,
    run_of,
    taken,
    written,
)
from tests.support.replication.sample_logs import AUTHOR, OTHER, RELAY, SELF, VENUE, connected
from tests.vectors.make import flipped


def own(log, first_seq=0):
    batch = run_of(log, first_seq)
    return events.Accepted(
        batch, 0, genesis_of(log), on_disk=True, attached=True, parent=None, signatures_verified=True
    )


def pushed(link, log, first_seq):
    segments = (Segment(0, first_seq, log.head_seq),)
    return events.Serve(link, log.log_id, segments, (), int(genesis_of(log).lane), pushed=True, hops=0)


def announced(link, *heads, hops=1):
    return SentMessage(link, Announce(tuple((log.log_id, head) for log, head in heads), hops))


# -- Own entries ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("lane", list(Lane))
def test_own_entries_are_pushed_only_to_peers_in_sync(lane):
    bar = connected(RELAY, OTHER)
    bar.does(events.LinkUp(3, AUTHOR.certificate))
    log = written(SELF, 2, lane=lane)
    assert bar.appends(log) == [own(log), pushed(1, log, 0), pushed(2, log, 0)]
    log.append(KIND, b"next")
    assert bar.appends(log, 2) == [own(log, 2), pushed(1, log, 2), pushed(2, log, 2)]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == []


def test_lagging_peer_gets_announcements_until_it_requests_our_log():
    bar, log = connected(RELAY), written(SELF, 1)
    bar.appends(log)
    bar.ticks(1.0)
    bar.meets(2, OTHER)
    log.append(KIND, b"second")
    assert bar.appends(log, 1) == [own(log, 1), pushed(1, log, 1)]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == [announced(2, (log, at(log)), hops=0)]
    log.append(KIND, b"third")
    assert bar.appends(log, 2) == [own(log, 2), pushed(1, log, 2)]
    assert bar.hears(2, Want(log.log_id, at(log), ())) == [
        events.Serve(2, log.log_id, (Segment(0, 0, 2),), (), int(Lane.MONEY), pushed=False, hops=0)
    ]
    log.append(KIND, b"fourth")
    assert bar.appends(log, 3) == [own(log, 3), pushed(1, log, 3), pushed(2, log, 3)]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == []


def test_clone_cannot_extend_a_restored_own_log():
    log = written(SELF, 3)
    bar = connected(SELF, logs=[log])
    log.append(KIND, b"not ours")
    assert bar.hears_run(1, run_of(log, 3)) == [taken(run_of(log, 3), log, branch=1, parent=0)]
    assert bar.node.frontier.logs[log.log_id].branches[0].head == at(log, 2)


def test_restored_remote_log_is_extended():
    log = written(AUTHOR, 3)
    bar = connected(AUTHOR, logs=[log])
    log.append(KIND, b"theirs")
    assert bar.hears_run(1, run_of(log, 3)) == [taken(run_of(log, 3), log)]


# -- Announcements -------------------------------------------------------------------------------------------------


def test_announcements_are_batched_from_the_first_new_head():
    bar, log = connected(AUTHOR, RELAY), written(AUTHOR, 4)
    assert bar.node.deadline() == bar.now + KEEPALIVE_S
    for seq in (0, 2):
        bar.hears_run(1, run_of(log, seq, seq))
        due = bar.now + ANNOUNCE_PAUSE_S
        assert bar.node.deadline() == due
        assert bar.ticks(ANNOUNCE_PAUSE_S / 2) == []
        bar.hears_run(1, run_of(log, seq + 1, seq + 1))
        assert bar.node.deadline() == due
        bar.now = due
        assert bar.ticks(0) == [announced(2, (log, at(log, seq + 1)))], "the sender gets no echo"
        assert bar.node.deadline() > due + 1.0
        assert bar.ticks(0.1) == []
    bar.hears(1, Want(log.log_id, at(log), ()))
    assert bar.ticks(1.0) == []


def test_announcements_require_a_hello():
    bar, log = connected(AUTHOR), written(AUTHOR, 2)
    bar.does(events.LinkUp(2, RELAY.certificate))
    bar.hears_run(1, run_of(log))
    assert bar.hears(2, Hello(VENUE.root.venue_id, "north", bar.digest)) == [
        events.PeerReady(2, RELAY.certificate),
        SentMessage(2, Digest(bar.digest)),
        events.InSync(2),
    ]
    assert bar.ticks(1.0) == []


def test_announcements_fill_frames_in_arrival_order(monkeypatch):
    assert ANNOUNCE_LOGS_PER_FRAME_MAX == 4096
    monkeypatch.setattr("mesh.replication.announcements.ANNOUNCE_LOGS_PER_FRAME_MAX", 2)
    for count, sizes in ((2, [2]), (3, [2, 1]), (5, [2, 2, 1])):
        bar = connected(AUTHOR, RELAY)
        logs = [written(AUTHOR, 1, number=number) for number in range(count)]
        for log in logs:
            bar.hears_run(1, run_of(log))
        expected = []
        for size in sizes:
            expected.append(announced(2, *((log, at(log)) for log in logs[:size])))
            logs = logs[size:]
        assert bar.ticks(ANNOUNCE_PAUSE_S) == expected


def test_announcement_postpones_the_keepalive():
    bar, log = connected(AUTHOR, RELAY), written(AUTHOR, 2)
    assert bar.ticks(1.0) == []
    bar.hears_run(1, run_of(log))
    assert bar.ticks(0.25) == [announced(2, (log, at(log)))]
    assert bar.ticks(KEEPALIVE_S - 1.25) == [SentMessage(1, Digest(bar.digest))]
    assert bar.ticks(KEEPALIVE_S - 0.251) == []
    assert bar.ticks(0.001) == [SentMessage(link, Digest(bar.digest)) for link in (1, 2)], "coalesced"


def test_head_is_not_announced_to_a_peer_that_advertised_it():
    bar, log = connected(AUTHOR, RELAY, OTHER), written(AUTHOR, 2)
    bar.hears_run(1, run_of(log))
    assert bar.hears(2, Announce(((log.log_id, at(log)),), hops=2)) == []
    assert bar.ticks(1.0) == [announced(3, (log, at(log)))]


@pytest.mark.parametrize("stored_seq", [5, 8])
def test_only_heads_beyond_the_peers_are_announced(stored_seq):
    """A later, lower announcement must not lower the peer's known head."""
    bar, log = connected(AUTHOR, RELAY), written(AUTHOR, 12)
    bar.hears(2, Announce(((log.log_id, at(log, 8)),)))
    bar.hears(2, Announce(((log.log_id, at(log, 1)),)))
    assert bar.hears_run(2, run_of(log, 0, 2)) == [taken(run_of(log, 0, 2), log)]
    bar.hears_run(1, run_of(log, 3, stored_seq))
    assert bar.ticks(0.6) == []
    bar.hears_run(1, run_of(log, stored_seq + 1))
    assert bar.ticks(REMIND_PAUSE_S) == []
    assert bar.ticks(REMIND_PAUSE_S - 0.001) == []
    assert bar.ticks(0.001) == [announced(2, (log, at(log)))]


def test_rival_head_of_equal_height_is_announced():
    bar, log = connected(AUTHOR, RELAY), written(AUTHOR, 4)
    other = forked(log, 3, 4)
    bar.hears(2, Announce(((log.log_id, at(other)),)))
    bar.hears_run(1, run_of(log))
    assert bar.ticks(REMIND_PAUSE_S) == []
    assert bar.ticks(REMIND_PAUSE_S) == [announced(2, (log, at(log)))]


# -- Batches -------------------------------------------------------------------------------------------------------


def test_forged_genesis_is_rejected_despite_a_valid_tip():
    log = written(AUTHOR, 1)
    log.entries[0] = flipped(log.entries[0], -1)
    log.ids[0] = entry_id(log.entries[0])
    log.log_id = log.ids[0][:LOG_ID_BYTES]
    log.append(KIND, b"vouches for its beginning")
    bar = connected(AUTHOR)
    effects = bar.hears_run(1, run_of(log))
    assert bar.node.links == {}
    assert len(effects) == 2
    assert bar.node.frontier.logs == {}


def test_accepted_batch_caches_its_encoding():
    bar, log = connected(AUTHOR), written(AUTHOR, 3)
    (accepted,) = bar.hears_run(1, run_of(log))
    assert accepted == taken(run_of(log), log)
    assert isinstance(accepted, events.Accepted)
    assert accepted.run.received == run_of(log).blob


def test_fork_found_by_a_store_read_is_proven_and_announced():
    log = written(AUTHOR, 4)
    other = forked(log, 1, 2)
    bar = connected(AUTHOR, RELAY, logs=[log])
    assert bar.hears_run(1, run_of(other, 1)) == [events.ReadBack(1, log.log_id, ((Segment(0, 0, 1),),))]
    proof = proof_of(log, other, 1)
    assert bar.does(events.ReadBackDone(1, [log.entries[:2]])) == [
        taken(run_of(other, 1), log, branch=1, parent=0),
        events.LogUntrusted(log.log_id, 1),
        events.AppendProof(log.log_id, proof),
    ]
    assert bar.ticks(ANNOUNCE_PAUSE_S) == [announced(2, (log, at(other)))]


def test_batch_extends_other_timeouts_on_its_link():
    bar = connected(RELAY, OTHER)
    one, two = written(AUTHOR, 3, number=1), written(AUTHOR, 3, number=2)
    both = Announce(((one.log_id, at(one)), (two.log_id, at(two))))
    want_one, want_two = (Want(log.log_id, at(log), ()) for log in (one, two))
    assert bar.hears(1, both) == [SentMessage(1, want_one), SentMessage(1, want_two)]
    assert bar.hears(2, both) == []
    bar.now += WANT_RETRY_S - 0.5
    bar.hears_run(1, run_of(one))
    bar.ticks(0.5)
    assert bar.node.pending_logs == 1
    assert bar.ticks(WANT_RETRY_S - 0.501) == []
    digest = Digest(bar.digest)
    assert bar.ticks(0.001) == [SentMessage(1, digest), SentMessage(2, digest), SentMessage(2, want_two)]


def test_any_peer_can_complete_a_fetch():
    bar, log = connected(RELAY, AUTHOR), written(AUTHOR, 3)
    bar.hears(1, Announce(((log.log_id, at(log)),)))
    bar.hears_run(2, run_of(log))
    assert bar.node.pending_logs == 0
    assert bar.ticks(WANT_RETRY_S) == [SentMessage(link, Digest(bar.digest)) for link in (1, 2)]


def test_want_includes_a_locator():
    bar, log = connected(AUTHOR, RELAY), written(AUTHOR, 6)
    bar.hears_run(1, run_of(log, 0, 3))
    assert bar.hears(2, Announce(((log.log_id, at(log)),))) == [
        SentMessage(2, Want(log.log_id, at(log), (at(log, 3), at(log, 0))))
    ]


# -- Trust ---------------------------------------------------------------------------------------------------------


def test_log_is_untrusted_from_its_first_bad_signature():
    bar, log = connected(AUTHOR), written(AUTHOR, 4)
    bar.hears_run(1, run_of(log))
    assert bar.does(events.SignatureFailed(log.log_id, 2)) == [events.LogUntrusted(log.log_id, 2)]
    assert bar.does(events.SignatureFailed(log.log_id, 3)) == []
    assert bar.does(events.SignatureFailed(log.log_id, 1)) == [events.LogUntrusted(log.log_id, 1)]
    assert bar.node.untrusted_from == {log.log_id: 1}


def refused(link, revocation, reason):
    return [SentMessage(link, RevocationNotice(revocation)), *hung_up(link, reason, blame_peer=True)]


def test_revoked_peers_are_closed_before_anything_is_pushed():
    first, second = VENUE.device("lost", Role.READER), VENUE.device("found", Role.READER)
    bar = connected(first, RELAY, second, first)
    for device, gone, left in ((first, [1, 4], [2, 3]), (second, [3], [2])):
        body = VENUE.revocation(device)
        control = LogWriter(SELF, Lane.CONTROL, number=device.certificate.serial)
        control.append(Kind.REVOCATION, body)
        reason = f"{device.certificate.name} was revoked by the venue's authority"
        assert bar.appends(control) == [
            own(control),
            events.Revoked(parse_revocation(body, VENUE.root)),
            *(effect for link in gone for effect in refused(link, body, reason)),
            *(pushed(link, control, 0) for link in left),
        ]
        assert sorted(bar.node.links) == left
    assert bar.node.revocations.serials() == [first.certificate.serial, second.certificate.serial]


def test_revocation_moves_requests_to_the_next_peer():
    lost = VENUE.device("lost too", Role.READER)
    bar, log = connected(lost, RELAY), written(AUTHOR, 3)
    offer, want = Announce(((log.log_id, at(log)),)), Want(log.log_id, at(log), ())
    assert bar.hears(1, offer) == [SentMessage(1, want)]
    bar.hears(2, offer)
    control = LogWriter(SELF, Lane.CONTROL)
    control.append(Kind.REVOCATION, VENUE.revocation(lost))
    assert SentMessage(2, want) in bar.appends(control)


def test_restored_revocation_refuses_the_device():
    lost = VENUE.device("lost before", Role.READER)
    bar = OneNode(SELF)
    body = VENUE.revocation(lost)
    assert bar.node.restore_revocation(body) == [events.Revoked(parse_revocation(body, VENUE.root))]
    assert bar.node.restore_revocation(body) == []
    reason = "lost before was revoked by the venue's authority"
    assert bar.does(events.LinkUp(1, lost.certificate)) == refused(1, body, reason)
    assert bar.hears(1, Hello(VENUE.root.venue_id, "north", bar.digest)) == []
    assert bar.node.links == {}
    assert lost.certificate.serial in bar.node.revocations
    bar.meets(2, RELAY)


def test_invalid_revocation_is_not_restored():
    elsewhere = Venue("Elsewhere")
    bar = OneNode(SELF)
    with pytest.raises(PeerError):
        bar.node.restore_revocation(b"\x80")
    with pytest.raises(NotTheAuthority):
        bar.node.restore_revocation(elsewhere.revocation(elsewhere.device("bar", Role.READER)))
    assert bar.node.revocations.serials() == []


def test_restored_control_log_replays_forks_and_revocations():
    lost, log = VENUE.device("lost long ago", Role.READER), written(AUTHOR, 3)
    other = forked(log, 2, 3)
    proof = proof_of(log, other, 2)
    body = VENUE.revocation(lost)
    control = LogWriter(RELAY, Lane.CONTROL)
    control.append(Kind.FORK_PROOF, proof)
    control.append(Kind.REVOCATION, body)
    bar = OneNode(SELF)
    assert bar.node.restore_control(run_of(control)) == [
        events.LogUntrusted(log.log_id, 2),
        events.Revoked(parse_revocation(body, VENUE.root)),
    ]
    assert bar.node.untrusted_from == {log.log_id: 2}
    assert bar.node.restore_control(run_of(control)) == []
