"""The nights of readers, offices and archives of releases that did not number them."""

import pytest

from mesh.core.kinds import Kind
from mesh.payments.entries.night import EVERY_NIGHT, WriteOffBody
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.night.inferred import inferred_nights
from tests.support.night.event import Bar, Event, ReleasedBar


@pytest.fixture
def event():
    return Event(step_ms=60_000)


@pytest.fixture
def bars(event):
    bars = Bar(event, "new"), ReleasedBar(event, "old")
    for bar in bars:
        bar.sell()
    return bars


def do(*steps):
    for step in steps:
        step()


def archive_as_released(event, night):
    event.office.append(Kind.NIGHT_END, inferred_nights(event.replica().views)[night - 1].end_body().encode())


def test_only_typed_closes_count(event, bars):
    new, old = bars
    do(new.close, old.stop)
    old.close(is_final=False)
    assert event.nights() == [{"old": "silent"}]
    old.close()
    assert event.nights() == [{}]


def test_second_close_counts_for_the_next_night_only_if_its_author_had_heard_of_that(event, bars):
    new, old = bars
    do(new.close, old.close, old.sell, old.close, new.open, new.sell, new.close)
    assert event.nights() == [{}, {"old": "not_opened"}]
    sale = old.sell()
    old.close()
    assert event.nights() == [{}, {}] and event.night_of(sale) == 2


def test_late_first_close_is_not_that_of_the_next_night(event, bars):
    new, old = bars
    do(new.close, new.open, new.sell, new.close, old.close)
    assert event.nights() == [{}, {"old": "not_opened"}]


def test_close_after_a_write_off_goes_by_what_its_author_had_heard(event, bars):
    new, old = bars
    spare = ReleasedBar(event, "spare")
    new.close()
    for bar in (old, spare):
        event.write_off(bar, 1)
    do(old.close, new.open, new.sell, new.close, spare.sell, spare.close)
    assert event.nights() == [{}, {"old": "not_opened"}]


def test_archives_move_a_venue_of_old_readers_on(event):
    a, b = (ReleasedBar(event, name) for name in "AB")
    do(a.sell, b.sell, a.close, b.close)
    event.archive(1)
    a.sell()
    assert event.nights() == [{}, {"A": "silent", "B": "not_opened"}]
    do(a.close, b.close)
    assert event.nights() == [{}, {}]


def test_manager_closes_each_night_for_a_reader_that_keeps_one_log(event, bars):
    new, old = bars
    new.close()
    event.sign_off(old, SignOffType.CLOSED, 1)
    assert event.nights(old) == [{}]
    log = old.sell()
    assert event.nights(old) == [{"old": "active"}]
    event.sign_off(old, SignOffType.CLOSED, 1)
    do(new.open, old.sell, new.close)
    assert event.nights() == [{}, {"old": "silent"}]
    assert [event.night_of(log, seq) for seq in (1, 2, 3)] == [1, 1, 2]
    event.sign_off(old, SignOffType.CLOSED, 2)
    assert event.nights() == [{}, {}]
    assert event.replica(without=[log]).nights() == [{"old": "closed"}] * 2, "it gives up no entry"


def test_night_that_a_release_archived_keeps_its_division(event):
    a, b = (ReleasedBar(event, name) for name in "AB")
    first = a.sell()
    do(b.sell, a.stop, b.stop)
    second = a.sell()
    assert event.nights() == [{"A": "silent", "B": "silent"}]
    archive_as_released(event, 1)
    assert [event.night_of(log) for log in (first, second)] == [1, 2]
    do(a.stop, b.stop)
    assert event.nights() == [{}, {"A": "silent", "B": "not_opened"}], "later stops close nothing"
    do(a.close, b.close)
    assert event.nights() == [{}, {}]


@pytest.mark.parametrize("is_archived", [False, True])
def test_upgraded_reader_continues_its_nights(event, is_archived):
    bar = ReleasedBar(event, "A")
    do(bar.sell, bar.close)
    if is_archived:
        archive_as_released(event, 1)
    bar.upgrade()
    assert (bar.night.number, bar.night.is_closed) == (1, True)
    bar.sell(Kind.TILL)
    do(bar.open, bar.sell)
    assert event.nights() == [{}, {"A": "silent"}]
    bar.close()
    assert event.nights() == [{}, {}]


def test_reader_that_is_upgraded_in_mid_evening_closes_all_its_logs(event, bars):
    new, old = bars
    do(old.stop, old.upgrade, old.sell, old.close, new.close)
    assert event.nights() == [{}]


def test_write_off_by_a_released_office_holds_until_the_reader_returns(event, bars):
    new, old = bars
    event.office.append(Kind.WRITE_OFF, WriteOffBody(old.serial, EVERY_NIGHT, "").encode())
    do(new.close, new.open, new.close)
    assert event.nights() == [{}, {}]
    old.close()
    assert event.nights() == [{}, {"old": "not_opened"}]
