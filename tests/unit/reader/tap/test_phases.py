"""The tap scenarios together cover exactly the edges of the transition table."""

from __future__ import annotations

from reader.tap.phases import TRANSITIONS
from tests.counter import World
from tests.unit.reader.payments import test_cash_rounding, test_refunds, test_top_ups, test_voucher
from tests.unit.reader.tap import (
    test_machine,
    test_machine_restarts,
    test_payment_flow,
    test_payment_flow_recovery,
    test_staff_actions,
    test_torn_credits,
)
from tests.unit.reader.wristbands import test_lifecycle
from tests.unit.tap_scenarios import SCENARIOS

MODULES = (
    test_lifecycle,
    test_staff_actions,
    test_machine,
    test_machine_restarts,
    test_payment_flow,
    test_payment_flow_recovery,
    test_cash_rounding,
    test_refunds,
    test_top_ups,
    test_voucher,
    test_torn_credits,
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
