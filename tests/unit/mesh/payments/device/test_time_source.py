"""The rule by which devices agree on the time."""

from functools import reduce

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.payments.device.time_source import (
    KnownTime,
    TimeSource,
    enter_time,
    merge_own_clock,
    merge_time,
    overrule_earlier_time,
)

NONE, BATTERY, MANUAL, OFFICE, CORRECTION, NETWORK = TimeSource
HOUR = 3_600_000
TIMES = st.builds(
    KnownTime, st.sampled_from(list(TimeSource)[2:]), st.integers(0, 3).map(HOUR.__mul__), st.integers(0, 2)
)


@given(st.lists(TIMES, min_size=1), st.data())
def test_order_and_repetition_of_messages_do_not_matter(times, data):
    shuffled = data.draw(st.permutations(times * 2))
    assert reduce(merge_time, shuffled, KnownTime()) == reduce(merge_time, times, KnownTime())


@given(TIMES, st.integers(0, HOUR))
def test_delayed_echo_changes_nothing(known, delay_ms):
    assert merge_time(known, KnownTime(known.source, known.boot_ms - delay_ms, known.revision)) == known


@given(TIMES, st.integers(-HOUR, HOUR))
def test_staff_outrank_the_time_that_they_replace(known, boot_ms):
    entered = enter_time(known, boot_ms)
    assert merge_time(known, entered) == merge_time(entered, known) == entered


def test_office_outranks_whatever_staff_entered_without_it():
    entered, office = enter_time(enter_time(KnownTime(), 9 * HOUR), 8 * HOUR), KnownTime(OFFICE, HOUR)
    assert merge_time(entered, office) == office


def test_machine_prefers_its_own_battery_clock_to_another():
    own, other = KnownTime(BATTERY, 0), KnownTime(BATTERY, HOUR)
    assert merge_time(own, other) == merge_own_clock(other, own, was_set=False) == own


@pytest.mark.parametrize("was_set", [False, True])
def test_network_time_never_replaces_a_correction(was_set):
    known, own = KnownTime(CORRECTION, HOUR, 3), KnownTime(NETWORK, 0)
    assert overrule_earlier_time(merge_own_clock(known, own, was_set=was_set), own) == known


def test_correction_outranks_a_released_device_that_overrules_it():
    corrected = enter_time(KnownTime(NETWORK, 0), HOUR)
    assert merge_time(corrected, KnownTime(NETWORK, 0, corrected.revision + 1)) == corrected


@pytest.mark.parametrize(("error_ms", "expected"), [(HOUR, KnownTime(NETWORK, 0, 4)), (-30_000, None)])
def test_network_time_overrules_an_earlier_one_but_not_a_delay(error_ms, expected):
    known = KnownTime(NETWORK, error_ms, 3)
    assert overrule_earlier_time(known, KnownTime(NETWORK, 0)) == (expected or known)


def test_clock_that_is_set_to_the_known_time_is_no_correction():
    known = KnownTime(OFFICE, HOUR)
    assert merge_own_clock(known, KnownTime(NONE, HOUR), was_set=True) == known
    assert merge_own_clock(known, KnownTime(NONE, 0), was_set=False) == known
    assert merge_own_clock(known, KnownTime(NONE, 0), was_set=True) == KnownTime(CORRECTION, 0, 1)
