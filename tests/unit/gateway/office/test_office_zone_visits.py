"""The office visits only the zones that may have devices."""

import pytest

from gateway.office.sync import next_zone


@pytest.mark.parametrize(
    ("current", "announced", "linked", "addresses", "expected"),
    [
        pytest.param("north", {}, [], 0, "north", id="nothing to look for"),
        pytest.param("north", {"a": "north", "b": "west"}, ["a"], 0, "west", id="skips an empty zone"),
        pytest.param("west", {"a": "north", "b": "west"}, ["b"], 0, "north", id="starts again"),
        pytest.param("north", {}, ["a", "b"], 2, "north", id="all addresses are here"),
        pytest.param("north", {}, ["a"], 2, "south", id="an address is elsewhere"),
        pytest.param("north", {"a": "north"}, ["a"], 1, "south", id="a discovered device is not the address"),
    ],
)
def test_next_zone(current, announced, linked, addresses, expected):
    assert next_zone(current, ("north", "south", "west"), announced, linked, addresses=addresses) == expected
