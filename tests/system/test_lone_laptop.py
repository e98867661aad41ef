"""One laptop is the office, the ledger and the only register. Its organiser does only what the screen asks."""

import re
import secrets
import shutil
import socket
from contextlib import closing, contextmanager

import pytest

from mesh.payments.formats.wristband_id import card_id
from mesh.payments.views.wristbands.number import wristband_number
from reader.chips.image import blank_image
from reader.chips.timing import Chip
from tests.support.backups import back_up_in_office, read_key_from_sheet
from tests.support.deadline import DEADLINE_S
from tests.support.hardware.radio import Memory
from tests.support.hardware.serial_board import IN_LIST_PASSIVE_TARGET, PtyBoard
from tests.support.machines.register import POLLS_TO_NOTICE_REMOVAL, Page
from tests.support.office import running_office
from tests.support.processes.payouts import execute

ACCOUNTS = {"ann": "DE89370400440532013000", "bob": "NL91ABNA0417164300", "cem": "AT611904300234573201"}
BEER_MINOR = 450


class Till:
    """The laptop's register, and the guests' own account of their money."""

    def __init__(self, pn532):
        self.antenna = pn532.board
        self.images = {guest: blank_image(guest.encode().ljust(8), Chip.NTAG213) for guest in ACCOUNTS}
        self.wristbands = {guest: Memory(image) for guest, image in self.images.items()}
        self.owed_minor = dict.fromkeys(ACCOUNTS, 0)

    @contextmanager
    def night(self, browser):
        links = browser.wait_for("/", "Open the register").links
        browser.wait_for("/", "NFC reader: PN532v1.6 at ")
        host, port, key = next(filter(None, (re.match(r"http://(.+):(\d+)/.*#(.+)", link) for link in links))).groups()
        with closing(socket.create_connection((host, int(port)), DEADLINE_S)) as connection:
            self.page = Page(connection, f"{host}:{port}", f"{key}&screen={secrets.token_hex(8)}")
            self.drawer = 100
            self.page.command("float 100")
            yield
            self.page.command(f"count {self.drawer}")
            self.page.command("close")

    def top_up(self, guest, euros):
        self._pay(f"topup {euros}", guest)
        self.drawer += euros
        self.owed_minor[guest] += 100 * euros

    def read_number(self, guest, config):
        return wristband_number(card_id(config.card_id_key, self.images[guest].uid, b""))

    def sell_beer(self, guest):
        self._pay("order 1 Beer", guest)
        self.owed_minor[guest] -= BEER_MINOR

    def _pay(self, order, guest):
        order_id = secrets.token_hex(8)
        self.page.command(order, order_id)
        self._present(guest)
        self.page.until(lambda: self.page.outcome(order_id) != "open")
        self.antenna.chip = None
        assert self.page.outcome(order_id) == "paid", self.page.state

    def _present(self, guest):
        polls = self.antenna.commands[IN_LIST_PASSIVE_TARGET] + POLLS_TO_NOTICE_REMOVAL
        self.page.until(lambda: self.antenna.commands[IN_LIST_PASSIVE_TARGET] >= polls)
        self.antenna.chip = self.wristbands[guest].on_antenna()


def back_up(browser, stick):
    backup, page = back_up_in_office(browser)
    stick.write_bytes(backup)
    return page


def close_night(browser, number, stick):
    page = browser.wait_for(
        "/closing", f"Archive the nights Next The office has no up-to-date archive of night {number}."
    )
    page = browser.confirm(browser.submit(page, "/closing/archive"))
    assert "Back up the event Next" in page.text
    overview = browser.get("/").text
    assert "No backup has been confirmed" in overview
    assert "this computer has the only copy" in overview
    done = back_up(browser, stick).text
    assert "nothing else is needed tonight" in done and "End the event Available" in done
    browser.wait_for("/", "Nothing needs action")


def run_two_nights(browser, till, stick):
    browser.submit(browser.first_page, "/create", name="Riverside")
    browser.confirm(browser.submit(browser.get("/lists"), "/lists/prices", list=b"product,price\nBeer,4.50\n"))
    back_up(browser, stick)
    with till.night(browser):
        till.top_up("ann", 40)
        till.top_up("bob", 20)
        till.sell_beer("ann")
    close_night(browser, 1, stick)
    with till.night(browser):
        till.top_up("cem", 30)
        till.top_up("ann", 10)
        till.sell_beer("bob")
        till.sell_beer("cem")
    close_night(browser, 2, stick)


def resume_and_pay(browser, claims):
    browser.confirm(browser.submit(browser.get("/"), "/computer/resume", original_is_off="on"))
    browser.wait_for("/", "The ledger is running")
    browser.confirm(browser.submit(browser.get("/closing"), "/closing/end"))
    page = browser.wait_for("/payouts", "Collect claims Next")
    browser.confirm(browser.submit(page, "/payouts/import", list=claims.encode()))
    browser.submit(browser.get("/payouts"), "/payouts/payer", name="Fest", iban="DE02120300000000202051")
    page = browser.confirm(browser.submit(browser.get("/payouts"), "/payouts/run"))
    asked = browser.submit(page, "/payouts/export")
    assert "under Earlier runs, or enter none" in asked.text
    exported = browser.confirm(browser.submit(asked, "/payouts/export", earlier_runs="none"))
    assert "Exported 3 guest payouts" in exported.text


@pytest.mark.full
def test_event_restored_from_the_last_backup_pays_every_guest(tmp_path, stack, monkeypatch):
    laptop, spare, stick = tmp_path / "laptop", tmp_path / "spare", tmp_path / "backup.age"
    laptop.mkdir()
    pn532 = PtyBoard(tmp_path / "pn532")
    pn532.plug_in()
    stack.callback(pn532.unplug)
    monkeypatch.setenv("TAPMESH_DEVICE", f"tty:{pn532.path}:pn532")
    till = Till(pn532)
    with running_office(laptop / "event") as browser:
        run_two_nights(browser, till, stick)
        key = read_key_from_sheet(browser)
        numbers = {guest: till.read_number(guest, browser.office.config) for guest in ACCOUNTS}
    rows = [f"{numbers[guest]},{guest} Guest,{iban}" for guest, iban in ACCOUNTS.items()]
    shutil.rmtree(laptop)

    spare.mkdir()
    with running_office(spare / "event") as browser:
        browser.submit(browser.first_page, "/create/restore", backup=stick.read_bytes(), key=key)
        resume_and_pay(browser, "\n".join(["wristband,name,iban", *rows]))
        assert "a payout run was exported" in browser.get("/").text
        assert "Back up the event Done" in back_up(browser, stick).text
    paid = execute(spare / "event/exports/bank").values()
    assert sorted(paid) == sorted((ACCOUNTS[guest], minor) for guest, minor in till.owed_minor.items())
