"""Classifying batches against stored branches."""

from mesh.core.chain import encode_batch, split_batch, validate_batch
from mesh.core.entry import sign_entry
from mesh.replication import placement
from mesh.replication.frontier import Segment
from mesh.replication.placement import CandidateBranch, Duplicate, Extends, Forks, NeedsComparison, Unconnected
from tests.support.factory import NOON_MS
from tests.support.replication.batches import FILLER, at, forked, opened, part
from tests.support.replication.sample_logs import BAR, FORK, MAIN

DEEP = forked(MAIN, 3, 12, b"deep")
"""Leaves `MAIN` at seq 3, below `FORK`."""


def place(frontier, batch):
    return placement.place(frontier.logs[batch.log_id], batch)


def split(frontier, batch):
    return placement.split_at_detached(frontier.logs[batch.log_id], batch)


def frontier_up_to(last_seq):
    """A frontier that holds `MAIN` from its genesis to `last_seq`, as branch 0."""
    frontier = opened(MAIN)
    return frontier, frontier.add_branch(part(MAIN, 0, last_seq), None, attached=True)


def skipping(seq, after):
    """Return an entry at `seq` whose prev is the entry of `MAIN` at `after`."""
    signed = sign_entry(
        BAR.sign_raw, log_id=MAIN.log_id, seq=seq, prev=MAIN.ids[after], time_ms=NOON_MS, kind=FILLER, body=b""
    )
    return validate_batch(MAIN.log_id, [signed])


# -- Splitting -----------------------------------------------------------------------------------------------------


def test_unsplit_batch_keeps_its_cached_encoding():
    frontier, trunk = frontier_up_to(3)
    blob = encode_batch(MAIN.entries[4:8])
    batch = validate_batch(MAIN.log_id, split_batch(4, blob), blob)
    chunks = split(frontier, batch)
    assert chunks == [batch]
    assert chunks[0].received is blob
    frontier.add_branch(part(FORK, 5, 8), trunk, attached=True)
    assert split(frontier, batch) == [batch]


def test_batch_is_cut_before_each_detached_segment_that_begins_inside_it():
    frontier, _ = frontier_up_to(2)
    frontier.add_branch(part(MAIN, 10, 11), None, attached=False)
    assert split(frontier, part(MAIN, 3, 12)) == [part(MAIN, 3, 9), part(MAIN, 10, 12)]
    frontier.add_branch(part(MAIN, 6, 8), None, attached=False)
    assert split(frontier, part(MAIN, 3, 12)) == [part(MAIN, 3, 5), part(MAIN, 6, 9), part(MAIN, 10, 12)]


def test_batch_is_cut_after_its_first_entry_and_before_its_last_one():
    frontier, _ = frontier_up_to(2)
    frontier.add_branch(part(MAIN, 6, 8), None, attached=False)
    assert split(frontier, part(MAIN, 5, 7)) == [part(MAIN, 5, 5), part(MAIN, 6, 7)]
    assert split(frontier, part(MAIN, 4, 6)) == [part(MAIN, 4, 5), part(MAIN, 6, 6)]


def test_batch_that_begins_or_ends_where_a_detached_segment_begins_is_not_cut():
    frontier, _ = frontier_up_to(2)
    frontier.add_branch(part(MAIN, 6, 8), None, attached=False)
    for first, last in ((6, 9), (3, 5), (7, 9), (9, 12)):
        assert split(frontier, part(MAIN, first, last)) == [part(MAIN, first, last)]


def test_batch_of_another_fork_is_not_cut_where_a_detached_segment_begins():
    frontier, _ = frontier_up_to(2)
    frontier.add_branch(part(MAIN, 6, 8), None, attached=False)
    assert split(frontier, part(FORK, 4, 9)) == [part(FORK, 4, 9)]


# -- Placing by what is in memory ----------------------------------------------------------------------------------


def test_extension_is_trimmed_to_new_entries():
    frontier, trunk = frontier_up_to(6)
    for first in (0, 4, 6, 7):
        assert place(frontier, part(MAIN, first, 8)) == Extends(trunk, part(MAIN, 7, 8))


def test_batch_extends_the_matching_branch():
    frontier, trunk = frontier_up_to(6)
    fork = frontier.add_branch(part(FORK, 5, 7), trunk, attached=True)
    assert place(frontier, part(FORK, 8, 9)) == Extends(fork, part(FORK, 8, 9))
    assert place(frontier, part(FORK, 6, 9)) == Extends(fork, part(FORK, 8, 9))
    assert place(frontier, part(MAIN, 7, 9)) == Extends(trunk, part(MAIN, 7, 9))


def test_placing_changes_nothing():
    frontier, trunk = frontier_up_to(4)
    digest = frontier.digest()
    place(frontier, part(MAIN, 5, 8))
    place(frontier, part(FORK, 5, 8))
    assert (trunk.head, frontier.digest()) == (at(MAIN, 4), digest)


def test_batch_whose_end_is_known_is_a_duplicate():
    frontier, trunk = frontier_up_to(4)
    frontier.extend(trunk, part(MAIN, 5, 9))
    assert place(frontier, part(MAIN, 0, 9)) == Duplicate()
    assert place(frontier, part(MAIN, 2, 4)) == Duplicate()
    assert place(frontier, part(MAIN, 9, 9)) == Duplicate()
    assert place(frontier, part(MAIN, 0, 0)) == Duplicate()


def test_batch_below_the_head_has_to_be_compared_from_the_entry_before_it():
    frontier, trunk = frontier_up_to(9)
    assert place(frontier, part(MAIN, 3, 7)) == NeedsComparison([CandidateBranch(trunk, [Segment(0, 2, 7)])])
    assert place(frontier, part(MAIN, 0, 7)) == NeedsComparison([CandidateBranch(trunk, [Segment(0, 0, 7)])])
    assert place(frontier, part(MAIN, 1, 7)) == NeedsComparison([CandidateBranch(trunk, [Segment(0, 0, 7)])])
    assert place(frontier, part(FORK, 5, 11)) == NeedsComparison([CandidateBranch(trunk, [Segment(0, 4, 9)])])


def test_extension_requires_a_matching_prev():
    frontier, trunk = frontier_up_to(5)
    assert place(frontier, part(FORK, 6, 8)) == NeedsComparison([CandidateBranch(trunk, [Segment(0, 5, 5)])])


def test_batch_has_to_be_compared_with_every_branch_that_reaches_it():
    frontier, trunk = frontier_up_to(9)
    fork = frontier.add_branch(part(FORK, 5, 8), trunk, attached=True)
    both = [CandidateBranch(trunk, [Segment(0, 5, 7)]), CandidateBranch(fork, [Segment(1, 5, 7)])]
    assert place(frontier, part(DEEP, 6, 7)) == NeedsComparison(both)
    through = [CandidateBranch(trunk, [Segment(0, 3, 9)]), CandidateBranch(fork, [Segment(0, 3, 4), Segment(1, 5, 8)])]
    assert place(frontier, part(DEEP, 4, 9)) == NeedsComparison(through)
    only_trunk = [CandidateBranch(trunk, [Segment(0, 9, 9)])]
    assert place(frontier, part(DEEP, 10, 11)) == NeedsComparison(only_trunk)


def test_batch_that_nothing_reaches_is_unconnected():
    frontier, _ = frontier_up_to(4)
    assert place(frontier, part(MAIN, 6, 8)) == Unconnected()
    assert place(opened(MAIN), part(MAIN, 0, 3)) == Unconnected()


def test_extension_requires_the_next_seq():
    frontier, _ = frontier_up_to(4)
    assert place(frontier, skipping(9, after=4)) == Unconnected()


# -- Detached segments ---------------------------------------------------------------------------------------------


def test_matching_first_entry_selects_the_detached_segment():
    frontier, _ = frontier_up_to(8)
    detached = frontier.add_branch(part(FORK, 6, 7), None, attached=False)
    assert place(frontier, part(FORK, 6, 9)) == Extends(detached, part(FORK, 8, 9))
    longer = forked(FORK, 7, 10, b"third")
    assert place(frontier, part(longer, 6, 9)) == NeedsComparison([CandidateBranch(detached, [Segment(1, 6, 7)])])


def test_different_first_entry_is_compared_with_other_branches():
    frontier, trunk = frontier_up_to(8)
    frontier.add_branch(part(FORK, 6, 7), None, attached=False)
    assert place(frontier, part(DEEP, 6, 7)) == NeedsComparison([CandidateBranch(trunk, [Segment(0, 5, 7)])])


def test_batch_is_compared_with_a_detached_segment_only_if_they_may_share_an_ancestor():
    frontier, _ = frontier_up_to(1)
    detached = frontier.add_branch(part(MAIN, 5, 9), None, attached=False)
    inside, at_tip = forked(MAIN, 8, 13), forked(MAIN, 9, 13)
    for batch, compared in (
        (part(inside, 8, 12), Segment(1, 7, 9)),
        (part(inside, 6, 8), Segment(1, 5, 8)),
        (part(at_tip, 9, 12), Segment(1, 8, 9)),
        (part(FORK, 5, 7), Segment(1, 5, 7)),
    ):
        assert place(frontier, batch) == NeedsComparison([CandidateBranch(detached, [compared])])
    for batch in (part(at_tip, 10, 12), part(DEEP, 5, 7), skipping(4, after=4)):
        assert place(frontier, batch) == Unconnected()


def test_detached_segments_join_transitively():
    frontier, trunk = frontier_up_to(2)
    third = frontier.add_branch(part(MAIN, 9, 11), None, attached=False)
    second = frontier.add_branch(part(MAIN, 6, 8), None, attached=False)
    far = frontier.add_branch(part(MAIN, 14, 15), None, attached=False)
    log = frontier.logs[MAIN.log_id]
    assert frontier.join_detached(MAIN.log_id) == [(third, second)]
    assert (second.head, log.branches) == (at(MAIN, 11), {0: trunk, 2: second, 3: far})
    frontier.extend(trunk, part(MAIN, 3, 5))
    assert frontier.join_detached(MAIN.log_id) == [(second, trunk)]
    assert (trunk.head, log.branches) == (at(MAIN, 11), {0: trunk, 3: far})
    assert log.detached() != []
    assert frontier.join_detached(MAIN.log_id) == []


def test_trunk_is_joined_first():
    frontier, trunk = frontier_up_to(2)
    later = frontier.add_branch(part(MAIN, 6, 8), None, attached=False)
    sooner = frontier.add_branch(part(MAIN, 3, 5), None, attached=False)
    assert frontier.join_detached(MAIN.log_id) == [(sooner, trunk), (later, trunk)]
    assert (trunk.head, list(frontier.logs[MAIN.log_id].branches)) == (at(MAIN, 8), [0])


def test_detached_segment_whose_first_entry_skips_seqs_is_never_joined():
    frontier, _ = frontier_up_to(4)
    frontier.add_branch(skipping(9, after=4), None, attached=False)
    assert frontier.join_detached(MAIN.log_id) == []
    assert frontier.possible_forks(MAIN.log_id) == []


def test_join_requires_a_matching_prev():
    frontier, _ = frontier_up_to(5)
    frontier.add_branch(part(FORK, 6, 8), None, attached=False)
    assert frontier.join_detached(MAIN.log_id) == []


def test_join_forgets_only_that_segments_comparisons():
    frontier, trunk = frontier_up_to(8)
    log = frontier.logs[MAIN.log_id]
    frontier.add_branch(part(DEEP, 7, 8), None, attached=False)
    frontier.add_branch(part(MAIN, 9, 10), None, attached=False)
    log.ruled_out |= {(1, 0), (2, 0)}
    frontier.join_detached(MAIN.log_id)
    assert log.ruled_out == {(1, 0)}
    assert trunk.head == at(MAIN, 10)


def test_possible_forks_skip_compared_branches():
    frontier, trunk = frontier_up_to(9)
    fork = frontier.add_branch(part(FORK, 5, 7), trunk, attached=True)
    segments = {
        first: frontier.add_branch(part(DEEP, first, first), None, attached=False) for first in (5, 7, 8, 9, 10)
    }
    log = frontier.logs[MAIN.log_id]
    pairs = [
        (segments[5], trunk),
        (segments[7], trunk),
        (segments[7], fork),
        (segments[8], trunk),
        (segments[9], trunk),
    ]
    assert frontier.possible_forks(MAIN.log_id) == pairs
    log.ruled_out.add((segments[7].number, trunk.number))
    assert frontier.possible_forks(MAIN.log_id) == [pair for pair in pairs if pair != (segments[7], trunk)]


def test_attached_detached_segment_is_a_fork_of_its_parent():
    frontier, _ = frontier_up_to(9)
    fork = frontier.add_branch(part(FORK, 5, 7), None, attached=False)
    twig = frontier.add_branch(part(forked(FORK, 7, 9, b"twig"), 7, 8), None, attached=False)
    trunk = frontier.logs[MAIN.log_id].branches[0]
    frontier.attach(MAIN.log_id, fork, trunk)
    frontier.attach(MAIN.log_id, twig, fork)
    assert [(branch.attached, branch.parent) for branch in (trunk, fork, twig)] == [(True, None), (True, 0), (True, 1)]
    assert frontier.logs[MAIN.log_id].path(twig, 4, 8) == [Segment(0, 4, 4), Segment(1, 5, 6), Segment(2, 7, 8)]
    assert frontier.possible_forks(MAIN.log_id) == []


# -- Placing by what the store holds -------------------------------------------------------------------------------


def test_batch_that_the_store_holds_is_a_duplicate():
    _, trunk = frontier_up_to(9)
    assert placement.place_compared(part(MAIN, 3, 7), [(trunk, MAIN.ids[2:8])]) == Duplicate()
    assert placement.place_compared(part(MAIN, 0, 7), [(trunk, MAIN.ids[:8])]) == Duplicate()


def test_fork_starts_at_the_first_difference():
    _, trunk = frontier_up_to(9)
    assert placement.place_compared(part(FORK, 3, 11), [(trunk, MAIN.ids[2:10])]) == Forks(trunk, part(FORK, 5, 11), 5)
    assert placement.place_compared(part(FORK, 5, 7), [(trunk, MAIN.ids[4:8])]) == Forks(trunk, part(FORK, 5, 7), 5)
    assert placement.place_compared(part(FORK, 0, 7), [(trunk, MAIN.ids[:8])]) == Forks(trunk, part(FORK, 5, 7), 5)


def test_compared_batch_can_extend_the_branch():
    _, trunk = frontier_up_to(9)
    assert placement.place_compared(part(MAIN, 7, 12), [(trunk, MAIN.ids[6:10])]) == Extends(trunk, part(MAIN, 10, 12))
    assert placement.place_compared(part(MAIN, 10, 12), [(trunk, MAIN.ids[9:10])]) == Extends(trunk, part(MAIN, 10, 12))


def test_batch_that_follows_another_entry_than_the_stored_one_is_unconnected():
    _, trunk = frontier_up_to(9)
    assert placement.place_compared(part(FORK, 6, 8), [(trunk, MAIN.ids[5:9])]) == Unconnected()
    assert placement.place_compared(part(FORK, 6, 8), []) == Unconnected()


def test_batch_that_begins_with_a_fork_is_compared_from_the_trunk_below():
    frontier, trunk = frontier_up_to(9)
    fork = frontier.add_branch(part(FORK, 5, 8), trunk, attached=True)
    assert placement.place_compared(part(FORK, 5, 7), [(fork, [MAIN.ids[4], *FORK.ids[5:8]])]) == Duplicate()


def test_batch_leaves_the_branch_that_it_shares_most_with():
    frontier, trunk = frontier_up_to(9)
    fork = frontier.add_branch(part(FORK, 5, 9), trunk, attached=True)
    batch = part(forked(FORK, 7, 11, b"twig"), 4, 10)
    compared = [(trunk, MAIN.ids[3:10]), (fork, [*MAIN.ids[3:5], *FORK.ids[5:10]])]
    expected = Forks(fork, batch.tail(3), 7)
    assert placement.place_compared(batch, compared) == expected
    assert placement.place_compared(batch, compared[::-1]) == expected


def test_matching_branch_wins_over_a_fork():
    frontier, trunk = frontier_up_to(9)
    fork = frontier.add_branch(part(FORK, 5, 9), trunk, attached=True)
    compared = [(trunk, MAIN.ids[3:10]), (fork, [*MAIN.ids[3:5], *FORK.ids[5:10]])]
    assert placement.place_compared(part(FORK, 4, 9), compared) == Duplicate()
    assert placement.place_compared(part(FORK, 4, 11), compared) == Extends(fork, part(FORK, 10, 11))


def test_comparison_with_a_detached_segment():
    frontier, _ = frontier_up_to(1)
    detached = frontier.add_branch(part(MAIN, 5, 9), None, attached=False)
    sibling = forked(MAIN, 8, 13, b"sibling")
    assert placement.place_compared(part(MAIN, 5, 8), [(detached, MAIN.ids[5:9])]) == Duplicate()
    assert placement.place_compared(part(MAIN, 6, 8), [(detached, MAIN.ids[5:9])]) == Duplicate()
    assert placement.place_compared(part(sibling, 5, 9), [(detached, MAIN.ids[5:10])]) == Forks(
        detached, part(sibling, 8, 9), 8
    )
    assert placement.place_compared(part(sibling, 6, 9), [(detached, MAIN.ids[5:10])]) == Forks(
        detached, part(sibling, 8, 9), 8
    )
    assert placement.place_compared(part(FORK, 5, 7), [(detached, MAIN.ids[5:8])]) == Unconnected()
    assert placement.place_compared(part(DEEP, 6, 7), [(detached, MAIN.ids[5:8])]) == Unconnected()


def test_single_shared_entry_is_enough_to_leave_a_detached_segment():
    frontier, _ = frontier_up_to(1)
    detached = frontier.add_branch(part(MAIN, 7, 9), None, attached=False)
    sibling = forked(MAIN, 8, 13, b"sibling")
    assert placement.place_compared(part(sibling, 7, 9), [(detached, MAIN.ids[7:10])]) == Forks(
        detached, part(sibling, 8, 9), 8
    )
