"""Bars with real registers, their pages and the office's commands."""

import json
from contextlib import ExitStack

import pytest
import trio

from mesh.office.venue import edit_document
from mesh.payments.views.config.automerge_document import ConfigEdit, FiscalCountry
from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import CATALOGUE, STOCK, TAPMESH, VENUE
from tests.support.processes.deployment import HOST, Reader, create_office, peer_option, publish_list
from tests.support.processes.panel_clock import hold_panels
from tests.support.processes.programs import eventually, run_ok
from tests.support.processes.terminal import on_terminal
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full

PRICES = "product;price;bars\nBeer;5;Main, Beach\nCola;3;Main, Beach\nCola;3,50;Truck\nTaco;7;Truck\n"


class Festival(ExitStack):
    def __init__(self, directory):
        super().__init__()
        self.office, self.peers = create_office(directory / "event"), []
        self.run("venue", "bars", "set", "Main")
        for bar in ("Beach", "Truck"):
            self.run("venue", "bars", "set", bar, "--takes=cash", "--takes=card")
        publish_list(self.office, CATALOGUE, PRICES)
        self.run("traders", "assign", "Marie", "Truck", "--commission=0")

    def run(self, *words):
        return run_ok(TAPMESH, *words, "--venue", self.office, "--no-mdns", "--interface", HOST, *self.peers)

    def add(self, name, *kind, options=()):
        directory = self.office.with_name(name)
        run_ok(VENUE, "enrol", name, *kind, "--venue", self.office, "--device", directory)
        reader = Reader(directory, self)
        self.peers.append(peer_option(reader.start("--card-terminal", "by hand", *options)))
        return reader

    def report(self, *command):
        self.run("venue", "publish")
        return json.loads(run_ok(TAPMESH, *command, self.office / "manager", "--json"))

    def sold(self):
        return {one["bar"]: sum(one["by_method"].values()) for one in self.report("settlement", "takings")["bars"]}


@pytest.fixture
def festival(tmp_path):
    with Festival(tmp_path) as event:
        yield event


def sell(reader, order):
    reader.request(f"order {order}", "amber")
    reader.request("card", "amber")
    return reader.request("charged", "paid")["amount_minor"]


def test_move_leaves_earlier_sales_with_their_bar_and_seller(festival):
    first, second = (festival.add(name, "--kind=bar", "--bar=main") for name in ("One", "Two"))
    assert [sell(first, "beer"), sell(second, "cola")] == [500, 300]
    assert "One is in Beach" in festival.run("venue", "bars", "set", "Beach", "One")
    first.program.until("bar")
    assert sell(first, "2 beer") == 1000
    assert "sells for Marie" in festival.run("venue", "bars", "set", "Truck", "Two")
    second.program.until("bar")
    assert "price list" in second.request("order @~ 1 #1")["reason"], "a page's order from the earlier menu"
    assert sell(second, "cola") == 350
    assert festival.sold() == {"Beach": 1000, "Main": 800, "Truck": 350}
    (marie,) = festival.report("traders", "list")["traders"]
    assert marie["sales_minor"] == 350
    journals = run_ok(TAPMESH, "report", festival.office / "manager", "--of", "Truck")
    assert "Two, amounts" in journals and "One, amounts" not in journals


def test_an_open_order_is_paid_before_the_move(festival):
    register = festival.add("One", "--kind=bar", "--bar=Main")
    register.request("order beer", "amber")
    register.request("card", "amber")
    festival.run("venue", "bars", "set", "Truck", "One")
    register.request("charged", "paid")
    assert festival.sold() == {"Main": 500}


def test_bar_without_cash_refuses_it_but_refunds_and_counts_what_it_took(festival):
    register = festival.add("One", "--kind=bar", "--bar=Beach")
    register.request("float 50", "drawer")
    register.request("order beer", "amber")
    register.request("cash", "paid")
    festival.run("venue", "bars", "set", "Beach", "--takes=wristband")
    register.request("order beer", "amber")
    for command, reason in {"cash": "cash", "put in 5": "cash", "card": "bank cards", "voucher 1": "vouchers"}.items():
        assert f"this bar takes no {reason}" in register.request(command)["reason"]
    register.request("back 1", "amber")
    assert register.request("cash")["event"] == "paid"
    register.request("count 50", "report")
    for command in ("float 50", "count 0", "take out 5"):
        assert "this bar takes no cash" in register.request(command)["reason"]


def test_pages_follow_the_bar_and_a_desk_stays_on_top_ups(festival, require_program, tmp_path):
    publish_list(festival.office, STOCK, "bar;product;number\nTruck;Cola;4\n")
    desk = festival.add("Desk", "--kind=both", options=("--screen", "0"))
    register = festival.add("One", "--kind=bar", "--bar=Main", options=("--screen", "0"))
    with Chromium(require_program("chromium"), tmp_path / "profile") as browser:
        staff = Fingers(browser.open(register.program.first("screen")["address"], 800, 480))
        staff.touch("Cola", Button.PAY)
        staff.sees("plain", Headline.TO_PAY)
        staff.reads(Button.CARD)
        assert "3.00" in staff.text(".guest .sum") and Button.CASH not in staff.text(".actions")
        staff.choose(Button.CANCEL)
        festival.run("venue", "bars", "set", "Truck", "One")
        staff.reads("Taco")
        staff.reads("4 left")
        assert (staff.text(".status b"), staff.text(".cashier")) == ("One", "Truck")
        assert "Cola3.50" in staff.text(".keys") and "Beer" not in staff.text(".keys")

        desk.request("float 100", "drawer")
        staff = Fingers(browser.open(desk.program.first("screen")["address"], 800, 480))
        for balance in (2000, 4000):
            staff.touch("20")
            desk.present()
            assert desk.program.until("green", "red")["balance_minor"] == balance
            desk.remove_wristband()
            eventually(lambda: staff.text("[data-do=pay]") == Button.TOP_UP)
        staff.touch(Button.MORE, "Sale")
        staff.type("3")
        staff.touch(Button.PAY)
        desk.present()
        assert desk.program.until("green", "red")["balance_minor"] == 3700


def test_page_turns_to_a_new_traders_own_products_and_still_sells_the_others(festival, require_program, tmp_path):
    publish_list(festival.office, CATALOGUE, PRICES + "Water;2;\n")
    register = festival.add("One", "--kind=bar", "--bar=Beach", options=("--screen", "0"))
    with Chromium(require_program("chromium"), tmp_path / "profile") as browser:
        staff = Fingers(browser.open(register.program.first("screen")["address"], 800, 480))
        staff.reads("Water")
        festival.run("traders", "assign", "Ben", "Beach")
        eventually(lambda: staff.text(".keys") == "Beer5.00Cola3.00")
        staff.touch("All", "Water", Button.PAY)
        staff.sees("plain", Headline.TO_PAY)


def test_enrolment_asks_on_a_terminal_what_the_device_is(tmp_path):
    office = create_office(tmp_path / "event")
    status, output = on_terminal(f"venue enrol Gate --venue {office} --device {tmp_path / 'gate'}", "desk\n")
    assert status == 0 and "What is Gate?" in output and "till" in output and "reader" not in output


def test_receipts_and_z_reports_follow_a_move_and_a_change_of_hands(festival):
    def sellers(number):
        receipt = json.dumps(register.request(f"receipt {number}", "receipt"))
        return [text for text in ("Club", "DE136695976", "Marie", "1 Quay", "ATU13585627", "Ben") if text in receipt]

    run_ok(VENUE, "edit", "--venue", festival.office, "--seller-name=Club", "--vat-number=DE136695976")
    festival.run("traders", "assign", "Marie", "--address=1 Quay", "--vat-number=atu 13585627")
    festival.run("traders", "assign", "Ben", "Truck", "--from-night=2")
    register = festival.add("One", "--kind=bar", "--bar=Main")
    sell(register, "cola")
    festival.run("venue", "bars", "set", "Truck", "One")
    register.program.until("bar")
    sell(register, "taco")
    register.request("close", "closed")
    register.request("open", "opened")
    assert "sold at Truck, for another seller" in register.request("back 2")["reason"]
    sell(register, "taco")
    assert list(map(sellers, (1, 2, 3))) == [["Club", "DE136695976"], ["Marie", "1 Quay", "ATU13585627"], ["Ben"]]
    assert "Night 1, Main\nNight 1, Truck\n" in run_ok(TAPMESH, "report", register.directory, "--z=1")


def test_a_fiscal_register_takes_no_order_for_a_trader(festival):
    trio.run(edit_document, festival.office, ConfigEdit(fiscal=FiscalCountry.FR.value))  # As another office might.
    register = festival.add("One", "--kind=bar", "--bar=Truck")
    assert "a trader cannot sell here" in register.request("order taco")["reason"]


def test_a_trader_neither_refunds_another_bars_sale_nor_claims_the_deposits(festival):
    def note(number):
        return "Deposits and their VAT" in json.dumps(register.request(f"receipt {number}", "receipt"))

    publish_list(festival.office, CATALOGUE, "product;price;deposit\nBeer;5;Cup\nCup;2;\n")
    register = festival.add("One", "--kind=bar", "--bar=Main")
    sell(register, "beer")
    festival.run("venue", "bars", "set", "Truck", "One")
    register.program.until("bar")
    for command in ("void", "back 1"):
        assert "sold at Main, for another seller" in register.request(command)["reason"]
    sell(register, "beer")
    assert note(2) and not note(1)
    festival.run("venue", "bars", "set", "Beach", "One")
    register.program.until("bar")
    register.request("back 1", "amber")
