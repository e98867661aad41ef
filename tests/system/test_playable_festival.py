"""`tapmesh demo --play` in Chromium. The visitor keeps its own books, from the prices and the verdicts that it sees.

A festival is slow to start, so the `check_` functions use that of a test. A fixture could not share it between workers.
"""

import base64
import json
import random
import re
from collections import Counter
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import trio

from mesh.demo.festival import counters, crowd
from mesh.demo.festival.server import FestivalServer
from mesh.demo.stage import Stage
from reader.chips.image import load_image, slot_records
from tests.support.browser.chromium import Chromium
from tests.support.browser.festival import Visitor
from tests.support.browser.office import CASE_LINK
from tests.support.deadline import DEADLINE_S
from tests.support.demo import check_case, interrupted_demo, listening_hosts
from tests.support.processes.commands import TAPMESH
from tests.support.processes.panel_clock import hold_panels
from tests.support.processes.programs import eventually, parse_event, run_ok
from tests.support.wording import Button

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full

MENUS = {"Main Bar": {"Lager": 550, "Cola": 600, "Pretzel": 350}, "Beach Bar": {"Spritz": 800, "Water": 450}}
REGISTERS = ("Till", *MENUS)
SWITCHES = ("network north", "network south", "network uplink", *(f"power {name}" for name in REGISTERS))
OVERFLOWING = """[...document.querySelectorAll("html, .panel, .row, .heading, #wristbands")]
  .filter((one) => one.scrollWidth > one.clientWidth + 1 || one.scrollHeight > one.clientHeight + 1)
  .map((one) => one.id || one.className || one.tagName)"""


@pytest.fixture
def browser(require_program, tmp_path):
    with Chromium(require_program("chromium"), tmp_path / "profile") as chromium:
        yield chromium


@pytest.fixture
def served(forked_modules, monkeypatch):
    """A server with forked programs and an impatient crowd, and its address."""
    monkeypatch.setattr(crowd, "_PAUSE_S", (0.1, 0.3))
    monkeypatch.setattr("mesh.demo.festival.counters.ATTENDED_S", 0)
    server, started = FestivalServer(1, Stage()), Future()

    async def serve():
        async with trio.open_nursery() as nursery:
            started.set_result((await nursery.start(server.run), trio.lowlevel.current_trio_token(), nursery))

    with ThreadPoolExecutor() as threads:
        running = threads.submit(trio.run, serve)
        wait((started, running), return_when=FIRST_COMPLETED)  # Each step of the start has its own timeout and error.
        address, token, nursery = (started if started.done() else running).result()
        yield server, address
        if not running.done():
            token.run_sync_soon(nursery.cancel_scope.cancel)
        running.result()


def read_ledger(site):
    run_ok(TAPMESH, "settlement", "verify", "--dir", site / "ledger")
    ledger = json.loads(run_ok(TAPMESH, "settlement", "show", "--dir", site / "ledger", "--json"))
    assert (ledger["balanced"], ledger["set_aside"], ledger["contested"]) == (True, [], [])
    return ledger


@pytest.mark.journey
def test_guide_is_played_by_clicks_and_the_ledger_has_what_was_spent(browser, tmp_path):
    def look(step):
        for size in ((1920, 1080), (1366, 650), (1280, 800)):
            visitor.page.resize(*size)
            visitor.page.next_frame()
            visitor.screen("Main Bar").reads("Pretzel")
            assert visitor.page.run(OVERFLOWING) == [], (step, size)

    (tmp_path / "device.toml").write_text("a real event's settings must not be read")
    real_event = {"TAPMESH_SETTINGS": str(tmp_path / "device.toml"), "TAPMESH_NETWORK": "no"}
    with interrupted_demo(
        "-m", "mesh", "demo", "--play", "--json", XDG_STATE_HOME=str(tmp_path / "state"), **real_event
    ) as demo:
        ready = parse_event(demo.stdout.readline())
        visitor, site, finished = Visitor(browser, ready["address"]), Path(ready["directory"]), []
        assert visitor.ticked() == [] and listening_hosts(demo.pid) == {"127.0.0.1"}
        look("start")
        for step in visitor.play_guide():
            visitor.sees(f"[aria-label='{step}, done']")
            finished.append(step)
            assert visitor.ticked() == finished
            if step == "Clone":
                visitor.screen("Beach Bar").reads("Offline")
                visitor.sees("#sales", "EUR 15.50")
                for node in ("Main Bar", "Beach Bar", "Ledger"):
                    visitor.sees(f"[data-node='{node}']", "1 payment behind")
                visitor.sees("#case", "None so far")
        visitor.sees("#resent", "0 new.\nUnchanged: EUR 24.50")
        look("end")

        ledger = read_ledger(site)
        assert {bar["device"]: bar["sold_minor"] for bar in ledger["sold"]} == {"Main Bar": 1550, "Beach Bar": 900}
        assert (ledger["accounts"]["card_liability"], ledger["at_risk_minor"]) == (-(5000 - 2450), 900)

        visitor.page.touch("#open-proof")
        visitor.sees("#proof pre", "Valid: the same balance")
        for name, link in visitor.page.run(
            "[...document.querySelectorAll('#proof a')].map((a) => [a.download, a.href])"
        ):
            (tmp_path / name).write_bytes(base64.b64decode(link.partition(",")[2]))
        assert check_case(tmp_path / "case.cbor", tmp_path / "venue.pem").returncode == 0
        assert visitor.page.errors() == []

        office, _, guest_page = visitor.links()
        visitor.page.navigate(guest_page)
        visitor.sees("body", "25.50")
        visitor.page.navigate(office)
        visitor.sees(CASE_LINK)
        for path, words in {"sales": "Mojito", "traders": "Sunset Drinks", "lists": "3 of 3 up to date"}.items():
            visitor.page.navigate(office.partition("#")[0] + path)
            visitor.sees("body", words)
    assert not site.exists() and not (tmp_path / "state").exists()


class RandomVisitor(Visitor):
    def __init__(self, browser, address, seed):
        super().__init__(browser, address)
        self.random, self.paid, self.wristbands = random.Random(seed), Counter(), ["Blue", "Pink"]

    def meddle(self):
        if self.random.random() < 0.25:
            self.click(f"walk {self.random.choice((*REGISTERS, 'Gateway'))}")
        else:
            control = self.random.choice(SWITCHES)
            self.switch(control, not self.is_on(control))

    def clone(self):
        self.take("Blue")
        self.click("clone")
        self.sees("#wristbands", "Blue clone")
        self.wristbands.append("Blue clone")

    def top_up(self, wristband="Pink"):
        self.transact("Till", ("2", "0", Button.TOP_UP), 2000, wristband)

    def buy(self):
        bar = self.random.choice(list(MENUS))
        product, price = self.random.choice(list(MENUS[bar].items()))
        self.transact(bar, (product, Button.PAY), price, self.random.choice(self.wristbands))

    def transact(self, register, buttons, amount_minor, wristband):
        first_try, loses_power = self.random.choice(("tap", "pull")), self.random.random() < 0.4
        self.switch(f"power {register}", True)
        self.order(register, *buttons)
        outcome = self.present(first_try, wristband, register)
        assert (first_try, outcome) != ("pull", "Approved")
        if outcome == "Unfinished":
            for is_on in (False, True) if loses_power else ():
                self.switch(f"power {register}", is_on)
            outcome = self.present("tap", wristband, register)
        if outcome == "Approved":
            self.paid[register] += amount_minor
        elif outcome == "Declined":
            self.screen(register).choose("Cancel")


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 12))])
def test_books_are_right_after_the_controls_were_used_at_random(browser, served, seed):
    server, address = served
    check_other_sites_can_use_neither_the_controls_nor_the_frames(server, address)
    visitor, festival = RandomVisitor(browser, address, seed), server.festival
    for wristband in visitor.wristbands:
        visitor.top_up(wristband)
    actions = [visitor.buy] * 7 + [visitor.meddle] * 10 + [visitor.top_up, visitor.clone]
    for action in visitor.random.sample(actions, len(actions)):
        action()

    history = festival.programs.group.history
    mark = len(history)
    visitor.switch("crowd", True)
    for _ in range(6):
        visitor.meddle()
    for control in SWITCHES:
        visitor.switch(control, True)
    eventually(lambda: any(line.event == "green" and line.fields["operation"] == "sale" for line in history[mark:]))
    visitor.switch("crowd", False)
    visitor.click("resend")
    visitor.sees("#resent.unchanged")
    for node in (*REGISTERS, "Gateway", "Ledger"):
        visitor.sees(f"[data-node='{node}']", "Up to date")

    by_crowd = Counter()
    for approval in {line.fields["tap_id"]: line.fields for line in history[mark:] if line.event == "green"}.values():
        by_crowd[approval["operation"]] += approval["amount_minor"]
    ledger, sold = read_ledger(festival.programs.site), sum(visitor.paid[bar] for bar in MENUS)
    assert sold > 0 and ledger["sales_minor"] == sold + by_crowd["sale"]
    assert ledger["accounts"]["top_up_cash"] == visitor.paid["Till"] + by_crowd["top-up"]
    (clone,) = festival.tray.clones
    images = set(festival.programs.site.glob("wristband-*")) - {clone.original.image}
    owed = [one["left_minor"] for one in ledger["left"] if one["card"] != clone.original.card.hex()]
    assert sorted(owed) == sorted(filter(None, map(balance_on_chip, images)))
    assert visitor.page.errors() == []


def check_crowd_finishes_its_torn_taps(visitor, programs, monkeypatch):
    """Needs a festival without clones, in which nothing has been resent."""
    tap, taps = counters.Counter.tap, Counter()

    async def tear_every_other_tap(counter, wristband, **_):
        taps[counter.name] += 1
        await tap(counter, wristband, pull_away=taps[counter.name] % 2 == 1)

    monkeypatch.setattr(counters.Counter, "tap", tear_every_other_tap)
    history = programs.group.history
    mark = len(history)
    visitor.switch("crowd", True)
    eventually(lambda: any(line.event == "green" and line.fields["operation"] == "sale" for line in history[mark:]))
    visitor.switch("crowd", False)
    visitor.click("resend")
    visitor.sees("#resent.unchanged")

    owed = [one["left_minor"] for one in read_ledger(programs.site)["left"]]
    assert sorted(owed) == sorted(filter(None, map(balance_on_chip, programs.site.glob("wristband-*"))))


def balance_on_chip(image):
    records = filter(None, slot_records(load_image(image).memory))
    return max(((record.seq, record.balance) for record in records), default=(0, 0))[1]


def test_keyboard_alone_tops_up_and_starts_again(browser, served, monkeypatch):
    server, address = served
    visitor, first = Visitor(browser, address), server.festival
    visitor.tab_to("iframe[title=Till]")
    for key in ("2", "0", "Enter"):
        visitor.page.press(key)
    visitor.sees(".next[data-control='tap Till']")
    for control in ("tap Till", "network south", "walk Gateway"):
        visitor.press(control)
    visitor.sees(".wristband", "20.00")
    visitor.phone.reads("Gateway, gate")
    eventually(lambda: visitor.ticked() == ["Top-up", "Outage"])

    visitor.press("restart")
    visitor.press("confirm restart")
    eventually(lambda: visitor.ticked() == [])
    visitor.wait_until_ready()
    assert not first.programs.site.exists()
    assert all(child.process.returncode is not None for child in first.programs.children.values())
    visitor.pay("Till", ("1", "5", Button.TOP_UP), "Blue")
    visitor.pay("Main Bar", ("Cola", Button.PAY), "Blue")
    visitor.sees("#sales", "EUR 6.00")
    visitor.order("Beach Bar", "Cup back", "Refund")
    assert visitor.present("tap", "Blue", "Beach Bar") == "Approved"
    visitor.sees("#sales", "EUR 4.00")
    visitor.sees(".wristband", "11.00")

    check_crowd_finishes_its_torn_taps(visitor, server.festival.programs, monkeypatch)


def test_ticket_is_loaded_once_and_brings_no_cash(browser, served):
    server, address = served
    visitor = Visitor(browser, address)
    till = visitor.screen("Till")
    visitor.sees("#ticket", "25.00")
    visitor.press("scan")
    till.reads("Paid with the ticket: take no cash.")
    assert visitor.present("pull", "Blue", "Till") == "Unfinished"
    visitor.switch("power Till", False)
    visitor.sees("#ticket[aria-disabled=true]")
    visitor.switch("power Till", True)
    assert visitor.present("tap", "Blue", "Till") == "Approved"
    visitor.sees(".wristband data", "25.00")
    visitor.sees("[aria-label='Top-up, done']")

    number = visitor.page.run("document.querySelector('.wristband small').textContent").partition(" · ")[0]
    visitor.click("scan")
    till.reads("This ticket's credit is used.")
    assert re.search(rf"EUR 25\.00 was loaded at Till, [\d-]+ \d\d:\d\d, onto wristband {number}\.", till.text("body"))
    assert visitor.present("tap", "Pink", "Till") == ""
    visitor.order("Till", "2", "0", Button.TOP_UP)
    assert visitor.present("tap", "Pink", "Till") == "Approved"
    visitor.order("Main Bar", "Cola", Button.PAY)
    assert visitor.present("tap", "Blue", "Main Bar") == "Approved"
    visitor.sees("#sales", "EUR 6.00")
    visitor.click("resend")
    visitor.sees("#resent.unchanged")
    visitor.sees("[data-node='Phone']", "has 3")

    ledger = read_ledger(server.festival.programs.site)
    (drawer,) = (one for one in ledger["cash"] if one["device"] == "Till")
    assert (drawer["box_minor"], drawer["ticket_top_ups_minor"]) == (2000, 2500)
    assert sorted(one["left_minor"] for one in ledger["left"]) == [1900, 2000]

    visitor.page.resize(390, 700)
    visitor.finger("scan")
    till.reads("This ticket's credit is used.")
    assert visitor.is_uncovered("iframe[title=Till]") and visitor.page.errors() == []


def test_cut_off_bar_settles_only_while_the_phone_has_mobile_data(browser, served):
    server, address = served
    visitor = Visitor(browser, address)
    visitor.pay("Till", ("50",), "Blue")
    visitor.sees("[data-node='Ledger'] .slot[data-here=true]")
    for network in ("south", "uplink"):
        visitor.switch(f"network {network}", False)
    visitor.click("walk Beach Bar")
    visitor.phone.reads("Beach Bar, south")
    visitor.phone.page.touch("#uplink-yes")

    for before, after in (("EUR 0.00", "EUR 9.00"), ("EUR 9.00", "EUR 18.00")):
        visitor.switch("mobile data", False)
        visitor.order("Beach Bar", "Mojito", Button.PAY)
        assert visitor.present("tap", "Blue", "Beach Bar") == "Approved"
        visitor.phone.reads("No connection to the ledger")
        visitor.sees("[data-node='Ledger']", "1 payment behind")
        visitor.sees("#sales", before)
        visitor.switch("mobile data", True)
        visitor.sees("#sales", after)
        visitor.sees("[data-node='Ledger']", "Up to date")
        visitor.phone.reads("CONNECTED")
    visitor.sees("[data-node='Gateway']", "2 payments behind")
    assert read_ledger(server.festival.programs.site)["sales_minor"] == 1800


def fetch(address, path="/", body=None, **headers):
    with closing(HTTPConnection(urlsplit(address).netloc, timeout=DEADLINE_S)) as connection:
        connection.request("GET" if body is None else "POST", path, body, headers)
        return connection.getresponse()


def check_other_sites_can_use_neither_the_controls_nor_the_frames(server, address):
    """Needs a new festival, and leaves its network connected."""
    origin, _, token = address.partition("/#")
    own, cut = {"origin": origin, "authorization": f"Bearer {token}"}, '["network", "south", false]'
    for header, value, status in (
        ("origin", "http://127.0.0.1:1", 403),
        ("origin", "null", 403),
        ("authorization", "Bearer wrong", 403),
        ("host", "example.org", 421),
    ):
        assert fetch(address, "/control", cut, **own | {header: value}).status == status
        assert fetch(address, "/state", **own | {header: value}).status == status
    for body in ("", "[" * 200, b"\xff", '["tap", [], "Till"]', '["network", "south", 0]', '["clone", "Blue"]'):
        assert fetch(address, "/control", body, **own).status == 409
    assert fetch(address, "/proof?case=../x", **own).status == 409
    assert not server.festival.network.cut
    assert fetch(address, "/control", cut, **own).status == 200 and server.festival.network.cut == {"south"}
    assert fetch(address, "/control", '["network", "south", true]', **own).status == 200

    def ancestors(page):
        return fetch(page).headers["content-security-policy"].partition("frame-ancestors ")[2].partition(";")[0].split()

    programs = server.festival.programs
    direct = {line.event: line.fields.get("address") for line in programs.children["Till"].output}
    assert ancestors(address) == ancestors(direct["screen"]) == ancestors(direct["phones"]) == ["'none'"]
    till, phone = programs.pages["Till"], programs.pages["Courier"]
    for frame in (till, phone):
        assert ancestors(frame) == [origin, origin.replace("127.0.0.1", "localhost")]
        assert fetch(frame, host="example.org").status == 421
    assert fetch(till, "/about").status == fetch(phone, "/carry", "{}", origin=origin).status == 403
    assert fetch(till, f"/live?{urlsplit(till).fragment}", upgrade="websocket", origin=origin).status == 403
