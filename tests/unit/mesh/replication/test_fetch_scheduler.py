"""Request scheduling: offers, timeouts and limits."""

from __future__ import annotations

from typing import Final

import pytest

from mesh.core.entry import Position
from mesh.limits import BRANCHES_PER_LOG_MAX, WANT_RETRY_S
from mesh.replication.fetch_scheduler import WANTS_IN_FLIGHT_PER_LINK, WANTS_LOW_WATER, Fetch, FetchScheduler
from tests.pieces import is_in_flight

LOG, OTHER_LOG, THIRD_LOG = b"L" * 16, b"M" * 16, b"N" * 16
FIVE, NINE = Position(5, b"5" * 32), Position(9, b"9" * 32)
FIRST, SECOND, THIRD = 1, 2, 3
KEPT: Final = BRANCHES_PER_LOG_MAX - 1
"""Positions of one log that are remembered of one neighbour, beside the one that it is being asked for."""


class Held:
    """What the node holds of each log: whole, and as pieces."""

    def __init__(self) -> None:
        self.whole: set[tuple[bytes, Position]] = set()
        self.pieces: set[tuple[bytes, Position]] = set()

    def __call__(self, log_id: bytes, position: Position, piece: bool) -> bool:
        return (log_id, position) in self.whole or (piece and (log_id, position) in self.pieces)


@pytest.fixture
def held() -> Held:
    return Held()


@pytest.fixture
def wants(held: Held) -> FetchScheduler:
    return FetchScheduler(held)


def position(number: int) -> Position:
    return Position(number, number.to_bytes(32, "big"))


def asked(wants: FetchScheduler, now: float = 0.0) -> list[Fetch]:
    return list(wants.take_due(now))


def drained(wants: FetchScheduler) -> list[tuple[int, Position]]:
    """What is asked for, one after the other, when nobody has it after all."""
    found: list[tuple[int, Position]] = []
    while wants.pending_logs():
        found += [(ask.link, ask.target) for ask in asked(wants)]
        link, target = found[-1]
        wants.on_missing(link, LOG, target)
    return found


def test_position_that_is_stored_of_one_log_is_wanted_of_another(wants: FetchScheduler, held: Held) -> None:
    held.whole.add((OTHER_LOG, FIVE))
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(FIRST, OTHER_LOG, FIVE)
    assert asked(wants) == [Fetch(FIRST, LOG, FIVE)]
    assert wants.pending_logs() == 1


def test_chunk_that_is_wanted_is_no_more_wanted_once_a_detached_segment_holds_it(
    wants: FetchScheduler, held: Held
) -> None:
    wants.offer(FIRST, LOG, FIVE, allow_detached=True)
    assert asked(wants) == [Fetch(FIRST, LOG, FIVE)]
    held.pieces.add((LOG, FIVE))
    wants.on_batch(FIRST, LOG, 0.1)
    assert wants.pending_logs() == 0
    assert not is_in_flight(wants, FIRST, LOG)


def test_head_that_is_wanted_goes_on_being_wanted_while_only_a_detached_segment_holds_it(
    wants: FetchScheduler, held: Held
) -> None:
    wants.offer(FIRST, LOG, FIVE)
    asked(wants)
    held.pieces.add((LOG, FIVE))
    wants.on_batch(FIRST, LOG, 0.1)
    assert is_in_flight(wants, FIRST, LOG)


def test_offer_that_is_said_twice_is_asked_for_once(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    assert asked(wants) == [Fetch(FIRST, LOG, FIVE)]
    wants.offer(FIRST, LOG, FIVE)
    assert asked(wants) == []
    wants.on_missing(FIRST, LOG, FIVE)
    assert (asked(wants), wants.pending_logs()) == ([], 0)


def test_peer_has_room_for_as_many_positions_as_a_log_has_branches(wants: FetchScheduler) -> None:
    for number in range(BRANCHES_PER_LOG_MAX + 1):
        wants.offer(FIRST, LOG, position(number))
        if number == 0:
            assert asked(wants) == [Fetch(FIRST, LOG, position(0))]
    wants.offer(SECOND, LOG, FIVE)
    wants.on_missing(FIRST, LOG, position(0))
    assert drained(wants) == [
        *((FIRST, position(number)) for number in range(2, BRANCHES_PER_LOG_MAX + 1)),
        (SECOND, FIVE),
    ]


def test_offer_limit_evicts_only_that_peers_oldest_offer(wants: FetchScheduler) -> None:
    wants.offer(SECOND, LOG, NINE)
    for number in range(100, 100 + KEPT + 3):
        wants.offer(FIRST, LOG, position(number))
    assert drained(wants) == [(SECOND, NINE), *((FIRST, position(number)) for number in range(103, 103 + KEPT))]


def test_all_offers_within_the_limit_are_requested(wants: FetchScheduler) -> None:
    for number in range(KEPT):
        wants.offer(FIRST, LOG, position(number))
    assert drained(wants) == [(FIRST, position(number)) for number in range(KEPT)]


def test_partial_response_does_not_repeat_the_want(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, FIVE)
    asked(wants)
    wants.on_batch(FIRST, LOG, 0.1)
    assert asked(wants, 0.1) == []
    assert is_in_flight(wants, FIRST, LOG)


def test_target_that_is_stored_makes_way_for_what_else_is_missing_of_the_log(wants: FetchScheduler, held: Held) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, FIVE)
    wants.offer(SECOND, LOG, NINE)
    assert asked(wants) == [Fetch(FIRST, LOG, FIVE)]
    held.whole.add((LOG, FIVE))
    wants.on_batch(FIRST, LOG, 0.1)
    assert asked(wants, 0.1) == [Fetch(SECOND, LOG, NINE)]
    assert is_in_flight(wants, SECOND, LOG)


def test_missing_of_something_else_ends_no_want(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(FIRST, LOG, NINE)
    assert asked(wants) == [Fetch(FIRST, LOG, FIVE)]
    wants.on_missing(FIRST, LOG, NINE)
    wants.on_missing(FIRST, LOG, position(1))
    wants.on_missing(SECOND, LOG, FIVE)
    wants.on_missing(SECOND, OTHER_LOG, FIVE)
    assert asked(wants) == []
    assert is_in_flight(wants, FIRST, LOG)
    wants.on_missing(FIRST, LOG, FIVE)
    assert wants.pending_logs() == 0


def test_link_that_goes_down_ends_no_want_of_another(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, FIVE)
    wants.offer(SECOND, OTHER_LOG, NINE)
    assert asked(wants) == [Fetch(FIRST, LOG, FIVE), Fetch(SECOND, OTHER_LOG, NINE)]
    wants.link_down(SECOND)
    assert asked(wants) == []
    assert (is_in_flight(wants, FIRST, LOG), wants.pending_logs()) == (True, 1)
    wants.on_missing(FIRST, LOG, FIVE)
    assert (asked(wants), wants.pending_logs()) == ([], 0)


def test_link_that_goes_down_before_it_was_asked_takes_its_offers_along(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, NINE)
    wants.offer(FIRST, OTHER_LOG, FIVE)
    wants.link_down(FIRST)
    assert wants.pending_logs() == 1
    assert asked(wants) == [Fetch(SECOND, LOG, NINE)]


def test_nothing_is_kept_of_a_link_that_went_down(wants: FetchScheduler) -> None:
    """Boards run for days, and their neighbours come and go."""
    wants.offer(FIRST, LOG, FIVE)
    asked(wants)
    wants.on_batch(FIRST, LOG, 0.1)
    wants.link_down(FIRST)
    assert (wants._logs, wants._in_flight, wants._last_batch_at) == ({}, {}, {})


def test_unexpired_want_does_not_delay_other_timeouts(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, FIVE)
    asked(wants, 0.0)
    wants.offer(THIRD, OTHER_LOG, NINE)
    wants.offer(SECOND, OTHER_LOG, NINE)
    asked(wants, 1.0)
    wants.expire(WANT_RETRY_S)
    assert asked(wants, WANT_RETRY_S) == [Fetch(SECOND, LOG, FIVE)]
    wants.expire(1.0 + WANT_RETRY_S)
    assert asked(wants, 1.0 + WANT_RETRY_S) == [Fetch(SECOND, OTHER_LOG, NINE)]
    assert is_in_flight(wants, SECOND, LOG)


def test_queued_log_does_not_delay_other_timeouts(wants: FetchScheduler, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("mesh.replication.fetch_scheduler.WANTS_IN_FLIGHT_PER_LINK", 1)
    wants.offer(FIRST, LOG, FIVE)
    assert asked(wants) == [Fetch(FIRST, LOG, FIVE)]
    wants.offer(FIRST, OTHER_LOG, FIVE)
    wants.offer(SECOND, THIRD_LOG, FIVE)
    assert asked(wants) == [Fetch(SECOND, THIRD_LOG, FIVE)]
    wants.on_missing(FIRST, LOG, FIVE)
    wants.offer(FIRST, LOG, NINE)
    assert asked(wants, 1.0) == [Fetch(FIRST, OTHER_LOG, FIVE)]
    wants.expire(WANT_RETRY_S)
    assert wants.pending_logs() == 2
    assert not is_in_flight(wants, SECOND, THIRD_LOG)


def test_progress_of_one_link_gives_no_other_more_time(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    asked(wants, 1.0)
    wants.on_batch(SECOND, LOG, 2.0)
    wants.expire(1.0 + WANT_RETRY_S)
    assert wants.pending_logs() == 0


def test_completed_want_frees_its_in_flight_slot(
    wants: FetchScheduler, held: Held, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert WANTS_IN_FLIGHT_PER_LINK == 256
    monkeypatch.setattr("mesh.replication.fetch_scheduler.WANTS_IN_FLIGHT_PER_LINK", 1)
    logs = [bytes([number]) * 16 for number in range(5)]
    for log_id in logs:
        wants.offer(FIRST, log_id, FIVE)
    assert asked(wants, 0.0) == [Fetch(FIRST, logs[0], FIVE)]
    wants.on_missing(FIRST, logs[0], FIVE)
    assert asked(wants, 0.0) == [Fetch(FIRST, logs[1], FIVE)]
    held.whole.add((logs[1], FIVE))
    wants.on_batch(FIRST, logs[1], 0.0)
    assert asked(wants, 0.0) == [Fetch(FIRST, logs[2], FIVE)]
    wants.expire(WANT_RETRY_S)
    assert asked(wants, WANT_RETRY_S) == [Fetch(FIRST, logs[3], FIVE)]
    assert asked(wants, WANT_RETRY_S) == []
    wants.link_down(FIRST)
    wants.offer(FIRST, logs[4], FIVE)
    assert asked(wants, WANT_RETRY_S) == [Fetch(FIRST, logs[4], FIVE)]


def test_peer_that_is_full_is_skipped_for_the_next_who_has_it(
    wants: FetchScheduler, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("mesh.replication.fetch_scheduler.WANTS_IN_FLIGHT_PER_LINK", 1)
    for log_id in (LOG, OTHER_LOG):
        for link in (FIRST, SECOND, THIRD):
            wants.offer(link, log_id, FIVE)
    assert asked(wants) == [Fetch(FIRST, LOG, FIVE), Fetch(SECOND, OTHER_LOG, FIVE)]


def test_first_announcer_is_asked_and_the_second_is_not(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, FIVE)
    assert list(wants.take_due(0.0)) == [Fetch(FIRST, LOG, FIVE)]
    assert list(wants.take_due(0.1)) == []
    assert is_in_flight(wants, FIRST, LOG)
    assert not is_in_flight(wants, SECOND, LOG)


def test_announcer_that_does_not_serve_loses_its_place_to_the_next(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, FIVE)
    list(wants.take_due(0.0))
    wants.expire(WANT_RETRY_S - 0.01)
    assert list(wants.take_due(WANT_RETRY_S - 0.01)) == []
    wants.expire(WANT_RETRY_S)
    assert list(wants.take_due(WANT_RETRY_S)) == [Fetch(SECOND, LOG, FIVE)]
    wants.expire(2 * WANT_RETRY_S)
    assert list(wants.take_due(2 * WANT_RETRY_S)) == []
    assert wants.pending_logs() == 0


def test_anything_that_arrives_on_a_link_gives_its_other_wants_time(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(FIRST, OTHER_LOG, FIVE)
    assert len(list(wants.take_due(0.0))) == 2
    wants.on_batch(FIRST, OTHER_LOG, 1.5)
    wants.expire(WANT_RETRY_S + 1.0)
    assert is_in_flight(wants, FIRST, LOG)
    wants.expire(WANT_RETRY_S + 1.5)
    assert not is_in_flight(wants, FIRST, LOG)


def test_want_ends_when_its_target_is_stored(wants: FetchScheduler, held: Held) -> None:
    wants.offer(FIRST, LOG, FIVE)
    list(wants.take_due(0.0))
    wants.on_batch(FIRST, LOG, 0.1)
    assert wants.pending_logs() == 1
    held.whole.add((LOG, FIVE))
    wants.on_batch(FIRST, LOG, 0.2)
    assert wants.pending_logs() == 0


def test_what_is_stored_is_not_wanted(wants: FetchScheduler, held: Held) -> None:
    held.whole.add((LOG, FIVE))
    wants.offer(FIRST, LOG, FIVE)
    assert list(wants.take_due(0.0)) == []


def test_head_that_is_stored_on_a_detached_segment_only_is_wanted_all_the_same(
    wants: FetchScheduler, held: Held
) -> None:
    held.pieces.add((LOG, FIVE))
    wants.offer(FIRST, LOG, FIVE, allow_detached=True)
    assert list(wants.take_due(0.0)) == []
    wants.offer(FIRST, LOG, FIVE)
    assert list(wants.take_due(0.0)) == [Fetch(FIRST, LOG, FIVE)]


def test_peer_that_says_it_is_missing_is_skipped_at_once(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, FIVE)
    list(wants.take_due(0.0))
    wants.on_missing(FIRST, LOG, FIVE)
    assert list(wants.take_due(0.0)) == [Fetch(SECOND, LOG, FIVE)]


def test_link_that_goes_down_takes_its_wants_along_and_leaves_the_others(wants: FetchScheduler) -> None:
    wants.offer(FIRST, LOG, FIVE)
    wants.offer(SECOND, LOG, NINE)
    wants.offer(FIRST, OTHER_LOG, FIVE)
    assert len(list(wants.take_due(0.0))) == 2
    wants.link_down(FIRST)
    assert list(wants.take_due(0.0)) == [Fetch(SECOND, LOG, NINE)]
    assert wants.pending_logs() == 1


def test_response_about_something_else_changes_nothing(wants: FetchScheduler) -> None:
    wants.on_missing(FIRST, LOG, FIVE)
    wants.on_batch(FIRST, LOG, 0.0)
    wants.link_down(SECOND)
    assert wants.pending_logs() == 0


def test_no_more_wants_are_open_on_a_link_than_its_bound_and_the_rest_follow_in_order(
    wants: FetchScheduler, held: Held
) -> None:
    logs = [number.to_bytes(16, "big") for number in range(WANTS_IN_FLIGHT_PER_LINK + 3)]
    for log_id in logs:
        wants.offer(FIRST, log_id, FIVE)
    asked = list(wants.take_due(0.0))
    assert [ask.log_id for ask in asked] == logs[:WANTS_IN_FLIGHT_PER_LINK]
    for log_id in logs[: WANTS_IN_FLIGHT_PER_LINK - WANTS_LOW_WATER - 1]:
        wants.on_missing(FIRST, log_id, FIVE)
    assert list(wants.take_due(0.0)) == []
    wants.on_missing(FIRST, logs[-4], FIVE)
    assert [ask.log_id for ask in wants.take_due(0.0)] == logs[WANTS_IN_FLIGHT_PER_LINK:]


def _position(number: int) -> Position:
    return Position(number, number.to_bytes(32, "big"))


def test_every_head_of_a_log_with_few_branches_is_asked_for_in_turn() -> None:
    wants = FetchScheduler(lambda log_id, position, piece: False)
    for number in range(BRANCHES_PER_LOG_MAX - 1):
        wants.offer(1, LOG, _position(number))
    asked = []
    while wants.pending_logs():
        (ask,) = wants.take_due(0.0)
        asked.append(ask.target)
        wants.on_missing(1, LOG, ask.target)
    assert asked == [_position(number) for number in range(BRANCHES_PER_LOG_MAX - 1)]


def test_of_more_heads_than_a_log_can_have_the_newest_are_asked_for() -> None:
    wants = FetchScheduler(lambda log_id, position, piece: False)
    for number in range(10 * BRANCHES_PER_LOG_MAX):
        wants.offer(1, LOG, _position(number))
    wants.offer(2, LOG, _position(0))
    asked = []
    while wants.pending_logs():
        (ask,) = wants.take_due(0.0)
        asked.append((ask.link, ask.target))
        wants.on_missing(ask.link, LOG, ask.target)
    newest = 10 * BRANCHES_PER_LOG_MAX - 1
    assert (1, _position(newest)) in asked
    assert (2, _position(0)) in asked
    assert len(asked) <= BRANCHES_PER_LOG_MAX + 1
