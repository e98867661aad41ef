"""Two nights at real readers, with a clone, a revoked reader and a late bar. The test keeps its own books."""

import base64
import json
import re
import shutil
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.night.commands import night
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    ledger_report,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
    stop,
)
from tests.support.processes.programs import eventually, run_ok
from tests.support.processes.readers import clone
from tests.support.register.price_lists import PRICES
from tests.support.settlement.auditor import AUDITOR
from tests.support.settlement.statement_auditor import audit_traders

BEER, FRIES, CUP = 650, 435, 200


class Festival:
    """Anna has Bar A, and pays 10 % commission. Ben has Bars B and C.

    `books` has what each trader has earned by night, less the cash that it has taken.
    """

    def __init__(self, directory, stack):
        self.directory, self.office, self.books = directory, create_office(directory / "event"), Counter()
        (directory / "prices.csv").write_text(PRICES, "utf-8")
        self.run("catalogue", "publish", directory / "prices.csv", "--no-mdns", "--interface", HOST)
        self.ledger, self.gate = enrol(self.office, "Ledger", "settlement"), enrol(self.office, "Gate", "gateway")
        self.bars = [Reader(enrol(self.office, f"Bar {letter}", "reader", "till"), stack) for letter in "ABC"]
        self.run("traders", "assign", "Anna", "Bar A", "--commission", "10", "--no-mdns")
        self.run("traders", "assign", "Ben", "Bar B", "Bar C", "--no-mdns")
        load_bootstrap_bundle(self.office, self.gate, *(bar.directory for bar in self.bars))
        service = stack.enter_context(start_settlement(self.ledger))
        self.peer = peer_option(stack.enter_context(start_gateway(self.gate, port_of(service))))
        self.network = ("--no-mdns", "--interface", HOST, self.peer)

    def run(self, *arguments):
        return run_ok(TAPMESH, *arguments, "--venue", self.office)

    def statements(self, *options):
        printed = self.run("traders", "statement", "--out", self.directory / "statements", "--json", *options)
        return {one["trader"]: one for one in json.loads(printed)["statements"]}

    def from_ledger(self, *options):
        return self.statements("--from", self.ledger, "--no-mdns", *options)

    def until_complete(self, number, *letters):
        """A close may reach the ledger after the gateway has seen the bar's last sale settle, so wait for both."""

        def complete_bars(directory):
            report = night(directory)
            return {(report["night"], bar["name"]) for bar in report["devices"] if bar["is_complete"]}

        expected = {(number, f"Bar {letter}") for letter in letters}
        eventually(lambda: all(complete_bars(directory) >= expected for directory in (self.gate, self.ledger)))

    def due(self, trader, *nights):
        return sum(self.books[trader, number] for number in nights)


def pay(bar, order, wristband="band"):
    assert bar.tap(order, wristband)["event"] == "green"


def pay_cash(bar, order):
    bar.request(order)
    bar.request("cash", "paid")


def first_night(festival):
    """Bar C is offline, and sells to a clone. Return the provisional statements from before it syncs."""
    (a, b, c), books = festival.bars, festival.books
    for bar in (a, b):
        bar.start(festival.peer)
        bar.request("float 50")
    c.start()
    pay(a, "topup 40.00")
    books["Anna", 1] -= 4000
    copy = clone(festival.directory / "band", festival.directory / "copy")
    pay(a, "order 2 beer, tip 1.00")
    books["Anna", 1] += 2 * BEER + 100 - 130
    pay_cash(b, "order 1 cup back")
    books["Ben", 1] += CUP
    pay(b, "order 1 cup back")
    pay(c, "order fries", copy)
    books["Ben", 1] += FRIES
    for bar, counted in ((a, 90), (b, 48)):
        bar.request(f"count {counted}", "report")
    for bar in (a, b, c):
        bar.request("close", "closed")
    festival.until_complete(1, "A", "B")
    early = festival.from_ledger("--night", "1")
    stop(c.program)
    c.start(festival.peer)
    festival.until_complete(1, "A", "B", "C")
    assert ledger_report(festival.ledger)["conflicts"]
    return early


def second_night(festival):
    """Bar B goes to Anna. Bar C is revoked, and tops up and sells once more."""
    (a, b, c), books = festival.bars, festival.books
    festival.run("traders", "assign", "Anna", "Bar B", "--from-night", "2", *festival.network)
    festival.run("venue", "revoke", "Bar C", "--yes")
    for bar in (a, b, c):
        bar.request("float 50")
    pay(c, "topup 20.00", "second band")
    pay(c, "order fries", "second band")
    books["Ben", 2] += FRIES
    pay_cash(b, "order beer")
    books["Anna", 2] += BEER - (BEER + CUP) - 65
    for bar, counted in ((a, "50"), (b, "58.50"), (c, "70")):
        bar.request(f"count {counted}", "report")
    for bar in (a, b, c):
        bar.request("close", "closed")
    festival.until_complete(2, "A", "B", "C")


@pytest.mark.full
@pytest.mark.proves("C9")
def test_statements_agree_with_the_books_the_ledger_and_the_audit(tmp_path, stack, require_program):
    chromium, pdftotext = require_program("chromium"), require_program("pdftotext")
    festival = Festival(tmp_path, stack)
    early = first_night(festival)
    assert (early["Anna"]["provisional"], early["Ben"]["provisional"], early["Ben"]["due_minor"]) == (False, True, CUP)
    backup = shutil.copytree(festival.office, tmp_path / "backup")
    corrected = festival.from_ledger("--night", "1")
    assert corrected["Anna"] == early["Anna"] | {"is_new": False}
    assert (corrected["Ben"]["replaces"], corrected["Ben"]["due_minor"]) == (2, festival.due("Ben", 1))
    festival.run("traders", "pay", "Ben", "5.00", "--no-mdns")
    second_night(festival)
    festival.run("night", "end-event", *festival.network)

    festival.office = backup
    final = festival.statements(*festival.network)
    due = {"Anna": festival.due("Anna", 1, 2), "Ben": festival.due("Ben", 1, 2) - 500}
    assert {name: (one["number"], one["due_minor"], one["provisional"]) for name, one in final.items()} == {
        "Anna": (4, due["Anna"], False),
        "Ben": (5, due["Ben"], False),
    }
    eventually(lambda: ledger_report(festival.ledger)["accounts"]["suspense"])
    ledger = ledger_report(festival.ledger)
    assert sum(one["owed_minor"] for one in final.values()) == sum(bar["owed_minor"] for bar in ledger["sold"])

    archive, root = tmp_path / "night-2.zip", festival.gate / "root.pem"
    run_ok(TAPMESH, "night", "close", "--dir", festival.gate, "--out", archive, "--incomplete")
    entries, withheld, _ = AUDITOR.read_archive(archive, AUDITOR.parse_root(root.read_bytes()))
    assert {name: one["due"] for name, one in audit_traders(root.read_bytes(), entries, withheld).items()} == due
    listed = json.loads(run_ok(TAPMESH, "traders", "list", archive, "--root", root, "--json"))
    assert {one["name"]: one["due_minor"] for one in listed["traders"]} == due
    for name, one in final.items():
        verified = json.loads(run_ok(TAPMESH, "traders", "verify", one["evidence"], "--root", root, "--json"))
        assert (verified["due_minor"], len(verified["documents"])) == (due[name], 2)

    page, pdf = Path(corrected["Ben"]["evidence"]).with_suffix(".html"), tmp_path / "statement.pdf"
    tab = stack.enter_context(Chromium(chromium, tmp_path / "profile")).open(page.as_uri())
    tab.until("document.querySelector('footer') && document.readyState === 'complete'")
    pdf.write_bytes(base64.b64decode(tab.call("Page.printToPDF", paperWidth=8.27, paperHeight=11.69)["data"]))
    printed = subprocess.run([pdftotext, "-layout", pdf, "-"], capture_output=True, text=True, check=True).stdout
    assert "Corrected statement 3" in printed and "not an invoice" in printed
    assert re.search(r"Amount due +2.00 +4.35 +6.35", printed)
