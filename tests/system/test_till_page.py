"""A real till without the role `reader`, operated through its page at 800x480.

Set TAPMESH_SCREENSHOTS to a directory to save the screens.
"""

import json
import os
import re
from pathlib import Path

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.hardware.network_printer import NetworkPrinter
from tests.support.processes.commands import CATALOGUE, SETTLEMENT, VENUE
from tests.support.processes.deployment import (
    Reader,
    create_office,
    enrol,
    ledger_report,
    peer_option,
    port_of,
    publish_list,
    start_gateway,
    start_settlement,
)
from tests.support.processes.panel_clock import hold_panels
from tests.support.processes.programs import eventually, run_ok
from tests.support.settlement.report_text import section
from tests.support.wording import Button, Headline, Prompt

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full
PRICES = "product;price;vat;deposit;bars\nBeer;6,50;20;Cup;Bar A\nWine;7;20;Glass;Bar A\nCup;2;;;\nGlass;3;;;\n"


def top_up(staff, till, printer):
    staff.type("200")
    staff.touch(Button.TOP_UP, "Change amount")
    staff.type("20")
    staff.touch(Button.TOP_UP, "Yes, top up 20.00")
    staff.sees("plain", "TOP-UP")
    till.present()
    number = till.program.until("green")["wristband"]
    till.remove_wristband()
    staff.choose("Receipt")
    staff.reads(f"Wristband {number}")
    staff.choose("Print")
    assert re.search(r"Top-up EUR +20.00", printer.paper(f"Wristband {number}"))
    staff.reads("Printing.")
    staff.choose("Done")


def correct_top_ups(staff, till):
    """A top-up by card is lowered, one in cash is voided, and the guest gets a credit."""
    staff.type("15")
    staff.touch(Button.TOP_UP)
    staff.choose(Button.CARD)
    staff.sees("amber", Headline.CARD_CHARGED)
    till.present("other")
    staff.sees("green", Headline.TOPPED_UP)
    staff.choose("Void")
    staff.touch("Correct the amount", "5", "OK")
    staff.sees("amber", "REFUND TO CARD")
    staff.choose(Button.CARD)
    staff.sees("amber", "CARD REFUNDED?")
    staff.choose("Yes")
    staff.sees("green", "VOIDED")
    till.remove_wristband()

    staff.touch("8", Button.TOP_UP)
    staff.sees("plain", "TOP-UP")
    till.present("other")
    staff.sees("green", Headline.TOPPED_UP)
    till.remove_wristband()
    staff.touch(Button.MORE, Button.WRISTBANDS, "Void or correct top-up", "Void last top-up")
    staff.sees("plain", "VOID TOP-UP")
    till.present("other")
    staff.sees("green", "VOIDED")
    till.remove_wristband()

    staff.touch(Button.MORE, Button.WRISTBANDS, "Credit without receipt", "2", "OK", "Goodwill")
    staff.sees("plain", "CREDIT")
    till.present("other")
    staff.sees("green", Headline.CREDITED)
    till.remove_wristband()


def return_deposits(staff, till):
    """Three cups go onto a wristband, and a glass is paid back in cash."""
    staff.touch("Return deposit", "Cup", "3", "OK")
    staff.sees("plain", Headline.REFUND)
    till.present()
    assert till.program.until("green")["balance_minor"] == 2600
    till.remove_wristband()
    staff.touch("Return deposit", "Glass", "1×")
    staff.choose(Button.CASH)
    staff.reads("Refund EUR 3.00 in cash.")


def count(staff, till, amount):
    """Count the drawer and pass the Z report, which is returned."""
    staff.touch(Button.MORE, Button.CASH_DRAWER, Button.COUNT_AND_CLOSE)
    staff.type(amount)
    staff.touch("OK", Button.END_SHIFT)
    report = till.program.until("report")
    staff.touch("Continue")
    return report


def close_after_second_shift(staff, till, printer):
    staff.touch("Keep the night open")
    assert till.request("float 50")["night"] == 1
    staff.reads(f"{Prompt.OPENING_FLOAT}: EUR 50.00.")
    assert count(staff, till, "50")["z"] == 2
    printer.paper("Z 2")
    staff.touch("Print Z report")
    printer.paper("Z 2")
    staff.reads("Z report 2 is being printed.")
    staff.inspect()
    staff.page.touch(".keys .key")  # "Close night 1", which the panel has too.
    assert till.program.until("closed")["night"] == 1
    staff.sees("plain", Headline.NIGHT_CLOSED)
    staff.reads("Return deposit")


def takings(ledger):
    return json.loads(run_ok(SETTLEMENT, "takings", "--dir", ledger, "--json"))


@pytest.mark.journey
def test_shift_at_a_till(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    assert "above EUR 19.99" in run_ok(VENUE, "edit", "--venue", office, "--confirm-top-up-above", "19.99")
    ledger = enrol(office, "Ledger", "settlement")
    gateway = enrol(office, "Gate", "gateway")
    gate = stack.enter_context(start_gateway(gateway, port_of(stack.enter_context(start_settlement(ledger)))))
    till = Reader(enrol(office, "Entrance", "till"), stack)
    printer = NetworkPrinter(stack)
    till.start(peer_option(gate), "--screen=0", printer.option, "--card-terminal", "by hand")
    till.request("float 100")
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    screenshots = os.environ.get("TAPMESH_SCREENSHOTS")
    gallery = Gallery(screenshots and Path(screenshots) / "till")
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), gallery)
    staff.reads("Return deposit")
    top_up(staff, till, printer)
    return_deposits(staff, till)
    correct_top_ups(staff, till)

    report = count(staff, till, "117")
    assert (report["back"], report["deposits_minor"], report["credits_minor"]) == (4, -900, 200)
    assert (report["voided_top_ups_minor"], report["credits_by_reason"]) == (1800, {"goodwill": 200})
    assert report["drawer"]["difference_minor"] == 0
    close_after_second_shift(staff, till, printer)
    assert not any(gallery.problems.values())

    eventually(lambda: ledger_report(ledger)["accounts"].get("top_up_cash") == 2500)
    eventually(lambda: takings(ledger)["total"]["deposits_returned_minor"] == 900)
    eventually(lambda: len(takings(ledger)["adjustments"]) == 2)
    products = {row["product"]: row["quantity"] for row in takings(ledger)["products"]}
    assert products == {"Cup": -3, "Glass": -1, "refunds without a receipt": 0}
    assert section(run_ok(SETTLEMENT, "show", "--dir", ledger), "Deposits and tips")[-1][2] == "9.00"


def enter_float(staff, then):
    staff.reads(Prompt.OPENING_FLOAT)
    staff.touch(*"50", "OK")
    staff.sees(*then)


def tap(staff, till, result):
    till.present()
    staff.sees("green", result)
    till.remove_wristband()


@pytest.mark.parametrize("terminal", [(), ("--card-terminal", "by hand")], ids=["cash", "cards"])
def test_first_cash_movement_of_each_shift_asks_for_the_float(tmp_path, stack, require_program, terminal):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start("--screen=0", *terminal)
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    screenshots = os.environ.get("TAPMESH_SCREENSHOTS")
    gallery = Gallery(screenshots and Path(screenshots) / f"float-{len(terminal)}")
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), gallery)
    staff.reads("Return deposit")
    staff.touch("8", Button.TOP_UP)
    if terminal:
        staff.choose(Button.CARD)
        staff.sees("amber", Headline.CARD_CHARGED)
        tap(staff, till, Headline.TOPPED_UP)
        staff.touch("8", Button.TOP_UP)
        staff.choose(Button.CASH)
    staff.reads(Prompt.OPENING_FLOAT)
    staff.touch(*"1600", "OK")
    staff.reads("is a large float")
    staff.touch("Change amount")
    enter_float(staff, then=("plain", "TOP-UP"))
    staff.reads("Take cash.")
    tap(staff, till, Headline.TOPPED_UP)
    staff.touch(Button.MORE, Button.CASH_DRAWER, Button.COUNT_AND_CLOSE, "5", "OK")
    staff.reads(f"{Prompt.OPENING_FLOAT}: 50.00.")
    staff.touch(Button.BACK)
    assert count(staff, till, "58")["drawer"]["difference_minor"] == 0
    staff.touch("Keep the night open")
    staff.reads("Close night 1")
    assert staff.page.run("!document.querySelector('.card button.lit')")

    if terminal:
        staff.touch(Button.MORE, Button.CASH_DRAWER, "Cash out", "3", "OK")
        enter_float(staff, then=("plain", "CASH OUT"))
    else:
        till.request("close", "closed")
        staff.sees("plain", Headline.NIGHT_CLOSED)
        staff.touch("Return deposit", "Glass", "1×", "Still night 1")
        staff.choose(Button.CASH)
        enter_float(staff, then=("green", Headline.REFUNDED))
    assert till.request("count 47", "report")["drawer"]["difference_minor"] == 0
    assert till.request("close", "closed")["night"] == 1
    assert not any(gallery.problems.values())
