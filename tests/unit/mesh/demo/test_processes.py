"""Waiting for a child process's events."""

import pytest
import trio
from trio.testing import MockClock

from mesh.demo.processes import ChildProcess, DemoFailed, OutputLine


def expect(events, *names, **options):
    child = ChildProcess("Till", None, None, [OutputLine(0.0, fields) for fields in events], bytearray(b"disk full\n"))
    return trio.run(lambda: child.expect(*names, **options), clock=MockClock(autojump_threshold=0)).fields


def test_first_event_since_the_mark_with_any_name_and_all_fields_is_returned():
    events = [{"event": "red", "bar": 1}, {"event": "green", "bar": 2}, {"event": "green", "bar": 1}]
    assert expect(events, "red", "green", since=1, bar=1) is events[2]


def test_timeout_names_the_event_the_refusal_and_the_error_output():
    with pytest.raises(DemoFailed) as failure:
        expect([{"event": "refused", "reason": "sign in first"}], "drawer", float_minor=100)
    assert str(failure.value) == (
        "Till never reported 'drawer', float_minor=100; refused: sign in first; stderr: disk full"
    )
