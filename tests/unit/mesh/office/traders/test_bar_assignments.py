"""Traders who are assigned by bar. `due` compares each amount with the independent audit."""

import json

import pytest

from tests.support.devices.replicas import store_logs
from tests.support.night.closing import tapmesh
from tests.support.settlement.trader_event import BEER, FRIES, Stall, TraderEvent

pytestmark = pytest.mark.full


def set_bar(event, *words):
    return tapmesh("venue", "bars", "set", *words, "--venue", event.home, "--no-mdns")


@pytest.fixture
def event(tmp_path):
    """Bar A is at Anna's bar, Main. Ben has Truck."""
    event = TraderEvent(tmp_path, "AB")
    set_bar(event, "Main", "Bar A")
    set_bar(event, "Truck")
    event.run("assign", "Anna", "main", "--commission", "10")
    event.run("assign", "Ben", "Truck")
    event.bars[0].work_for("Main")
    return event


def test_a_move_divides_the_night_where_the_register_heard_of_it(event):
    register = event.bars[0]
    register.order(event.guest, BEER)
    assert "cash belongs to Anna" in set_bar(event, "Truck", "Bar A")
    register.order(event.guest, BEER)
    for one in (register, Stall(event, "Bar A")):
        one.work_for("Truck")
        one.order(event.guest, FRIES)
        one.next_night()
    assert event.due() == {"Anna": 2 * 585, "Ben": 2 * 435}
    assert not event.overview()["warnings"]
    for statement in event.issue().values():
        assert json.loads(event.verify(statement["evidence"], "--json"))["missing_entries"] == 0


def test_a_bar_gets_its_trader_after_a_move_and_earlier_sales_are_assigned_separately(event):
    register = event.bars[1]
    register.order(event.guest, BEER)
    set_bar(event, "Garden", "Bar B")
    register.work_for("Garden")
    register.order(event.guest, FRIES)
    assert "before it joined Garden" in event.run("assign", "Ben", "Garden")
    assert event.due() == {"Anna": 0, "Ben": 435}
    event.run("assign", "Anna", "Bar B")
    assert event.due() == {"Anna": 585, "Ben": 435}
    assert "Bar A is a register of Main" in event.run("assign", "Ben", "Bar A", code=2)


def test_a_register_cannot_claim_a_bar_at_which_it_was_never_placed(event):
    event.bars[1].work_for("Main")
    event.bars[1].order(event.guest, BEER)
    assert event.due() == {"Anna": 0}


def test_a_correction_stays_at_its_bar_and_asks_for_one_after_a_move(event):
    def correct(amount, party, code=0):
        parties = "--from=venue", f"--to=bar:{party}", "--note=spilled", "--yes"
        return tapmesh("adjust", "correct", amount, *parties, "--venue", event.home, "--no-mdns", code=code)

    register = event.bars[0]
    register.order(event.guest, BEER)
    store_logs(event.home / "manager", register.log)
    correct("1", "Bar A")
    set_bar(event, "Truck", "Bar A")
    register.work_for("Truck")
    store_logs(event.home / "manager", register.log)
    assert "'Bar A (Main)' or 'Bar A (Truck)'" in correct("2", "Bar A", code=2)
    correct("2", "Bar A (Truck)")
    correct("3", "main")
    assert event.due() == {"Anna": 585 + 90 + 270, "Ben": 200}
