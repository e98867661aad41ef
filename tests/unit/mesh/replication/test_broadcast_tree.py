"""Plumtree parent selection and distance penalties."""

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


def test_first_sender_becomes_the_parent_of_that_log_only() -> None:
    feeders = BroadcastTrees()
    assert not feeders.has_parent(LOG)
    assert feeders.on_batch(FIRST, LOG, 7, is_new=True, from_author=False) is None
    assert feeders.has_parent(LOG)
    assert not feeders.has_parent(OTHER_LOG)


def test_first_sender_becomes_the_parent_even_with_a_duplicate() -> None:
    feeders = BroadcastTrees()
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) is None
    assert feeders.has_parent(LOG)
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) == SECOND


def test_duplicate_prunes_its_sender_unless_it_is_the_parent(feeders: BroadcastTrees) -> None:
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) == SECOND
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) is None
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) == SECOND


def test_overtaken_parent_is_pruned_when_its_duplicate_arrives(
    feeders: BroadcastTrees,
) -> None:
    assert feeders.on_batch(SECOND, LOG, 7, is_new=True, from_author=False) is None
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) is None
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) == FIRST


@pytest.mark.parametrize("is_new", [False, True])
def test_author_replaces_and_prunes_the_parent(feeders: BroadcastTrees, is_new: bool) -> None:
    assert feeders.on_batch(AUTHOR, LOG, 7, is_new=is_new, from_author=True) == FIRST
    assert feeders.on_batch(AUTHOR, LOG, 7, is_new=is_new, from_author=True) is None
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) == FIRST


def test_orphaned_log_is_reported_once(feeders: BroadcastTrees) -> None:
    feeders.on_batch(SECOND, OTHER_LOG, 7, is_new=True, from_author=False)
    assert unfed(feeders) == []
    feeders.link_down(FIRST)
    assert (feeders.has_parent(LOG), feeders.has_parent(OTHER_LOG)) == (False, True)
    assert unfed(feeders) == [LOG]
    assert unfed(feeders) == []
    feeders.link_down(FIRST)
    assert unfed(feeders) == []


def test_delivery_ends_orphan_status(feeders: BroadcastTrees) -> None:
    feeders.link_down(FIRST)
    assert feeders.on_batch(SECOND, LOG, 7, is_new=True, from_author=False) is None
    assert unfed(feeders) == []


def test_graft_sets_the_parent_before_any_delivery(feeders: BroadcastTrees) -> None:
    feeders.link_down(FIRST)
    assert unfed(feeders) == [LOG]
    feeders.graft(SECOND, LOG)
    assert feeders.has_parent(LOG)
    assert feeders.on_batch(FIRST, LOG, 7, is_new=False, from_author=False) == FIRST
    feeders.link_down(SECOND)
    assert unfed(feeders) == [LOG]


def test_hop_count_is_the_parents_plus_one_or_unknown() -> None:
    feeders = BroadcastTrees({OTHER_LOG})
    assert (feeders.hops(OTHER_LOG), feeders.hops(LOG)) == (0, HOPS_MAX)
    feeders.record_hops(FIRST, LOG, 2)
    assert feeders.hops(LOG) == HOPS_MAX
    feeders.on_batch(FIRST, LOG, 7, is_new=True, from_author=False)
    assert feeders.hops(LOG) == 3
    feeders.record_hops(FIRST, LOG, HOPS_MAX)
    assert feeders.hops(LOG) == HOPS_MAX


def test_peer_one_hop_nearer_is_preferred(feeders: BroadcastTrees) -> None:
    feeders.record_hops(FIRST, LOG, 2)
    for hops, is_nearer in ((2, False), (1, True)):
        feeders.record_hops(SECOND, LOG, hops)
        assert feeders.is_nearer(SECOND, LOG) is is_nearer
    assert not feeders.is_nearer(FIRST, LOG)
    assert not feeders.is_nearer(SECOND, OTHER_LOG), "nobody feeds that"


def test_nearer_peer_wins_on_a_duplicate(feeders: BroadcastTrees) -> None:
    feeders.record_hops(FIRST, LOG, 2)
    feeders.record_hops(SECOND, LOG, 1)
    assert feeders.on_batch(SECOND, LOG, 7, is_new=False, from_author=False) == FIRST
    assert feeders.hops(LOG) == 2


def test_overtaken_parent_is_penalised_until_it_delivers_again(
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


def test_consistently_late_peer_ends_up_farthest(feeders: BroadcastTrees) -> None:
    feeders.record_hops(FIRST, LOG, 0)
    feeders.record_hops(SECOND, LOG, 3)
    for seq in range(10, 15):
        feeders.graft(FIRST, LOG)
        feeders.on_batch(SECOND, LOG, seq, is_new=True, from_author=False)
        feeders.on_batch(FIRST, LOG, seq, is_new=False, from_author=False)
    assert not feeders.is_nearer(FIRST, LOG)


def test_parent_can_be_removed(feeders: BroadcastTrees) -> None:
    assert not feeders.remove_parent(SECOND, LOG)
    assert feeders.remove_parent(FIRST, LOG)
    assert not feeders.has_parent(LOG)
    assert unfed(feeders) == []


def test_link_down_forgets_its_hop_counts(feeders: BroadcastTrees) -> None:
    feeders.record_hops(FIRST, LOG, 1)
    feeders.link_down(FIRST)
    assert feeders.distance(FIRST, LOG) == HOPS_MAX
