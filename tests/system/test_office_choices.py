"""Real registers follow what a real office chooses: sold-out products, cards and the language.

Set TAPMESH_SCREENSHOTS to a directory to save the register's screens.
"""

import os
import re
from pathlib import Path

import pytest

from mesh.shell.net.network import Endpoint
from tests.support.browser.axe import all_findings
from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.office import running_office
from tests.support.processes.commands import CATALOGUE, TAPMESH
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    peer_option,
    port_of,
    publish_list,
    stop,
)
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full

PRICES = "product;price;deposit\nLager;5;\nMulled wine;4;Mug\nWater;2;\nMug;3;\n"
BY_HAND, NO_CARDS = "Cards on a hand-operated terminal", "No cards"


class Event:
    def __init__(self, directory, stack):
        self.office, self.stack, self.readers = create_office(directory / "event"), stack, {}
        publish_list(self.office, CATALOGUE, PRICES)

    def add(self, name, *options):
        self.readers[name] = reader = Reader(enrol(self.office, name, "reader", "till"), self.stack)
        reader.start(*options)
        return reader

    @property
    def network(self):
        running = [reader.program for reader in self.readers.values() if reader.program.process.poll() is None]
        return "--venue", self.office, "--no-mdns", "--interface", HOST, *map(peer_option, running)

    def run(self, *words):
        return run_ok(TAPMESH, *words, *self.network)

    def choose_german(self):
        run_ok(TAPMESH, "venue", "edit", "--register-language=de", "--venue", self.office)
        self.run("venue", "publish")

    def wait_for_offers(self, **expected):
        def is_shown():
            self.run("venue", "publish")
            table = run_ok(TAPMESH, "venue", "bars", "show", "--venue", self.office).partition("Offers")[2]
            offers = dict(line.strip().split(maxsplit=1) for line in table.splitlines()[1:] if " " in line.strip())
            return all(offers[name].startswith(text) for name, text in expected.items())

        eventually(is_shown)


@pytest.fixture
def event(tmp_path, stack):
    return Event(tmp_path, stack)


@pytest.fixture
def open_screen(tmp_path, stack, require_program, request):
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    screenshots = os.environ.get("TAPMESH_SCREENSHOTS")
    gallery = Gallery(screenshots and Path(screenshots) / request.node.name)
    yield lambda reader: InspectedScreen(browser.open(reader.program.first("screen")["address"], 800, 480), gallery)
    assert not {name: problems for name, problems in gallery.problems.items() if problems}


def pay_cash(reader, order):
    assert reader.request(order)["event"] == "amber"
    return reader.request("cash", "paid")["amount_minor"]


def takes_cards(reader):
    reader.request("order water", "amber")
    if is_taken := reader.request("card")["event"] == "amber":
        reader.request("charged", "paid")
    else:
        reader.request("cancel", "amber")
    return is_taken


def test_sold_out_stops_new_orders_only_and_names_the_registers_that_lack_it(event):
    new, off = event.add("New"), event.add("Off")
    event.wait_for_offers(New=NO_CARDS, Off=NO_CARDS)
    stop(off.program)
    new.request("float 50", "drawer")
    assert pay_cash(new, "order mulled") == 700
    new.request("order 2 mulled", "amber")

    assert "Sold out: Mulled wine." in event.run("catalogue", "sold-out", "mulled wine")
    assert new.request("cash", "paid")["amount_minor"] == 1400
    for order in ("order mulled", "order lager, 3 #2", "order @~600 1 #2", "same"):
        assert "Mulled wine is sold out" in str(new.request(order)), order
    assert [pay_cash(new, order) for order in ("order mug back", "back 1", "order lager")] == [-300, -700, 500]
    eventually(lambda: "not yet confirmed by: Off." in event.run("catalogue", "sold-out"))

    with running_office(event.office, [Endpoint(HOST, port_of(new.program))]) as browser:

        def count(bar):
            browser.wait_for("/sync", "Connected")
            return browser.submit(browser.get("/lists/count"), "/lists/count", bar=bar, **{"number:Lager": "5"}).text

        eventually(lambda: "New Lager -1 5 +6" in (text := count("New")) and "WARNING" not in text)
        assert "sales may be missing from Off." in count("Off")
    assert "No deliveries have been recorded" in run(TAPMESH, "stock", "show", "--venue", event.office).stdout

    event.run("catalogue", "publish", event.office.with_name("list.csv"))
    stop(new.program)
    new.start()
    assert "is sold out" in str(new.request("order mulled"))
    event.run("catalogue", "sold-out", "2", "--undo")
    assert pay_cash(new, "order mulled") == 700
    assert "did you mean 'Lager'" in run(TAPMESH, "catalogue", "sold-out", "Lagr", *event.network).stderr


def test_only_an_explicit_card_turns_cards_on_and_own_settings_win(event):
    plain = event.add("Plain")
    none, own = event.add("None", "--card-terminal=none", "--texts=en"), event.add("Own", "--card-terminal=by hand")
    readers = plain, none, own
    event.run("venue", "bars", "set", "Main", "Plain", "None", "Own")
    event.wait_for_offers(Plain=f"{NO_CARDS}. English.", Own=f"{BY_HAND} (its own setting)")
    assert list(map(takes_cards, readers)) == [False, False, True]

    event.choose_german()
    event.run("venue", "bars", "set", "Main", "--takes=card")
    own_settings = {"None": "No cards (its own setting). English (its own setting)."}
    event.wait_for_offers(Plain=f"{BY_HAND}. German.", **own_settings)
    assert list(map(takes_cards, readers)) == [True, False, True]

    # The guest has already paid at the terminal when the office turns cards off.
    plain.request("order lager", "amber")
    plain.request("card", "amber")
    event.run("venue", "bars", "set", "Main", "--takes=wristband")
    assert plain.request("charged", "paid")["amount_minor"] == 500
    plain.request("back 1", "amber")
    plain.request("card", "amber")
    assert plain.request("charged", "paid")["amount_minor"] == -200
    assert not any(map(takes_cards, readers))
    event.wait_for_offers(Plain=f"{NO_CARDS}. German. Also cash")


def test_a_form_turns_cards_on_only_if_card_is_chosen(event):
    register = event.add("One")
    with running_office(event.office, [Endpoint(HOST, port_of(register.program))]) as browser:

        def save(name, /, **changes):
            """Submit a form as it is shown."""
            html = browser.get("/devices/bars").html
            form = next(part for part in html.split("<form") if f'name="_form" value="/devices/bars{name}"' in part)
            takes = re.findall(r'name="takes" value="([a-z-]+)" checked', form)
            hidden = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', form))
            return takes, browser.post("/devices/bars", hidden | {"takes": takes} | changes).text

        takes, answer = save("One", takes=["cash", "voucher", "card"])
        assert takes == ["cash", "voucher", "own-terminal"] and "One takes: wristband, cash, card, voucher." in answer
        browser.wait_for("/devices/bars", BY_HAND)
        assert takes_cards(register)
        assert "already recorded" in save("One")[1]

        save("", name="Main")
        takes, answer = save("Main", register="One")
        assert takes == ["voucher", "own-terminal"] and "takes:" not in answer
        browser.wait_for("/devices/bars", f"{NO_CARDS}. English.")
        assert not takes_cards(register)


def test_the_page_keeps_a_sold_out_button_and_shows_the_tip(event, open_screen):
    register = event.add("One", "--screen=0")
    event.run("venue", "bars", "set", "One", "--takes=card")
    staff = open_screen(register)
    staff.touch("Mulled wine")
    places = "[...document.querySelectorAll('.keys .key')].map((key) => [key.offsetLeft, key.offsetTop])"
    before = staff.page.run(places)
    event.run("catalogue", "sold-out", "Mulled wine")
    staff.reads("Sold out")
    assert staff.page.run(places) == before
    staff.touch("Mulled wine", "3×", "Mulled wine", Button.MORE, "Tip")
    staff.type("2")
    staff.touch("OK", Button.PAY)
    staff.sees("plain", Headline.TO_PAY)
    assert (staff.text(".guest .sum"), staff.text(".guest .breakdown")) == ("9.00", "Items 4.00Deposit 3.00Tip 2.00")
    assert all_findings(staff.page, ["page-has-heading-one", "empty-heading"]) == []
    staff.choose(Button.CANCEL)
    staff.choose("Resume")
    staff.choose(Button.CARD)
    staff.reads("Tip 2.00")
    register.request("charged", "paid")
    staff.touch(Button.MORE, "Receipts")
    staff.reads("1 Mulled wine, 1 Mug, Tip 2.00")

    staff.touch("Back", "Back")
    expire_panels()
    event.choose_german()
    staff.reads("Mug zurück")
    staff.reads("Ausverkauft")
    staff.inspect()
    with running_office(event.office, [Endpoint(HOST, port_of(register.program))]) as browser:
        cashiers = browser.wait_for("/sales/cashiers", "Tips in receipts").text
    assert "All cashiers 1 9.00 0.00 0.00 0.00 0.00 2.00" in cashiers
