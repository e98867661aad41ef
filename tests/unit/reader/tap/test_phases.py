"""The tap scenarios together cover exactly the edges of the transition table."""

import pytest

from reader.tap.phases import TRANSITIONS
from tests.support.register.checkout import World
from tests.support.register.tap_scenarios import all_scenarios


@pytest.mark.full
def test_the_scenarios_walk_every_edge_of_the_table_and_no_other() -> None:
    walked: set[tuple[type, type, type]] = set()
    for one in all_scenarios():
        world = World()
        bar = world.counter("bar A")
        one(world, bar)
        walked |= bar.edges
    table = {
        (phase, event, after) for phase, row in TRANSITIONS.items() for event, nexts in row.items() for after in nexts
    }
    missing = sorted(" ".join(kind.__name__ for kind in edge) for edge in table - walked)
    assert not missing
    assert walked <= table
