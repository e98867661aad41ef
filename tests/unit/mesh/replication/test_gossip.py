"""Who is asked for what: one neighbour at a time, and one that does not serve loses its place."""

from __future__ import annotations

import pytest

from mesh.core.entry import Position
from mesh.limits import WANT_RETRY_S
from mesh.replication.fetch_scheduler import WANTS_IN_FLIGHT_PER_LINK, WANTS_LOW_WATER, Fetch, FetchScheduler
from tests.pieces import is_in_flight

LOG, OTHER_LOG = b"L" * 16, b"M" * 16
FIVE, NINE = Position(5, b"5" * 32), Position(9, b"9" * 32)
FIRST, SECOND = 1, 2


class Held:
    """What the node holds: whole logs, and pieces."""

    def __init__(self) -> None:
        self.whole: set[Position] = set()
        self.pieces: set[Position] = set()

    def __call__(self, log_id: bytes, position: Position, piece: bool) -> bool:
        return position in self.whole or (piece and position in self.pieces)


@pytest.fixture
def held() -> Held:
    return Held()


@pytest.fixture
def wants(held: Held) -> FetchScheduler:
    return FetchScheduler(held)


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


def test_want_ends_when_its_target_is_held(wants: FetchScheduler, held: Held) -> None:
    wants.offer(FIRST, LOG, FIVE)
    list(wants.take_due(0.0))
    wants.on_batch(FIRST, LOG, 0.1)
    assert wants.pending_logs() == 1
    held.whole.add(FIVE)
    wants.on_batch(FIRST, LOG, 0.2)
    assert wants.pending_logs() == 0


def test_what_is_held_is_not_wanted(wants: FetchScheduler, held: Held) -> None:
    held.whole.add(FIVE)
    wants.offer(FIRST, LOG, FIVE)
    assert list(wants.take_due(0.0)) == []


def test_head_that_is_held_on_an_island_only_is_wanted_all_the_same(wants: FetchScheduler, held: Held) -> None:
    held.pieces.add(FIVE)
    wants.offer(FIRST, LOG, FIVE, allow_detached=True)
    assert list(wants.take_due(0.0)) == []
    wants.offer(FIRST, LOG, FIVE)
    assert list(wants.take_due(0.0)) == [Fetch(FIRST, LOG, FIVE)]


def test_neighbour_that_says_it_is_missing_is_passed_over_at_once(wants: FetchScheduler) -> None:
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


def test_answer_about_something_else_changes_nothing(wants: FetchScheduler) -> None:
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
