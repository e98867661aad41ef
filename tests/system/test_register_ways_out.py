"""A real register's page leads back to selling, tells what each party got, and asks again about a doubtful amount."""

import json
from contextlib import ExitStack

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.manager_pin import manager_pin
from tests.support.processes.commands import CATALOGUE, TAPMESH
from tests.support.processes.deployment import Reader, create_office, enrol, peer_option, publish_list
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.programs import free_tcp_ports, run_ok
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full


class Staff(InspectedScreen):
    """Staff at a bar that is also a till. The drawer has 100.00, and the wristband "band" 40.00."""

    def __init__(self, reader, browser, gallery):
        self.bar, (self._port,) = reader, free_tcp_ports(1)
        super().__init__(browser.open(self._start(), 800, 480), gallery)
        reader.request("float 100")
        reader.tap("topup 40")
        self.is_ready()

    def _start(self):
        return self.bar.start("--screen", str(self._port)).first("screen")["address"]

    def restart(self):
        self.bar.program.kill()
        self.reads("The register is not responding")
        self._start()

    def is_ready(self):
        self.bar.request("status", "status")  # Every earlier result has been shown.
        expire_panels()
        self.sees("plain", Headline.READY)

    def key_in(self, amount):
        self.type(amount)
        self.touch("OK")

    def offers(self, label):
        return label in self.page.run("[...document.querySelectorAll('button')].map((one) => one.innerText)")

    def sell_two_beers(self):
        """15.00 by wristband, and 3.00 in cash."""
        self.bar.request("order 2 beer")
        self.bar.request("part 15")
        self.bar.present()
        self.sees("plain", Headline.STILL_TO_PAY)
        self.bar.wristband.kill()
        self.bar.request("cash", "paid")
        self.is_ready()

    def open_receipt(self, number):
        self.touch(Button.MORE, "Receipts", "Find by number")
        self.key_in(str(number))
        self.reads(f"Receipt {number},")

    def drawer_matches(self, amount):
        return self.bar.request(f"count {amount}", "report")["drawer"]["difference_minor"] == 0


@pytest.fixture
def staff(tmp_path, require_program):
    office, gallery = create_office(tmp_path / "event"), Gallery(tmp_path / "screens")
    publish_list(office, CATALOGUE, "product;price\nBeer;9\nFries;4\n")
    with ExitStack() as stack, Chromium(require_program("chromium"), tmp_path / "profile") as browser:
        yield Staff(Reader(enrol(office, "Bar A", "reader", "till"), stack), browser, gallery)
    assert not any(gallery.problems.values()), gallery.problems


def test_refund_without_its_wristband_ends_truthfully(staff):
    staff.sell_two_beers()
    staff.open_receipt(1)
    staff.touch("Refund 1 Beer")
    staff.choose(Button.CASH)
    staff.sees("plain", "STILL TO REFUND")
    staff.restart()
    staff.choose("Cancel, take back EUR 3.00")
    staff.reads("Refund of EUR 9.00 cancelled. Take back EUR 3.00 in cash.")
    staff.choose("Done")
    staff.sees("plain", "DONE")
    staff.is_ready()

    staff.touch(Button.MORE, Button.VOID_LAST_SALE)
    staff.choose(Button.CASH)
    staff.choose("Credit EUR 15.00 to account")
    staff.sees("amber", "SYNC AT A TILL")
    staff.reads("The wristband lacks EUR 15.00 until a till uses Sync balance.")
    staff.is_ready()
    staff.open_receipt(1)
    staff.reads("18.00 (refunded)")
    assert "Refund " not in staff.text(".keys") and staff.drawer_matches("140")


def open_receipt_after_a_managers_refund(staff, tmp_path):
    found = json.loads(run_ok(TAPMESH, "cases", "find", "--dir", staff.bar.directory, "--amount=40", "--json"))
    purchase = found["history"]["wristband"], found["history"]["taps"][-1]["name"]
    network = peer_option(staff.bar.program), "--no-mdns", "--interface=127.0.0.1"
    run_ok(TAPMESH, "adjust", "refund", *purchase, "4", "--venue", tmp_path / "event", *network)
    staff.touch(Button.MORE, "Receipts", "2 Beer")
    staff.reads("18.00 (4.00 refunded)")


def test_receipt_shows_a_managers_refund_and_no_longer_offers_all(staff, tmp_path):
    staff.bar.tap("order 2 beer")
    staff.is_ready()
    open_receipt_after_a_managers_refund(staff, tmp_path)
    assert "Refund 1 Beer" in staff.text(".keys") and "Refund all" not in staff.text(".keys")


def test_split_sale_can_be_refunded_in_full_after_a_managers_refund(staff, tmp_path):
    staff.sell_two_beers()
    open_receipt_after_a_managers_refund(staff, tmp_path)
    staff.touch("Refund all")
    staff.choose(Button.CASH)
    staff.choose("Credit EUR 15.00 to account")
    staff.sees("amber", "SYNC AT A TILL")
    assert staff.drawer_matches("140")


def test_receipts_show_what_is_left_and_belong_to_the_last_guest(staff):
    staff.bar.request("order beer, fries")
    staff.bar.request("cash", "paid")
    staff.is_ready()
    assert staff.offers("Receipt")
    staff.open_receipt(1)
    staff.touch("Refund 1 Fries")
    staff.choose(Button.CASH)
    staff.sees("green", Headline.REFUNDED)
    staff.is_ready()
    staff.touch(Button.MORE, "Receipts", "1 Beer, 1 Fries")
    staff.reads("13.00 (4.00 refunded)")
    assert "Refund the rest−9.00" in staff.text(".keys") and "Fries" not in staff.text(".keys")
    staff.touch(Button.BACK, Button.BACK, Button.BACK)

    staff.bar.tap(f"payout override {manager_pin(staff.bar.directory.with_name('event'))}")
    staff.is_ready()
    staff.reads("Last: PAID OUT")
    assert not staff.offers("Receipt")
    staff.bar.tap("topup 5")
    staff.bar.tap("sale 20", "other")
    staff.bar.request("cancel")
    staff.is_ready()
    staff.reads("Last: DECLINED")
    assert not staff.offers("Receipt"), "the earlier top-up's receipt has an access code"


def test_mistyped_amounts_are_asked_again_and_cash_to_return_stays(staff):
    staff.touch(Button.MORE, Button.CASH_DRAWER, "Cash out")
    staff.key_in("1000")
    staff.reads("1000.00 is more than the drawer should hold")
    staff.touch("Change amount")
    staff.key_in("100")
    staff.reads("EUR 100.00 removed from the drawer")

    staff.touch("Beer", Button.MORE, "Tip")
    staff.key_in("500")
    staff.reads("500.00 is unusually large")
    staff.touch("Change amount")
    staff.key_in("3")
    staff.touch(Button.PAY)
    staff.choose("Split")
    for amount, problem in (("0", "It must be more than zero."), ("1.234", "Too many decimals.")):
        staff.key_in(amount)
        staff.reads(f"{problem} Amount to charge to the next wristband")
    staff.key_in("999999999")
    staff.reads("999999999")  # The reader refuses it, and keeps the order.
    staff.choose(Button.CASH)
    staff.choose("Other")
    staff.key_in("5")
    staff.choose("Cancel all")
    staff.sees("amber", "CANCELLED")
    staff.restart()
    staff.sees("amber", "CANCELLED")
    expire_panels()
    staff.reads("Sale of EUR 12.00 cancelled. Refund EUR 5.00 in cash.")
    staff.choose("Done")
    staff.reads("Not paid: 12.00")
    assert staff.drawer_matches("40")


def test_payment_after_a_cancelled_write_names_what_the_chip_lacks(staff):
    staff.bar.request("order beer")
    staff.bar.present("band", "--tear-after", "106")
    staff.sees("amber", Headline.TAP_AGAIN)
    staff.bar.wristband.kill()
    staff.choose(Button.CANCEL)
    staff.sees("plain", "CANCELLED")
    staff.touch("Beer", Button.PAY)
    staff.sees("plain", Headline.TO_PAY)
    staff.bar.present()
    staff.sees("green", Headline.PAID)
    staff.reads("The wristband shows EUR 9.00 too little")
