"""Timing of digests and comparisons."""

import math

from mesh.replication import digest_exchange

HELLO, OURS, THEIRS, NEWER = (bytes([number]) * 32 for number in range(1, 5))
LINK, OTHER, THIRD = 1, 2, 3


def linked(*links, sent=OURS, leads=True):
    """Return an exchange whose links have completed their hellos."""
    exchange = digest_exchange.DigestExchange()
    for link in links:
        exchange.link_up(link, sent, leads=leads)
        exchange.on_hello(link)
    return exchange


def steps(exchange, ours, now):
    return list(exchange.take_actions(ours, now))


def busy(exchange):
    return exchange.is_due(math.inf)


def test_link_catches_up_from_its_hello_until_both_sent_the_same():
    exchange = digest_exchange.DigestExchange()
    assert not busy(exchange)
    exchange.link_up(LINK, OURS, leads=True)
    assert not busy(exchange)
    exchange.on_hello(LINK)
    assert busy(exchange)
    assert steps(exchange, OURS, 0.0) == []
    assert busy(exchange)
    assert exchange.on_received(LINK, OURS, OURS, 0.0) is False
    assert steps(exchange, OURS, 0.0) == [(LINK, digest_exchange.DigestAction.IN_SYNC)]
    assert not busy(exchange)
    assert steps(exchange, OURS, 0.0) == []


def test_matching_digest_is_sent_immediately():
    exchange = linked(LINK, sent=HELLO)
    exchange.on_sent(LINK, NEWER, 5.0)
    exchange.on_received(LINK, OURS, OURS, 5.0)
    assert steps(exchange, OURS, 5.0) == [
        (LINK, digest_exchange.DigestAction.SEND_DIGEST),
        (LINK, digest_exchange.DigestAction.IN_SYNC),
    ]


def test_digest_that_was_sent_already_is_not_sent_again():
    exchange = linked(LINK, sent=HELLO)
    exchange.on_sent(LINK, OURS, 0.0)
    assert steps(exchange, OURS, 60.0) == []
    exchange.on_received(LINK, OURS, OURS, 60.0)
    assert steps(exchange, OURS, 60.0) == [(LINK, digest_exchange.DigestAction.IN_SYNC)]


def test_first_new_digest_after_the_hello_is_sent_at_once():
    assert steps(linked(LINK, sent=HELLO), OURS, 0.0) == [(LINK, digest_exchange.DigestAction.SEND_DIGEST)]


def test_mismatching_digests_are_rate_limited():
    exchange = linked(LINK, sent=HELLO)
    exchange.on_sent(LINK, OURS, 0.0)
    assert steps(exchange, NEWER, 0.0) == []
    assert steps(exchange, NEWER, digest_exchange.DIGEST_PAUSE_S - 0.001) == []
    assert steps(exchange, NEWER, digest_exchange.DIGEST_PAUSE_S) == [(LINK, digest_exchange.DigestAction.SEND_DIGEST)]
    assert busy(exchange)


def test_comparisons_are_rate_limited():
    exchange = linked(LINK)
    assert exchange.on_received(LINK, THEIRS, OURS, 0.0) is True
    assert exchange.on_received(LINK, THEIRS, OURS, 0.0) is False
    assert exchange.on_received(LINK, NEWER, OURS, digest_exchange.COMPARE_PAUSE_S - 0.001) is False
    assert steps(exchange, OURS, digest_exchange.COMPARE_PAUSE_S - 0.001) == []
    assert exchange.on_received(LINK, NEWER, OURS, digest_exchange.COMPARE_PAUSE_S) is True
    assert steps(exchange, OURS, 10 * digest_exchange.COMPARE_PAUSE_S) == []


def test_comparison_backoff_resets_when_in_sync():
    exchange, now = linked(LINK), 0.0
    assert exchange.on_received(LINK, THEIRS, OURS, now) is True
    for pause in (1.0, 2.0, 4.0, digest_exchange.COMPARE_PAUSE_S_MAX, digest_exchange.COMPARE_PAUSE_S_MAX):
        assert exchange.on_received(LINK, THEIRS, OURS, now + pause - 0.001) is False
        assert steps(exchange, OURS, now + pause - 0.001) == []
        now += pause
        assert steps(exchange, OURS, now) == [(LINK, digest_exchange.DigestAction.COMPARE)]
    assert exchange.on_received(LINK, OURS, OURS, now) is False
    assert steps(exchange, OURS, now) == [(LINK, digest_exchange.DigestAction.IN_SYNC)]
    assert exchange.on_received(LINK, THEIRS, OURS, now) is True
    assert exchange.on_received(LINK, THEIRS, OURS, now + digest_exchange.COMPARE_PAUSE_S - 0.001) is False
    assert exchange.on_received(LINK, THEIRS, OURS, now + digest_exchange.COMPARE_PAUSE_S) is True


def test_follower_sends_digests_but_never_compares():
    follower = linked(LINK, sent=HELLO, leads=False)
    assert follower.on_received(LINK, THEIRS, OURS, 0.0) is False
    assert steps(follower, OURS, 100.0) == [(LINK, digest_exchange.DigestAction.SEND_DIGEST)]


def test_digest_backoff_resets_when_idle():
    exchange, now = linked(LINK, sent=HELLO), 10.0
    exchange.on_sent(LINK, digest_number(0), now)
    for number, pause in enumerate(
        (0.05, 0.1, 0.2, 0.4, 0.8, digest_exchange.DIGEST_PAUSE_S_MAX, digest_exchange.DIGEST_PAUSE_S_MAX), 1
    ):
        assert steps(exchange, digest_number(number), now + pause - 0.001) == []
        now += pause + 1e-9
        assert steps(exchange, digest_number(number), now) == [(LINK, digest_exchange.DigestAction.SEND_DIGEST)]
        exchange.on_sent(LINK, digest_number(number), now)
    now += 2 * digest_exchange.DIGEST_PAUSE_S_MAX
    exchange.on_sent(LINK, OURS, now)
    assert steps(exchange, NEWER, now + digest_exchange.DIGEST_PAUSE_S - 0.001) == []
    assert steps(exchange, NEWER, now + digest_exchange.DIGEST_PAUSE_S + 1e-9) == [
        (LINK, digest_exchange.DigestAction.SEND_DIGEST)
    ]


def digest_number(number):
    return bytes([100 + number]) * 32


def test_deferred_comparison_starts_once():
    exchange = linked(LINK)
    assert exchange.on_received(LINK, THEIRS, OURS, 0.0) is True
    assert steps(exchange, OURS, digest_exchange.COMPARE_PAUSE_S) == []
    assert exchange.on_received(LINK, NEWER, OURS, digest_exchange.COMPARE_PAUSE_S - 0.5) is False
    assert steps(exchange, OURS, digest_exchange.COMPARE_PAUSE_S - 0.001) == []
    assert steps(exchange, OURS, digest_exchange.COMPARE_PAUSE_S) == [(LINK, digest_exchange.DigestAction.COMPARE)]
    assert steps(exchange, OURS, 2 * digest_exchange.COMPARE_PAUSE_S) == []
    assert exchange.on_received(LINK, THEIRS, OURS, 3 * digest_exchange.COMPARE_PAUSE_S - 0.001) is False
    assert steps(exchange, OURS, 3 * digest_exchange.COMPARE_PAUSE_S) == [(LINK, digest_exchange.DigestAction.COMPARE)]


def test_matching_digest_cancels_a_deferred_comparison():
    exchange = linked(LINK)
    exchange.on_received(LINK, THEIRS, OURS, 0.0)
    exchange.on_received(LINK, THEIRS, OURS, 0.1)
    assert exchange.on_received(LINK, OURS, OURS, 0.2) is False
    assert steps(exchange, NEWER, 2 * digest_exchange.COMPARE_PAUSE_S) == [
        (LINK, digest_exchange.DigestAction.SEND_DIGEST)
    ]


def test_our_digest_is_sent_before_a_comparison_begins():
    exchange = linked(LINK, sent=HELLO)
    exchange.on_received(LINK, THEIRS, HELLO, 0.0)
    exchange.on_received(LINK, THEIRS, HELLO, 0.5)
    assert steps(exchange, OURS, 1.0) == [
        (LINK, digest_exchange.DigestAction.SEND_DIGEST),
        (LINK, digest_exchange.DigestAction.COMPARE),
    ]


def test_only_a_mismatch_restarts_catch_up():
    exchange = linked(LINK)
    exchange.on_received(LINK, OURS, OURS, 0.0)
    steps(exchange, OURS, 0.0)
    exchange.on_received(LINK, OURS, OURS, 5.0)
    assert (busy(exchange), steps(exchange, OURS, 5.0)) == (False, [])
    assert exchange.on_received(LINK, THEIRS, OURS, 6.0) is True
    assert busy(exchange)
    exchange.on_received(LINK, OURS, OURS, 7.0)
    assert steps(exchange, OURS, 7.0) == [(LINK, digest_exchange.DigestAction.IN_SYNC)]


def test_links_are_examined_in_order_each_by_itself():
    exchange = linked(THIRD, LINK, OTHER)
    exchange.on_received(OTHER, OURS, OURS, 0.0)
    exchange.on_received(LINK, THEIRS, OURS, 0.0)
    exchange.on_sent(THIRD, HELLO, 0.0)
    exchange.on_received(THIRD, OURS, OURS, 0.0)
    assert steps(exchange, OURS, 0.0) == [
        (OTHER, digest_exchange.DigestAction.IN_SYNC),
        (THIRD, digest_exchange.DigestAction.SEND_DIGEST),
        (THIRD, digest_exchange.DigestAction.IN_SYNC),
    ]
    exchange.on_received(LINK, OURS, OURS, 0.0)
    assert steps(exchange, OURS, 0.0) == [(LINK, digest_exchange.DigestAction.IN_SYNC)]
    assert not busy(exchange)


def test_link_down_forgets_only_that_link():
    exchange = linked(LINK, OTHER)
    exchange.link_down(LINK)
    exchange.link_down(LINK)
    exchange.link_down(THIRD)
    assert busy(exchange)
    assert steps(exchange, NEWER, 0.0) == [(OTHER, digest_exchange.DigestAction.SEND_DIGEST)]
    exchange.link_down(OTHER)
    assert (busy(exchange), steps(exchange, NEWER, 0.0)) == (False, [])
    assert exchange._links == {}


def test_new_link_of_the_same_number_begins_anew():
    exchange = linked(LINK)
    exchange.on_received(LINK, THEIRS, OURS, 0.0)
    exchange.link_down(LINK)
    exchange.link_up(LINK, OURS, leads=True)
    exchange.on_hello(LINK)
    assert exchange.on_received(LINK, NEWER, OURS, 0.1) is True
