"""An archive closes a night, and only staff begin the next."""

import pytest

from mesh.payments.entries.night_mark import NightEvent
from tests.support.night.event import Bar, Event


def archived_event():
    event = Event()
    busy, idle = Bar(event, "Busy"), Bar(event, "Idle")
    busy.sell()
    event.archive(1)
    for bar in (busy, idle):
        bar.close()
    return event, busy, idle


def test_close_after_the_archive_leaves_the_next_night_open():
    event, busy, idle = archived_event()
    assert event.nights() == [{}]
    assert (idle.night.number, idle.night.is_closed) == (1, True)
    busy.open()
    busy.sell()
    busy.close()
    assert event.nights() == [{}, {"Idle": "not_opened"}]
    idle.close()
    assert event.nights() == [{}, {}]


@pytest.mark.parametrize("opener", ["Busy", "Idle"])
@pytest.mark.parametrize("afterwards", [Bar.close, Bar.stop, Bar.crash, Bar.hear])
def test_last_sale_stays_in_the_archived_night_and_the_next_evening_does_not(opener, afterwards):
    event, busy, idle = archived_event()
    last_beer = busy.sell()
    assert busy.sell() is last_beer, "a close after each sale would use up the quota of logs"
    assert event.nights() == [{"Busy": "silent"}]
    afterwards(busy)
    (busy if opener == "Busy" else idle).open()
    assert [event.night_of(log) for log in (last_beer, busy.sell(), idle.sell())] == [1, 2, 2]
    assert event.nights() == [{}, {"Busy": "silent", "Idle": "silent"}]


def test_bar_that_missed_an_archived_night_opens_the_one_after_it():
    event, busy, idle = archived_event()
    busy.open()
    event.archive(2)
    idle.open()
    assert event.night_of(idle.sell()) == 3


def test_end_of_the_event_closes_a_last_sale_in_its_night():
    event, busy, idle = archived_event()
    last_beer = busy.sell()
    event.mark(NightEvent.EVENT_ENDED, 1)
    busy.hear()
    assert event.nights() == [{"Idle": "silent"}], "the sale has reopened the night"
    idle.hear()
    assert (event.night_of(last_beer), event.nights()) == (1, [{}])


def test_reader_without_a_network_closes_the_next_night_once_staff_have_opened_it():
    event, _, idle = archived_event()
    idle.open()
    idle.is_offline = True
    idle.close()
    assert event.nights() == [{}, {"Busy": "not_opened"}]


def test_spare_that_starts_after_the_end_of_the_event_closes_the_last_night():
    event = Event()
    bar, spare = Bar(event, "Bar"), Bar(event, "Spare")
    bar.sell()
    bar.close()
    event.mark(NightEvent.EVENT_ENDED, 1)
    spare.close()
    assert event.nights() == [{}]
    event.mark(NightEvent.EVENT_RESUMED, 1)
    assert event.nights() == [{}]
