"""Equivocation detection, fork proofs and control logs."""

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.limits import BRANCHES_PER_LOG_MAX, ENTRY_BODY_BYTES_MAX
from mesh.replication.events import Accepted, AppendProof, LogUntrusted, Note, ReadBack, Relabel, Revoked
from mesh.replication.frontier import Segment
from tests.support.factory import LogWriter
from tests.support.replication.batches import FILLER, IngestDriver, at, filled, forked, genesis_of, part, proof_of
from tests.support.replication.sample_logs import BAR, FORK, GENESIS, MAIN, VENUE, accepted, ingested

OFFICE = VENUE.device("office", Role.MANAGER)
LOG = MAIN.log_id


def accepted_own(batch):
    return Accepted(batch, 0, GENESIS, on_disk=True, attached=True, parent=None, signatures_verified=True)


def with_fork():
    driver = ingested(9)
    driver.take(part(FORK, 5, 8))
    driver.answer(1, MAIN.entries[4:9])
    return driver


# -- Forks ---------------------------------------------------------------------------------------------------------


def test_fork_is_stored_distrusted_and_proven():
    driver = ingested(9)
    assert driver.take(part(FORK, 3, 8)) == [ReadBack(1, LOG, ((Segment(0, 2, 8),),))]
    expected = [
        accepted(part(FORK, 5, 8), 1, parent=0),
        LogUntrusted(LOG, 5),
        AppendProof(LOG, proof_of(MAIN, FORK, 5)),
    ]
    assert driver.answer(1, MAIN.entries[2:9]) == expected
    assert driver.news() == {LOG: at(FORK, 8)}
    assert driver.ingester.untrusted_from == {LOG: 5}
    assert driver.frontier.logs[LOG].heads() == [at(FORK, 8), at(MAIN, 9)]


def test_both_branches_can_grow():
    driver = with_fork()
    assert driver.take(part(FORK, 9, 9)) == [accepted(part(FORK, 9, 9), 1, parent=0)]
    assert driver.news() == {LOG: at(FORK, 9)}
    assert driver.take(part(MAIN, 10, 10)) == [accepted(part(MAIN, 10, 10))]
    assert driver.news() == {LOG: at(MAIN, 10)}


def test_log_is_proven_once_and_untrusted_from_its_earliest_fork_on():
    driver = with_fork()
    later, deep = forked(MAIN, 7, 9, b"later"), forked(MAIN, 3, 5, b"deep")
    driver.take(part(later, 7, 8))
    assert driver.answer(2, MAIN.entries[6:9], FORK.entries[6:9]) == [accepted(part(later, 7, 8), 2, parent=0)]
    assert driver.take(part(deep, 3, 4))[:1] == [
        ReadBack(3, LOG, ((Segment(0, 2, 4),), (Segment(0, 2, 4),), (Segment(0, 2, 4),)))
    ]
    stored = MAIN.entries[2:5]
    assert driver.answer(3, stored, stored, stored) == [accepted(part(deep, 3, 4), 3, parent=0), LogUntrusted(LOG, 3)]
    assert driver.ingester.untrusted_from == {LOG: 3}


def test_lowest_fork_is_proven_at_the_branch_limit():
    """Below the limit the branch itself is the evidence, but a full peer no longer accepts it."""
    deep, stored = forked(MAIN, 3, 5, b"deep"), MAIN.entries[2:5]
    driver = with_fork()
    driver.take(part(deep, 3, 4))
    assert LogUntrusted(LOG, 3) in driver.answer(2, stored, stored)
    log = driver.frontier.logs[LOG]
    while len(log.branches) < BRANCHES_PER_LOG_MAX - 1:
        other = forked(MAIN, 8, 9, b"%d" % len(log.branches))
        driver.frontier.add_branch(part(other, 8, 8), log.branches[0], attached=True)
    question = ReadBack(3, LOG, ((Segment(0, 3, 3),), (Segment(2, 3, 3),)))
    assert driver.take(part(MAIN, 14, 15))[1:] == [question]
    assert driver.answer(3, [MAIN.entries[3]], [deep.entries[3]]) == [AppendProof(LOG, proof_of(MAIN, deep, 3))]


def test_restore_distrusts_from_the_lowest_fork():
    driver = ingested(9)
    log = driver.frontier.logs[LOG]
    for other in (FORK, forked(MAIN, 3, 5, b"deep")):
        first = next(seq for seq in range(16) if other.ids[seq] != MAIN.ids[seq])
        driver.frontier.add_branch(part(other, first, 4 if first == 3 else 8), log.branches[0], attached=True)
    assert driver.restored(MAIN) == [LogUntrusted(LOG, 3)]


def test_continuation_by_a_copied_key_is_not_a_fork_on_restore():
    driver = wrote(3)
    driver.take(part(MAIN, 4, 5))
    assert driver.restored(MAIN) == []


def test_fork_of_a_fork_forks_from_it_and_is_proven_by_its_entries():
    twig = forked(FORK, 7, 10, b"twig")
    driver = ingested(9)
    driver.frontier.add_branch(part(FORK, 5, 8), driver.frontier.logs[LOG].branches[0], attached=True)
    question = ReadBack(1, LOG, ((Segment(0, 3, 9),), (Segment(0, 3, 4), Segment(1, 5, 8))))
    assert driver.take(part(twig, 4, 9)) == [question]
    expected = [
        accepted(part(twig, 7, 9), 2, parent=1),
        LogUntrusted(LOG, 7),
        AppendProof(LOG, proof_of(FORK, twig, 7)),
    ]
    assert driver.answer(1, MAIN.entries[3:10], FORK.entries[3:9]) == expected


def test_fork_of_a_detached_segment_is_proven():
    sibling = forked(MAIN, 8, 11, b"sibling")
    driver = ingested(1)
    driver.take(part(MAIN, 5, 9))
    assert driver.take(part(sibling, 6, 10)) == [ReadBack(1, LOG, ((Segment(1, 5, 9),),))]
    expected = [
        Accepted(part(sibling, 8, 10), 2, GENESIS, False, False, None, True),
        LogUntrusted(LOG, 8),
        AppendProof(LOG, proof_of(MAIN, sibling, 8)),
    ]
    assert driver.answer(1, MAIN.entries[5:10]) == expected
    assert driver.news() == {}


def test_fork_too_large_to_prove_is_untrusted():
    long, other = MAIN.fork(5), MAIN.fork(5)
    for log, text in ((long, b"a"), (other, b"b")):
        log.append(FILLER, text * (ENTRY_BODY_BYTES_MAX // 2))
        log.append(FILLER, text)
    driver = ingested(4)
    driver.take(part(long, 5, 6), part(other, 5, 6))
    expected = [accepted(part(other, 5, 6), 1, parent=0), LogUntrusted(LOG, 5)]
    assert driver.answer(1, long.entries[4:7]) == expected
    short = forked(MAIN, 3, 5, b"short")
    driver.take(part(short, 3, 4))
    stored = MAIN.entries[2:5]
    assert driver.answer(2, stored, stored)[-1] == AppendProof(LOG, proof_of(MAIN, short, 3))


def test_fork_with_a_bad_signature_is_untrusted_but_unproven():
    forged = MAIN.fork(5)
    forged.append_forged(FILLER, b"spoiled")
    forged.append(FILLER, b"after")
    driver = ingested(9)
    driver.take(part(forged, 5, 6))
    effects = driver.answer(1, MAIN.entries[4:7])
    assert effects[:2] == [accepted(part(forged, 5, 6), 1, parent=0), LogUntrusted(LOG, 5)]
    assert [type(effect) for effect in effects[2:]] == [Note]
    driver.take(part(FORK, 5, 6))
    expected = [accepted(part(FORK, 5, 6), 2, parent=0), AppendProof(LOG, proof_of(MAIN, FORK, 5))]
    assert driver.answer(2, MAIN.entries[4:7], [*MAIN.entries[4:5], *forged.entries[5:7]]) == expected


def test_log_is_untrusted_once_for_each_earlier_seq():
    other = filled(BAR, 1, number=1)
    driver = IngestDriver(MAIN, other)
    assert driver.contest(MAIN, 7) == [LogUntrusted(LOG, 7)]
    assert driver.contest(MAIN, 7) == []
    assert driver.contest(MAIN, 8) == []
    assert driver.contest(other, 8) == [LogUntrusted(other.log_id, 8)]
    assert driver.contest(MAIN, 6) == [LogUntrusted(LOG, 6)]
    assert driver.contest(MAIN, 0) == [LogUntrusted(LOG, 0)]
    assert driver.ingester.untrusted_from == {LOG: 0, other.log_id: 8}


# -- This device's own logs ----------------------------------------------------------------------------------------


def wrote(last_seq):
    driver = IngestDriver(filled(BAR, 1, number=7))
    for seq in range(last_seq + 1):
        assert driver.own(part(MAIN, seq, seq)) == [accepted_own(part(MAIN, seq, seq))]
    assert driver.news() == {LOG: at(MAIN, last_seq)}
    return driver


def test_own_entries_are_on_disk_and_verified_when_they_are_accepted():
    driver = wrote(3)
    assert driver.ingester.own == {LOG}
    assert driver.frontier.logs[LOG].heads() == [at(MAIN, 3)]
    assert driver.frontier.logs[LOG].genesis == GENESIS
    branch = driver.ingester.append_own(part(MAIN, 4, 5), [])
    assert branch is driver.frontier.logs[LOG].branches[0]


def test_clone_never_moves_our_head():
    driver = wrote(3)
    assert driver.take(part(MAIN, 4, 5)) == [accepted(part(MAIN, 4, 5), 1, parent=0)]
    assert driver.frontier.logs[LOG].branches[0].head == at(MAIN, 3)
    assert driver.news() == {LOG: at(MAIN, 5)}
    assert driver.take(part(MAIN, 6, 6)) == [accepted(part(MAIN, 6, 6), 1, parent=0)]
    assert driver.frontier.logs[LOG].branches[0].head == at(MAIN, 3)


def test_conflict_with_a_clone_is_proven():
    driver = wrote(3)
    mine = forked(MAIN, 4, 6, b"mine")
    driver.take(part(MAIN, 4, 5))
    question = ReadBack(1, LOG, ((Segment(0, 4, 4),), (Segment(1, 4, 4),)))
    assert driver.own(part(mine, 4, 4)) == [question, accepted_own(part(mine, 4, 4))]
    assert driver.news() == {LOG: at(mine, 4)}
    expected = [LogUntrusted(LOG, 4), AppendProof(LOG, proof_of(mine, MAIN, 4))]
    assert driver.answer(1, [mine.entries[4]], [MAIN.entries[4]]) == expected
    assert driver.own(part(mine, 5, 5)) == [accepted_own(part(mine, 5, 5))]


def test_own_entry_above_an_old_fork_asks_nothing():
    driver = wrote(9)
    driver.take(part(FORK, 5, 8))
    driver.answer(1, MAIN.entries[4:9])
    assert driver.own(part(MAIN, 10, 10)) == [accepted_own(part(MAIN, 10, 10))]


def test_own_log_joins_segments_after_the_store_read():
    driver = wrote(3)
    mine = forked(MAIN, 4, 6, b"mine")
    driver.take(part(MAIN, 4, 5), part(MAIN, 8, 9))
    driver.own(part(mine, 4, 4))
    assert driver.take(part(MAIN, 6, 7)) == [accepted(part(MAIN, 6, 7), 1, parent=0)]
    expected = [LogUntrusted(LOG, 4), AppendProof(LOG, proof_of(mine, MAIN, 4)), Relabel(LOG, 2, 1)]
    assert driver.answer(1, [mine.entries[4]], [MAIN.entries[4]]) == expected


# -- Control logs --------------------------------------------------------------------------------------------------


def control(*entries, lane=Lane.CONTROL):
    log = LogWriter(OFFICE, lane)
    for kind, body in entries:
        log.append(kind, body)
    return log


def accepted_log(log):
    return Accepted(part(log, 0, log.head_seq), 0, genesis_of(log), False, True, None, False)


def revoked(*, number=1):
    body = VENUE.revocation(BAR, (MAIN, 3), number=number)
    return body, parse_revocation(body, VENUE.root)


def test_control_log_applies_fork_proofs_and_revocations():
    body, statement = revoked()
    log = control((FILLER, b"hm"), (Kind.REVOCATION, body), (Kind.FORK_PROOF, proof_of(MAIN, FORK, 5)))
    driver = IngestDriver(log)
    assert driver.take(part(log, 0, 3)) == [accepted_log(log), Revoked(statement), LogUntrusted(LOG, 5)]
    assert driver.ingester.revocations.holding(BAR.certificate.serial) == (statement,)
    assert driver.ingester.untrusted_from == {LOG: 5}
    assert driver.news() == {log.log_id: at(log, 3)}


def test_only_control_logs_are_received():
    body, _ = revoked()
    entries = ((Kind.REVOCATION, body), (Kind.FORK_PROOF, proof_of(MAIN, FORK, 5)))
    for lane in set(Lane) - {Lane.CONTROL}:
        log = control(*entries, lane=lane)
        assert IngestDriver(log).take(part(log, 0, 2)) == [accepted_log(log)]


def test_invalid_proofs_and_revocations_are_reported_and_skipped():
    body, statement = revoked()
    entries = ((Kind.FORK_PROOF, b"nothing"), (Kind.REVOCATION, b"nothing"), (Kind.REVOCATION, body))
    log = control(*entries)
    effects = IngestDriver(log).take(part(log, 0, 3))
    assert [type(effect) for effect in effects] == [Accepted, Note, Note, Revoked]
    assert effects[-1] == Revoked(statement)


def test_duplicate_and_superseded_revocations_are_ignored():
    (first, _), (second, newer) = revoked(number=1), revoked(number=2)
    log = control((Kind.REVOCATION, second), (Kind.REVOCATION, second), (Kind.REVOCATION, first))
    assert IngestDriver(log).take(part(log, 0, 3)) == [accepted_log(log), Revoked(newer)]


def test_proven_fork_is_not_reported_again():
    log = control((Kind.FORK_PROOF, proof_of(MAIN, FORK, 5)))
    driver = IngestDriver(MAIN, log)
    driver.take(part(log, 0, 1), part(MAIN, 0, 9), part(FORK, 5, 8))
    assert driver.answer(1, MAIN.entries[4:9]) == [accepted(part(FORK, 5, 8), 1, parent=0)]


def test_own_control_log_is_applied_too():
    log = control((Kind.FORK_PROOF, proof_of(MAIN, FORK, 5)))
    driver = IngestDriver(MAIN)
    own = Accepted(part(log, 0, 1), 0, genesis_of(log), True, True, None, True)
    assert driver.own(part(log, 0, 1)) == [own, LogUntrusted(LOG, 5)]
