"""An ordinary event with the real programs, finished in a browser by following the Closing page."""

import json
import shutil
from collections import Counter

import pytest

from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.service.night import open_holdings
from tests.support.backups import confirm_sheet_in_browser
from tests.support.browser.office import RESULT, link_to, open_office_user
from tests.support.manager_pin import manager_pin
from tests.support.processes.commands import GATEWAY, TAPMESH
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, Reader, create_office, enrol, peer_option, stop
from tests.support.processes.payouts import execute
from tests.support.processes.programs import Program, eventually, free_tcp_ports, run_ok
from tests.support.processes.readers import clone
from tests.support.settlement.hledger import hledger_balances

ACCOUNTS = {
    "ann": "DE89370400440532013000",
    "bob": "FR1420041010050500013M02606",
    "cem": "AT611904300234573201",
    "deb": "NL91ABNA0417164300",
    "eve": "BE68539007547034",
    "fay": "ES9121000418450200051332",
}


class Event:
    """`owed`, `cash` and `sales` are the test's own books, in euros. Only the till is connected at first."""

    def __init__(self, directory, stack):
        self.directory = directory
        self.owed = Counter()
        self.cash = self.sales = 0
        self.numbers = {}
        self.venue = create_office(directory / "event")
        self.till = Reader(enrol(self.venue, "Till", "reader", "till"), stack)
        self.bar, self.cart = (Reader(enrol(self.venue, name, "reader"), stack) for name in ("Bar", "Cart"))
        ledger = f"{HOST}:{free_tcp_ports(1)[0]}"
        laptop = enrol(self.venue, "Laptop", "gateway", "settlement")
        gateway = Program(GATEWAY, "run", "--dir", laptop, *LOCAL_OPTIONS, f"--ledger-listen={ledger}")
        self.peer = peer_option(stack.enter_context(gateway))
        options = "--port=0", "--join-port=0", "--no-mdns", f"--interface={HOST}", f"--ledger=https://{ledger}"
        self.office = stack.enter_context(
            Program(TAPMESH, "office", "--venue", self.venue, *options, self.peer, "--json")
        )
        self.till.start(self.peer)
        self.bar.start()
        self.cart.start()

    def tap(self, reader, order, guest):
        outcome = reader.tap(order, guest)
        assert outcome["event"] == "green", outcome
        return outcome.get("wristband")

    def take_cash(self, guest, euros):
        self.owed[guest] += euros
        self.cash += euros

    def sell(self, reader, guest, euros):
        self.tap(reader, f"sale {euros}.00", guest)
        self.owed[guest] -= euros
        self.sales += euros

    def tear(self, order, guest):
        self.till.present(guest, "--tear-after", "8")
        self.till.program.type(order)
        while self.till.program.until("amber")["notice"] != "hold_again":
            pass
        self.till.request("cancel")

    def replace(self, guest):
        (self.directory / guest).rename(self.directory / "finder")
        self.numbers[guest] = self.tap(
            self.till, f"reissue {self.numbers[guest]} override {manager_pin(self.venue)}", guest
        )


def run_the_night(event):
    till, bar, cart = event.till, event.bar, event.cart
    for guest in ACCOUNTS:
        event.numbers[guest] = event.tap(till, "topup 50.00", guest)
        event.take_cash(guest, 50)

    event.sell(cart, "fay", 8)
    cart.program.kill()
    shutil.rmtree(cart.directory)
    event.sell(till, "fay", 3)

    event.sell(bar, "ann", 20)
    event.sell(bar, "bob", 12)
    for guest in ("ann", "bob", "cem", "deb"):
        event.replace(guest)
    event.sell(bar, "finder", 7)

    clone(event.directory / "eve", event.directory / "thief")
    event.sell(till, "eve", 6)
    event.sell(bar, "thief", 9)

    event.tear("topup 20.00", "fay")
    till.request("kept")
    event.take_cash("fay", 20)
    event.tear("sale 4.00", "cem")

    stop(bar.program)
    bar.start(event.peer)
    for reader in (till, bar):
        reader.request("close", "closed")


def settle(event, user):
    """The only two decisions of the closing are made here."""
    user.open("/closing")
    user.see("2 of 3")
    user.open("/closing")
    user.toggle("/closing/sign-off", "device", "Cart")
    user.fill("/closing/sign-off", decision="lost")
    user.tab.picture(event.directory / "dead-reader.png")
    user.submit("/closing/sign-off")
    user.confirm()
    assert "Cart" in user.see_element(RESULT)
    user.see_step("bars", "done")
    user.submit("/closing/end")
    user.confirm()
    user.see_step("settle", "next")
    user.tab.picture(event.directory / "steps.png")
    user.submit("/closing/settle")
    user.tab.picture(event.directory / "preview.png")
    user.see("Cost to the organiser EUR 16.00")
    user.confirm()


def enter_totals_and_archive(event, user):
    user.see_step("totals", "next")
    user.take_step("totals")
    user.submit("/summary/totals", cash=str(event.cash), card="0")
    user.confirm()
    user.open("/closing")
    archive(user)


def archive(user):
    user.see_step("archive", "next")
    user.submit("/closing/archive")
    user.confirm()


def back_up(event, user, *, is_first=False):
    user.see_step("backup", "next")
    user.take_step("backup")
    downloads = event.directory / "downloads"
    for earlier in downloads.glob("*.tar.gz.age"):
        earlier.unlink()
    user.activate(link_to("/backup/download"))
    eventually(lambda: any(path.stat().st_size for path in downloads.glob("*.tar.gz.age")))
    if is_first:
        confirm_sheet_in_browser(user)
    user.submit("/backup/confirm", stored="on")


def pay_the_guests(event, user):
    user.see_step("guests", "next")
    user.take_step("guests")
    claims = (f"{event.numbers[guest]},{guest} Guest,{iban}" for guest, iban in ACCOUNTS.items())
    user.submit("/payouts/import", list="\n".join(["wristband,name,iban", *claims]).encode())
    user.confirm()
    user.submit("/payouts/payer", name="Fest", iban="DE02120300000000202051")
    user.submit("/payouts/run")
    user.confirm()
    user.submit("/payouts/export")
    user.open("/closing")


@pytest.mark.journey
def test_ordinary_event_is_finished_with_two_decisions(tmp_path, stack, require_program):
    event = Event(tmp_path, stack)
    run_the_night(event)
    user = stack.enter_context(
        open_office_user("chromium", require_program, tmp_path / "profile", tmp_path / "downloads")
    )
    user.sign_in(event.office.until("ready")["address"])
    settle(event, user)
    enter_totals_and_archive(event, user)
    back_up(event, user, is_first=True)
    pay_the_guests(event, user)
    assert user.see_element("#verdict").startswith("Still to do: archive night 1.")
    archive(user)
    back_up(event, user)
    user.see_step("summary", "done")
    assert not user.has_next_step()
    user.tab.picture(tmp_path / "finished.png")

    transfers = [(iban, 100 * event.owed[guest]) for guest, iban in ACCOUNTS.items()]
    assert sorted(execute(event.venue / "exports/bank").values()) == sorted(transfers)
    last_archive = event.venue / "exports/archives/night-1-version-2.zip"
    run_ok(TAPMESH, "settlement", "journal", last_archive, "--csv", tmp_path / "journal.csv")
    assert hledger_balances(tmp_path / "journal.csv") == {
        "Cash": 100 * event.cash,
        "Bank": -sum(cents for _, cents in transfers),
        "Own sales:no VAT stated": -100 * event.sales,
        "Losses and reimbursements": -100 * (event.owed["finder"] + event.owed["thief"]),
    }


@pytest.mark.full
def test_running_till_that_hears_of_the_last_archive_does_not_outdate_it(tmp_path, stack):
    """It answers the archive of the corrections by ending its shift, and closing them."""
    venue = create_office(tmp_path / "event")
    till = Reader(enrol(venue, "Till", "reader", "till"), stack)
    laptop = enrol(venue, "Laptop", "gateway", "settlement")
    ledger = f"--ledger-listen={HOST}:{free_tcp_ports(1)[0]}"
    peer = peer_option(stack.enter_context(Program(GATEWAY, "run", "--dir", laptop, *LOCAL_OPTIONS, ledger)))
    till.start(peer)

    def office(*words):
        return run_ok(TAPMESH, *words, "--venue", venue, "--no-mdns", f"--interface={HOST}", peer)

    def progress():
        return json.loads(office("night", "finish", "--json"))

    def archive_when_asked(night):
        eventually(lambda: any(step["step"] == "archive" and step["status"] == "next" for step in progress()["steps"]))
        run_ok(TAPMESH, "night", "close", venue, "--night", str(night), "--out", tmp_path / f"{night}.zip")
        office("venue", "publish")

    def office_has_that_close():
        office("venue", "publish")
        with open_holdings(venue / "manager") as holdings:
            return any(mark.body == NightMark(NightEvent.CLOSED, 2) for mark in holdings.views.closes.marks())

    assert till.tap("topup 25.00", "ann")["event"] == "green"
    till.request("close", "closed")
    archive_when_asked(1)
    office("night", "end-event", "--night=1")
    assert till.tap("payout", "ann")["event"] == "green"
    eventually(lambda: "pay the guests" not in progress()["verdict"])
    office("adjust", "totals", "--cash=0", "--card=0")
    archive_when_asked(2)
    while till.program.until("closed")["night"] != 2:
        pass
    eventually(office_has_that_close)
    eventually(lambda: progress()["finished"])
