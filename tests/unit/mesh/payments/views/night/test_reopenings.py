"""Staff forget to open a night, or sell before it is open."""

import pytest

from mesh.core.kinds import Kind
from mesh.payments.device.closing import CONFIRMATIONS_MAX
from mesh.payments.entries.night_mark import NightEvent, SignOffType
from mesh.payments.entries.rules import RULES_LATEST
from tests.support.night.event import Bar, Event
from tests.support.rules import RULES_NIGHTS


def closed_night(rules=RULES_LATEST):
    event = Event(rules=rules)
    bars = Bar(event, "A"), Bar(event, "B")
    for bar in bars:
        bar.sell()
        bar.close()
    return event, *bars


def reopened_night(rules=RULES_LATEST):
    event, a, b = closed_night(rules)
    event.archive(1)
    a.sell()
    a.close()
    return event, a, b


@pytest.mark.parametrize("has_heard_of_archive", [True, False])
def test_night_waits_for_a_bar_that_may_be_selling_offline(has_heard_of_archive):
    event, a, b = closed_night()
    event.archive(1)
    a.is_offline, b.is_offline = not has_heard_of_archive, True
    small, large = a.sell(), b.sell()
    a.close()
    assert event.replica(without=[large]).nights() == [{"B": "silent"}]
    a.is_offline = b.is_offline = False
    b.close()
    assert event.nights() == [{"A": "silent"}], "each of them has reopened it"
    a.hear()
    assert (event.nights(), event.night_of(small), event.night_of(large)) == ([{}], 1, 1)


@pytest.mark.parametrize("step", [Bar.hear, Bar.close, Bar.open])
def test_bar_is_heard_from_again(step):
    event, _, b = reopened_night()
    assert event.nights()[0] == {"B": "silent"}
    step(b)
    assert event.nights()[0] == {}
    logs = len(event.logs)
    b.hear()
    assert len(event.logs) == logs


def test_bar_must_be_heard_after_the_last_sale():
    event, a, b = closed_night()
    event.archive(1)
    a.sell()
    b.hear()
    b.close()
    a.sell()
    a.close()
    assert event.nights() == [{"B": "silent"}]


@pytest.mark.parametrize("decision", [SignOffType.CLOSED, SignOffType.WRITTEN_OFF])
def test_managers_decision_holds_until_the_next_reopening(decision):
    event, a, b = reopened_night()
    event.sign_off(b, decision, 1)
    assert event.nights() == [{}]
    a.sell()
    a.close()
    assert event.nights() == [{"B": "silent"}]
    event.write_off(b)
    a.sell()
    a.close()
    assert event.nights() == [{}], "a permanent write-off holds"


def test_spare_that_was_written_off_reopens_the_night():
    event, _, _ = closed_night()
    spare = Bar(event, "Spare")
    event.write_off(spare, 1)
    event.archive(1)
    spare.is_offline = True
    spare.sell()
    spare.close()
    assert event.nights() == [{"A": "silent", "B": "silent"}]


def test_archiving_again_confirms_nothing():
    event, _, _ = reopened_night()
    event.archive(1)
    assert event.nights() == [{"B": "silent"}]


def test_sign_in_before_the_archive_hides_no_reopening():
    event, a, _ = closed_night()
    a.sell(Kind.TILL)
    event.archive(1)
    assert event.nights() == [{}]
    a.sell()
    a.close()
    assert event.nights() == [{"B": "silent"}]


def test_last_beer_before_the_archive_needs_no_confirmation():
    event, a, _ = closed_night()
    a.sell()
    a.close()
    event.archive(1)
    assert event.nights() == [{}]


def test_late_sales_of_a_bar_that_had_not_closed_need_no_confirmation():
    event, _, _ = closed_night()
    late = Bar(event, "Late")
    late.is_offline = True
    event.archive(1)
    late.sell()
    late.close()
    assert event.nights() == [{}]


def test_event_on_older_rules_keeps_its_verdict():
    assert reopened_night(RULES_NIGHTS - 1)[0].nights() == [{}]


@pytest.mark.full
def test_endless_reopenings_do_not_use_up_another_readers_closes():
    event, a, b = reopened_night()
    for _ in range(CONFIRMATIONS_MAX):
        b.hear()
        a.sell()
        a.close()
    assert len(event.replica().views.closes.closes(b.serial)) == CONFIRMATIONS_MAX
    b.close()
    assert event.nights() == [{}]


def test_bar_follows_the_others_after_an_early_sale():
    event, a, b = closed_night()
    early = b.sell()
    a.open()
    assert (event.night_of(early), event.night_of(b.sell())) == (1, 2)
    assert event.nights()[0] == {}


def test_end_of_the_event_leaves_a_bar_that_is_still_selling_in_its_night():
    event, _, b = closed_night()
    b.sell()
    event.mark(NightEvent.EVENT_ENDED, 1)
    assert event.night_of(b.sell()) == 1


@pytest.mark.parametrize(("hours", "awaited"), [(1, {}), (20, {"B": "silent"})])
def test_without_an_archive_only_a_long_break_needs_confirmations(hours, awaited):
    event, a, b = closed_night()
    event.clock_ms += hours * 3_600_000
    a.sell()
    a.close()
    assert event.nights() == [awaited]
    b.hear()
    assert event.nights() == [{}]
