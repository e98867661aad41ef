"""All scenarios of the tap together walk every edge of the machine's table."""

from __future__ import annotations

from reader.tap.phases import TRANSITIONS
from tests.counter import World
from tests.unit.reader.orders import test_orders
from tests.unit.reader.tap import test_tap, test_tap_parts_kept, test_tap_restarts, test_tap_tenders, test_vouchers
from tests.unit.reader.wristbands import test_card_life
from tests.unit.tap_scenarios import SCENARIOS

MODULES = (
    test_card_life,
    test_orders,
    test_tap,
    test_tap_restarts,
    test_tap_tenders,
    test_tap_parts_kept,
    test_vouchers,
)
"""Each adds its scenarios when it is imported."""


def test_the_scenarios_walk_every_edge_of_the_table_and_no_other() -> None:
    walked: set[tuple[type, type, type]] = set()
    for one in SCENARIOS:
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
