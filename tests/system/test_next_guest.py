"""A register's page keeps nothing from before a restart that hides a result, and nothing from one guest for the next."""

from contextlib import ExitStack

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import CATALOGUE
from tests.support.processes.deployment import Reader, create_office, enrol, publish_list
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.programs import free_tcp_ports
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full

PRICES = "product;price;staff;vat;vat away\nBeer;5;3;19;\nFries;4;;19;7\n"


class Bar:
    def __init__(self, reader, browser):
        self.reader, (self._port,) = reader, free_tcp_ports(1)
        self.staff = Fingers(browser.open(self.start()))
        self.staff.reads("Fries")
        reader.request("float 50")

    def start(self):
        return self.reader.start("--screen", str(self._port), "--card-terminal", "by hand").first("screen")["address"]

    def restart(self):
        self.reader.program.kill()
        self.staff.reads("The register is not responding")
        self.start()
        self.staff.sees("plain", Headline.READY)

    def order(self, *buttons):
        """Touch these buttons and Pay. Return the amount that the guest is asked for."""
        self.staff.touch(*buttons, Button.PAY)
        self.staff.sees("plain", Headline.TO_PAY)
        return self.staff.text(".guest .sum")

    def expect_no_choices(self):
        self.staff.page.until("""document.querySelector('.keys data').textContent === '5.00'
            && !document.querySelector('.quick .lit')
            && document.querySelector('.either [aria-current]').textContent === 'Eat in'""")


@pytest.fixture
def bar(tmp_path, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    with ExitStack() as stack, Chromium(require_program("chromium"), tmp_path / "profile") as browser:
        yield Bar(Reader(enrol(office, "Bar", "reader", "till"), stack), browser)


def test_closing_a_receipt_hides_no_result_after_a_restart(bar):
    staff = bar.staff
    bar.order("Beer")
    staff.choose("5.00")
    staff.sees("green", Headline.PAID)
    expire_panels()
    staff.choose("Receipt")
    staff.choose("Done")
    bar.restart()
    for _ in range(3):  # One of these results is the reader's fourth state, as the receipt was.
        bar.order("Fries")
        staff.choose("4.00")
        staff.sees("green", Headline.PAID)


def test_choices_end_with_an_order_that_is_emptied(bar):
    staff = bar.staff
    staff.touch("Beer", "Eat in", Button.MORE, "Discount", "On the house", Button.MORE, "Tip")
    staff.type("2")
    staff.touch("−", "OK")
    bar.expect_no_choices()
    assert bar.order("Beer") == "5.00"


def test_choices_without_an_item_end_with_their_guest(bar):
    staff = bar.staff
    bar.order("Fries")
    staff.touch("Staff", "Eat in", "3×")  # Too late for this order.
    staff.choose("4.00")
    bar.expect_no_choices()

    bar.order("Fries")
    staff.touch(Button.MORE, "Discount", "On the house")
    bar.reader.request("cash", "paid")  # Like a tap, this needs no touch.
    bar.expect_no_choices()

    staff.touch("Staff", "Eat in", "3×")  # The guest walks away.
    staff.page.run("performance.now = ((now) => () => now() + 60_000)(performance.now.bind(performance))")
    bar.expect_no_choices()


def test_keypad_and_change_end_with_their_order(bar):
    staff = bar.staff
    bar.order("Beer")
    staff.choose(Button.CASH)
    staff.choose("Other")
    staff.type("50")
    bar.reader.request("cash", "paid")
    staff.page.until("document.querySelector('.desk').dataset.side === 'keys'")

    bar.order("Beer")
    staff.choose("20")
    staff.reads("Change EUR 15.00")
    bar.order("Fries")
    staff.choose(Button.CANCEL)
    staff.reads("Not paid: 4.00")
    assert "15.00" not in staff.text(".faces")
