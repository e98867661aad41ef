"""Bars, and prices by bar, on the office's pages."""

import pytest
import trio

from mesh.core.kinds import Role
from mesh.office.join_server import unused_codes
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue, edit_document, read_config
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.shell.identity.authority import open_authority
from tests.support.menu import MenuTable
from tests.support.night.closing import tapmesh
from tests.support.office import running_office

BARS = "/devices/bars"


@pytest.fixture
def venue(tmp_path):
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    return tmp_path / "event"


@pytest.fixture
def browser(venue):
    with running_office(venue) as signed_in:
        yield signed_in


def enrol(venue, name, directory, *options, code=0):
    return tapmesh(
        "venue", "enrol", name, "--venue", venue, "--device", venue.with_name(directory), *options, code=code
    )


@pytest.mark.full
def test_adding_a_device_asks_what_it_is_and_for_its_bar(venue, browser):
    def add(name, **values):
        return browser.submit(browser.get("/devices"), "/devices/add", name=name, **values).text

    answer = browser.submit(browser.get(BARS), BARS, name="Main").text
    assert "Main takes: wristband, voucher; card only where a register has its own terminal setting." in answer
    assert "already is a bar named Main" in browser.submit(browser.get(BARS), BARS, name="main").text
    assert "Choose what the device is" in add("One")
    assert "can be in a bar" in add("Laptop", kind="server", bar="Main")
    for name, values in {
        "One": {"kind": "bar", "bar": "Main"},
        "Desk": {"kind": "desk"},
        "Laptop": {"kind": "server"},
    }.items():
        add(name, **values)
    roles = {one.name: one.roles for one in unused_codes(open_authority(venue / "authority"))}
    assert roles == {"One": {Role.READER}, "Desk": {Role.TILL}, "Laptop": {Role.GATEWAY, Role.SETTLEMENT}}
    assert "Registers: One." in browser.get(BARS).text
    assert "still has registers: One" in browser.submit(browser.get(BARS), BARS, name="Main", remove="on").text


@pytest.mark.full
def test_a_replacement_keeps_the_bar_and_follows_it_to_another_trader(venue):
    offline = ("--venue", venue, "--no-mdns", "--interface", "127.0.0.1")
    for bar in ("Main", "Truck"):
        tapmesh("venue", "bars", "set", bar, *offline)
    tapmesh("traders", "assign", "Marie", "Truck", *offline)
    enrol(venue, "One", "old", "--kind=bar", "--bar=Truck")
    assert "already is a register" in enrol(venue, "One", "twin", "--kind=bar", "--bar=Main", code=2)
    assert "no register is called 'Once'" in tapmesh("venue", "bars", "set", "Main", "Once", *offline, code=2)
    with running_office(venue) as browser:
        browser.confirm(browser.submit(browser.get("/devices/show?device=One"), "/devices/retire"))
    enrol(venue, "One", "new", "--kind=bar")
    assert "One" in tapmesh("venue", "bars", "show", "--venue", venue).splitlines()[-1]
    with running_office(venue) as browser:
        page = browser.get("/devices/show?device=One")
        assert "Bar Truck Trader Marie" in page.text
        assert "Bar No bar Trader The organiser" in browser.submit(page, "/devices/move", bar="").text
    assert "Truck is removed" in tapmesh("venue", "bars", "remove", "Truck", *offline)
    assert [bar.name for bar in read_config(venue).bars] == ["Main"]


def test_each_row_of_a_product_is_edited_by_itself(browser):
    browser.submit(browser.get(BARS), BARS, name="Truck")
    MenuTable(browser).add("Cola", "3").publish()
    table = MenuTable(browser, MenuTable(browser).add("Cola", "3.50", bars="truck").publish())
    table.row("Cola", "Truck")["price"] = "4"
    preview = table.preview()
    assert "renamed" not in preview.text and "WARNING" not in preview.text
    assert "Cola 3.00 Sold out Cola 4.00 Truck" in browser.confirm(preview).text


def test_bars_and_their_prices_need_rules_6(venue):
    trio.run(edit_document, venue, ConfigEdit(rules=5))
    with running_office(venue) as browser:
        assert "would ignore bars" in browser.submit(browser.get(BARS), BARS, name="Main").text
        rows = b"product;price;bars\nCola;3;\nCola;4;Truck\n"
        assert "only one row per product" in browser.submit(browser.get("/lists"), "/lists/prices", list=rows).text


def test_a_traders_details_are_kept_until_they_are_removed(browser):
    def assign(**values):
        return browser.submit(browser.get("/traders"), "/traders/assign", trader="Marie", **values).text

    browser.submit(browser.get(BARS), BARS, name="Truck")
    assert "Receipts: Marie, 1 Quay, ATU13585627." in assign(bar="Truck", address="1 Quay", vat_number="ATU13585627")
    assert "Receipts: Marie, ATU13585627." in assign(address="-")


def test_no_trader_sells_under_the_organisers_company(venue):
    def run(*words, code=0):
        return tapmesh(*words, "--venue", venue, *(() if "edit" in words else ["--no-mdns"]), code=code)

    run("venue", "bars", "set", "Truck")
    run("venue", "edit", "--vat-number=FR11123456782")
    assert "organiser's VAT number" in run("traders", "assign", "Marie", "Truck", "--vat-number=FR11123456782", code=2)
    run("traders", "assign", "Marie", "Truck")
    assert "traders have bars: Marie" in run("venue", "edit", "--fiscal=fr", code=2)
    run("traders", "unassign", "Truck", "--from-night=1")
    run("venue", "edit", "--fiscal=fr")
    assert "an event of its own" in run("traders", "assign", "Marie", "Truck", code=2)
