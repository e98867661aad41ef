"""A device that is enrolled during the event belongs to no earlier night."""

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.office.manager import open_manager
from mesh.office.sign_off import sign_off
from mesh.payments.device.closing import follow_step
from mesh.payments.entries.night_mark import FirstNight, SignOffType
from mesh.payments.running.device import open_device
from mesh.payments.views.night.nights import find_nights, night_for_new_device
from tests.support.couriers.site import Office
from tests.support.night.event import Bar, Event, Replica


def enrol(event, name="New", hours_later=12):
    """Add a bar that hears only the office."""
    night, bar = night_for_new_device(event.replica().views, event.clock_ms + hours_later * 3_600_000), Bar(event, name)
    event.office.append(Kind.FIRST_NIGHT, FirstNight(bar.serial, night).encode())
    bar.views = lambda: Replica(event.venue, [event.office, *bar.logs]).views
    return bar


def two_nights():
    event = Event()
    main = Bar(event, "Main")
    for _ in range(2):
        main.open(), main.sell(), main.close()
    return event, main


@pytest.mark.parametrize("is_archived", [False, True])
@pytest.mark.parametrize("has_begun", [False, True])
def test_new_offline_bar_leaves_earlier_nights_complete(has_begun, is_archived):
    event, main = two_nights()
    if is_archived:
        event.archive(1)
    if has_begun:
        main.open()
    new = enrol(event)
    assert event.nights()[:2] == [{}, {}]
    assert event.night_of(new.sell()) == 3
    main.close()
    assert event.nights() == [{}, {}, {"New": "silent"}]
    new.close()
    assert event.nights() == [{}, {}, {}]


def test_earlier_nights_wait_for_a_bar_that_sold_without_knowing_its_first_night():
    event, main = two_nights()
    main.open(), main.close()
    new = enrol(event)
    new.views = lambda: Replica(event.venue, new.logs).views
    new.sell()
    assert event.nights() == 3 * [{"New": "silent"}]


@pytest.mark.parametrize("still_works", [False, True])
def test_replacement_of_the_only_bar_continues_its_night(still_works):
    event, main = two_nights()
    main.open(), main.sell(), event.sign_off(main, SignOffType.RETIRED)
    if still_works:
        main.close()
    event.write_off(main), enrol(event, hours_later=0)
    assert event.nights() == [{}, {}, {"New": "silent"}]


def test_replacement_of_the_last_open_bar_continues_its_night_until_that_is_archived():
    event = Event()
    *others, last = (Bar(event, name) for name in "ABC")
    for bar in others:
        bar.sell(), bar.close()
    event.write_off(last)
    assert night_for_new_device(event.replica().views, event.clock_ms) == 1
    event.archive(1)
    assert night_for_new_device(event.replica().views, event.clock_ms) == 2


def test_only_a_manager_states_a_first_night():
    event, _ = two_nights()
    new = Bar(event, "New")
    new.open_log(Lane.CONTROL).append(Kind.FIRST_NIGHT, FirstNight(new.serial, 3).encode())
    assert event.nights() == 2 * [{"New": "silent"}]


async def test_enrolment_tells_the_device_its_first_night(tmp_path, monkeypatch):
    office = await Office(tmp_path / "event").create("old")
    async with open_manager(office.directory) as manager:
        await sign_off(manager, [one for one in manager.devices.all() if one.name == "old"], SignOffType.CLOSED)
    monkeypatch.setattr("mesh.payments.views.night.nights._BETWEEN_NIGHTS_MS", 0)
    await office.enrol("new")
    async with open_device(office.path("new")) as new:
        assert follow_step(new.views, new.certificate).enter.night == 2
        assert [part.device.name for night in find_nights(new.views) for part in night.devices] == ["old"]
