"""A whole event with real devices, run from `tapmesh office` with the keyboard alone. Commands only check it."""

import json
import re
from contextlib import ExitStack

import pytest

from tests.support.browser.keyboard import open_keyboard
from tests.support.night.commands import night
from tests.support.processes.commands import JOIN, TAPMESH
from tests.support.processes.deployment import HOST, Reader, port_of, start_gateway, start_settlement, stop
from tests.support.processes.programs import Program, eventually, free_tcp_ports, run_ok
from tests.support.processes.readers import clone

DEVICES = {"Bar A": "Both", "Bar B": "Bar register", "Gate": "Gateway", "Ledger": "Settlement"}
"""Each device's kind, or its only role."""


class Event:
    def __init__(self, directory, stack, user):
        self.directory, self.stack, self.user, self.venue = directory, stack, user, directory / "event"
        self.gate_address, *self.bar_addresses = addresses = [f"{HOST}:{port}" for port in free_tcp_ports(3)]
        self.peer, peers = f"--peer={self.gate_address}", [f"--peer={address}" for address in addresses]
        options = ("--port=0", "--join-port=0", "--no-mdns", f"--interface={HOST}", *peers, "--json")
        self.office = stack.enter_context(Program(TAPMESH, "office", "--venue", self.venue, *options))
        self.a, self.b = Reader(directory / "Bar A", stack), Reader(directory / "Bar B", stack)

    def look(self, name):
        """Keep a screenshot beside the test's other files."""
        assert self.user.tab.run("document.documentElement.scrollWidth <= innerWidth"), name
        self.user.tab.picture(self.directory / f"{name}.png")

    def command(self, *words):
        return json.loads(run_ok(TAPMESH, *words, "--json"))

    def download(self, label, pattern):
        self.user.activate(label)
        downloads = self.directory / "downloads"
        eventually(lambda: any(path.stat().st_size for path in downloads.glob(pattern)))
        return next(downloads.glob(pattern))

    def publish_prices(self, beer):
        self.user.go("Lists")
        self.user.unfold("Upload prices")
        self.user.choose_file("Price list", f"product,price,vat\nBeer,{beer},19\nFries,4.00,7\n")
        self.user.go("Check the price list")
        self.user.see(f"EUR {beer}")
        self.look("price-preview")
        self.user.go("Publish the price list")


def create(event):
    user = event.user
    user.tab.navigate(event.office.until("ready")["address"])
    user.see("Create the event")
    user.type("Event name", "Riverside")
    user.type("Keep the ledger", " ")
    event.look("create")
    user.go("Create the event")
    user.see("Get ready for the first night")
    event.look("checklist")
    user.go("Back up")
    user.see("Back up the root key")
    event.look("backup")
    event.download("Download the backup", "*.tar.gz")
    user.type("I have copied", " ")
    user.go("Continue")
    event.publish_prices("6.50")


def enrol(event):
    user = event.user
    for name, label in DEVICES.items():
        user.go("Devices")
        user.unfold("Add a device")
        user.type("Name", name)
        if name.startswith("Bar"):
            user.pick("Bar register", label)
        else:
            user.unfold("Further roles")
            user.type(label, " ")
        user.go("Create the join code")
        port, code = re.search(r"ADDRESS:(\d+).* ((?:\w{5}-){4}\w{5})", user.see("join codes")).groups()
        run_ok(JOIN, code, "--dir", event.directory / name, "--at", f"{HOST}:{port}", "--interface", HOST)
    event.look("join-code")
    ledger = event.stack.enter_context(start_settlement(event.directory / "Ledger"))
    gate = start_gateway(event.directory / "Gate", port_of(ledger), f"--listen={event.gate_address}")
    event.stack.enter_context(gate).until("ready")
    for bar, address in zip((event.a, event.b), event.bar_addresses, strict=True):
        bar.start(event.peer, f"--listen={address}")


def pay(bar, order, wristband="band"):
    line = bar.tap(order, wristband)
    assert line["event"] == "green", line
    return line


def sell(event):
    user, a = event.user, event.a
    user.go("Sales")
    pay(a, "topup 40.00")
    pay(a, "order 2 beer")
    user.see("Sales, deposits and tips EUR 13.00")
    event.publish_prices("7.00")
    user.see("2 of 2 up to date")
    pay(a, "order beer")
    event.look("lists")


def find_wristband(event):
    user = event.user
    user.go("Sales")
    user.see("Sales, deposits and tips EUR 20.00")
    user.go("Wristbands")
    user.type("Amount", "40")
    user.go("Search")
    user.see("Balance EUR 20.00")


def resolve_clone(event):
    user, a, b = event.user, event.a, event.b
    copy = clone(event.directory / "band", event.directory / "copy")
    stop(b.program)
    b.start()
    pay(a, "order beer")
    pay(b, "order fries", copy)
    stop(b.program)
    b.start(event.peer)
    user.go("Overview")
    user.see("Open the case")
    event.look("overview")
    user.go("Open the case")
    user.unfold("Resolve the case")
    number = re.search(r"History (\d): EUR 7.00 spent", user.text())[1]
    label = f"[...document.querySelectorAll('label')].find((label) => label.innerText.includes('history {number}'))"
    user.tab.run(f"{label}.control.focus()")  # As the arrow keys would.
    user.tab.press(" ")
    user.go("Preview")
    user.see("reimbursed for this case 0.00 4.00")
    user.go("Resolve")
    (case,) = event.command("cases", "list", "--venue", event.venue)["cases"]
    assert (case["resolution"], case["at_risk_minor"]) == ("unblocked", 0)


def revoke_and_close(event):
    user = event.user
    user.go("Devices", "Traders")
    user.unfold("Assign bars")
    user.type("Trader", "Anna")
    for bar in ("Bar A", "Bar B"):
        user.type(bar, " ")
    user.type("Commission", "10")
    user.go("Assign")
    for bar in (event.a, event.b):
        bar.request("close", "closed")
    eventually(lambda: night(event.venue / "manager")["is_complete"])
    user.go("Settings")
    event.look("settings")
    user.go("Devices", "Bar B")
    user.see("Trader Anna")
    user.unfold("Revoke")
    event.look("device")
    user.go("Preview the revocation")
    user.see("The bar is still paid for these sales")
    event.look("revoke-preview")
    user.go("Revoke Bar B")
    user.see("Revoked")
    event.look("devices")
    user.go("Closing")
    user.see("Night 1: complete")
    user.go("Archive night 1", "Archive")
    user.see("Download night-1.zip")


def check_figures(event):
    user = event.user
    user.go("Devices", "Traders")
    user.unfold("Issue statements")
    user.go("Issue statements")
    user.see("Was Bar B stolen?")
    user.go("Confirm and continue")
    due = "-12.10"  # Sales of 31.00, less the commission and the 40.00 in Bar A's drawer.
    user.see(f"EUR {due} due")
    assert due in event.download("CSV", "*.csv").read_text("utf-8-sig")
    options = ("--venue", event.venue, "--out", event.directory / "statements", "--no-mdns", f"--interface={HOST}")
    assert "12.10" in run_ok(TAPMESH, "traders", "statement", *options)
    money = night(event.directory / "Ledger")["money"]
    assert money["on_wristbands_minor"] == 1300
    user.go("Overview")
    assert "13.00 on wristbands" in user.see(f"{money['in_ledger_minor'] / 100:.2f} in the ledger")
    user.go("Sales")
    user.see("Sales, deposits and tips EUR 31.00")
    user.go("Z reports", "Open")
    user.see("RECEIPTS 27.00 3")
    event.look("x-report")


@pytest.mark.parametrize(
    "engine", [pytest.param("chromium", marks=pytest.mark.full), pytest.param("firefox", marks=pytest.mark.soak)]
)
def test_event_is_run_from_the_browser(tmp_path, require_program, engine):
    with ExitStack() as stack:
        user = stack.enter_context(open_keyboard(engine, require_program, tmp_path / "profile", tmp_path / "downloads"))
        event = Event(tmp_path, stack, user)
        for step in (create, enrol, sell, find_wristband, resolve_clone, revoke_and_close, check_figures):
            step(event)
        stop(event.office)
        assert event.office.stderr.read() == ""
