"""When open pages update."""

import pytest

from gateway.office.replica import REFRESH_S_MIN, refresh_delay_s


@pytest.mark.parametrize("next_load_in_s", range(-10, 25))
def test_updates_avoid_a_long_load_and_ignore_a_short_one(next_load_in_s):
    delay_s = refresh_delay_s(next_load_in_s, load_s=4)
    assert delay_s in {4, 8} and not next_load_in_s <= delay_s < next_load_in_s + 4
    assert refresh_delay_s(next_load_in_s, load_s=0.2) == REFRESH_S_MIN
