"""A reader that has moved on by itself closes no night that has yet to begin."""

from mesh.entries.night_mark import NightEvent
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
    assert (idle.night.number, idle.night.is_closed) == (2, False)
    busy.open()
    busy.sell()
    busy.close()
    assert event.nights() == [{}, {"Idle": "not_opened"}]
    idle.close()
    assert event.nights() == [{}, {}]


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
