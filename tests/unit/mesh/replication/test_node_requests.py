"""Requesting advertised entries and serving requests."""

from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.replication.events import LinkDown, Located, PeerPlan, Serve
from mesh.replication.frontier import Branch, DetachedSegment, LogSummary, Segment
from mesh.replication.messages import Announce, FrontierPart, Missing, TransferPlan, Want
from tests.support.replication.batches import forked
from tests.support.replication.node_driver import (
    OneNode,
    SentMessage,
    at,
    genesis_of,
    holding,
    hung_up,
    run_of,
    written,
)
from tests.support.replication.sample_logs import AUTHOR, OTHER, RELAY, SELF, connected


def with_fork():
    """A node that holds two branches of one log: seqs 0 to 5, and another one from 3 to 4."""
    log = written(AUTHOR, 6)
    other = forked(log, 3, 5)
    bar = holding(SELF, log)
    bar.node.frontier.add_branch(run_of(other, 3), bar.node.frontier.logs[log.log_id].branches[0], attached=True)
    return bar, log, other


def with_detached(lane=Lane.MONEY):
    """A node that holds seqs 0 to 1 of a log, and 6 to 8 without what is between."""
    log = written(AUTHOR, 10, lane=lane)
    bar = OneNode(SELF)
    bar.node.restore(
        log.log_id,
        genesis_of(log),
        [
            Branch(0, 0, bytes(32), at(log, 1), None, attached=True, tips=[at(log, 0), at(log, 1)]),
            Branch(1, 6, log.ids[5], at(log, 8), None, attached=False, tips=[at(log, 6), at(log, 8)]),
        ],
        own=False,
    )
    return bar, log


# -- Requests ------------------------------------------------------------------------------------------------------


def summary(log, *heads, segments=()):
    return FrontierPart((LogSummary(log.log_id, heads, segments),))


def test_lagging_peer_gets_no_request():
    log = written(AUTHOR, 6)
    bar = connected(RELAY, logs=[log])
    for seq in (0, 2, 4, 5):
        assert bar.hears(1, summary(log, at(log, seq))) == []


def test_head_of_equal_height_and_of_greater_height_is_wanted():
    log = written(AUTHOR, 6)
    bar = holding(SELF, log)
    locator = (at(log, 5), at(log, 0))
    for link, target in ((1, Position(5, bytes(32))), (2, Position(6, bytes(32)))):
        bar.meets(link, RELAY)
        assert bar.hears(link, summary(log, target)) == [SentMessage(link, Want(log.log_id, target, locator))]
        bar.does(LinkDown(link))


def test_every_unknown_head_of_a_remote_fork_is_requested():
    log = written(AUTHOR, 6)
    bar = connected(RELAY, logs=[log])
    low, high = Position(2, bytes(32)), Position(9, bytes(32))
    locator = (at(log, 5), at(log, 0))
    assert bar.hears(1, summary(log, low, high)) == [SentMessage(1, Want(log.log_id, low, locator))]
    assert bar.hears(1, Missing(log.log_id, low)) == [SentMessage(1, Want(log.log_id, high, locator))]
    assert bar.hears(1, Missing(log.log_id, high)) == []
    assert bar.node.pending_logs == 0


def test_shorter_head_is_requested_if_our_log_is_with_fork():
    bar, log, _ = with_fork()
    bar.meets(1, RELAY)
    target = Position(1, bytes(32))
    locator = tuple(bar.node.frontier.logs[log.log_id].locator())
    assert bar.hears(1, summary(log, target)) == [SentMessage(1, Want(log.log_id, target, locator))]


def test_only_missing_detached_segments_are_requested():
    bar, log = with_detached()
    bar.meets(1, RELAY)
    stored, other = DetachedSegment(6, at(log, 8)), DetachedSegment(7, at(log, 9))
    locator = (at(log, 1), at(log, 0))
    assert bar.hears(1, summary(log, at(log, 1), segments=(stored,))) == []
    assert bar.hears(1, summary(log, at(log, 1), segments=(stored, other))) == [
        SentMessage(1, Want(log.log_id, at(log, 9), locator))
    ]
    assert bar.node.pending_logs == 1
    bar.hears_run(1, run_of(log, 9))
    assert bar.node.pending_logs == 0


def test_detached_segment_without_a_genesis_is_not_requested():
    bar, log = connected(RELAY), written(AUTHOR, 9)
    assert bar.hears(1, summary(log, segments=(DetachedSegment(6, at(log, 8)),))) == []
    assert bar.node.pending_logs == 0


def test_every_log_of_a_part_is_examined():
    bar = OneNode(SELF)
    logs = [written(AUTHOR, 3, number=number) for number in range(3)]
    bar.meets(1, RELAY)
    part = FrontierPart(tuple(LogSummary(log.log_id, (at(log),), ()) for log in logs))
    assert bar.hears(1, part) == [SentMessage(1, Want(log.log_id, at(log), ())) for log in logs]
    assert bar.node.pending_logs == 3


def test_advertised_logs_limit(monkeypatch):
    monkeypatch.setattr("mesh.replication.anti_entropy.LOGS_MAX", 3)
    logs = [written(AUTHOR, 2, number=number) for number in range(4)]
    heads = tuple((log.log_id, at(log)) for log in logs)
    summaries = tuple(LogSummary(log.log_id, (at(log),), ()) for log in logs)
    for full, over in (
        (Announce(heads[:3]), Announce(heads[3:])),
        (FrontierPart(summaries[:3]), FrontierPart(summaries[3:])),
    ):
        bar = connected(RELAY)
        assert bar.hears(1, full) == [SentMessage(1, Want(log.log_id, at(log), ())) for log in logs[:3]]
        assert bar.hears(1, full) == []
        assert bar.hears(1, over) == hung_up(1, "the peer advertises more than 3 logs", blame_peer=True)
        assert bar.node.pending_logs == 0


# -- Wants ---------------------------------------------------------------------------------------------------------


def test_want_is_served_with_its_locator_and_lane():
    for lane in Lane:
        log = written(AUTHOR, 6, lane=lane)
        bar = connected(RELAY, logs=[log])
        locator = (Position(4, bytes(32)), at(log, 2), at(log, 0))
        served = Serve(1, log.log_id, (Segment(0, 0, 5),), locator, int(lane), pushed=False)
        assert bar.hears(1, Want(log.log_id, at(log), locator)) == [served]


def test_detached_segment_is_served_from_its_own_beginning():
    bar, log = with_detached(Lane.CONTROL)
    bar.meets(1, RELAY)
    assert bar.hears(1, Want(log.log_id, at(log, 8), ())) == [
        Serve(1, log.log_id, (Segment(1, 6, 8),), (), int(Lane.CONTROL), pushed=False)
    ]


def test_branch_is_served_with_its_ancestors():
    bar, log, other = with_fork()
    bar.meets(1, RELAY)
    assert bar.hears(1, Want(log.log_id, at(other), ())) == [
        Serve(1, log.log_id, (Segment(0, 0, 2), Segment(1, 3, 4)), (), int(Lane.MONEY), pushed=False)
    ]
    assert bar.hears(1, Want(log.log_id, at(log), ())) == [
        Serve(1, log.log_id, (Segment(0, 0, 5),), (), int(Lane.MONEY), pushed=False)
    ]


def test_unknown_target_is_missing():
    log = written(AUTHOR, 6)
    bar = connected(RELAY, logs=[log])
    for log_id, target in ((log.log_id, Position(6, bytes(32))), (b"other" + bytes(11), Position(0, bytes(32)))):
        assert bar.hears(1, Want(log_id, target, ())) == [SentMessage(1, Missing(log_id, target))]


def test_single_branch_serves_uncached_targets():
    log = written(AUTHOR, 6)
    bar = connected(RELAY, logs=[log])
    served = Serve(1, log.log_id, (Segment(0, 0, 5),), (), int(Lane.MONEY), pushed=False)
    for seq in (0, 3, 5):
        assert bar.hears(1, Want(log.log_id, Position(seq, b"?" * 32), ())) == [served]


def test_unknown_target_in_a_forked_log_is_missing():
    bar, log, _ = with_fork()
    bar.meets(1, RELAY)
    target = Position(1, b"?" * 32)
    assert bar.hears(1, Want(log.log_id, target, ())) == [SentMessage(1, Missing(log.log_id, target))]


def test_open_wants_limit(monkeypatch):
    monkeypatch.setattr("mesh.replication.node.WANTS_IN_FLIGHT_PER_LINK_MAX", 2)
    log = written(AUTHOR, 6)
    bar = connected(RELAY, logs=[log])
    want = Want(log.log_id, at(log), ())
    served = [Serve(1, log.log_id, (Segment(0, 0, 5),), (), int(Lane.MONEY), pushed=False)]
    assert bar.does(Located(1, log.log_id, (), None)) == []
    assert bar.hears(1, want) == served
    assert bar.hears(1, want) == served
    assert bar.does(Located(1, log.log_id, (), None)) == []
    assert bar.hears(1, want) == served
    assert bar.hears(1, want) == hung_up(1, "more than 2 wants open at once", blame_peer=True)


def test_unknown_locator_entry_is_requested():
    log = written(AUTHOR, 6)
    bar = connected(RELAY, logs=[log])
    unknown, older = Position(4, b"4" * 32), Position(3, b"3" * 32)
    found = Located(1, log.log_id, (unknown, older, at(log, 0)), at(log, 0))
    assert bar.does(found) == [SentMessage(1, Want(log.log_id, unknown, (at(log, 5), at(log, 0))))]
    assert bar.hears(1, Missing(log.log_id, unknown)) == []


def test_known_locator_or_closed_link_causes_no_request():
    log = written(AUTHOR, 6)
    bar = connected(RELAY, logs=[log])
    old = Position(2, b"2" * 32)
    assert bar.does(Located(1, log.log_id, (at(log, 3), old), at(log, 3))) == []
    assert bar.does(Located(1, log.log_id, (), None)) == []
    assert bar.does(Located(9, log.log_id, (old,), None)) == []
    assert bar.node.pending_logs == 0


def test_missing_moves_a_request_to_the_next_peer():
    bar, log = connected(RELAY, OTHER), written(AUTHOR, 4)
    offer, want = Announce(((log.log_id, at(log)),)), Want(log.log_id, at(log), ())
    assert bar.hears(1, offer) == [SentMessage(1, want)]
    assert bar.hears(2, offer) == []
    assert bar.hears(1, Missing(log.log_id, at(log, 2))) == []
    assert bar.hears(1, Missing(log.log_id, at(log))) == [SentMessage(2, want)]
    assert bar.hears(2, Missing(log.log_id, at(log))) == []
    assert bar.node.pending_logs == 0


def test_plan_is_reported_once_per_want():
    bar, log = connected(RELAY), written(AUTHOR, 4)
    plan = TransferPlan(log.log_id, 4, 1234)
    assert bar.hears(1, plan) == []
    bar.hears(1, Announce(((log.log_id, at(log)),)))
    assert bar.hears(1, plan) == [PeerPlan(1, log.log_id, 4, 1234)]
    assert bar.hears(1, plan) == []
