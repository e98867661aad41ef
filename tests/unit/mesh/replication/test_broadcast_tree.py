"""Plumtree parent selection and distance penalties."""

import pytest

from mesh.limits import HOPS_MAX
from mesh.replication.broadcast_tree import LATE_PENALTY_HOPS, BroadcastTrees

LOG, OTHER_LOG = b"l" * 16, b"o" * 16
FIRST, SECOND, AUTHOR = 1, 2, 3


@pytest.fixture
def trees():
    """Trees in which FIRST is the parent for LOG."""
    found = BroadcastTrees()
    assert found.on_batch(FIRST, LOG, 7, is_new=True, from_author=False) is None
    return found


def orphaned(trees):
    return list(trees.take_orphaned())


def duplicate(trees, link):
    """Deliver a duplicate batch, and return the link to prune."""
    return trees.on_batch(link, LOG, 7, is_new=False, from_author=False)


@pytest.mark.parametrize("is_new", [False, True])
def test_first_sender_becomes_the_parent_of_that_log_only(is_new):
    trees = BroadcastTrees()
    assert not trees.has_parent(LOG)
    assert trees.on_batch(FIRST, LOG, 7, is_new=is_new, from_author=False) is None
    assert trees.has_parent(LOG) and not trees.has_parent(OTHER_LOG)
    assert duplicate(trees, SECOND) == SECOND


def test_duplicate_prunes_its_sender_unless_it_is_the_parent(trees):
    assert duplicate(trees, SECOND) == SECOND
    assert duplicate(trees, FIRST) is None
    assert duplicate(trees, SECOND) == SECOND


def test_overtaken_parent_is_pruned_when_its_duplicate_arrives(trees):
    assert trees.on_batch(SECOND, LOG, 7, is_new=True, from_author=False) is None
    assert duplicate(trees, SECOND) is None
    assert duplicate(trees, FIRST) == FIRST


@pytest.mark.parametrize("is_new", [False, True])
def test_author_replaces_and_prunes_the_parent(trees, is_new):
    assert trees.on_batch(AUTHOR, LOG, 7, is_new=is_new, from_author=True) == FIRST
    assert trees.on_batch(AUTHOR, LOG, 7, is_new=is_new, from_author=True) is None
    assert duplicate(trees, FIRST) == FIRST


def test_orphaned_log_is_reported_once(trees):
    trees.on_batch(SECOND, OTHER_LOG, 7, is_new=True, from_author=False)
    assert orphaned(trees) == []
    trees.link_down(FIRST)
    assert (trees.has_parent(LOG), trees.has_parent(OTHER_LOG)) == (False, True)
    assert orphaned(trees) == [LOG]
    assert orphaned(trees) == []
    trees.link_down(FIRST)
    assert orphaned(trees) == []


def test_delivery_ends_orphan_status(trees):
    trees.link_down(FIRST)
    assert trees.on_batch(SECOND, LOG, 7, is_new=True, from_author=False) is None
    assert orphaned(trees) == []


def test_graft_sets_the_parent_before_any_delivery(trees):
    trees.link_down(FIRST)
    assert orphaned(trees) == [LOG]
    trees.graft(SECOND, LOG)
    assert trees.has_parent(LOG)
    assert duplicate(trees, FIRST) == FIRST
    trees.link_down(SECOND)
    assert orphaned(trees) == [LOG]


def test_hop_count_is_the_parents_plus_one_or_unknown():
    trees = BroadcastTrees({OTHER_LOG})
    assert (trees.hops(OTHER_LOG), trees.hops(LOG)) == (0, HOPS_MAX)
    trees.record_hops(FIRST, LOG, 2)
    assert trees.hops(LOG) == HOPS_MAX
    trees.on_batch(FIRST, LOG, 7, is_new=True, from_author=False)
    assert trees.hops(LOG) == 3
    trees.record_hops(FIRST, LOG, HOPS_MAX)
    assert trees.hops(LOG) == HOPS_MAX


def test_peer_one_hop_nearer_is_preferred(trees):
    trees.record_hops(FIRST, LOG, 2)
    for hops, is_nearer in ((2, False), (1, True)):
        trees.record_hops(SECOND, LOG, hops)
        assert trees.is_nearer(SECOND, LOG) is is_nearer
    assert not trees.is_nearer(FIRST, LOG)
    assert not trees.is_nearer(SECOND, OTHER_LOG), "the log has no parent"


def test_nearer_peer_wins_on_a_duplicate(trees):
    trees.record_hops(FIRST, LOG, 2)
    trees.record_hops(SECOND, LOG, 1)
    assert duplicate(trees, SECOND) == FIRST
    assert trees.hops(LOG) == 2


def test_overtaken_parent_is_penalised_until_it_delivers_again(trees):
    trees.record_hops(FIRST, LOG, 0)
    trees.record_hops(SECOND, LOG, 1)
    trees.on_batch(SECOND, LOG, 7, is_new=True, from_author=False)
    assert trees.distance(FIRST, LOG) == LATE_PENALTY_HOPS
    assert trees.distance(FIRST, OTHER_LOG) == HOPS_MAX
    assert not trees.is_nearer(FIRST, LOG)
    for seq in range(7):
        trees.on_batch(FIRST, LOG, seq, is_new=False, from_author=False)
    assert trees.distance(FIRST, LOG) == LATE_PENALTY_HOPS, "old entries earn no credit"
    for left in range(LATE_PENALTY_HOPS - 1, -1, -1):
        for _ in range(3):
            trees.on_batch(FIRST, LOG, 6 + LATE_PENALTY_HOPS - left, is_new=False, from_author=False)
            assert trees.distance(FIRST, LOG) == left
    trees.on_batch(FIRST, LOG, 99, is_new=False, from_author=False)
    assert trees.distance(FIRST, LOG) == 0, "credit does not accumulate"


def test_consistently_late_peer_ends_up_farthest(trees):
    trees.record_hops(FIRST, LOG, 0)
    trees.record_hops(SECOND, LOG, 3)
    for seq in range(10, 15):
        trees.graft(FIRST, LOG)
        trees.on_batch(SECOND, LOG, seq, is_new=True, from_author=False)
        trees.on_batch(FIRST, LOG, seq, is_new=False, from_author=False)
    assert not trees.is_nearer(FIRST, LOG)


def test_parent_can_be_removed(trees):
    assert not trees.remove_parent(SECOND, LOG)
    assert trees.remove_parent(FIRST, LOG)
    assert not trees.has_parent(LOG)
    assert orphaned(trees) == []


def test_link_down_forgets_its_hop_counts(trees):
    trees.record_hops(FIRST, LOG, 1)
    trees.link_down(FIRST)
    assert trees.distance(FIRST, LOG) == HOPS_MAX
