"""The cash rounding setting and top-ups by bank card, through the real programs and the page."""

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import CARD_TERMINAL, STALL, VENUE
from tests.support.processes.deployment import Reader, create_office, enrol, load_bootstrap_bundle
from tests.support.processes.panel_clock import hold_panels
from tests.support.processes.programs import Program, run, run_ok
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full


def test_setting_defaults_by_currency_and_an_edit_reaches_the_register(tmp_path: Path, stack: ExitStack) -> None:
    assert "rounded" not in run_ok(VENUE, "show", "--venue", create_office(tmp_path / "euro"))
    office = create_office(tmp_path / "event", "--currency", "SEK")
    assert "Cash is rounded to SEK 1.00" in run_ok(VENUE, "show", "--venue", office)
    refused = run(VENUE, "edit", "--venue", office, "--cash-rounding", "coins")
    assert refused.returncode == 2 and "not an amount" in refused.stderr
    bar = Reader(enrol(office, "Bar A", "reader"), stack)
    bar.start(nfc=False)
    bar.request("float 100")
    assert bar.request("sale 29.50")["cash_minor"] == 3000
    assert bar.request("cash 50")["change_minor"] == 2000
    bar.program.quit()
    assert "rounded" not in run_ok(VENUE, "edit", "--venue", office, "--cash-rounding", "none")
    load_bootstrap_bundle(office, bar.directory)
    bar.start(nfc=False)
    bar.request("sale 29.50")
    assert bar.request("cash 50")["change_minor"] == 2050
    assert bar.request("count 159.50")["drawer"]["expected_minor"] == 15_950


def test_stall_rounds_by_currency_until_it_is_told_otherwise(tmp_path: Path) -> None:
    opening = ("open", tmp_path / "stall", "--json", "--no-browser", "--screen", "0")
    for options, cash_minor in ((("--name", "Marie", "--currency", "CHF"), 295), (("--cash-rounding", "0.10"), 300)):
        with Program(STALL, *opening, *options) as stall:
            stall.until("screen")
            assert stall.request("sale 2.96", "amber")["cash_minor"] == cash_minor
            stall.quit()


def test_top_up_on_a_connected_terminal_survives_a_crash(tmp_path: Path, stack: ExitStack) -> None:
    till = Reader(enrol(create_office(tmp_path / "event"), "Till", "till"), stack)
    terminal = stack.enter_context(Program(CARD_TERMINAL, "--port", "0", "--json"))
    options = ("--card-terminal", f"127.0.0.1:{terminal.until('listening')['port']}")
    till.start(*options)
    till.request("float 100")
    till.request("topup 20")
    assert till.request("card")["notice"] == "at_terminal"
    assert till.program.until("amber")["notice"] == "top_up_paid"
    till.program.kill()
    till.start(*options)
    till.program.request("count 100", "refused")
    assert till.tap("wristband")["method"] == "card"
    assert terminal.request("taken", "taken")["amounts_minor"] == [2000]
    assert till.request("count 100", "report")["drawer"]["expected_minor"] == 10_000


def test_page_offers_rounded_cash_and_a_card_for_top_ups(
    tmp_path: Path, stack: ExitStack, require_program: Callable[[str], str]
) -> None:
    bar = Reader(enrol(create_office(tmp_path / "event", "--currency", "CHF"), "Bar A", "reader", "till"), stack)
    bar.start("--screen", "0", "--card-terminal", "by hand")
    bar.request("float 100")
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    staff = Fingers(browser.open((bar.directory / "screen.html").as_uri()))
    bar.request("sale 2.97")
    staff.reads("In cash, rounded: CHF 2.95.")
    staff.choose(Button.CASH)
    staff.choose("2.95")
    staff.sees("green", Headline.PAID)
    assert staff.text(".staff .sum") == "2.95"
    staff.touch(Button.MORE, Button.TOP_UP)
    staff.type("20")
    staff.touch("OK")
    staff.choose(Button.CARD)
    staff.sees("amber", Headline.CARD_CHARGED)
    staff.choose("Yes")
    staff.reads("Paid by card: take no cash.")
    bar.present()
    staff.sees("green", Headline.TOPPED_UP)
    assert bar.request("count 102.95", "report")["drawer"]["expected_minor"] == 10_295
