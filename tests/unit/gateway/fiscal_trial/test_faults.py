"""Parsers of the mock fiscal API's console commands."""

from datetime import timedelta

import pytest

from gateway.fiscal_trial.faults import ApiFault, ApiFaultKind, parse_clock_offset, parse_fault, parse_refusal
from gateway.fiscal_trial.state import RecordRefusal
from tests.unit.gateway.fiscal_trial.client import NOW


def test_fault_commands_are_parsed():
    assert parse_fault("always refuse 422") == ApiFault(ApiFaultKind.REFUSE, 422, is_persistent=True)
    assert parse_fault("drop 0") == ApiFault(ApiFaultKind.DROP, 0)
    assert parse_fault("down") == ApiFault(ApiFaultKind.DOWN, 1)
    assert [parse_fault(line) for line in ("refuse", "refuse 200", "stall 3", "fall", "busy x", "")] == [None] * 6


def test_clock_is_moved_by_a_step_or_to_a_time():
    hour = timedelta(hours=1)
    assert parse_clock_offset("+23h", NOW, hour) == 24 * hour
    assert parse_clock_offset("-30m", NOW, hour) == hour / 2
    assert parse_clock_offset("2026-07-04T21:12:00+02:00", NOW, hour) == timedelta()
    assert parse_clock_offset("now", NOW, hour) == timedelta()
    for typed in ("", "soon", "2026-07-04T21:12:00", "+9999999d"):
        with pytest.raises(ValueError, match="clock takes"):
            parse_clock_offset(typed, NOW, hour)


def test_refusal_commands_are_parsed():
    assert parse_refusal("refuse-containing Bière 50 cl") == RecordRefusal("Bière 50 cl")
    assert parse_refusal("reject-containing B07-3") == RecordRefusal("B07-3", as_rejected=True)
    assert [parse_refusal(line) for line in ("reject-containing", "refuse 400", "")] == [None] * 3
