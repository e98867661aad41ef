"""A whole event with real devices, run from `tapmesh office` with the keyboard alone. Commands only check it."""

import json
import re
from contextlib import ExitStack

import pytest

from tests.support.backups import confirm_sheet_in_browser
from tests.support.browser.office import CHECKLIST, NIGHT_IS_COMPLETE, link_to, open_office_user
from tests.support.night.commands import night
from tests.support.office import read_join_slip
from tests.support.processes.commands import JOIN, TAPMESH
from tests.support.processes.deployment import HOST, Reader, port_of, start_gateway, start_settlement, stop
from tests.support.processes.programs import Program, eventually, free_tcp_ports, run_ok
from tests.support.processes.readers import clone
from tests.support.wording import Figure

DEVICES = {
    "Bar A": {"kind": "both"},
    "Bar B": {"kind": "bar"},
    "Gate": {"role": "gateway"},
    "Ledger": {"role": "settlement"},
}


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

    def download(self, link, pattern):
        self.user.activate(link)
        downloads = self.directory / "downloads"
        eventually(lambda: any(path.stat().st_size for path in downloads.glob(pattern)))
        return next(downloads.glob(pattern))

    def publish_prices(self, beer):
        self.user.open("/lists")
        self.user.submit("/lists/prices", list=f"product,price,vat\nBeer,{beer},19\nFries,4.00,7\n".encode())
        self.user.see(f"EUR {beer}")
        self.look("price-preview")
        self.user.confirm()


def create(event):
    user = event.user
    user.sign_in(event.office.until("ready")["address"])
    user.fill("/create", name="Riverside")
    user.toggle("/create", "keep_ledger")
    user.toggle("/create", "be_register")
    event.look("create")
    user.submit("/create")
    user.see_element(CHECKLIST)
    event.look("checklist")
    user.take_step("backup")
    event.look("backup")
    confirm_sheet_in_browser(user)
    event.download(link_to("/backup/download"), "*.tar.gz.age")
    user.submit("/backup/confirm", stored="on")
    event.publish_prices("6.50")


def enrol(event):
    user = event.user
    for name, fields in DEVICES.items():
        user.open("/devices")
        user.submit("/devices/add", name=name, **fields)
        port, code = read_join_slip(user.text())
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
    user.open("/sales")
    pay(a, "topup 40.00")
    pay(a, "order 2 beer")
    user.see(f"{Figure.SALES} EUR 13.00")
    event.publish_prices("7.00")
    user.see("2 of 2 up to date")
    pay(a, "order beer")
    event.look("lists")


def find_wristband(event):
    user = event.user
    user.open("/sales")
    user.see(f"{Figure.SALES} EUR 20.00")
    user.open("/wristbands")
    user.submit("/wristbands", amount="40")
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
    user.open("/overview")
    user.see_element(link_to("/cases/show"))
    event.look("overview")
    user.follow("/cases/show")
    number = re.search(r"History (\d): EUR 7.00 spent", user.text())[1]
    user.choose("/cases/resolve", "keep", f"history {number}")
    user.submit("/cases/resolve")
    user.see("reimbursed for this case 0.00 4.00")
    user.confirm()
    (case,) = event.command("cases", "list", "--venue", event.venue)["cases"]
    assert (case["resolution"], case["at_risk_minor"]) == ("unblocked", 0)


def revoke_and_close(event):
    user = event.user
    user.open("/traders")
    user.fill("/traders/assign", trader="Anna")
    for bar in ("Bar A", "Bar B"):
        user.toggle("/traders/assign", "bar", bar)
    user.submit("/traders/assign", rate="10")
    user.confirm()
    for bar in (event.a, event.b):
        bar.request("close", "closed")
    eventually(lambda: night(event.venue / "manager")["is_complete"])
    user.open("/settings")
    event.look("settings")
    user.open("/devices")
    user.follow("/devices/show", "Bar B")
    user.see("Trader Anna")
    user.fill("/devices/revoke", keep="held")
    event.look("device")
    user.submit("/devices/revoke")
    user.see("The bar is still paid for these sales")
    event.look("revoke-preview")
    user.confirm()
    user.see("Revoked")
    event.look("devices")
    user.open("/closing")
    user.see_element(NIGHT_IS_COMPLETE)
    user.submit("/closing/archive")
    user.confirm()
    user.see_element("a[href*='night-1.zip']")


def check_figures(event):
    user = event.user
    user.open("/traders")
    user.submit("/traders/statements")
    user.see("Was Bar B stolen?")
    user.confirm()
    due = "-12.10"  # Sales of 31.00, less the commission and the 40.00 in Bar A's drawer.
    user.see(f"EUR {due} due")
    assert due in event.download("a[href*='.csv']", "*.csv").read_text("utf-8-sig")
    options = ("--venue", event.venue, "--out", event.directory / "statements", "--no-mdns", f"--interface={HOST}")
    assert "12.10" in run_ok(TAPMESH, "traders", "statement", *options)
    money = night(event.directory / "Ledger")["money"]
    assert money["on_wristbands_minor"] == 1300
    user.open("/overview")
    user.see("On wristbands 13.00")
    user.activate("#money > summary")
    assert f"13.00 {Figure.ON_WRISTBANDS}" in user.see(f"{money['in_ledger_minor'] / 100:.2f} {Figure.IN_LEDGER}")
    user.open("/sales")
    user.see(f"{Figure.SALES} EUR 31.00")
    user.open("/sales/z-reports")
    user.go("a[href^='/sales/z-report?'][href$='z=0']")  # The open shift.
    user.see("RECEIPTS 27.00 3")
    event.look("x-report")


@pytest.mark.parametrize(
    "engine", [pytest.param("chromium", marks=pytest.mark.journey), pytest.param("firefox", marks=pytest.mark.soak)]
)
def test_event_is_run_from_the_browser(tmp_path, require_program, engine):
    with ExitStack() as stack:
        user = stack.enter_context(
            open_office_user(engine, require_program, tmp_path / "profile", tmp_path / "downloads")
        )
        event = Event(tmp_path, stack, user)
        for step in (create, enrol, sell, find_wristband, resolve_clone, revoke_and_close, check_figures):
            step(event)
        stop(event.office)
        assert event.office.stderr.read() == ""
