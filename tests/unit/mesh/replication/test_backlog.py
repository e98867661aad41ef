"""The rule that decides whether a device is far behind."""

import pytest

from mesh.core.entry import Position
from mesh.replication.backlog import (
    CAUGHT_UP_ENTRIES,
    CREDIBLE_ENTRIES,
    CREDIBLE_S,
    FAR_BEHIND_ENTRIES,
    STALLED_S,
    Backlog,
    BacklogMonitor,
)
from mesh.replication.events import LinkDown
from mesh.replication.frontier import LogSummary
from mesh.replication.messages import FrontierPart
from tests.support.replication.node_driver import at, run_of, written
from tests.support.replication.sample_logs import AUTHOR, OTHER, RELAY, VENUE, connected

LOG, OTHER_LOG = b"L" * 16, b"M" * 16
PEER, LIAR = 1, 2


class Reader:
    """A monitor with a manual clock, and the number of entries stored of each log."""

    def __init__(self):
        self.stored, self.now = {}, 0.0
        self.monitor = BacklogMonitor(lambda log_id, head: max(0, head.seq + 1 - self.stored.get(log_id, 0)))

    def hears(self, peer, entries, log_id=LOG):
        self.monitor.on_advertised(peer, log_id, Position(entries - 1, bytes(32)))
        return self.after(1)

    def receives(self, peer, entries, log_id=LOG):
        self.stored[log_id] = self.stored.get(log_id, 0) + entries
        self.monitor.on_delivered(peer, entries, self.now)
        return self.after(1)

    def after(self, seconds):
        self.now += seconds
        return self.monitor.current(self.now)


@pytest.fixture
def reader():
    return Reader()


def test_notice_starts_at_the_high_mark_and_ends_at_the_low_one(reader):
    assert reader.hears(PEER, FAR_BEHIND_ENTRIES - 1) is None
    assert reader.hears(PEER, FAR_BEHIND_ENTRIES) == Backlog(2000, 2000, is_stalled=False)
    assert reader.receives(PEER, 1000).percent == 50
    assert reader.receives(PEER, 1000 - CAUGHT_UP_ENTRIES - 1).percent == 89
    assert reader.receives(PEER, 1) is None
    assert reader.hears(PEER, FAR_BEHIND_ENTRIES + 1000) is None


def test_logs_add_up_but_peers_with_the_same_entries_do_not(reader):
    assert reader.hears(PEER, 1500) is None
    assert reader.hears(3, 1500) is None
    assert reader.hears(PEER, 1500, OTHER_LOG).missing_entries == 3000


def test_notice_is_stalled_without_deliveries_and_expires(reader):
    reader.hears(PEER, 10_000)
    assert reader.after(STALLED_S).is_stalled
    assert not reader.receives(PEER, 1000).is_stalled
    assert reader.after(CREDIBLE_S - 1) == Backlog(9000, 10_000, is_stalled=True)
    assert reader.after(1) is None


def test_slow_but_steady_peer_keeps_the_notice(reader):
    reader.hears(PEER, 100_000)
    for _ in range(20):
        assert reader.after(CREDIBLE_S - 2) is not None
        reader.receives(PEER, CREDIBLE_ENTRIES)


def test_liar_cannot_renew_the_notice_by_advertising_or_by_relaying_live_taps(reader):
    shown = []
    for second in range(int(CREDIBLE_S)):
        reader.hears(LIAR, 10**6 + second, second.to_bytes(16, "big") if second % 50 == 0 else LOG)
        reader.receives(PEER, 100, OTHER_LOG)
        shown.append(reader.receives(LIAR, 2) is not None)
    assert shown == sorted(shown, reverse=True) and sum(shown) == CREDIBLE_S // 3
    assert reader.hears(PEER, 200_000, OTHER_LOG).total_entries == 140_000, "an honest peer is still believed"


def test_expired_peer_is_believed_again_once_it_delivers(reader):
    reader.hears(PEER, 10_000)
    assert reader.after(CREDIBLE_S) is None
    assert reader.hears(PEER, 12_000) is None
    assert reader.receives(PEER, CREDIBLE_ENTRIES).missing_entries == 11_500


def test_peer_that_has_been_caught_up_with_leaves_no_state(reader):
    reader.hears(PEER, 10_000)
    assert reader.receives(PEER, 10_000) is None
    assert not reader.monitor._peers


def test_node_stays_behind_without_the_link_and_beside_an_equally_empty_peer(monkeypatch):
    monkeypatch.setattr("mesh.replication.backlog.FAR_BEHIND_ENTRIES", 20)
    monkeypatch.setattr("mesh.replication.backlog.CAUGHT_UP_ENTRIES", 2)
    bar, log = connected(RELAY), written(AUTHOR, 40)
    advertisement = FrontierPart((LogSummary(log.log_id, (at(log),), ()),))
    bar.hears(1, advertisement)
    assert bar.node.backlog(bar.now).percent == 0
    bar.hears_run(1, run_of(log, 0, 9))
    bar.does(LinkDown(1))
    bar.meets(2, OTHER)
    bar.ticks(1)
    assert bar.node.backlog(bar.now) == Backlog(30, 40, is_stalled=False)
    bar.hears(2, advertisement)
    bar.hears_run(2, run_of(log, 10))
    bar.ticks(1)
    assert bar.node.backlog(bar.now) is None


def test_revoking_a_peer_ends_its_notice():
    bar = connected(RELAY)
    bar.hears(1, FrontierPart((LogSummary(LOG, (Position(10**6, bytes(32)),), ()),)))
    assert bar.node.backlog(bar.now) is not None
    bar.node.restore_revocation(VENUE.revocation(RELAY))
    assert bar.node.backlog(bar.now + 1) is None
