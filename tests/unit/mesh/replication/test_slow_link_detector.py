"""The rule that turns a transport's statistics into `LinkSlow` and signs of life."""

import pytest

from mesh.replication.events import LinkSlow, Received
from mesh.replication.slow_links import POLL_S, STALL_S, STALL_S_MAX, LinkTiming, SlowLinkDetector

ALIVE = [LinkSlow(1), Received(1, b"")]


def detector_of(timing):
    return SlowLinkDetector(1, lambda: timing, 0.0)


def test_long_round_trips_are_reported_once_per_interval():
    detector = detector_of(LinkTiming(0.0, 0.6))
    assert [detector.on_read(now) for now in (0.0, POLL_S / 2, POLL_S)] == [[LinkSlow(1)], [], [LinkSlow(1)]]


@pytest.mark.parametrize("timing", [None, LinkTiming(0.0, 0.4)])
def test_read_on_a_fast_link_only_postpones_the_deadline(timing):
    detector = detector_of(timing)
    assert detector.on_read(1.0) == []
    assert detector.deadline == 1.0 + STALL_S


@pytest.mark.parametrize(
    ("timing", "expected"),
    [(None, []), (LinkTiming(0.1, 0.01), ALIVE), (LinkTiming(2.0, 0.01), []), (LinkTiming(2.0, 0.6), ALIVE)],
)
def test_stalled_link_is_alive_while_segments_arrive(timing, expected):
    detector = detector_of(timing)
    assert detector.on_stalled(STALL_S) == expected
    assert detector.deadline == STALL_S + POLL_S


def test_segments_that_never_become_readable_do_not_keep_a_link_alive():
    assert detector_of(LinkTiming(0.0, 0.6)).on_stalled(STALL_S_MAX) == []
