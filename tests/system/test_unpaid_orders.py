"""Unpaid orders on a real register's page: none is lost, none is paid twice, and none is armed without a touch."""

from contextlib import ExitStack

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import CATALOGUE
from tests.support.processes.deployment import Reader, create_office, enrol, load_bootstrap_bundle, publish_list
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.programs import free_tcp_ports
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full

PRICES = "product;price;staff;deposit\nBeer;5;3;\nFries;4;;\nWater;2;;\nCider;6;;Cup\nCup;4;;\n"


class Register:
    """A reader whose page keeps its address across restarts, and a browser."""

    def __init__(self, office, stack, browser):
        self.office, self.browser = office, browser
        self.reader, (self._port,) = Reader(enrol(office, "Bar A", "reader", "till"), stack), free_tcp_ports(1)

    def start(self, *, nfc=True):
        options = ("--screen", str(self._port), "--card-terminal", "by hand")
        self.address = self.reader.start(*options, nfc=nfc).first("screen")["address"]

    def open_tab(self, script=""):
        """Open the page. `script` runs before the page's own."""
        tab = self.browser.open("about:blank", 1024, 768)
        tab.call("Page.enable")
        tab.call("Page.addScriptToEvaluateOnNewDocument", source=script)
        tab.navigate(self.address)
        tab.call("Emulation.setFocusEmulationEnabled", enabled=True)  # A background tab would be throttled.
        tab.watch_errors()
        staff = Fingers(tab)
        staff.reads("Fries")
        return staff

    def paid(self):
        return self.reader.program.until("paid")["amount_minor"]


@pytest.fixture
def register(tmp_path, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    with ExitStack() as stack, Chromium(require_program("chromium"), tmp_path / "profile") as browser:
        yield Register(office, stack, browser)


def submit(staff, *products):
    staff.touch(*products, Button.PAY)
    staff.sees("plain", Headline.TO_PAY)


def end_green_light(staff):
    """Unpaid orders are offered only after it."""
    staff.page.until("document.querySelector('.faces').dataset.light === 'green'")
    expire_panels()


def has_unpaid_order(staff):
    staff.touch(Button.MORE)
    staff.reads("Receipts")
    found = staff.page.run("document.body.innerText.includes('Unpaid orders')")
    staff.touch(Button.BACK)
    return found


@pytest.mark.proves("C23")
def test_unpaid_order_survives_reloads_a_decline_other_guests_and_restarts(register):
    register.start()
    bar, staff = register.reader, register.open_tab()
    bar.request("float 50")
    staff.touch("2×", "Beer", Button.MORE, "Custom amount")
    staff.type("1.5")
    staff.touch("OK")
    staff.page.reload()
    submit(staff, "Fries")
    staff.page.reload()
    bar.present()
    staff.sees("red", Headline.DECLINED)
    bar.wristband.kill()
    staff.choose(Button.CANCEL)
    staff.reads("Not paid: 15.50 · 2 Beer, 1 Fries")

    submit(staff, "Water")
    staff.choose("5")
    assert register.paid() == 200
    end_green_light(staff)
    staff.choose("Resume")
    staff.reads("1 x EUR 1.50")
    bar.program.kill()
    staff.reads("The register is not responding")
    register.start()
    staff.reads("Not paid: 15.50")
    assert bar.request("cash")["notice"] == "nothing_to_pay", "the order is not armed by itself"

    staff.page.call("Page.close")
    staff = register.open_tab()  # As after a restart of the browser.
    staff.choose("Resume")
    staff.choose("20")
    assert register.paid() == 1550
    staff.reads("Change EUR 4.50")
    assert not has_unpaid_order(staff)
    assert bar.request("count 67.50")["drawer"]["difference_minor"] == 0


@pytest.mark.proves("C23")
def test_order_that_was_paid_while_its_page_was_away_is_not_offered_again(register):
    register.start(nfc=False)
    bar, staff = register.reader, register.open_tab()
    bar.request("float 50")
    submit(staff, "Fries")
    staff.choose(Button.CANCEL)
    submit(staff, "Beer")
    staff.page.navigate("about:blank")
    staff.page.until("location.href === 'about:blank'")
    for line in ("cash", "sale 1", "cash"):  # The page's order is not even the last sale.
        bar.request(line, "paid" if line == "cash" else "amber")
    bar.request("report", "report")
    bar.program.kill()
    register.start(nfc=False)
    staff.page.navigate(register.address)
    staff.reads("Not paid: 4.00 · 1 Fries")
    staff.choose("Discard")
    assert not has_unpaid_order(staff)


def test_resumed_order_follows_a_new_price_list_and_names_what_was_withdrawn(register):
    register.start(nfc=False)
    staff = register.open_tab()
    submit(staff, "Beer", "Water")
    register.reader.program.kill()
    publish_list(register.office, CATALOGUE, "product;price\nBeer;6\nFries;4\n")
    load_bootstrap_bundle(register.office, register.reader.directory)
    register.start(nfc=False)
    staff.reads("Not paid: 6.00 · 1 Beer · No longer sold: Water")
    staff.choose("Resume")
    staff.reads("No longer sold: Water")
    submit(staff)
    assert staff.text(".guest .sum") == "6.00"

    register.reader.program.kill()
    publish_list(register.office, CATALOGUE, "product;price\nFries;4\n")
    load_bootstrap_bundle(register.office, register.reader.directory)
    register.start(nfc=False)
    staff.reads("Not paid: No longer sold: Beer")


def test_item_touched_after_pay_joins_the_order_only_without_an_antenna(register):
    register.start(nfc=False)
    staff = register.open_tab()
    register.reader.request("float 50")
    submit(staff, "Beer")
    staff.touch("Water", "Water")
    staff.choose("9.00")
    assert register.paid() == 900
    assert not has_unpaid_order(staff)

    register.reader.program.kill()
    register.start()
    staff.page.reload()
    submit(staff, "Beer")
    staff.touch("Water")
    assert staff.text(".guest .sum") == "5.00"
    staff.choose("Add 2.00 to this order")
    staff.choose("7.00")
    assert register.paid() == 700
    assert not has_unpaid_order(staff)


def test_two_tabs_keep_their_own_orders_and_change(register):
    register.start(nfc=False)
    anna, ben = register.open_tab(), register.open_tab()
    register.reader.request("float 50")
    submit(anna, "Beer")
    ben.reads("Another screen is serving a guest.")
    ben.touch("Fries", "Water")
    assert (anna.text(".guest .sum"), ben.text(".guest .sum")) == ("5.00", "6.00")
    anna.choose("50")
    assert register.paid() == 500
    ben.page.reload()
    submit(ben)
    anna.reads("Another screen is serving a guest.")
    assert (anna.text(".guest .word span"), anna.text(".guest .sum")) == ("Change", "45.00")

    anna.choose("Take over")
    anna.choose("6.00")
    assert register.paid() == 600
    assert not has_unpaid_order(anna) and not has_unpaid_order(ben)


def test_addition_at_a_stall_never_takes_the_next_order_or_completes_the_sale(register):
    register.start(nfc=False)
    staff = register.open_tab()
    submit(staff, "Beer")
    staff.choose(Button.CARD)
    staff.reads("Yes")
    staff.touch("Water")  # For the next guest, while this one is at the terminal.
    staff.choose("No")
    staff.reads("Add 2.00 to this order")
    staff.touch("Water")
    staff.reads("Add 4.00 to this order")

    staff.touch(Button.MORE, "Discount", "On the house", Button.PAY)
    assert register.paid() == 0
    end_green_light(staff)
    staff.reads("Not paid: 5.00 · 1 Beer")
    staff.choose("Discard")

    submit(staff, "Fries")
    staff.touch("Cup back")
    staff.reads("Add −4.00 to this order")  # It would complete the sale, so it needs a touch of its own.
    staff.choose(Button.CANCEL)
    staff.sees("plain", "CANCELLED")
    expire_panels()
    staff.choose("−")
    staff.choose("Discard")

    submit(staff, "Beer")
    staff.touch(Button.MORE, "Discount", "On the house", "Fries")
    staff.choose(Button.CANCEL)
    staff.touch(Button.PAY)
    assert register.paid() == 0
    end_green_light(staff)
    staff.reads("Not paid: 5.00 · 1 Beer")  # The gift did not make the beer free.
    staff.choose("Discard")

    submit(staff, "Staff", "Fries")
    staff.choose(Button.CARD)
    staff.reads("Yes")
    staff.touch("Beer")
    staff.choose("No")
    staff.choose("Add 3.00 to this order")
    staff.reads("7.00")


def test_second_tab_is_its_own_screen_even_if_duplicated_or_its_storage_is_damaged(register):
    register.start(nfc=False)
    anna = register.open_tab()
    anna.touch("Beer")
    screen = anna.page.run("sessionStorage.screen")
    ben = register.open_tab(f"sessionStorage.screen ??= {screen!r}")  # "Duplicate tab" copies the session storage.
    submit(ben, "Water")
    assert ben.text(".guest .sum") == "2.00"
    anna.reads("Another screen is serving a guest.")
    for key in [*"1" * 20, "Enter"]:  # Anna's scanner must not pay for Ben's guest.
        anna.page.run(f"dispatchEvent(new KeyboardEvent('keydown', {{ key: {key!r} }}))")
    ben.choose(Button.CANCEL)
    ben.reads("Not paid: 2.00")

    ben.page.run("""for (const key of Object.keys(localStorage).filter((key) => key.startsWith("orders"))) {
      const { submitted } = JSON.parse(localStorage[key]);
      const damaged = [{ id: "x" }, { goods: 1 }].map((damage) => ({ saved: { ...submitted[0]?.saved, ...damage } }));
      localStorage[key] = JSON.stringify({ draft: 7, submitted: [null, ...damaged, ...submitted] });
    }
    localStorage.screens = "{}";""")
    ben.page.reload()
    ben.choose("Discard")
    assert not has_unpaid_order(ben)


def test_order_that_is_too_large_returns_and_a_quantity_can_be_taken_off(register):
    register.start(nfc=False)
    staff = register.open_tab()

    def choose_quantity():
        staff.touch("…×")
        staff.type("999")
        staff.touch("OK")

    choose_quantity()
    staff.touch("Beer", "Beer", Button.PAY)
    staff.reads("order is too large")
    expire_panels()
    choose_quantity()
    staff.touch("−")
    submit(staff)
    assert staff.text(".guest .sum") == "5.00"
