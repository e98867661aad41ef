"""Two nodes detect convergence quickly and with few messages."""

from collections import Counter

import pytest

from mesh.core.chain import validate_batch
from mesh.core.kinds import Kind, Role
from mesh.limits import KEEPALIVE_S
from mesh.replication.events import InSync, LinkUp, OwnAppended, Received, Send, Serve, Tick
from mesh.replication.messages import BatchMessage, encode_message
from mesh.replication.node import Node
from mesh.replication.session import Session
from tests.support.factory import Venue
from tests.support.replication.node_driver import written

LINK = 1
ROUNDS_MAX = 100


class Pair:
    """Two nodes on a link with 1 ms of latency."""

    def __init__(self, venue):
        self.devices = [venue.device("bar A", Role.READER), venue.device("bar B", Role.READER)]
        self.nodes = [Node(device.certificate, venue.root, "north") for device in self.devices]
        self.logs = {}
        self.now = 100.0
        self.sent = Counter()
        self.in_step = [0, 0]
        self._on_the_way = [[], []]
        self._sniffers = [Session(venue.root.venue_id), Session(venue.root.venue_id)]

    def appends(self, side, log):
        self.logs[log.log_id] = log
        state = self.nodes[side].frontier.logs.get(log.log_id)
        first = 0 if state is None else state.branches[0].head.seq + 1
        self.happens(side, OwnAppended(validate_batch(log.log_id, log.entries[first:])))

    def meet(self):
        for side in (0, 1):
            self.happens(side, LinkUp(LINK, self.devices[1 - side].certificate))

    def happens(self, side, event):
        for effect in self.nodes[side].handle(event, self.now):
            match effect:
                case Send(_, data):
                    self._on_the_way[side].append(data)
                case Serve(_, log_id, segments, _, _, _):
                    for chunk in self.logs[log_id].runs(segments[0].first_seq):
                        self._on_the_way[side].append(encode_message(BatchMessage(*chunk)))
                case InSync():
                    self.in_step[side] += 1

    def until_silent(self):
        for _ in range(ROUNDS_MAX):
            flying, self._on_the_way = self._on_the_way, [[], []]
            if not any(flying):
                return
            self.now += 0.001
            for sender in (0, 1):
                for data in flying[sender]:
                    self._count(sender, data)
                    self.happens(1 - sender, Received(LINK, data))
        raise AssertionError(f"two nodes are still talking after {ROUNDS_MAX} rounds: {self.sent}")

    def ticks(self, seconds):
        until = self.now + seconds
        while self.now < until:
            self.now += 0.25
            for side in (0, 1):
                self.happens(side, Tick())
            self.until_silent()

    def _count(self, sender, data):
        for message in self._sniffers[sender].receive(data):
            self.sent[type(message).__name__] += 1


@pytest.mark.parametrize(("of_a", "of_b"), [(0, 0), (3, 0), (3, 5)])
def test_both_ends_learn_that_they_are_in_sync_without_waiting_for_a_keepalive(of_a, of_b):
    pair = Pair(Venue())
    for side, count in enumerate((of_a, of_b)):
        for number in range(count):
            pair.appends(side, written(pair.devices[side], 5, number=number))
    pair.meet()
    pair.until_silent()
    assert pair.nodes[0].frontier.digest() == pair.nodes[1].frontier.digest()
    assert pair.in_step == [1, 1]
    assert pair.sent["Digest"] <= 2
    assert pair.sent["Buckets"] <= 2


def test_entries_appended_while_in_sync_cause_no_digests_until_the_keepalive():
    pair = Pair(Venue())
    log = written(pair.devices[0], 2)
    pair.appends(0, log)
    pair.meet()
    pair.until_silent()
    before = pair.sent["Digest"]
    for index in range(50):
        log.append(Kind.TAP, b"live %d" % index)
        pair.appends(0, log)
        pair.until_silent()
    assert pair.sent["Digest"] == before
    assert pair.in_step == [1, 1]
    pair.ticks(2 * KEEPALIVE_S)
    assert pair.nodes[0].frontier.digest() == pair.nodes[1].frontier.digest()
    assert pair.sent["Digest"] > before
    assert pair.sent["Buckets"] <= 2


def test_appends_during_catching_up_do_not_start_a_storm_of_comparisons():
    pair = Pair(Venue())
    log = written(pair.devices[0], 2)
    pair.appends(0, log)
    pair.meet()
    for index in range(50):
        log.append(Kind.TAP, b"live %d" % index)
        pair.appends(0, log)
    pair.until_silent()
    pair.ticks(3.0)
    assert pair.nodes[0].frontier.digest() == pair.nodes[1].frontier.digest()
    assert pair.in_step == [1, 1]
    assert pair.sent["Buckets"] <= 2 + 3  # one each at the hello, then at most one a second
    assert pair.sent["Digest"] <= 10
