"""A write-off and an archive concern their own night, and no later one."""

from mesh.payments.views.night.completeness import measure_nights
from mesh.payments.views.night.nights import find_nights
from tests.support.night.event import Bar, Event, ReleasedBar


def is_complete(event, bar, *, seen_in):
    replica = event.replica()
    return measure_nights(replica, find_nights(replica.views), doubted={bar.serial: seen_in})[-1].is_complete


def test_write_off_gives_up_only_the_missing_taps_that_had_turned_up_by_its_night():
    event = Event()
    bar = Bar(event, "Bar")
    bar.close()
    event.write_off(bar, 1)
    bar.open()
    bar.close()
    assert is_complete(event, bar, seen_in=1)
    assert not is_complete(event, bar, seen_in=2)
    event.write_off(bar, 2)
    assert is_complete(event, bar, seen_in=2)


def test_archive_keeps_the_sale_with_which_a_released_reader_reopened_its_night():
    event = Event()
    bar = ReleasedBar(event, "Bar")
    bar.close()
    last_beer = bar.sell()
    event.archive(1)
    assert event.night_of(last_beer) == 1
    assert len(event.nights()) == 1
