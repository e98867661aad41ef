"""`resend --since` skips only what was delivered earlier, whatever the gateway's clock has done."""

import pytest

from gateway.backends.progress import Clocks, cursor_before

HOUR = 3600
START = 1000 * HOUR


def reading(hours, error=0, booted=0):
    """Read the clocks at a true time, on a machine whose wall clock is `error` hours fast."""
    return Clocks(START + (hours + error) * HOUR, f"boot at {booted}", (hours - booted) * HOUR)


@pytest.mark.parametrize(
    ("readings", "now", "cursor"),
    [
        pytest.param([reading(1), reading(2), reading(4)], reading(9), 2, id="right"),
        pytest.param([reading(1), reading(2), reading(4, -3)], reading(9, -3), 2, id="set back"),
        pytest.param([reading(1, -3), reading(2, -3), reading(4, -3)], reading(9), 2, id="slow, then corrected"),
        pytest.param([reading(1), reading(2, -3), reading(4, -3)], reading(9), 2, id="set back, then corrected"),
        pytest.param([reading(1, 5), reading(2), reading(4)], reading(9), 0, id="fast, then corrected"),
        pytest.param([reading(1), reading(2), reading(4, -3, 2.5)], reading(9, -3, 2.5), 2, id="booted slow"),
        pytest.param([reading(1, -3), reading(2, -3), reading(4, -3)], reading(9, 0, 8), 0, id="slow before a boot"),
    ],
)
def test_resend_starts_no_later_than_the_true_time(readings, now, cursor):
    assert cursor_before(enumerate(readings, 1), START + 3 * HOUR, now) == cursor
