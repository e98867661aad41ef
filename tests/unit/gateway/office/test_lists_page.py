"""Editing and downloading lists, remaining stock, and vouchers."""

import re
import shutil
from urllib.parse import quote

import pytest
import trio

from mesh.core.kinds import Kind
from mesh.office.list_import import import_prices, import_staff
from mesh.office.lists import ListRejected
from mesh.office.registry_recovery import confirm_moved
from mesh.office.settings import new_event_fields
from mesh.office.spreadsheets.grid import ignore_note
from mesh.office.state import load_office
from mesh.office.venue import create_venue
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import SaleBody, Tender
from mesh.payments.entries.staff import hash_pin
from mesh.payments.views.register.voucher_number import strip_separators, voucher_value
from mesh.shell.identity.authority import open_authority
from mesh.web.qr import qr_svg
from tests.support.devices.replicas import store_logs
from tests.support.guest_page import OfficeVenue
from tests.support.menu import MenuTable
from tests.support.office import running_office
from tests.support.register.stock import Office, Register, cash_sale

PERSON = "/lists/person"


@pytest.fixture
def venue(tmp_path):
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    return tmp_path / "event"


def publish(venue, importer, data):
    importer(venue, data, ignore_note, lambda *preview: None)


def edit(browser, path, row="", /, **values):
    return browser.submit(browser.get(f"{path}?name={quote(row)}"), path, **values)


def upload_download(browser, name):
    return browser.submit(browser.get("/lists"), f"/lists/{name}", list=browser.get(f"/lists/{name}.csv").body)


def store(venue, *logs):
    (venue / "manager/replica.db").unlink(missing_ok=True)
    store_logs(venue / "manager", *logs)


def test_price_list_is_built_without_a_file(venue):
    name = "=<b>A&B+"
    with running_office(venue) as browser:
        table = MenuTable(browser).add(name, "6,5", vat="19", deposit="2", **{"new price": "5"})
        assert f"{name} 6.50 19" in table.publish(hours="5-7pm").text
        renamed = MenuTable(browser).set("Deposit", product="Cup").preview()
        assert "Deposit is now called Cup, and stays returnable" in renamed.text
        beer, cup = MenuTable(browser, browser.confirm(renamed)).rows
        assert (beer["deposit"], beer["17:00-19:00"], cup["price"]) == ("Cup", "EUR 5.00", "2.00")
        assert "unchanged: 2 products" in upload_download(browser, "prices").text
        assert f"it is the deposit of {name}" in MenuTable(browser).remove("Cup").preview().text
        assert "needs a time range" in MenuTable(browser).set(name, **{"new price": "1"}).preview(hours="25-26").text
        for price in ("two", "variable"):
            refused = MenuTable(browser).set("Cup", price=price).preview()
            assert f"'Cup': '{price}' is not" in refused.text
            assert MenuTable(browser, refused).row("Cup")["price"] == price
        MenuTable(browser).remove(name).publish()
        assert f"removed: {name}" in browser.get("/changes").text
        assert name not in browser.get("/lists").text
        assert "cannot be empty" in MenuTable(browser).remove("Cup").preview().text


def test_request_without_any_cell_is_refused(venue):
    with running_office(venue) as browser:
        token = browser.get(PERSON).fields(PERSON)["_token"]
        assert "a name. Nothing was published" in browser.post(PERSON, {"_token": token}).text


def test_shorter_time_range_applies_within_a_longer_one(venue):
    publish(venue, import_prices, "product,price,10:00-14:00\nBeer,6.50,5.00\nCafé,4.00,\nTea,4.00,3.50\n".encode())
    with running_office(venue) as browser:
        for name, hours, price in (("Café", "11-12", "3"), ("Beer", "11-12", "3"), ("Tea", "10:30-11:30", "2")):
            MenuTable(browser).set(name, **{"new price": price}).publish(hours=hours)
        assert re.findall(r'<tr data-origin="(\d)">', browser.get("/lists?search=cafe").html) == ["1"]
        hidden = b"product,price,22:00-02:00,00:00-01:00\nBeer,6.50,5.00,3.00\n"
        preview = browser.submit(browser.get("/lists"), "/lists/prices", list=hidden)
        assert "00:00-01:00 price of Beer never applies" in preview.text
    beer, _, tea = trio.run(load_office, venue).views.catalogue.current().products
    assert [beer.price_at(hour * 60) for hour in (9, 10, 11, 12)] == [650, 500, 300, 500]
    assert tea.price_at(11 * 60) == 200


def test_stale_table_is_merged_visibly_and_keeps_its_input(venue):
    publish(venue, import_prices, b"product,price\nBeer,5\nFries,4\n")
    with running_office(venue) as browser:
        stale = MenuTable(browser)
        MenuTable(browser).set("Beer", price="6", category="Drinks").publish()
        preview = MenuTable(browser, stale.set("Beer", price="seven").preview()).set("Beer", price="7").preview()
        assert "changed elsewhere" in preview.text and "'price' of Beer was changed to '6.00'" in preview.text
        MenuTable(browser).set("Fries", price="3").publish()
        again = browser.confirm(preview)
        assert "preview was out of date" in again.text
        beer, fries = MenuTable(browser, browser.confirm(again)).rows
        assert (beer["price"], beer["category"], fries["price"]) == ("7.00", "Drinks", "3.00")


def test_stale_person_form_is_merged_visibly_and_keeps_its_input(venue):
    publish(venue, import_staff, b"name,pin\nAnna,1234\nBen,2345\n")
    with running_office(venue) as browser:
        stale = browser.get(f"{PERSON}?name=Anna")
        assert "already on the list" in browser.submit(stale, PERSON, name="Ben").text
        browser.confirm(edit(browser, PERSON, "Ben", supervisor="yes"))
        assert "changed elsewhere" in browser.submit(stale, PERSON, new_pin="on").text
        browser.confirm(edit(browser, PERSON, "Anna", remove="on"))
        refused = browser.submit(stale, PERSON, supervisor="yes")
        assert "removed or renamed" in refused.text
        assert "Anna New" in browser.submit(refused, PERSON).text


@pytest.mark.parametrize(("importer", "data"), [(import_prices, b"price,product\n5,"), (import_staff, b"name\n")])
def test_list_that_is_published_during_a_review_is_not_overwritten(venue, importer, data):
    with pytest.RaisesGroup(pytest.RaisesExc(ListRejected, match="changed after the preview")):
        importer(venue, data + b"Ann", ignore_note, lambda *preview: publish(venue, importer, data + b"Bob"))


def test_restored_office_edits_no_list_until_it_has_synced(venue, tmp_path):
    publish(venue, import_prices, b"product,price\nBeer,5\n")
    restored = shutil.copytree(venue, tmp_path / "restored")
    with running_office(restored) as browser:
        assert "Sync first" in MenuTable(browser).set("Beer", price="6").preview().text
        assert "Sync first" in edit(browser, PERSON, name="Dora").text
        assert "has not synced" in browser.submit(browser.get("/lists"), "/lists/staff", list=b"name\nDora\n").text
        confirm_moved(restored)
        assert "Beer 6.00" in MenuTable(browser).set("Beer", price="6").publish().text


def test_staff_edits_keep_the_other_pins_and_ask_for_a_supervisor(venue):
    publish(venue, import_staff, b"name,pin\nAnna,1234\nBen,2345\nCarl,3456\n")
    with running_office(venue) as browser:
        unchanged = upload_download(browser, "staff").text
        assert "is unchanged" in unchanged and "Name a supervisor" in unchanged
        assert "same PIN" in edit(browser, PERSON, name="Dora", pin="1234").text
        assert "with a new PIN" in edit(browser, PERSON, "Ben", name="Bernd").text
        preview = edit(browser, PERSON, "Ben", new_pin="on")
        assert "Ben Changed was Current now Generated" in preview.text
        pin = re.search(r"Ben (\d{4})", browser.confirm(preview).text)[1]
        browser.confirm(edit(browser, PERSON, "Carl", remove="on"))
        assert b"supervisor" not in browser.get("/lists/staff.csv").body
        page = browser.confirm(edit(browser, PERSON, "Anna", supervisor="yes")).text
        assert "Name Role Anna Supervisor Edit Ben Cashier" in page and "Name a supervisor" not in page
        assert "is unchanged" in upload_download(browser, "staff").text
    staff = trio.run(load_office, venue).views.staff.current()
    assert [one.hash for one in staff.cashiers] == [hash_pin(digits, staff.salt) for digits in ("1234", pin)]


def test_remaining_stock_counts_refunds_and_a_replaced_reader(venue):
    devices = OfficeVenue(open_authority(venue / "authority"))
    office, bar, replacement = Office(devices), Register(devices, "Bar A"), Register(devices, "Bar A")
    office.deliver({("bar a", 1): 10, ("bar a", 2): 1})
    bar.sell({1: -1}, about=bar.sell({1: 3, 2: 3}).nonce)
    replacement.sales = bar.sales
    replacement.sell({1: 4})
    store(venue, office.log, *bar.logs, *replacement.logs)
    with running_office(venue) as browser:
        assert "Bar A Fries 1 3 2 oversold Bar A Beer 10 6 4" in browser.get("/lists").text
        assert "Bar A Fries" not in browser.get("/lists?search=beer").text


def test_vouchers_are_created_once_and_printed_again_without_the_used_ones(venue):
    with running_office(venue) as browser:
        page = browser.get("/lists")
        assert "from 1 to 2000" in browser.submit(page, "/lists/vouchers", count="-1", worth="5").text
        preview = browser.submit(page, "/lists/vouchers", count="3", worth="12,50", label="<Lunch>")
        assert "Total value: EUR 37.50" in preview.text
        sheet, again = browser.confirm(preview), browser.confirm(preview)
    printed = re.findall(r"<Lunch> · EUR 12.50 ([-\d]+)", sheet.text)
    numbers, office = list(map(strip_separators, printed)), trio.run(load_office, venue)
    assert [voucher_value(office.views.card_mac_key(office.config), number) for number in numbers] == [1250] * 3
    assert all(qr_svg(number, error="q") in again.html for number in numbers)
    bar, sale = Register(OfficeVenue(open_authority(venue / "authority")), "Bar A"), cash_sale("Bar A", 1, {1: 1})
    paid = Tender(PaymentMethod.VOUCHER, 100, numbers[0].encode())
    bar.logs[0].append(Kind.SALE, SaleBody(1, sale.nonce, sale.order, (paid,)).encode())
    store(venue, *bar.logs)
    with running_office(venue) as browser:
        (link,) = (link for link in browser.get("/lists").links if "batch=" in link)
        assert re.findall(r"[-\d]{24}", browser.get(link).text) == printed[1:]
        (venue / "voucher-batches/1.json").write_text("{")
        assert "cannot be read" in browser.get("/lists").text
