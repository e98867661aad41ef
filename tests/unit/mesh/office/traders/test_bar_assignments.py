"""Traders who are assigned by bar. `due` compares each amount with the independent audit."""

import pytest

from tests.support.night.closing import tapmesh
from tests.support.settlement.trader_event import BEER, FRIES, Stall, TraderEvent


@pytest.mark.full
def test_a_bars_trader_is_paid_for_its_registers_as_they_move_and_are_replaced(tmp_path):
    event = TraderEvent(tmp_path, "ABC")

    def bars(*words):
        tapmesh("venue", "bars", *words, "--venue", event.home, "--no-mdns")

    bars("set", "Main", "Bar A", "Bar B")
    bars("set", "Truck", "Bar C")
    event.run("assign", "Anna", "main", "--commission", "10")
    event.run("assign", "Ben", "Truck")
    bars("set", "Truck", "Bar B")
    for register in (*event.bars, Stall(event, "Bar A")):
        register.order(event.guest, BEER)
        register.next_night()
    assert event.due() == {"Anna": 3 * 585, "Ben": 650}
    event.bars[1].order(event.guest, FRIES)
    assert event.due() == {"Anna": 3 * 585, "Ben": 650 + 435}
    bars("set", "Truck", "Bar A", "--from-night", "1")
    assert event.due() == {"Anna": 585, "Ben": 3 * 650 + 435}
    for statement in event.issue().values():
        event.verify(statement["evidence"])
