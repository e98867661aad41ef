"""Traders who are assigned by bar. `due` compares each amount with the independent audit."""

import pytest

from mesh.payments.service.night import open_holdings
from tests.support.devices.replicas import store_logs
from tests.support.night.closing import tapmesh
from tests.support.settlement.trader_event import BEER, FRIES, Stall, TraderEvent

pytestmark = pytest.mark.full


def set_bar(event, *words):
    return tapmesh("venue", "bars", "set", *words, "--venue", event.home, "--no-mdns")


def test_a_bars_trader_is_paid_for_its_registers_as_they_move_and_are_replaced(tmp_path):
    event = TraderEvent(tmp_path, "ABC")
    set_bar(event, "Main", "Bar A", "Bar B")
    set_bar(event, "Truck", "Bar C")
    event.run("assign", "Anna", "main", "--commission", "10")
    event.run("assign", "Ben", "Truck")
    set_bar(event, "Truck", "Bar B")
    for register in (*event.bars, Stall(event, "Bar A")):
        register.order(event.guest, BEER)
        register.next_night()
    assert event.due() == {"Anna": 3 * 585, "Ben": 650}
    event.bars[1].order(event.guest, FRIES)
    assert event.due() == {"Anna": 3 * 585, "Ben": 650 + 435}
    set_bar(event, "Truck", "Bar A", "--from-night", "1")
    assert event.due() == {"Anna": 585, "Ben": 3 * 650 + 435}
    for statement in event.issue().values():
        event.verify(statement["evidence"])


def test_a_trader_does_not_get_the_unsynced_sales_of_a_register_that_joins_its_bar(tmp_path):
    event = TraderEvent(tmp_path, "A")
    store_logs(event.home / "manager", event.till.log)
    set_bar(event, "Truck")
    event.run("assign", "Ben", "Truck")
    event.bars[0].order(event.guest, BEER)
    assert "from night 2" in set_bar(event, "Truck", "Bar A")
    assert event.due() == {"Ben": 0}


def test_sales_that_a_later_assignment_leaves_with_another_seller_are_named(tmp_path):
    event = TraderEvent(tmp_path, "A")
    [register] = event.bars
    register.log.time_ms = 0  # The move has the real time.
    register.order(event.guest, BEER)
    store_logs(event.home / "manager", register.log)
    set_bar(event, "Garden", "Bar A")
    with open_holdings(event.home / "manager") as office:
        register.log.time_ms = office.views.venue.bars().history("Bar A")[-1].since_ms
    register.order(event.guest, FRIES)
    assert not event.overview()["warnings"]
    assert "not for Garden" in event.run("assign", "Ben", "Garden")
    [warning] = event.overview()["warnings"]
    assert "EUR 4.35 that it earned at Garden counts for the organiser, not for Ben" in warning
    assert warning in " ".join(event.run("statement", "Ben", "--out", event.out).split())
