"""Staff resolve an unknown card result on a real register, by typing and on the touch screen."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.hardware.card_terminal import Terminal
from tests.support.processes.deployment import Reader, create_office, enrol
from tests.support.processes.panel_clock import hold_panels
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    with Terminal() as started:
        yield started


@pytest.fixture
def bar(tmp_path: Path, stack: ExitStack, terminal: Terminal) -> Reader:
    bar = Reader(enrol(create_office(tmp_path / "event"), "Bar A", "reader"), stack)
    bar.start("--screen", "0", "--card-terminal", str(terminal.address), nfc=False)
    return bar


def pay_until_asked(bar: Reader, terminal: Terminal, behaviour: str, order: str) -> None:
    terminal.set_behaviour(behaviour)
    bar.request(order)
    bar.program.type("card")
    while bar.program.until("amber")["notice"] != "ask_terminal":
        pass


def test_typed_outcome_is_recorded_once_and_the_amount_is_not_sent_again(bar: Reader, terminal: Terminal) -> None:
    pay_until_asked(bar, terminal, "at-once 10", "sale 4")
    assert bar.request("card")["notice"] == "ask_terminal"
    assert bar.request("not-charged")["notice"] == "card_not_charged"

    pay_until_asked(bar, terminal, "no-numbers", "sale 6.50")
    assert bar.request("charged", "paid")["amount_minor"] == 650
    assert bar.request("charged")["notice"] == "nothing_to_answer"

    pay_until_asked(bar, terminal, "no-numbers", "void")
    assert bar.request("charged", "paid")["amount_minor"] == -650

    terminal.set_behaviour("at-once 11 pays")
    bar.request("sale 3")
    assert bar.program.request("card", "paid")["receipt"] == 3
    assert terminal.taken() == [650, -650, 300]
    assert bar.request("report")["sold_minor"] == 300


def test_either_outcome_can_be_touched(
    bar: Reader, terminal: Terminal, tmp_path: Path, stack: ExitStack, require_program: Callable[[str], str]
) -> None:
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    staff = Fingers(browser.open((bar.directory / "screen.html").as_uri()))
    terminal.set_behaviour("at-once 11")
    bar.request("sale 6.50")
    staff.reads("6.50")
    staff.choose(Button.CARD)
    staff.sees("amber", Headline.CARD_CHARGED)
    staff.choose("No")
    staff.sees("red", "NOT CHARGED")
    terminal.set_behaviour("no-numbers")
    staff.choose(Button.CARD)
    staff.sees("amber", Headline.CARD_CHARGED)
    staff.choose("Yes")
    staff.sees("green", Headline.PAID)
    assert (terminal.taken(), bar.program.request("report", "report")["sold_minor"]) == ([650], 650)
