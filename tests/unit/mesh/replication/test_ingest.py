"""Ingesting extensions, duplicates and detached segments."""

from mesh.limits import BRANCHES_PER_LOG_MAX
from mesh.replication.events import Accepted, AppendProof, Attached, LogUntrusted, Note, ReadBack, Relabel
from mesh.replication.frontier import Segment
from mesh.replication.ingest import COMPARISONS_MAX
from tests.support.replication.batches import FILLER, IngestDriver, at, filled, forked, part, proof_of
from tests.support.replication.sample_logs import BAR, FORK, GENESIS, MAIN, accepted, ingested

LOG = MAIN.log_id


def accepted_detached(batch, branch=1):
    """Return the effect for a detached batch, whose signatures are all verified."""
    return Accepted(batch, branch, GENESIS, on_disk=False, attached=False, parent=None, signatures_verified=True)


def forged(log, at_seq, entries):
    other = log.fork(at_seq)
    other.append_forged(FILLER, b"spoiled")
    while len(other.entries) < entries:
        other.append(FILLER, b"after")
    return other


# -- Extensions and duplicates -------------------------------------------------------------------------------------


def test_first_batch_opens_a_branch_and_is_announced():
    driver = IngestDriver(MAIN)
    assert driver.take(part(MAIN, 0, 4)) == [accepted(part(MAIN, 0, 4))]
    assert driver.news() == {LOG: at(MAIN, 4)}


def test_overlap_is_trimmed():
    driver = ingested(4)
    assert driver.take(part(MAIN, 5, 6)) == [accepted(part(MAIN, 5, 6))]
    assert driver.take(part(MAIN, 4, 9)) == [accepted(part(MAIN, 7, 9))]
    assert driver.news() == {LOG: at(MAIN, 9)}
    assert driver.frontier.logs[LOG].heads() == [at(MAIN, 9)]


def test_duplicate_has_no_effect():
    driver = ingested(4)
    assert driver.take(part(MAIN, 0, 4), part(MAIN, 3, 4)) == []
    assert driver.news() == {}


def test_each_store_read_has_its_own_token():
    driver = ingested(9)
    batches = [part(MAIN, 3, 6), part(MAIN, 0, 2), part(FORK, 5, 8)]
    expected = [
        ReadBack(1, LOG, ((Segment(0, 2, 6),),)),
        ReadBack(2, LOG, ((Segment(0, 0, 2),),)),
        ReadBack(3, LOG, ((Segment(0, 4, 8),),)),
    ]
    assert driver.take(*batches) == expected
    assert driver.answer(2, MAIN.entries[0:3]) == []
    assert driver.answer(1, MAIN.entries[2:7]) == []
    assert driver.take(part(MAIN, 3, 6)) == [ReadBack(4, LOG, ((Segment(0, 2, 6),),))]
    assert driver.news() == {}


def test_pending_store_reads_are_bounded():
    driver = ingested(9)
    asked = driver.take(*[part(MAIN, 3, 6)] * COMPARISONS_MAX)
    assert asked == [ReadBack(token, LOG, ((Segment(0, 2, 6),),)) for token in range(1, COMPARISONS_MAX + 1)]
    assert driver.take(part(MAIN, 3, 6)) == []
    driver.answer(1, MAIN.entries[2:7])
    assert driver.take(part(MAIN, 3, 6)) == [ReadBack(COMPARISONS_MAX + 1, LOG, ((Segment(0, 2, 6),),))]
    assert driver.take(part(MAIN, 3, 6)) == []


# -- Detached segments ---------------------------------------------------------------------------------------------


def test_detached_segment_is_fully_verified_and_not_announced():
    driver = ingested(2)
    assert driver.take(part(MAIN, 6, 7)) == [accepted_detached(part(MAIN, 6, 7))]
    assert driver.take(part(MAIN, 7, 9)) == [accepted_detached(part(MAIN, 8, 9))]
    assert driver.take(part(MAIN, 12, 12)) == [accepted_detached(part(MAIN, 12, 12), 2)]
    assert driver.news() == {}


def test_detached_segment_with_a_bad_signature_is_not_kept():
    driver = ingested(2)
    digest = driver.frontier.digest()
    assert [type(effect) for effect in driver.take(part(forged(MAIN, 7, 10), 6, 9))] == [Note]
    assert driver.frontier.digest() == digest


def test_detached_segment_is_not_continued_by_a_batch_with_a_bad_signature():
    driver = ingested(2)
    driver.take(part(MAIN, 5, 6))
    digest = driver.frontier.digest()
    assert [type(effect) for effect in driver.take(part(forged(MAIN, 7, 10), 7, 9))] == [Note]
    assert driver.frontier.digest() == digest
    assert driver.take(part(MAIN, 7, 9)) == [accepted_detached(part(MAIN, 7, 9))]


def test_attached_batch_needs_only_a_valid_tip():
    batch = part(forged(MAIN, 5, 8), 3, 7)
    assert ingested(2).take(batch) == [accepted(batch)]


def test_joined_segment_has_its_tip_announced():
    driver = ingested(2)
    driver.take(part(MAIN, 6, 7))
    assert driver.take(part(MAIN, 3, 5)) == [accepted(part(MAIN, 3, 5)), Relabel(LOG, 1, 0)]
    assert driver.news() == {LOG: at(MAIN, 7)}
    assert driver.take(part(MAIN, 8, 8)) == [accepted(part(MAIN, 8, 8))]


def test_batch_is_split_around_a_detached_segment():
    driver = ingested(2)
    driver.take(part(MAIN, 6, 7))
    expected = [accepted(part(MAIN, 3, 5)), Relabel(LOG, 1, 0), accepted(part(MAIN, 8, 9))]
    assert driver.take(part(MAIN, 3, 9)) == expected
    assert driver.news() == {LOG: at(MAIN, 9)}


def test_detached_segments_join_without_an_announcement():
    driver = ingested(2)
    driver.take(part(MAIN, 5, 6), part(MAIN, 8, 9))
    assert driver.take(part(MAIN, 7, 7)) == [accepted_detached(part(MAIN, 7, 7)), Relabel(LOG, 2, 1)]
    assert driver.news() == {}


def test_restored_segments_are_joined_before_placement():
    driver = ingested(4)
    driver.frontier.add_branch(part(MAIN, 5, 6), None, attached=False)
    assert driver.take(part(MAIN, 7, 8)) == [Relabel(LOG, 1, 0), accepted(part(MAIN, 7, 8))]


def test_excess_detached_segment_is_reported_and_dropped():
    driver = ingested(1)
    long = filled(BAR, 2 * BRANCHES_PER_LOG_MAX + 4, number=0)
    driver.take(*(part(long, 2 * count + 2, 2 * count + 2) for count in range(1, BRANCHES_PER_LOG_MAX)))
    assert len(driver.frontier.logs[LOG].branches) == BRANCHES_PER_LOG_MAX
    digest = driver.frontier.digest()
    one_more = 2 * BRANCHES_PER_LOG_MAX + 2
    assert [type(effect) for effect in driver.take(part(long, one_more, one_more))] == [Note]
    assert driver.frontier.digest() == digest


# -- Detached segments that are forks ------------------------------------------------------------------------------


def passed(detached, *, last_seq=9):
    """Return a driver whose trunk has grown past the start of a detached segment."""
    driver = ingested(2)
    driver.take(detached)
    question = ReadBack(
        1,
        LOG,
        (
            (Segment(0, detached.first_seq - 1, detached.first_seq),),
            (Segment(1, detached.first_seq, detached.first_seq),),
        ),
    )
    assert driver.take(part(MAIN, 3, last_seq)) == [accepted(part(MAIN, 3, last_seq)), question]
    driver.news()
    return driver


def test_detached_segment_that_leaves_the_trunk_below_its_head_is_a_fork():
    driver = passed(part(FORK, 5, 8))
    expected = [Attached(LOG, 1, 0), LogUntrusted(LOG, 5), AppendProof(LOG, proof_of(MAIN, FORK, 5))]
    assert driver.answer(1, MAIN.entries[4:6], [FORK.entries[5]]) == expected
    assert driver.news() == {LOG: at(FORK, 8)}
    assert driver.frontier.logs[LOG].heads() == [at(FORK, 8), at(MAIN, 9)]
    assert driver.take(part(FORK, 9, 9)) == [accepted(part(FORK, 9, 9), 1, parent=0)]


def test_unrelated_segment_is_compared_only_once():
    driver = passed(part(FORK, 6, 8))
    assert driver.answer(1, MAIN.entries[5:7], [FORK.entries[6]]) == []
    assert driver.take(part(MAIN, 10, 10)) == [accepted(part(MAIN, 10, 10))]
    assert driver.frontier.logs[LOG].ruled_out == {(1, 0)}
    assert driver.news() == {LOG: at(MAIN, 10)}


def test_detached_segment_that_repeats_the_trunk_is_no_fork():
    driver = ingested(9)
    driver.frontier.add_branch(part(MAIN, 5, 6), None, attached=False)
    question = ReadBack(1, LOG, ((Segment(0, 4, 5),), (Segment(1, 5, 5),)))
    assert driver.take(part(MAIN, 10, 10)) == [question, accepted(part(MAIN, 10, 10))]
    assert driver.answer(1, MAIN.entries[4:6], [MAIN.entries[5]]) == []


def test_detached_segment_is_looked_up_on_every_branch_that_passes_it():
    driver = ingested(9)
    deep = forked(MAIN, 3, 12, b"deep")
    driver.take(part(FORK, 5, 8))
    driver.answer(1, MAIN.entries[4:9])
    assert driver.take(part(deep, 6, 7)) == [ReadBack(2, LOG, ((Segment(0, 5, 7),), (Segment(1, 5, 7),)))]
    expected = [
        accepted_detached(part(deep, 6, 7), 2),
        ReadBack(3, LOG, ((Segment(0, 5, 6),), (Segment(2, 6, 6),))),
        ReadBack(4, LOG, ((Segment(1, 5, 6),), (Segment(2, 6, 6),))),
    ]
    assert driver.answer(2, MAIN.entries[5:8], FORK.entries[5:8]) == expected
    assert driver.answer(3, MAIN.entries[5:7], [deep.entries[6]]) == []
    assert driver.answer(4, FORK.entries[5:7], [deep.entries[6]]) == []
    assert driver.frontier.logs[LOG].ruled_out == {(2, 0), (2, 1)}


def test_two_detached_segments_that_fork_from_the_trunk_are_two_forks():
    driver = ingested(2)
    later = forked(MAIN, 7, 9, b"later")
    driver.take(part(FORK, 5, 6), part(later, 7, 8))
    grown = driver.take(part(MAIN, 3, 9))
    assert [effect.token for effect in grown if isinstance(effect, ReadBack)] == [1, 2]
    expected = [Attached(LOG, 2, 0), LogUntrusted(LOG, 7), AppendProof(LOG, proof_of(MAIN, later, 7))]
    assert driver.answer(2, MAIN.entries[6:8], [later.entries[7]]) == expected
    assert driver.answer(1, MAIN.entries[4:6], [FORK.entries[5]]) == [Attached(LOG, 1, 0), LogUntrusted(LOG, 5)]


# -- While the store is read ---------------------------------------------------------------------------------------


def test_detached_segments_are_not_joined_while_the_store_is_read_for_their_log():
    driver = ingested(4)
    driver.take(part(MAIN, 8, 9))
    driver.take(part(MAIN, 1, 3))
    assert driver.take(part(MAIN, 5, 7)) == [accepted(part(MAIN, 5, 7))]
    assert driver.news() == {LOG: at(MAIN, 7)}
    assert driver.answer(1, MAIN.entries[0:4]) == [Relabel(LOG, 1, 0)]
    assert driver.news() == {LOG: at(MAIN, 9)}


def test_store_read_does_not_block_other_logs():
    other = filled(BAR, 10, number=1)
    driver = IngestDriver(MAIN, other)
    driver.take(part(MAIN, 0, 9), part(other, 0, 2), part(other, 6, 7))
    driver.take(part(MAIN, 3, 6))
    joined = driver.take(part(other, 3, 5))
    assert joined[1:] == [Relabel(other.log_id, 1, 0)]
    assert driver.ingester.new_heads[other.log_id] == at(other, 7)


def test_batch_is_placed_anew_if_the_branch_has_grown_while_the_store_was_read():
    driver = ingested(9)
    assert driver.take(part(FORK, 5, 11)) == [ReadBack(1, LOG, ((Segment(0, 4, 9),),))]
    driver.take(part(MAIN, 10, 12))
    assert driver.answer(1, MAIN.entries[4:10]) == [ReadBack(2, LOG, ((Segment(0, 4, 11),),))]
    expected = [
        accepted(part(FORK, 5, 11), 1, parent=0),
        LogUntrusted(LOG, 5),
        AppendProof(LOG, proof_of(MAIN, FORK, 5)),
    ]
    assert driver.answer(2, MAIN.entries[4:12]) == expected


def test_batch_is_split_anew_if_a_detached_segment_was_accepted_while_the_store_was_read():
    driver = ingested(9)
    driver.take(part(FORK, 5, 11), part(FORK, 8, 9))
    assert driver.answer(2, MAIN.entries[7:10]) == [accepted_detached(part(FORK, 8, 9))]
    expected = [
        ReadBack(3, LOG, ((Segment(0, 7, 8),), (Segment(1, 8, 8),))),
        ReadBack(4, LOG, ((Segment(0, 4, 7),),)),
        accepted_detached(part(FORK, 10, 11)),
    ]
    assert driver.answer(1, MAIN.entries[4:10]) == expected
    assert driver.answer(3, MAIN.entries[7:9], [FORK.entries[8]]) == []
    forks = [
        accepted(part(FORK, 5, 7), 2, parent=0),
        LogUntrusted(LOG, 5),
        AppendProof(LOG, proof_of(MAIN, FORK, 5)),
        Relabel(LOG, 1, 2),
    ]
    assert driver.answer(4, MAIN.entries[4:8]) == forks
    assert driver.news() == {LOG: at(FORK, 11)}


def test_unconnected_batch_is_detached_and_compared():
    driver = ingested(9)
    driver.take(part(FORK, 6, 8))
    question = ReadBack(2, LOG, ((Segment(0, 5, 6),), (Segment(1, 6, 6),)))
    assert driver.answer(1, MAIN.entries[5:9]) == [accepted_detached(part(FORK, 6, 8)), question]
    assert driver.news() == {}
