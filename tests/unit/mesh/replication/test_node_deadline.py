"""The node wakes only when a timer is due."""

from __future__ import annotations

import math
from typing import Final

from mesh.core.kinds import Role
from mesh.limits import KEEPALIVE_S, LINK_SILENCE_S_MAX, WANT_RETRY_S
from mesh.replication.announcements import ANNOUNCE_PAUSE_S
from mesh.replication.anti_entropy import CATCH_UP_PAUSE_S
from mesh.replication.events import Close, LinkDown, LinkUp
from mesh.replication.messages import Announce, Digest
from mesh.replication.node import KEEPALIVE_EARLY_S
from tests.factory import Venue
from tests.one_node import DecodedEffect, OneNode, SentMessage, at, written

VENUE: Final = Venue("Sleep")
SELF, PEER, OTHER = (VENUE.device(name, Role.READER) for name in ("this one", "peer", "other"))


def wake(bar: OneNode) -> list[DecodedEffect]:
    """Sleep until the deadline, which is in the future."""
    assert bar.now < bar.node.deadline() < math.inf
    bar.now = bar.node.deadline()
    return bar.ticks(0)


def test_node_without_links_sleeps_for_ever() -> None:
    bar = OneNode(SELF)
    assert bar.node.deadline() == math.inf
    bar.meets(1, PEER)
    bar.does(LinkDown(1))
    assert wake(bar) == []
    assert bar.node.deadline() == math.inf


def test_idle_node_wakes_for_its_keepalives_only() -> None:
    bar = OneNode(SELF)
    bar.meets(1, PEER)
    for _ in range(5):
        assert bar.node.deadline() == bar.now + KEEPALIVE_S
        assert wake(bar) == [SentMessage(1, Digest(bar.digest))]
        bar.hears(1, Digest(bar.digest))


def test_keepalives_that_are_due_at_almost_the_same_time_cost_one_wake() -> None:
    bar = OneNode(SELF)
    bar.meets(1, PEER)
    bar.now += KEEPALIVE_EARLY_S
    bar.meets(2, OTHER)
    assert wake(bar) == [SentMessage(link, Digest(bar.digest)) for link in (1, 2)]
    assert bar.node.deadline() == bar.now + KEEPALIVE_S


def test_keepalive_that_is_due_later_keeps_its_time() -> None:
    bar = OneNode(SELF)
    bar.meets(1, PEER)
    later = 2 * KEEPALIVE_EARLY_S
    bar.now += later
    bar.meets(2, OTHER)
    assert wake(bar) == [SentMessage(1, Digest(bar.digest))]
    assert bar.node.deadline() == bar.now + later
    assert wake(bar) == [SentMessage(2, Digest(bar.digest))]


def test_peer_that_falls_silent_is_left_when_its_time_is_over() -> None:
    bar = OneNode(SELF)
    bar.meets(1, PEER)
    met_at = bar.now
    closed = False
    while not closed:
        closed = any(isinstance(answer, Close) for answer in wake(bar))
    assert bar.now == met_at + LINK_SILENCE_S_MAX


def test_peer_that_never_says_hello_is_left_too() -> None:
    bar = OneNode(SELF)
    bar.does(LinkUp(1, PEER.certificate))
    began = bar.now
    while not any(isinstance(answer, Close) for answer in wake(bar)):
        assert bar.now < began + LINK_SILENCE_S_MAX
    assert bar.now == began + LINK_SILENCE_S_MAX


def test_want_that_brings_nothing_is_retried_elsewhere_in_time() -> None:
    bar, log = OneNode(SELF), written(OTHER, 2)
    bar.meets(1, PEER)
    bar.meets(2, OTHER)
    announce = Announce(((log.log_id, at(log)),))
    asked_at = bar.now
    asked = [answer.link for link in (1, 2) for answer in bar.hears(link, announce) if isinstance(answer, SentMessage)]
    assert asked == [1]
    while len(asked) == 1:
        asked += [
            answer.link
            for answer in wake(bar)
            if isinstance(answer, SentMessage) and type(answer.message) is not Digest
        ]
    assert asked == [1, 2]
    assert bar.now == asked_at + WANT_RETRY_S


def test_link_that_is_catching_up_is_examined_again_soon() -> None:
    bar, log = OneNode(SELF), written(SELF, 2)
    bar.meets(1, PEER)
    bar.appends(log)
    bar.now += ANNOUNCE_PAUSE_S
    bar.ticks(0)
    bar.hears(1, Digest(bytes(32)))
    assert bar.node.deadline() == bar.now + CATCH_UP_PAUSE_S
