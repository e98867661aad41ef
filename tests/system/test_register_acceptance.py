"""Thirty guests at one register, served on two tablets in each browser engine and at each screen size.

The reader, gateway, settlement service and browsers are the real programs. The test keeps its own accounts, which the
drawer, the Z report and the ledger must match. Set TAPMESH_SCREENSHOTS to a directory to save every distinct screen.
"""

import csv
import os
import subprocess
from collections import Counter
from contextlib import ExitStack
from decimal import Decimal
from itertools import product
from pathlib import Path

import pytest

from tests.support.browser.cashier import (
    CUP,
    FAVOURITES,
    FLOAT,
    PINS,
    ROUNDING,
    STAFF_BEER,
    VOUCHER,
    Accounts,
    Cashier,
    price,
    price_list,
)
from tests.support.browser.engines import ENGINES, open_tab
from tests.support.browser.inspected_screen import Gallery, InspectedScreen, money
from tests.support.hardware.network_printer import NetworkPrinter
from tests.support.processes.commands import CATALOGUE, SETTLEMENT, STAFF, VENUE
from tests.support.processes.deployment import (
    HOST,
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
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.programs import eventually, free_tcp_ports, run_ok
from tests.support.wording import Button, Headline, Prompt, ShiftNotice

__all__ = ["hold_panels"]

SIZES = ((800, 480), (1024, 768), (390, 844))


class Bar:
    """An event with one register, its printer, a gateway and the ledger."""

    def __init__(self, directory, stack):
        self.directory, self.accounts = directory, Accounts()
        office = create_office(directory / "event", cap=200)
        run_ok(VENUE, "edit", "--venue", office, "--cash-rounding", money(ROUNDING))
        publish_list(office, CATALOGUE, price_list())
        publish_list(office, STAFF, "name,pin\n" + "".join(f"{name},{pin}\n" for name, pin in PINS.items()))
        run_ok(VENUE, "vouchers", "2", money(VOUCHER), "--venue", office, "--out", directory / "vouchers.csv")
        self.vouchers = [row["number"].replace("-", "") for row in read_csv(directory / "vouchers.csv")]
        self.ledger = enrol(office, "Ledger", "settlement")
        settlement = stack.enter_context(start_settlement(self.ledger))
        gateway = stack.enter_context(start_gateway(enrol(office, "Gate", "gateway"), port_of(settlement)))
        self.printer = NetworkPrinter(stack)
        screen, tablets = free_tcp_ports(2)
        self._options = (f"--screen={screen}", f"--tablets={HOST}:{tablets}", "--card-terminal=by hand")
        self._options += (self.printer.option, peer_option(gateway))
        self.reader = Reader(enrol(office, "Forest bar", "reader", "till"), stack)

    def start(self):
        """Start the reader, and return the address of its own screen."""
        return self.reader.start(*self._options).first("screen")["address"]

    def ledger_takings(self):
        path = self.directory / "takings.csv"
        path.unlink(missing_ok=True)
        run_ok(SETTLEMENT, "takings", "--dir", self.ledger, "--csv", path)
        columns = {"cash": "cash", "card": "card", "wristband": "sold", "voucher": "voucher"}
        return {method: sum(100 * Decimal(row[name]) for row in read_csv(path)) for method, name in columns.items()}


def read_csv(path):
    with path.open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))


def open_tablets_menu(tab, gallery):
    screen = InspectedScreen(tab, gallery)
    screen.reads(Prompt.ENTER_PIN)
    screen.type(PINS["Anna"])
    screen.touch(Button.SIGN_IN)
    screen.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))
    screen.touch(Button.MORE, "Tablets")
    return screen


def scan_invitation(screen, zbarimg, picture):
    """Show a pairing code on the bar's own screen, and return the address that a camera reads from it."""
    screen.touch("Pair a tablet")
    screen.reads("Scan this with the tablet's camera")
    screen.inspect()
    screen.page.picture(picture)
    screen.touch(Button.BACK)
    return subprocess.check_output([zbarimg, "--quiet", "--raw", "--nodbus", picture], text=True).strip()


def serve_first_guest(anna):
    """The first cash sale asks for the float."""
    anna.order("Beer")
    anna.choose(Button.CASH)
    anna.reads("float")
    anna.key_in(money(FLOAT))
    anna.pay_cash()


def serve_cash(anna):
    """Guests 2 to 10."""
    with anna.at_most(3):
        anna.order("Beer")
        anna.pay_cash()
    with anna.at_most(3):
        anna.order("Beer")
        assert anna.pay_cash(50) == 4150
    expire_panels()
    anna.sees("plain", "CHANGE")  # The change outlasts the green light.
    anna.reads("41.50")
    anna.enter("Water")
    anna.reads("Change 41.50")
    anna.order("Pretzel")
    anna.pay_cash(typed="7.3")
    anna.order("Fries")
    anna.reads("4.35")
    assert anna.pay_cash(5) == 65
    with anna.at_most(3):
        anna.order("Beer", quantity=10)
    anna.pay_cash(100)
    with anna.at_most(4):
        anna.touch("Staff", "Beer")
        anna.total = STAFF_BEER + CUP
        anna.order()
        anna.pay_cash()
    with anna.at_most(4):
        anna.enter("Cup back", "Cup back")
        anna.touch("Refund")
        anna.pay_out_cash()
    anna.order("Coffee", "Cup back")
    anna.pay_cash(5)
    anna.enter(*FAVOURITES, "Beer", "Cup back")
    expire_panels()
    anna.page.until("document.querySelector('.order').offsetParent")  # The previous result leaves the card.
    anna.touch(Button.MORE, "Custom amount")
    anna.key_in("1.5")
    anna.total += 150
    anna.order()
    anna.pay_cash(50)


def end_red_light(cashier):
    expire_panels()
    cashier.page.until("document.querySelector('.faces').dataset.light === 'plain'")


def serve_without_cash(ben, vouchers):
    """Guests 11 to 19, two of whom top up first."""
    with ben.at_most(4):
        ben.order("Beer")
        ben.pay_by_card()
    ben.touch("Spirits")
    ben.order("Spirit 5")
    ben.pay_by_card()
    ben.top_up("band-1", 40)
    ben.top_up("band-2", 10)
    with ben.at_most(2):
        ben.order("Beer")  # The first product page is back.
        ben.pay_by_wristband("band-1")
    ben.order("Lemonade", "Cup back")
    ben.pay_by_wristband("band-2")

    ben.order("Sausage with bread")
    ben.pay_by_voucher(vouchers[0])
    ben.order("Water", quantity=2)
    ben.pay_by_voucher(vouchers[1])

    ben.order("Coffee")  # The bank card is declined.
    ben.choose(Button.CARD)
    ben.sees("amber", Headline.CARD_CHARGED)
    ben.choose("No")
    ben.sees("red", "NOT CHARGED")
    end_red_light(ben)
    ben.pay_cash(5)

    ben.touch("…×")
    ben.key_in("12")
    ben.touch("Water")
    ben.total = 12 * price("Water")
    ben.order()
    ben.pay_by_card()

    ben.order("Pretzel")  # The used voucher is declined, and the order remains.
    ben.enter_voucher(vouchers[0])
    ben.sees("red", "ALREADY USED")
    end_red_light(ben)
    ben.pay_cash()


def correct_mistakes(anna):
    """Guests 20 to 25."""
    anna.order("Coffee")
    anna.pay_cash()
    with anna.at_most(3):  # That was the wrong order.
        anna.touch(Button.MORE, Button.VOID_LAST_SALE)
        anna.total = -price("Coffee")
        anna.reads("It was paid in cash.")
        expire_panels()
        anna.pay_out_cash()

    anna.order("Beer", "Pretzel")
    total = anna.cancel()
    anna.choose("Edit order")
    anna.total = total
    anna.inspect()
    anna.page.touch(".order li:nth-child(2) button")
    anna.total -= price("Pretzel")
    anna.order("Water")
    anna.pay_cash(20)

    anna.order("Lemonade")
    anna.touch("Water")
    anna.choose("Add 2.50 to this order")
    anna.total += price("Water")
    anna.pay_cash()

    anna.order("Sausage with bread")  # This guest fetches money, while the next one pays only their own order.
    total = anna.cancel()
    anna.order("Water")
    anna.pay_by_wristband("band-1")
    expire_panels()  # Unpaid orders are offered only after the green light.
    anna.resume(total)
    anna.pay_cash(10)

    anna.order("Beer")
    anna.reader.present("blank")
    anna.sees("red", Headline.DECLINED)
    anna.reader.wristband.kill()
    anna.choose("Pay another way")
    anna.pay_cash(10)


def survive_interruptions(anna, ben, bar):
    """Guests 26 to 30."""
    anna.enter("Beer", "Coffee")
    ben.order("White wine spritzer")
    anna.inspect()
    ben.pay_cash(20)
    anna.order()
    anna.pay_by_card()

    ben.enter("Water", "Pretzel")
    ben.page.reload()
    ben.order()
    ben.page.reload()
    ben.sees("plain", Headline.TO_PAY)
    ben.pay_cash()

    anna.order("Beer", quantity=2)
    total, anna.total = anna.total, None
    bar.reader.program.kill()
    anna.sees("plain", "ONE MOMENT")
    bar.start()
    anna.reads(f"Not paid: {money(total)}")
    ben.order("Lemonade")
    ben.pay_by_wristband("band-1")
    expire_panels()
    anna.resume(total)
    anna.pay_cash(20)


def close_day(anna, bar, *, receipts):
    """Count the drawer, and compare the Z report and the ledger with the test's accounts."""
    accounts = bar.accounts
    anna.touch(Button.MORE, Button.CASH_DRAWER, Button.COUNT_AND_CLOSE)
    anna.key_in(money(accounts.drawer))
    anna.reads("That is as expected.")
    anna.touch(Button.END_SHIFT)
    report = bar.reader.program.until("report")
    anna.reads("Counted")
    anna.inspect()
    assert (report["z"], report["drawer"]["expected_minor"]) == (1, accounts.drawer)
    assert report["receipts"] == receipts
    assert {name: one["in_minor"] - one["back_minor"] for name, one in report["tenders"].items()} == accounts.tenders
    assert {name: (one["receipts"], one["minor"]) for name, one in report["cashiers"].items()} == {
        name: (len(sales), sum(sales)) for name, sales in accounts.sales_by_cashier.items()
    }
    paper = bar.printer.paper("Counted")
    assert all(text in paper for text in (money(accounts.drawer), *accounts.sales_by_cashier))

    eventually(lambda: Counter(bar.ledger_takings()) == accounts.tenders)
    ledger = ledger_report(bar.ledger)
    assert ledger["balanced"]
    assert -ledger["accounts"].get("card_liability", 0) == accounts.top_ups - accounts.tenders["wristband"]


def engines_and_sizes():
    """Yield all nine pairs. `full` runs Chromium on the smallest screen, and `soak` the rest."""
    for engine, size in product(ENGINES, SIZES):
        tier = pytest.mark.full if (engine, size) == ("chromium", SIZES[0]) else pytest.mark.soak
        yield pytest.param(engine, size, id=f"{engine}-{size[0]}x{size[1]}", marks=tier)


@pytest.mark.proves("C24", "S3.12", "S3.13")
@pytest.mark.parametrize(("engine", "size"), list(engines_and_sizes()))
def test_drawer_ties_out_after_thirty_guests_on_two_tablets(engine, size, tmp_path, require_program, request):
    screenshots = os.environ.get("TAPMESH_SCREENSHOTS")
    gallery = Gallery(screenshots and Path(screenshots) / request.node.callspec.id)
    with ExitStack() as stack:

        def start_browser(profile, address):
            return stack.enter_context(open_tab(engine, require_program, tmp_path / profile, address, size))

        bar = Bar(tmp_path, stack)
        first = start_browser("first", bar.start())
        scan = (open_tablets_menu(first, gallery), require_program("zbarimg"), tmp_path / "code.png")
        second = start_browser("second", scan_invitation(*scan))
        ben = Cashier("Ben", second, gallery, bar)
        first.navigate(scan_invitation(*scan))
        first.watch_errors()
        anna = Cashier("Anna", first, gallery, bar)

        serve_first_guest(anna)
        serve_cash(anna)
        serve_without_cash(ben, bar.vouchers)
        correct_mistakes(anna)
        survive_interruptions(anna, ben, bar)
        close_day(anna, bar, receipts=31)  # Thirty guests and one refund.
        assert first.errors() + second.errors() == []
    assert {name: problems for name, problems in gallery.problems.items() if problems} == {}


@pytest.mark.full
@pytest.mark.parametrize(("engine", "size"), [("firefox", SIZES[1]), ("webkit", SIZES[2])], ids=["firefox", "webkit"])
def test_drawer_ties_out_after_one_sale_on_a_tablet(engine, size, tmp_path, require_program):
    gallery = Gallery(None)
    with ExitStack() as stack:
        bar = Bar(tmp_path, stack)
        tab = stack.enter_context(open_tab(engine, require_program, tmp_path / "profile", bar.start(), size))
        own_screen = open_tablets_menu(tab, gallery)
        tab.navigate(scan_invitation(own_screen, require_program("zbarimg"), tmp_path / "code.png"))
        tab.watch_errors()
        anna = Cashier("Anna", tab, gallery, bar)
        serve_first_guest(anna)
        close_day(anna, bar, receipts=1)
        assert tab.errors() == []
    assert {name: problems for name, problems in gallery.problems.items() if problems} == {}
