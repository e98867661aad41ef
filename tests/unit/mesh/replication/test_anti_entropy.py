"""The steps of an anti-entropy comparison."""

import hashlib

from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.limits import BUCKETS_COUNT
from mesh.replication import anti_entropy
from mesh.replication.frontier import EMPTY_QUARANTINE_DIGEST, Branch, Frontier, LogSummary
from mesh.replication.messages import BucketLogs, FrontierPart
from tests.support.replication.node_driver import genesis_of, written
from tests.support.replication.sample_logs import AUTHOR

GENESES = {lane: genesis_of(written(AUTHOR, 1, lane=lane)) for lane in Lane}


def name_of(bucket, number=0):
    return bytes([bucket, number]) + bytes(14)


def holding(*logs, lane=Lane.MONEY):
    frontier = Frontier()
    for log_id, seq in logs:
        hold(frontier, log_id, seq, lane)
    return frontier


def hold(frontier, log_id, seq, lane=Lane.MONEY):
    frontier.open_log(log_id, GENESES[lane])
    frontier.restore_branch(log_id, Branch(0, 0, bytes(32), head(log_id, seq), None, True, [head(log_id, seq)]))


def head(log_id, seq):
    return Position(seq, hashlib.sha256(log_id + bytes([seq])).digest())


def digest(log_id, seq):
    """As specified: 16 bytes over the log's id and its heads."""
    return hashlib.sha256(log_id + b"H" + head(log_id, seq).id).digest()[:16]


def summary(log_id, seq):
    return LogSummary(log_id, (head(log_id, seq),), ())


A, B, C, D = name_of(3, 1), name_of(3, 2), name_of(9), name_of(60)


def test_differing_buckets_list_their_log_digests_in_order():
    ours, theirs = holding((D, 1), (B, 1), (C, 1), (A, 1)), holding((A, 1), (C, 1))
    (response,) = anti_entropy.bucket_logs(ours, theirs.bucket_digests())
    assert response == BucketLogs(frozenset({3, 60}), (digest(A, 1), digest(B, 1), digest(D, 1)))
    assert list(anti_entropy.bucket_logs(ours, ours.bucket_digests())) == []


def test_bucket_of_which_nothing_is_stored_is_answered_too():
    assert list(anti_entropy.bucket_logs(Frontier(), holding((C, 1)).bucket_digests())) == [
        BucketLogs(frozenset({9}), ())
    ]


def test_frames_are_packed_with_whole_buckets(monkeypatch):
    assert anti_entropy.DIGESTS_PER_FRAME == 4096
    monkeypatch.setattr("mesh.replication.anti_entropy.DIGESTS_PER_FRAME", 3)
    sizes = {0: 1, 1: 2, 2: 1, 3: 4, 4: 1, 5: 0, 6: 2}
    ours = holding(*((name_of(bucket, n), 0) for bucket, count in sizes.items() for n in range(count)))
    theirs = [bytes(16) if index in sizes else each for index, each in enumerate(ours.bucket_digests())]
    frames = list(anti_entropy.bucket_logs(ours, theirs))
    assert [(sorted(frame.buckets), len(frame.digests)) for frame in frames] == [
        ([0, 1], 3),
        ([2], 1),
        ([3], 4),
        ([4, 5, 6], 3),
    ]


def test_diff_summarises_our_logs_and_requests_unknown_digests():
    ours = holding((A, 5), (B, 1), (C, 1), (D, 1))
    theirs = (digest(A, 7), digest(B, 1), digest(name_of(3, 3), 2))
    found = anti_entropy.diff_buckets(ours, BucketLogs(frozenset({3, 60}), theirs))
    assert [log.log_id for log in found.same] == [B]
    assert found.ours == [A, D]
    assert found.unknown == [digest(A, 7), digest(name_of(3, 3), 2)]


def test_nothing_is_asked_where_every_digest_is_known():
    found = anti_entropy.diff_buckets(holding((A, 5)), BucketLogs(frozenset({3}), (digest(A, 5),)))
    assert (found.ours, found.unknown) == ([], [])


def test_summary_request_skips_changed_logs():
    ours = holding((A, 5), (B, 1), (D, 1))
    assert ours.logs_with_digests([digest(D, 1), digest(A, 4), bytes(16), digest(B, 1)]) == [D, B]
    hold(ours, D, 2)
    assert ours.logs_with_digests([digest(D, 1)]) == []
    assert ours.logs_with_digests([digest(D, 2)]) == [D]


def test_summaries_go_out_by_lane_in_full_frames(monkeypatch):
    monkeypatch.setattr("mesh.replication.anti_entropy.LOGS_PER_FRAME", 2)
    frontier = holding((A, 1), lane=Lane.TELEMETRY)
    hold(frontier, B, 1, Lane.MONEY)
    hold(frontier, C, 1, Lane.CONTROL)
    parts = list(anti_entropy.frontier_parts(frontier, [A, B, C]))
    assert parts == [FrontierPart((summary(C, 1), summary(B, 1))), FrontierPart((summary(A, 1),))]
    assert list(anti_entropy.frontier_parts(frontier, [])) == []


# -- Quarantine ----------------------------------------------------------------------------------------------------


def test_quarantine_moves_a_log_out_of_the_main_digest():
    frontier, without = holding((A, 5), (B, 1)), holding((B, 1))
    everything = frontier.digest()
    assert everything == frontier.main_digest() != without.main_digest()
    assert frontier.quarantine_digest() == EMPTY_QUARANTINE_DIGEST == hashlib.sha256().digest()[:16]
    frontier.quarantine(A)
    assert frontier.main_digest() == without.main_digest()
    assert frontier.bucket_digests() == without.bucket_digests()
    assert frontier.bucket_logs(3) == {digest(B, 1): B}
    assert frontier.digest() == everything
    full = hashlib.sha256(A + b"H" + head(A, 5).id).digest()
    assert frontier.quarantine_digest() == hashlib.sha256(full).digest()[:16]
    assert frontier.stored_quarantined() == [A]


def test_quarantine_applies_to_logs_stored_later():
    frontier = holding((B, 1))
    frontier.quarantine(A)
    assert frontier.quarantine_digest() == EMPTY_QUARANTINE_DIGEST
    assert frontier.stored_quarantined() == []
    main = frontier.main_digest()
    hold(frontier, A, 2)
    assert frontier.main_digest() == main
    assert frontier.stored_quarantined() == [A]
    assert frontier.digest() == holding((A, 2), (B, 1)).digest()


def test_quarantined_log_is_left_out_of_summaries():
    ours = holding((A, 5), (B, 1))
    ours.quarantine(A)
    found = anti_entropy.diff_buckets(ours, BucketLogs(frozenset(range(BUCKETS_COUNT)), ()))
    assert found.ours == [B]
    assert ours.logs_with_digests([digest(A, 5)]) == []
