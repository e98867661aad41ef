"""Two nights of ordinary mishaps with the real programs. The test keeps its own books, and the event must close."""

import json
import shutil
from collections import Counter
from functools import partial

import pytest
import trio

from mesh.office.tickets.books import read_books
from mesh.office.tickets.orders import ShopOrders
from mesh.payments.service.night import open_holdings
from mesh.payments.views.wristbands.number import find_wristband
from tests.support import ticket_shop
from tests.support.backups import key_end, recovery_key
from tests.support.couriers.site import Phone, Place
from tests.support.manager_pin import manager_pin
from tests.support.night.commands import night
from tests.support.office import running_office
from tests.support.processes.commands import GATEWAY, TAPMESH
from tests.support.processes.deployment import (
    HOST,
    LOCAL_OPTIONS,
    Reader,
    create_office,
    enrol,
    ledger_report,
    load_bootstrap_bundle,
    peer_option,
    stop,
)
from tests.support.processes.payouts import DEBTOR, PageVisitor, audit, execute, start_guest_page
from tests.support.processes.programs import Program, eventually, free_tcp_ports, run, run_ok, unwrap
from tests.support.processes.readers import clone
from tests.support.settlement.hledger import hledger_balances
from tests.support.wording import Figure

ACCOUNTS = {
    "ann": "DE89370400440532013000",
    "bob": "FR1420041010050500013M02606",
    "cem": "AT611904300234573201",
    "deb": "NL91ABNA0417164300",
    "eve": "BE68539007547034",
}
SMALL_CHIPS = {"ann", "deb"}
CREDIT = {"OFFLN": 25_00, "TWICE": 15_00, "CANCL": 40_00, "UNUSD": 10_00}
"""What was bought in the ticket shop, by order."""
SPENT_DUPLICATE = 4_00
SERVE_PHONES = f"--phones={HOST}:0"


def euros(cents):
    return f"{cents / 100:.2f}"


def balance_at(directory, number):
    with open_holdings(directory) as holdings:
        cards = holdings.views.cards
        return cards.account(find_wristband(number, cards.cards())).balance_minor


def knows_a_revocation(directory):
    with open_holdings(directory) as holdings:
        return bool(holdings.views.trust.revocations)


class Weekend:
    """One laptop has the office, the gateway and the ledger. Only a courier's phone reaches the field.

    `guests` has what each guest is really owed, and `bars` what each has sold less the cash that it took, in cents.
    """

    def __init__(self, directory, stack):
        self.directory, self.stack, self.phone = directory, stack, Phone()
        self.guests, self.bars, self.numbers, self.paid_in = Counter(), Counter(), {}, 0
        self.sales = Counter()
        self.office = create_office(directory / "event", "--zone", "field")
        self.gate = self.ledger = enrol(self.office, "Laptop", "gateway", "settlement")
        self.till, self.booth = (
            Reader(enrol(self.office, name, "reader", "till"), stack) for name in ("Till", "Booth")
        )
        self.field, self.cart = (Reader(enrol(self.office, name, "reader"), stack) for name in ("Field", "Cart"))
        self.traders = {"Booth": self.booth, "Field": self.field, "Cart": self.cart}
        self.readers = [self.till, *self.traders.values()]
        for name in self.traders:
            run_ok(TAPMESH, "traders", "assign", name, name, "--venue", self.office, "--no-mdns")
        run_ok(TAPMESH, "tickets", "import", *self.shop_list(), "--venue", self.office, "--no-mdns")
        load_bootstrap_bundle(self.office, self.gate, *(reader.directory for reader in self.readers))
        self.start_laptop()

    def start_laptop(self):
        (self.ledger_port,) = free_tcp_ports(1)
        options = *LOCAL_OPTIONS, "--zone=north", SERVE_PHONES, f"--ledger-listen={HOST}:{self.ledger_port}"
        self.laptop = self.stack.enter_context(Program(GATEWAY, "run", "--dir", self.gate, *options))
        self.network = "--no-mdns", "--interface", HOST, peer_option(self.laptop)

    def at_office(self, *words):
        return run_ok(TAPMESH, *words, "--venue", self.office, *self.network)

    def carry_until(self, condition):
        gate, field = (Place(program.first("phones")["port"]) for program in (self.laptop, self.field.program))

        def walk():
            trio.run(self.phone.visit, gate, field, gate)
            return condition()

        eventually(walk)

    def is_complete(self, number):
        report = night(self.gate)
        return (report["night"], report["is_complete"]) == (number, True)

    def tap(self, reader, order, guest):
        reader.present(guest, "--chip", "ntag213" if guest in SMALL_CHIPS else "ntag424")
        outcome = reader.request(order, "green", "red")
        reader.remove_wristband()
        assert outcome["event"] == "green", outcome
        return outcome.get("wristband")

    def take_cash(self, till, guest, cents):
        self.guests[guest] += cents
        self.bars[till] -= cents
        self.paid_in += cents

    def top_up(self, till, guest, cents):
        self.numbers[guest] = self.tap(till, f"topup {euros(cents)}", guest)
        self.take_cash(till, guest, cents)

    def shop_list(self, cancelled=()):
        """Export the shop's orders, and return the arguments that import them."""
        orders = (
            ticket_shop.order(name, euros(cents), status="canceled" if name in cancelled else "paid")
            for name, cents in CREDIT.items()
        )
        (self.directory / "orders.csv").write_bytes(ticket_shop.export(*orders))
        return self.directory / "orders.csv", "--product", ticket_shop.CREDIT, "--yes"

    def load_ticket(self, till, guest, order):
        self.numbers[guest] = self.tap(till, f"ticket {ticket_shop.code_of(order)}", guest)
        self.guests[guest] += CREDIT[order]

    def ticket_books(self):
        return json.loads(run_ok(TAPMESH, "tickets", "show", "--venue", self.office, "--json"))

    def sell(self, bar, guest, cents):
        self.tap(bar, f"sale {euros(cents)}", guest)
        self.guests[guest] -= cents
        self.bars[bar] += cents
        self.sales[bar] += cents

    def claim(self, *guests):
        rows = (f"{self.numbers[guest]},{guest.title()} Guest,{ACCOUNTS[guest]}" for guest in guests)
        (self.directory / "claims.csv").write_text("\n".join(["wristband,name,iban", *rows]), "utf-8")
        run_ok(TAPMESH, "payouts", "import", self.directory / "claims.csv", "--venue", self.office)

    def sign_run(self):
        plan = json.loads(self.at_office("payouts", "run", "--sign", "--json"))
        assert not plan["held_back"]
        return plan["run"]

    def export(self, *words):
        ledger = f"--ledger=https://{HOST}:{self.ledger_port}"
        options = *DEBTOR, "--out", self.directory / "bank", "--venue", self.office, *self.network
        return run(TAPMESH, "payouts", "export", *words, ledger, *options)

    def summary(self):
        return json.loads(run_ok(TAPMESH, "settlement", "summary", "--dir", self.ledger, "--json"))


def use_tickets(event):
    """The booth loads two tickets offline, one of which the till has loaded. Then a third is cancelled."""
    till, booth = event.till, event.booth
    event.load_ticket(till, "eve", "TWICE")
    event.load_ticket(booth, "ann", "OFFLN")
    event.load_ticket(booth, "friend", "TWICE")
    event.paid_in += CREDIT["TWICE"] + CREDIT["OFFLN"]
    event.sell(booth, "friend", SPENT_DUPLICATE)

    event.at_office("tickets", "import", *event.shop_list(cancelled={"CANCL"}))
    (cancelled,) = event.ticket_books()["cancelled"]
    assert not cancelled["is_safe"] and "Booth" in cancelled["obstacle"]
    stop(booth.program)
    booth.start("--zone=north", peer_option(event.laptop))
    eventually(lambda: have_tills_every_list(event.gate))
    for order, reason in (("CANCL", "cancelled in the ticket shop"), ("TWICE", "credit is used")):
        assert reason in str(booth.request(f"ticket {ticket_shop.code_of(order)}"))


def have_tills_every_list(directory):
    with open_holdings(directory) as holdings:
        return not read_books(holdings, ShopOrders()).outdated_tills


def first_night(event):
    """Ticket credit, a clone, a wristband that is replaced before its purchase has arrived, and a torn top-up."""
    till, field = event.till, event.field
    for reader in (till, event.cart):
        reader.start("--zone=north", peer_option(event.laptop))
    event.booth.start("--zone=north")
    field.start("--zone=field", SERVE_PHONES)
    for guest in ACCOUNTS:
        event.top_up(till, guest, 50_00)
    use_tickets(event)

    clone(event.directory / "cem", event.directory / "thief")
    event.sell(till, "cem", 6_00)
    event.sell(field, "thief", 9_00)

    event.sell(field, "bob", 12_00)
    (event.directory / "bob").unlink()
    event.numbers["lost"] = event.numbers["bob"]
    event.numbers["bob"] = event.tap(
        till, f"reissue {event.numbers['lost']} override {manager_pin(event.office)}", "bob"
    )

    till.present("deb", "--tear-after", "24")
    till.program.type("topup 20.00")
    while till.program.until("amber")["notice"] != "hold_again":
        pass
    till.request("cancel")
    till.request("kept")
    event.take_cash(till, "deb", 20_00)
    event.sell(event.cart, "deb", 5_00)
    eventually(lambda: balance_at(till.directory, event.numbers["deb"]) == event.guests["deb"])

    for reader in event.readers:
        reader.request("close", "closed")
    event.carry_until(partial(event.is_complete, 1))


def second_night(event):
    """The booth dies before it syncs. The cart is mislaid, revoked, and found."""
    till, booth, field, cart = event.readers
    for reader in (booth, cart):
        stop(reader.program)
        reader.start("--zone=north")
    for reader in event.readers:
        reader.request("open", "opened")
    event.top_up(booth, "ann", 30_00)
    event.sell(booth, "eve", 8_00)
    booth.program.kill()
    shutil.rmtree(booth.directory)

    event.sell(cart, "deb", 7_00)
    cart.program.kill()
    revoke = partial(run_ok, TAPMESH, "venue", "revoke", "Cart", "--yes", "--venue", event.office)
    event.at_office("venue", "publish")
    revoke()
    event.at_office("venue", "publish")
    event.carry_until(lambda: knows_a_revocation(field.directory))
    event.sell(field, "ann", 4_00)
    event.sell(till, "eve", 1_00)
    event.sell(till, "bob", 3_00)
    for reader in (till, field):
        reader.request("close", "closed")
    event.carry_until(lambda: {"Till", "Field"} <= complete_bars(event.gate, 2))

    run_ok(TAPMESH, "device", "load", cart.directory, "--dir", event.office)
    revoke("--cut", "held")
    run_ok(TAPMESH, "venue", "found", "Cart", "--venue", event.office)
    assert "ticket credit or a replacement" in event.at_office("night", "write-off", "Booth")
    assert "Signed 1 adjustment" in event.at_office("adjust", "missing-taps", "--decide", "accept", "--yes")
    assert "charged EUR 30.00 for credits of EUR 30.00" in event.at_office("traders", "taken", "Booth", "30")
    event.at_office("cases", "resolve", event.numbers["cem"], "credit", "--keep", "Till")
    event.at_office("cases", "resolve", event.numbers["lost"], "charge")
    assert f"gives back EUR {euros(event.guests.pop('friend'))}" in event.at_office("tickets", "charge", "--yes")
    event.at_office("night", "end-event")
    eventually(partial(event.is_complete, 2))
    for reader in (till, field):
        stop(reader.program)


def complete_bars(directory, number):
    report = night(directory)
    return {bar["name"] for bar in report["devices"] if bar["is_complete"] and report["night"] == number}


def check_figures(event, balances):
    """The ledger, the night report, the office and the guest page all show the test's own figures."""
    owed = sum(balances.values())
    summary = event.summary()
    assert not summary["has_unattributed"]
    assert summary["owed_to_guests_minor"] == night(event.gate)["money"]["on_wristbands_minor"] == owed
    with running_office(event.office) as browser, start_guest_page(event):
        assert f"{Figure.OWED_TO_GUESTS} {euros(owed)}" in browser.get("/summary").text
        assert f"{Figure.OWED_TO_GUESTS} EUR {euros(owed)}" in browser.get("/payouts").text
        assert "Resolve open items Done" in browser.get("/closing").text
        for guest, cents in balances.items():
            assert f"Balance EUR {euros(cents)}" in browser.get(f"/wristbands?number={event.numbers[guest]}").text
            assert (
                f"{event.numbers[guest]} {euros(cents)} EUR" in PageVisitor(event, event.numbers[guest]).sign_in().text
            )


def check_ticket_books(event, audited):
    """The office and the audit have the shop's figures. The booth confirmed the cancellation before it died."""
    books = event.ticket_books()
    expected = {
        "imported": sum(CREDIT.values()),
        "loaded": CREDIT["OFFLN"] + CREDIT["TWICE"],
        "withdrawn": CREDIT["CANCL"],
        "never_loaded": CREDIT["UNUSD"],
        "unlisted": 0,
    }
    assert {key: books[f"{key}_minor"] for key in expected} == expected
    assert (books["duplicate_minor"], books["open_minor"], books["lost_minor"]) == (CREDIT["TWICE"], 0, SPENT_DUPLICATE)
    assert [(one["order"], one["is_safe"]) for one in books["cancelled"]] == [("CANCL", True)]
    duplicates = {"duplicates": CREDIT["TWICE"], "charged": CREDIT["TWICE"]}
    assert audited == expected | duplicates | {"interrupted": 0, "up_to_date_tills": ["Booth", "Till"]}


def check_journal(event, lost):
    """hledger finds the test's own books in the export. The guests have been paid, but not the traders or the shop."""
    printed = run_ok(TAPMESH, "settlement", "journal", event.ledger, "--csv", file := event.directory / "journal.csv")
    assert "Still to do: refund the unused ticket credit" in printed
    assert hledger_balances(file) == {
        "Cash": event.sales[event.till] - event.bars[event.till],
        "Ticket shop": sum(CREDIT.values()) - CREDIT["CANCL"],
        "Bank": -event.guests.total(),
        "Own sales:no VAT stated": -event.sales[event.till],
        "Losses and reimbursements": lost,
        "Ticket credit never loaded": -CREDIT["UNUSD"],
        **{f"Due to traders:{name}": -event.bars[bar] for name, bar in event.traders.items()},
    }
    for name, bar in event.traders.items():
        assert hledger_balances(file, f"payee:{name}")[Figure.OWED_TO_GUESTS] == event.sales[bar]


def is_settled_anew(event):
    """A restored ledger ends its old epoch, and the nights are incomplete until it has acknowledged them again."""
    with open_holdings(event.gate) as holdings:
        receipts = holdings.views.receipts
        has_ended_epoch = bool(receipts.known_epochs() - receipts.live_epochs(holdings.certificate))
    return has_ended_epoch and all(night(event.gate, "--night", number)["is_complete"] for number in "12")


def replace_laptop(event, backup):
    event.laptop.kill()
    home = event.directory / "new laptop"
    home.mkdir()
    run_ok(TAPMESH, "venue", "restore", backup, home / "event", "--key", recovery_key(event.office))
    event.office, event.gate, event.ledger = home / "event", home / "event/ledger", home / "event/ledger"
    event.start_laptop()
    eventually(lambda: is_settled_anew(event))
    event.at_office("venue", "publish")


@pytest.mark.full
def test_books_close_after_a_messy_weekend(tmp_path, stack):
    event, backup = Weekend(tmp_path, stack), tmp_path / "backup.age"
    first_night(event)
    second_night(event)
    lost = SPENT_DUPLICATE - event.guests.pop("thief")
    check_figures(event, event.guests)

    event.claim("ann", "bob")
    run_ok(TAPMESH, "venue", "recovery-key", "--venue", event.office, "--confirm", key_end(event.office))
    run_ok(TAPMESH, "venue", "backup", backup, "--venue", event.office, "--ledger-dir", event.ledger)
    first = event.sign_run()
    assert event.export(first).returncode == 0
    replace_laptop(event, backup)
    event.claim("cem", "deb", "eve")
    refused = event.export(second := event.sign_run())
    assert refused.returncode == 2 and "--earlier-runs" in unwrap(refused.stderr)
    run_ok(TAPMESH, "device", "load", *tmp_path.glob("bank/*.entries"), "--dir", event.office)
    exported = event.export(second, "--earlier-runs", first)
    assert exported.returncode == 0, exported.stderr

    assert sorted(execute(tmp_path / "bank").values()) == sorted((ACCOUNTS[one], event.guests[one]) for one in ACCOUNTS)
    statements = json.loads(event.at_office("traders", "statement", "--out", tmp_path / "statements", "--json"))
    assert {one["trader"]: (one["due_minor"], one["provisional"]) for one in statements["statements"]} == {
        name: (event.bars[bar], False) for name, bar in event.traders.items()
    }
    summary, audited = event.summary(), audit(event)
    assert (summary["paid_in_minor"], summary["lost_minor"], summary["difference_minor"]) == (event.paid_in, lost, 0)
    accounts = ledger_report(event.ledger)["accounts"]
    assert Counter(accounts) == Counter(audited["accounts"]) and accounts["suspense"] == 0
    check_ticket_books(event, audited["tickets"])
    check_journal(event, lost)
    assert not any(audited["balances"].values())
    check_figures(event, dict.fromkeys(ACCOUNTS, 0))
