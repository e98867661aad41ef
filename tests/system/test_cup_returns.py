"""Cups that come back at a real bar, which is no till. Set TAPMESH_SCREENSHOTS to a directory to save its screens."""

import json
import os
from pathlib import Path

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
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
    stop,
)
from tests.support.processes.panel_clock import hold_panels
from tests.support.processes.programs import eventually, run_ok
from tests.support.register.price_lists import PRICES
from tests.support.settlement.report_text import section
from tests.support.wording import Button, Headline, Prompt

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full


def topped_up_event(tmp_path, stack, *names):
    """Return the bars and the ledger's directory of an event whose till has put 10.00 on a wristband, and stopped."""
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    run_ok(VENUE, "limits", "--venue", office, "--bar-returns", "12")
    till = Reader(enrol(office, "Till", "till"), stack)
    till.start()
    assert till.tap("topup 10")["balance_minor"] == 1000
    stop(till.program)
    bars = [Reader(enrol(office, name, "reader"), stack) for name in names]
    return office, till, bars


def test_an_offline_bar_takes_cups_back_up_to_its_cap(tmp_path, stack, require_program):
    office, till, (bar,) = topped_up_event(tmp_path, stack, "Bar")
    bar.start("--screen=0")
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    screenshots = os.environ.get("TAPMESH_SCREENSHOTS")
    gallery = Gallery(screenshots and Path(screenshots) / "cups")
    staff = InspectedScreen(browser.open(bar.program.first("screen")["address"], 800, 480), gallery)
    staff.reads("The top half faces the guest.")

    def tap(light, word):
        staff.reads(f"{Prompt.TAP_WRISTBAND}.")
        staff.inspect()
        bar.present()
        staff.sees(light, word)
        texts = [staff.text(f".{who} .say").replace("\N{NO-BREAK SPACE}", " ") for who in ("staff", "guest")]
        bar.remove_wristband()  # This also cancels a declined order.
        return texts

    staff.touch("Cup back", "Refund")
    assert (tap("green", Headline.REFUNDED), staff.touches) == (["", "Your balance: EUR 12.00"], 2)
    staff.touch("Beer", "Beer", Button.PAY)
    staff.reads("Deposit 4.00")
    declined = tap("red", Headline.DECLINED)[0]
    assert Prompt.DO_NOT_SERVE in declined and "EUR 12.00" in declined
    staff.touch("Discard", "Beer", *["Cup back"] * 6, "Refund")
    assert tap("green", Headline.REFUNDED)[0] == Prompt.SERVE.format(items="1 Beer")

    stop(bar.program)
    bar.start("--screen=0")
    staff.page.navigate(bar.program.first("screen")["address"])
    staff.touch("Cup back", "Refund")
    staff.reads("0.00 left of its")
    staff.inspect()
    assert not any(gallery.problems.values())

    ledger = enrol(office, "Ledger", "settlement")
    gate = start_gateway(enrol(office, "Gate", "gateway"), port_of(stack.enter_context(start_settlement(ledger))))
    stop(bar.program)
    for register in (till, bar):
        register.start(peer_option(stack.enter_context(gate) if register is till else gate))
    eventually(lambda: ledger_report(ledger)["accounts"].get("card_liability") == -1550)
    assert section(run_ok(SETTLEMENT, "takings", "--dir", ledger), "Cups by bar and till")[1:] == [["Bar", "1", "7"]]
    (cashier,) = (
        one for one in json.loads(run_ok(SETTLEMENT, "takings", "--dir", ledger, "--json"))["cashiers"] if one["minor"]
    )
    assert (cashier["cups_sold"], cashier["cups_returned"], cashier["minor"]) == (1, 7, -550)
