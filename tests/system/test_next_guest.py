"""A register's page hides no result after a restart, and keeps nothing from one guest for the next."""

from contextlib import ExitStack

import pytest

from mesh.payments.entries.catalogue import Product
from reader.display.panel_parts import Light, Panel
from reader.screen.outcomes import Outcome
from tests.support.browser.chromium import Chromium
from tests.support.browser.scripted_page import still_page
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
def browser(tmp_path, require_program):
    with Chromium(require_program("chromium"), tmp_path / "profile") as started:
        yield started


@pytest.fixture
def bar(tmp_path, browser):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    with ExitStack() as stack:
        yield Bar(Reader(enrol(office, "Bar", "reader", "till"), stack), browser)


def test_closing_a_receipt_hides_no_result_after_a_restart(bar):
    staff = bar.staff
    bar.order("Beer")
    staff.choose("5.00")
    staff.sees("green", Headline.PAID)
    expire_panels()
    staff.choose("Receipt")
    staff.choose("Done")
    staff.page.watch_errors()
    staff.page.reload()
    Fingers(staff.page).reads("Fries")
    assert not staff.text(".receipt")
    bar.restart()
    for _ in range(3):  # One of these results is the reader's fourth state, as the receipt was.
        bar.order("Fries")
        staff.choose("4.00")
        staff.sees("green", Headline.PAID)


def test_result_is_shown_that_precedes_the_reconnection(bar):
    staff, reader = bar.staff, bar.reader
    bar.order("Beer")
    staff.choose("5.00")
    staff.touch(Button.MORE, "Receipts", "1 Beer", "Show receipt")
    staff.choose("Done")
    staff.page.run("void ([Real, WebSocket] = [WebSocket, class { constructor() { window.attempt = this; } }])")
    reader.program.kill()
    staff.page.until("!!window.attempt")
    bar.start()
    for _ in range(2):  # The second result is the reader's fourth state, as the receipt was.
        reader.request("sale 3.50")
        reader.request("cash", "paid")
    staff.page.run("WebSocket = Real, attempt.onclose({})")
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


def test_discount_of_a_rejected_order_stays_with_it(browser):
    with still_page(browser, [Product(1, "Beer", "", 500, 1900), Product(2, "Fries", "", 400, 1900)]) as still:
        staff = Fingers(still.page)
        staff.touch(Button.MORE, "Discount", "On the house")
        assert staff.text(".note") == "On the house"
        staff.touch("Beer", Button.PAY, "Fries")  # The next guest orders before the reader has answered.
        still.answers(Outcome.UNPAID)
        staff.touch(Button.MORE, "Unpaid orders")
        staff.reads("4.00 · 1 Fries")
        assert "Fries" not in staff.text(".order")


def test_offers_for_a_wristband_end_with_its_panel(browser):
    offers = (("Sync balance", "correct"), ("Access code", "code"))
    with still_page(browser) as still:
        still.says(Panel(Light.PLAIN, "BALANCE", "EUR 5.00", offers=offers), 60)
        Fingers(still.page).reads("Sync balance")
        still.says(Panel(Light.PLAIN, "BALANCE", "EUR 7.00"), 60)
        assert "Sync balance" not in still.page.run("document.body.innerText")
