"""Request scheduling: offers, timeouts and limits."""

import pytest

from mesh.core.entry import Position
from mesh.limits import BRANCHES_PER_LOG_MAX, WANT_RETRY_S
from mesh.replication.fetch_scheduler import WANTS_IN_FLIGHT_PER_LINK, WANTS_LOW_WATER, Fetch, FetchScheduler
from tests.support.replication.batches import is_in_flight

LOG, OTHER_LOG, THIRD_LOG = b"L" * 16, b"M" * 16, b"N" * 16
FIVE, NINE = Position(5, b"5" * 32), Position(9, b"9" * 32)
FIRST, SECOND, THIRD = 1, 2, 3
OFFERS_MAX = BRANCHES_PER_LOG_MAX - 1
"""Queued offers per log and peer, excluding the one in flight."""


class StoredPositions:
    """The stored positions, attached and detached."""

    def __init__(self):
        self.whole = set()
        self.pieces = set()

    def __call__(self, log_id, position, allow_detached):
        return (log_id, position) in self.whole or (allow_detached and (log_id, position) in self.pieces)


@pytest.fixture
def stored():
    return StoredPositions()


@pytest.fixture
def fetches(stored):
    return FetchScheduler(stored, lambda log_id, last_seq: last_seq + 1)


def position(number):
    return Position(number, number.to_bytes(32, "big"))


def take_due(fetches, now=0.0):
    return list(fetches.take_due(now))


def drained(fetches):
    """Respond to every request with `Missing`, and return the requests."""
    found = []
    while fetches.pending_logs():
        found += [(fetch.link, fetch.target) for fetch in take_due(fetches)]
        link, target = found[-1]
        fetches.on_missing(link, LOG, target)
    return found


def test_stored_position_is_not_fetched(fetches, stored):
    stored.whole.add((OTHER_LOG, FIVE))
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(FIRST, OTHER_LOG, FIVE)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE)]
    assert fetches.pending_logs() == 1


@pytest.mark.parametrize("allow_detached", [False, True])
def test_detached_segment_completes_a_fetch_only_if_allowed(fetches, stored, allow_detached):
    fetches.offer(FIRST, LOG, FIVE, allow_detached=allow_detached)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE)]
    stored.pieces.add((LOG, FIVE))
    fetches.on_batch(FIRST, LOG, 0.1)
    assert is_in_flight(fetches, FIRST, LOG) == bool(fetches.pending_logs()) != allow_detached


def test_one_peer_is_asked_at_a_time_until_the_target_is_stored(fetches, stored):
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(SECOND, LOG, FIVE)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE)]
    fetches.on_batch(FIRST, LOG, 0.1)
    assert take_due(fetches, 0.1) == []
    assert is_in_flight(fetches, FIRST, LOG) and fetches.pending_logs() == 1
    fetches.on_missing(FIRST, LOG, FIVE)
    assert take_due(fetches, 0.1) == [Fetch(SECOND, LOG, FIVE)]
    stored.whole.add((LOG, FIVE))
    fetches.on_batch(SECOND, LOG, 0.2)
    assert fetches.pending_logs() == 0


def test_duplicate_offer_is_requested_once(fetches):
    fetches.offer(FIRST, LOG, FIVE)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE)]
    fetches.offer(FIRST, LOG, FIVE)
    assert take_due(fetches) == []
    fetches.on_missing(FIRST, LOG, FIVE)
    assert (take_due(fetches), fetches.pending_logs()) == ([], 0)


def test_peer_has_room_for_as_many_positions_as_a_log_has_branches(fetches):
    for number in range(BRANCHES_PER_LOG_MAX + 1):
        fetches.offer(FIRST, LOG, position(number))
        if number == 0:
            assert take_due(fetches) == [Fetch(FIRST, LOG, position(0))]
    fetches.offer(SECOND, LOG, FIVE)
    fetches.on_missing(FIRST, LOG, position(0))
    assert drained(fetches) == [
        *((FIRST, position(number)) for number in range(2, BRANCHES_PER_LOG_MAX + 1)),
        (SECOND, FIVE),
    ]


@pytest.mark.parametrize("excess", [0, 3, 10 * OFFERS_MAX])
def test_offer_limit_evicts_only_that_peers_oldest_offers(fetches, excess):
    fetches.offer(SECOND, LOG, NINE)
    offers = [position(number) for number in range(OFFERS_MAX + excess)]
    for offer in offers:
        fetches.offer(FIRST, LOG, offer)
    assert drained(fetches) == [(SECOND, NINE), *((FIRST, offer) for offer in offers[excess:])]


def test_completed_fetch_starts_the_next_offer(fetches, stored):
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(SECOND, LOG, FIVE)
    fetches.offer(SECOND, LOG, NINE)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE)]
    stored.whole.add((LOG, FIVE))
    fetches.on_batch(FIRST, LOG, 0.1)
    assert take_due(fetches, 0.1) == [Fetch(SECOND, LOG, NINE)]
    assert is_in_flight(fetches, SECOND, LOG)


def test_unrelated_missing_response_is_ignored(fetches):
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(FIRST, LOG, NINE)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE)]
    fetches.on_missing(FIRST, LOG, NINE)
    fetches.on_missing(FIRST, LOG, position(1))
    fetches.on_missing(SECOND, LOG, FIVE)
    fetches.on_missing(SECOND, OTHER_LOG, FIVE)
    assert take_due(fetches) == []
    assert is_in_flight(fetches, FIRST, LOG)
    fetches.on_missing(FIRST, LOG, FIVE)
    assert fetches.pending_logs() == 0


def test_link_down_keeps_other_fetches(fetches):
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(SECOND, LOG, FIVE)
    fetches.offer(SECOND, OTHER_LOG, NINE)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE), Fetch(SECOND, OTHER_LOG, NINE)]
    fetches.link_down(SECOND)
    assert take_due(fetches) == []
    assert (is_in_flight(fetches, FIRST, LOG), fetches.pending_logs()) == (True, 1)
    fetches.on_missing(FIRST, LOG, FIVE)
    assert (take_due(fetches), fetches.pending_logs()) == ([], 0)


@pytest.mark.parametrize("in_flight", [False, True])
def test_link_down_drops_its_offers(fetches, in_flight):
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(SECOND, LOG, NINE)
    fetches.offer(FIRST, OTHER_LOG, FIVE)
    if in_flight:
        assert len(take_due(fetches)) == 2
    fetches.link_down(FIRST)
    assert fetches.pending_logs() == 1
    assert take_due(fetches) == [Fetch(SECOND, LOG, NINE)]


def test_link_down_leaks_no_state(fetches):
    fetches.offer(FIRST, LOG, FIVE)
    take_due(fetches)
    fetches.on_batch(FIRST, LOG, 0.1)
    fetches.link_down(FIRST)
    assert (fetches._logs, fetches._links) == ({}, {})


def test_unexpired_want_does_not_delay_other_timeouts(fetches):
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(SECOND, LOG, FIVE)
    take_due(fetches, 0.0)
    fetches.offer(THIRD, OTHER_LOG, NINE)
    fetches.offer(SECOND, OTHER_LOG, NINE)
    take_due(fetches, 1.0)
    fetches.expire(WANT_RETRY_S)
    assert take_due(fetches, WANT_RETRY_S) == [Fetch(SECOND, LOG, FIVE)]
    fetches.expire(1.0 + WANT_RETRY_S)
    assert take_due(fetches, 1.0 + WANT_RETRY_S) == [Fetch(SECOND, OTHER_LOG, NINE)]
    assert is_in_flight(fetches, SECOND, LOG)


def test_queued_log_does_not_delay_other_timeouts(fetches, monkeypatch):
    monkeypatch.setattr("mesh.replication.fetch_scheduler.WANTS_IN_FLIGHT_PER_LINK", 1)
    fetches.offer(FIRST, LOG, FIVE)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE)]
    fetches.offer(FIRST, OTHER_LOG, FIVE)
    fetches.offer(SECOND, THIRD_LOG, FIVE)
    assert take_due(fetches) == [Fetch(SECOND, THIRD_LOG, FIVE)]
    fetches.on_missing(FIRST, LOG, FIVE)
    fetches.offer(FIRST, LOG, NINE)
    assert take_due(fetches, 1.0) == [Fetch(FIRST, OTHER_LOG, FIVE)]
    fetches.expire(WANT_RETRY_S)
    assert fetches.pending_logs() == 2
    assert not is_in_flight(fetches, SECOND, THIRD_LOG)


def test_progress_does_not_extend_other_links_timeouts(fetches):
    fetches.offer(FIRST, LOG, FIVE)
    take_due(fetches, 1.0)
    fetches.on_batch(SECOND, LOG, 2.0)
    fetches.expire(1.0 + WANT_RETRY_S)
    assert fetches.pending_logs() == 0


def test_completed_want_frees_its_in_flight_slot(fetches, stored, monkeypatch):
    assert WANTS_IN_FLIGHT_PER_LINK == 256
    monkeypatch.setattr("mesh.replication.fetch_scheduler.WANTS_IN_FLIGHT_PER_LINK", 1)
    logs = [bytes([number]) * 16 for number in range(5)]
    for log_id in logs:
        fetches.offer(FIRST, log_id, FIVE)
    assert take_due(fetches, 0.0) == [Fetch(FIRST, logs[0], FIVE)]
    fetches.on_missing(FIRST, logs[0], FIVE)
    assert take_due(fetches, 0.0) == [Fetch(FIRST, logs[1], FIVE)]
    stored.whole.add((logs[1], FIVE))
    fetches.on_batch(FIRST, logs[1], 0.0)
    assert take_due(fetches, 0.0) == [Fetch(FIRST, logs[2], FIVE)]
    fetches.expire(WANT_RETRY_S)
    assert take_due(fetches, WANT_RETRY_S) == [Fetch(FIRST, logs[3], FIVE)]
    assert take_due(fetches, WANT_RETRY_S) == []
    fetches.link_down(FIRST)
    fetches.offer(FIRST, logs[4], FIVE)
    assert take_due(fetches, WANT_RETRY_S) == [Fetch(FIRST, logs[4], FIVE)]


def test_busy_peer_is_skipped(fetches, monkeypatch):
    monkeypatch.setattr("mesh.replication.fetch_scheduler.WANTS_IN_FLIGHT_PER_LINK", 1)
    for log_id in (LOG, OTHER_LOG):
        for link in (FIRST, SECOND, THIRD):
            fetches.offer(link, log_id, FIVE)
    assert take_due(fetches) == [Fetch(FIRST, LOG, FIVE), Fetch(SECOND, OTHER_LOG, FIVE)]


def test_timeout_moves_a_fetch_to_the_next_peer(fetches):
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(SECOND, LOG, FIVE)
    take_due(fetches, 0.0)
    fetches.expire(WANT_RETRY_S - 0.01)
    assert take_due(fetches, WANT_RETRY_S - 0.01) == []
    fetches.expire(WANT_RETRY_S)
    assert take_due(fetches, WANT_RETRY_S) == [Fetch(SECOND, LOG, FIVE)]
    fetches.expire(2 * WANT_RETRY_S)
    assert take_due(fetches, 2 * WANT_RETRY_S) == []
    assert fetches.pending_logs() == 0


def test_anything_that_arrives_on_a_link_gives_its_other_wants_time(fetches):
    fetches.offer(FIRST, LOG, FIVE)
    fetches.offer(FIRST, OTHER_LOG, FIVE)
    assert len(take_due(fetches, 0.0)) == 2
    fetches.on_batch(FIRST, OTHER_LOG, 1.5)
    fetches.expire(WANT_RETRY_S + 1.0)
    assert is_in_flight(fetches, FIRST, LOG)
    fetches.expire(WANT_RETRY_S + 1.5)
    assert not is_in_flight(fetches, FIRST, LOG)


def test_detached_head_is_still_fetched(fetches, stored):
    stored.pieces.add((LOG, FIVE))
    fetches.offer(FIRST, LOG, FIVE, allow_detached=True)
    assert take_due(fetches, 0.0) == []
    fetches.offer(FIRST, LOG, FIVE)
    assert take_due(fetches, 0.0) == [Fetch(FIRST, LOG, FIVE)]


def test_response_about_something_else_changes_nothing(fetches):
    fetches.on_missing(FIRST, LOG, FIVE)
    fetches.on_batch(FIRST, LOG, 0.0)
    fetches.link_down(SECOND)
    assert fetches.pending_logs() == 0


def test_in_flight_limit_and_low_water_mark(fetches, stored):
    logs = [number.to_bytes(16, "big") for number in range(WANTS_IN_FLIGHT_PER_LINK + 3)]
    for log_id in logs:
        fetches.offer(FIRST, log_id, FIVE)
    assert [fetch.log_id for fetch in take_due(fetches)] == logs[:WANTS_IN_FLIGHT_PER_LINK]
    for log_id in logs[: WANTS_IN_FLIGHT_PER_LINK - WANTS_LOW_WATER - 1]:
        fetches.on_missing(FIRST, log_id, FIVE)
    assert take_due(fetches, 0.0) == []
    fetches.on_missing(FIRST, logs[-4], FIVE)
    assert [fetch.log_id for fetch in fetches.take_due(0.0)] == logs[WANTS_IN_FLIGHT_PER_LINK:]
