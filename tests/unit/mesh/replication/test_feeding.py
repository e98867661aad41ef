"""Who feeds a node which log: the first to bring what is new, the author before all, and nobody twice."""

from __future__ import annotations

import pytest

from mesh.limits import HOPS_MAX
from mesh.replication.broadcast_tree import LATE_PENALTY_HOPS, BroadcastTrees

LOG, OTHER_LOG = b"l" * 16, b"o" * 16
FIRST, SECOND, AUTHOR = 1, 2, 3


@pytest.fixture
def feeders() -> BroadcastTrees:
    """A node that the first link feeds one log."""
    found = BroadcastTrees()
    assert found.on_batch(FIRST, LOG, 7, is_new=True, from_author=False) is None
    return found


def unfed(feeders: BroadcastTrees) -> list[bytes]:
    return list(feeders.take_orphaned())


def test_log_is_fed_by_whoever_brought_it_first_and_no_other_log_is() -> None:
    feeders = BroadcastTrees()
    assert not feeders.has_parent(LOG)
    assert feeders.on_batch(FIRST, LOG, 7, is_new=True, from_author=False) is None
    assert feeders.has_parent(LOG)
    assert not feeders.has_parent(OTHER_LOG)


def test_first_to_bring_a_log_feeds_it_even_where_all_of_it_was_held() -> None:
    feeders = BroadcastTrees()
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) is None
    assert feeders.has_parent(LOG)
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) == SECOND


def test_whoever_else_brings_what_is_held_is_to_be_quiet_and_the_feeder_itself_is_not(feeders: BroadcastTrees) -> None:
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) == SECOND
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) is None
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) == SECOND


def test_whoever_brings_what_is_new_feeds_from_then_on_and_the_one_before_is_quiet_once_it_is_late_again(
    feeders: BroadcastTrees,
) -> None:
    assert feeders.on_batch(SECOND, LOG, 7, is_new=True, from_author=False) is None
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) is None
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) == FIRST


@pytest.mark.parametrize("is_new", [False, True])
def test_author_takes_over_at_once_and_the_feeder_before_is_quiet(feeders: BroadcastTrees, is_new: bool) -> None:
    assert feeders.on_batch(AUTHOR, LOG, 7, is_new=is_new, from_author=True) == FIRST
    assert feeders.on_batch(AUTHOR, LOG, 7, is_new=is_new, from_author=True) is None
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) == FIRST


def test_log_whose_feeder_went_down_is_named_once_and_the_others_are_not(feeders: BroadcastTrees) -> None:
    feeders.on_batch(SECOND, OTHER_LOG, 7, is_new=True, from_author=False)
    assert unfed(feeders) == []
    feeders.link_down(FIRST)
    assert (feeders.has_parent(LOG), feeders.has_parent(OTHER_LOG)) == (False, True)
    assert unfed(feeders) == [LOG]
    assert unfed(feeders) == []
    feeders.link_down(FIRST)
    assert unfed(feeders) == []


def test_log_that_came_from_somebody_else_meanwhile_needs_no_other_feeder(feeders: BroadcastTrees) -> None:
    feeders.link_down(FIRST)
    assert feeders.on_batch(SECOND, LOG, 7, is_new=True, from_author=False) is None
    assert unfed(feeders) == []


def test_neighbour_that_was_asked_feeds_before_it_brought_anything(feeders: BroadcastTrees) -> None:
    feeders.link_down(FIRST)
    assert unfed(feeders) == [LOG]
    feeders.graft(SECOND, LOG)
    assert feeders.has_parent(LOG)
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) == FIRST
    feeders.link_down(SECOND)
    assert unfed(feeders) == [LOG]


def test_distance_is_one_more_than_the_feeders_and_unknown_where_nobody_feeds() -> None:
    feeders = BroadcastTrees({OTHER_LOG})
    assert (feeders.hops(OTHER_LOG), feeders.hops(LOG)) == (0, HOPS_MAX)
    feeders.record_hops(FIRST, LOG, 2)
    assert feeders.hops(LOG) == HOPS_MAX
    feeders.on_batch(FIRST, LOG, 7, is_new=True, from_author=False)
    assert feeders.hops(LOG) == 3
    feeders.record_hops(FIRST, LOG, HOPS_MAX)
    assert feeders.hops(LOG) == HOPS_MAX


def test_whoever_is_nearer_by_a_hop_should_feed(feeders: BroadcastTrees) -> None:
    feeders.record_hops(FIRST, LOG, 2)
    for hops, is_nearer in ((2, False), (1, True)):
        feeders.record_hops(SECOND, LOG, hops)
        assert feeders.is_nearer(SECOND, LOG) is is_nearer
    assert not feeders.is_nearer(FIRST, LOG)
    assert not feeders.is_nearer(SECOND, OTHER_LOG), "nobody feeds that"


def test_of_two_that_bring_the_same_the_nearer_goes_on_feeding(feeders: BroadcastTrees) -> None:
    feeders.record_hops(FIRST, LOG, 2)
    feeders.record_hops(SECOND, LOG, 1)
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) == FIRST
    assert feeders.hops(LOG) == 2


def test_feeder_that_others_overtake_counts_as_farther_away_until_it_has_brought_entries_again(
    feeders: BroadcastTrees,
) -> None:
    feeders.record_hops(FIRST, LOG, 0)
    feeders.record_hops(SECOND, LOG, 1)
    feeders.on_batch(SECOND, LOG, 7, is_new=True, from_author=False)
    assert feeders.distance(FIRST, LOG) == LATE_PENALTY_HOPS
    assert feeders.distance(FIRST, OTHER_LOG) == HOPS_MAX
    assert not feeders.is_nearer(FIRST, LOG)
    for seq in range(7):
        feeders.on_batch(FIRST, LOG, seq, is_new=False, from_author=False)
    assert feeders.distance(FIRST, LOG) == LATE_PENALTY_HOPS, "old entries make up for nothing"
    for left in range(LATE_PENALTY_HOPS - 1, -1, -1):
        for _ in range(3):
            feeders.on_batch(FIRST, LOG, 6 + LATE_PENALTY_HOPS - left, is_new=False, from_author=False)
            assert feeders.distance(FIRST, LOG) == left
    feeders.on_batch(FIRST, LOG, 99, is_new=False, from_author=False)
    assert feeders.distance(FIRST, LOG) == 0, "nobody can save up for later"


def test_who_always_brings_the_same_later_than_others_ends_behind_them(feeders: BroadcastTrees) -> None:
    feeders.record_hops(FIRST, LOG, 0)
    feeders.record_hops(SECOND, LOG, 3)
    for seq in range(10, 15):
        feeders.graft(FIRST, LOG)
        feeders.on_batch(SECOND, LOG, seq, is_new=True, from_author=False)
        feeders.on_batch(FIRST, LOG, seq, is_new=False, from_author=False)
    assert not feeders.is_nearer(FIRST, LOG)


def test_who_has_a_log_from_us_feeds_it_no_more(feeders: BroadcastTrees) -> None:
    assert not feeders.remove_parent(SECOND, LOG)
    assert feeders.remove_parent(FIRST, LOG)
    assert not feeders.has_parent(LOG)
    assert unfed(feeders) == []


def test_what_a_link_said_is_forgotten_with_it(feeders: BroadcastTrees) -> None:
    feeders.record_hops(FIRST, LOG, 1)
    feeders.link_down(FIRST)
    assert feeders.distance(FIRST, LOG) == HOPS_MAX
