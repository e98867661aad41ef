"""The node wakes only when a timer is due."""

import math

from mesh.limits import KEEPALIVE_S, LINK_SILENCE_S_MAX, WANT_RETRY_S
from mesh.replication.announcements import ANNOUNCE_PAUSE_S
from mesh.replication.anti_entropy import CATCH_UP_PAUSE_S
from mesh.replication.events import Close, LinkDown, LinkUp
from mesh.replication.messages import Announce, Digest
from mesh.replication.node import KEEPALIVE_EARLY_S
from tests.support.replication.node_driver import OneNode, SentMessage, at, written
from tests.support.replication.sample_logs import OTHER, RELAY, SELF, connected


def wake(bar):
    """Sleep until the deadline, which is in the future."""
    assert bar.now < bar.node.deadline() < math.inf
    bar.now = bar.node.deadline()
    return bar.ticks(0)


def test_node_without_links_sleeps_for_ever():
    bar = OneNode(SELF)
    assert bar.node.deadline() == math.inf
    bar.meets(1, RELAY)
    bar.does(LinkDown(1))
    assert wake(bar) == []
    assert bar.node.deadline() == math.inf


def test_idle_node_wakes_for_its_keepalives_only():
    bar = connected(RELAY)
    for _ in range(5):
        assert bar.node.deadline() == bar.now + KEEPALIVE_S
        assert wake(bar) == [SentMessage(1, Digest(bar.digest))]
        bar.hears(1, Digest(bar.digest))


def test_nearby_keepalives_are_coalesced():
    bar = connected(RELAY)
    bar.now += KEEPALIVE_EARLY_S
    bar.meets(2, OTHER)
    assert wake(bar) == [SentMessage(link, Digest(bar.digest)) for link in (1, 2)]
    assert bar.node.deadline() == bar.now + KEEPALIVE_S


def test_keepalive_that_is_due_later_keeps_its_time():
    bar = connected(RELAY)
    later = 2 * KEEPALIVE_EARLY_S
    bar.now += later
    bar.meets(2, OTHER)
    assert wake(bar) == [SentMessage(1, Digest(bar.digest))]
    assert bar.node.deadline() == bar.now + later
    assert wake(bar) == [SentMessage(2, Digest(bar.digest))]


def test_silent_link_is_closed_on_time_with_or_without_a_hello():
    before_hello = OneNode(SELF)
    before_hello.does(LinkUp(1, RELAY.certificate))
    for bar in (before_hello, connected(RELAY)):
        timeout = bar.now + LINK_SILENCE_S_MAX
        while not any(isinstance(effect, Close) for effect in wake(bar)):
            assert bar.now < timeout
        assert bar.now == timeout


def test_want_that_brings_nothing_is_retried_elsewhere_in_time():
    bar, log = connected(RELAY, OTHER), written(OTHER, 2)
    announce = Announce(((log.log_id, at(log)),))
    asked_at = bar.now
    asked = [effect.link for link in (1, 2) for effect in bar.hears(link, announce) if isinstance(effect, SentMessage)]
    assert asked == [1]
    while len(asked) == 1:
        asked += [
            effect.link
            for effect in wake(bar)
            if isinstance(effect, SentMessage) and type(effect.message) is not Digest
        ]
    assert asked == [1, 2]
    assert bar.now == asked_at + WANT_RETRY_S


def test_link_that_is_catching_up_is_examined_again_soon():
    bar, log = connected(RELAY), written(SELF, 2)
    bar.appends(log)
    bar.now += ANNOUNCE_PAUSE_S
    bar.ticks(0)
    bar.hears(1, Digest(bytes(32)))
    assert bar.node.deadline() == bar.now + CATCH_UP_PAUSE_S
