"""The price list's table, its Sold out switches, and typed deliveries and counts."""

import html
import re

import pytest
import trio

from gateway.office.sales_reader import survey_stock
from mesh.core.kinds import Kind
from mesh.limits import PRICE_HOURS_MAX, PRODUCTS_MAX
from mesh.office.settings import new_event_fields
from mesh.office.state import load_office
from mesh.office.venue import create_venue
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.views.lists.stock import StockLevel
from mesh.shell.identity.authority import open_authority
from mesh.shell.system.clock import unix_ms
from tests.support.devices.replicas import OFFLINE, store_logs
from tests.support.guest_page import OfficeVenue
from tests.support.menu import MENU, TICKED, MenuTable
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.register.stock import Office, Register

PRICES = "product;price;vat;deposit;bars\nBeer;5;19;Cup;\nBeer;6;19;Cup;Beach\nWine;4;19;Mug;\nCup;2;;;\nMug;3;;;\n"
COUNT, DELIVERY = "/lists/count", "/lists/delivery"


@pytest.fixture
def venue(tmp_path):
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    return tmp_path / "event"


@pytest.fixture
def browser(venue):
    with running_office(venue) as signed_in:
        upload(signed_in, PRICES)
        yield signed_in


def upload(browser, text):
    return browser.confirm(browser.submit(browser.get("/lists"), "/lists/prices", list=text.encode()))


def published(venue):
    return trio.run(lambda: load_office(venue, read_only=True)).views.catalogue.current()


def prices(venue):
    return [(product.name, product.price_minor) for product in published(venue).products]


def store(venue, *logs):
    (venue / "manager/replica.db").unlink(missing_ok=True)
    store_logs(venue / "manager", *logs)


def test_several_changes_share_one_preview_of_old_and_new_values(browser, venue):
    table = (
        MenuTable(browser)
        .remove("Wine")
        .add("=<b>Soup", "4,5", vat="7", deposit="Bowl")
        .add("Bowl", "1", returnable=TICKED)
    )
    table.row("Beer", "Beach").update({"price": "6.50", "new price": "4"})
    table.rows.insert(0, table.rows.pop(4))
    preview = table.add("", "").preview(hours="5-7pm")
    assert "Beer Beach Changed was EUR 6.00 now EUR 6.50 was none now EUR 4.00" in preview.text
    assert "Mug Moved was 5 now 1" in preview.text and "=<b>Soup New EUR 4.50 7 % Bowl (EUR 1.00)" in preview.text
    assert "Wine Removed was EUR 4.00" in preview.text and "use its Sold out switch" in preview.text
    browser.confirm(preview)
    assert prices(venue) == [("Mug", 300), ("Beer", 500), ("Beer", 650), ("Cup", 200), ("=<b>Soup", 450), ("Bowl", 100)]
    assert [deposit.name for deposit in published(venue).deposits] == ["Mug", "Cup", "Bowl"]
    assert published(venue).products[2].hours == ((17 * 60, 19 * 60, 400),)
    assert "is unchanged" in MenuTable(browser).preview().text


@pytest.mark.parametrize(
    ("name", "cells", "error"),
    [
        ("Wine", {"price": "two"}, "'Wine': 'two' is not"),
        ("Wine", {"product": "DRINKS:", "price": "", "vat": "", "deposit": ""}, "'DRINKS:' has no price"),
        ("Wine", {"product": ""}, "Row 3 has no name"),
        ("Wine", {"product": "Beer"}, "duplicates 'Beer'"),
        ("Wine", {"deposit": "Jug"}, "'Wine': the deposit 'Jug' is neither"),
        ("Wine", {"new price": "3"}, "needs a time range"),
        ("Mug", {"removed": True}, "it is the deposit of Wine"),
        ("Mug", {"returnable": ""}, "'Wine': the deposit 'Mug' is not returnable"),
        ("Wine", {"deposit": "tea"}, "'Wine': the deposit 'Tea' is not returnable"),
        ("Wine", {"returnable": TICKED}, "'Wine': a returnable item cannot have the deposit 'Mug'"),
    ],
)
def test_refused_edit_names_its_row_and_keeps_everything(browser, name, cells, error):
    table = MenuTable(browser).set(name, **cells).add("Tea", "2").remove("Beer")
    table.rows[:2] = reversed(table.rows[:2])
    table.row("Beer", "Beach")["bars"] = ""
    refused = table.preview()
    assert error in refused.text
    assert MenuTable(browser, refused).rows == table.rows


@pytest.mark.parametrize("rows", ["", "7", "[]", "[[0]]", '[[99,false,"a"]]', "[" * 5000], ids=range(6))
def test_malformed_or_partial_table_removes_nothing(browser, rows):
    assert "could not be read" in browser.submit(browser.get("/lists"), MENU, rows=rows).text


def test_search_hides_rows_without_dropping_them(browser, venue):
    page = browser.get("/lists?search=wine")
    assert len(re.findall(r"<tr data-origin=\S+ hidden>", page.html)) == 4
    MenuTable(browser, page).set("Wine", price="4.20").publish()
    assert prices(venue) == [("Beer", 500), ("Beer", 600), ("Wine", 420), ("Cup", 200), ("Mug", 300)]


def test_refresh_leaves_out_the_table_but_no_live_part(browser):
    whole, refresh = browser.get("/lists").html, browser.http.get("/lists", headers={"x-refresh": "1"}).text
    assert 'name="cell"' in whole and 'name="cell"' not in refresh
    assert re.findall("<[^<]* data-live.*?>", refresh) == re.findall("<[^<]* data-live.*?>", whole) != []


def test_changes_from_elsewhere_survive_even_after_going_back(browser, venue):
    stale = MenuTable(browser).set("Beer", price="5.50").set("Wine", price="4.50")
    elsewhere = MenuTable(browser).set("Beer", price="5.20", category="Tap").set("Cup", price="2.50").remove("Wine")
    elsewhere.row("Beer", "Beach")["removed"] = True
    elsewhere.add("Tea", "2").publish()
    back = browser.get(html.unescape(re.search(r'href="([^"]+)">Go back', stale.preview().html)[1]))
    preview = MenuTable(browser, back).preview()
    assert "changed elsewhere" in preview.text and "'price' of Beer was changed to '5.20'" in preview.text
    assert "'Wine' was removed or renamed elsewhere" in preview.text
    browser.confirm(preview)
    assert prices(venue) == [("Beer", 550), ("Cup", 250), ("Mug", 300), ("Tea", 200), ("Wine", 450)]
    assert published(venue).products[0].category == "Tap"


def test_renamed_deposits_stay_deposits(browser, venue):
    preview = MenuTable(browser).remove("Wine").set("Mug", product="Jug").set("Cup", product="Glass").preview()
    assert "Mug is now called Jug, and stays returnable" in preview.text and "Mug is removed" not in preview.text
    browser.confirm(preview)
    glass, jug = published(venue).deposits
    assert (glass.name, jug.name, published(venue).products[0].deposit) == ("Glass", "Jug", glass.number)


@pytest.mark.parametrize("is_at_once", [True, False])
def test_wrong_deposit_goes_back_on_sale_in_its_place(browser, venue, is_at_once):
    upload(browser, "product;price;deposit\nWater;2;\nCola;3;\nBeer;5;Cup\nCup;2;\nMug;3;\n")
    before = published(venue)
    MenuTable(browser).set("Cola", deposit="Water").set("Water", returnable=TICKED).publish()
    table = MenuTable(browser).set("Cola", deposit="")
    if not is_at_once:
        preview = table.preview()
        assert "stays returnable: it is not on sale, and each return pays out EUR 2.00. To sell it" in preview.text
        browser.confirm(preview)
        table = MenuTable(browser)
    preview = table.set("Water", returnable="").preview()
    assert "Water Changed was yes now no" in preview.text
    browser.confirm(preview)
    assert published(venue).products == before.products


def test_product_that_looks_like_a_return_is_pointed_out(browser):
    preview = MenuTable(browser).add("Mug Back", "3").preview()
    assert "Mug Back charges its price, but looks like the button that refunds Mug" in preview.text
    assert "is being published to all registers." in browser.confirm(preview).text
    assert "new: Mug Back, EUR 3.00" in browser.get("/changes").text


@pytest.mark.parametrize(
    ("cells", "label"),
    [
        *(({"price": price}, "Price (EUR)") for price in ("", "two", "99999999")),
        *(({"deposit": deposit}, "Deposit") for deposit in ("Jug", "Beer", "beer")),
        ({"returnable": TICKED}, "Deposit"),
        ({"vat": "190"}, "VAT (%)"),
        ({"category": "c" * 33}, "Category"),
    ],
)
def test_error_marks_its_cell(browser, cells, label):
    refused = MenuTable(browser).set("Wine", **cells).preview()
    assert re.findall(r'aria-label="([^"]*)"[^>]* aria-invalid', refused.html) == [f"{label}, Wine"]


def test_duplicate_name_marks_both_rows(browser):
    refused = MenuTable(browser).add("Wine", "3").preview()
    assert re.findall(r'aria-label="([^"]*)"[^>]* aria-invalid', refused.html) == ["Product, Wine"] * 2


def test_deposit_warning_follows_the_row_and_not_its_price(browser):
    MenuTable(browser).set("Cup", price="3").publish()
    both = MenuTable(browser).set("Mug", product="Jug").set("Cup", product="Glass").preview().text
    assert "Mug is now called Jug" in both
    assert "Cup is now called Glass" in both
    handed_on = MenuTable(browser).set("Mug", product="Jug", price="5").set("Cup", product="Mug").preview().text
    assert "Jug will refund EUR 5.00, even if the guest paid EUR 3.00" in handed_on
    assert "Cup is now called Mug" in handed_on
    uploaded = browser.submit(
        browser.get("/lists"), "/lists/prices", list=PRICES.replace("Mug;3", "Mug;4").replace("Mug", "Jug").encode()
    )
    assert "Mug is removed, no register accepts its returns, unless a new deposit stands in for it" in uploaded.text


def test_renamed_deposit_is_previewed_as_a_payout(browser):
    preview = MenuTable(browser).set("Wine", deposit="").set("Mug", product="Souvenir mug", price="8").preview()
    assert "Souvenir mug, and stays returnable: it is not on sale, and each return pays out EUR 8.00" in preview.text
    assert "Mug Souvenir mug Changed was EUR 3.00 now EUR 8.00" in preview.text


def test_drink_that_a_file_made_a_deposit_is_restored_in_one_edit(browser, venue):
    right = "product;price;deposit\nGin;6;\nLager;5;Cup\nCup;2;\n"
    upload(browser, right)
    before = published(venue)
    upload(browser, right.replace("Gin;6;", "Gin;6;Lager"))
    preview = browser.submit(browser.get("/lists"), "/lists/prices", list=right.encode())
    assert "Lager stays returnable, so its deposit Cup is not used" in preview.text
    MenuTable(browser).set("Gin", deposit="").set("Lager", returnable="").publish()
    assert published(venue).products == before.products


def test_sold_out_follows_its_product_through_edits(browser, venue):
    def switched_on(page):
        return re.findall(r'aria-checked="true" aria-label="Sold out, (.*?)"', page.html)

    page = browser.get("/lists")
    assert "Sold out, Cup" not in page.html
    for number in ("2", "3"):
        page = browser.submit(page, "/lists/sold-out", sell_out=number)
    assert switched_on(page) == ["Beer", "Wine"] and "Sold out: Beer (Beach), Wine." in page.text
    table = MenuTable(browser).set("Wine", product="Mulled wine", bars="Beach")
    table.rows[:2] = reversed(table.rows[:2])
    assert "Sold out: Beer (Beach), Mulled wine (Beach)." in table.publish().text
    page = browser.submit(page, "/lists/sold-out", bring_back=str(published(venue).products[2].number))
    assert switched_on(page) == ["Beer"]
    assert "Choose a product" in browser.submit(page, "/lists/sold-out", sell_out="²").text


@pytest.mark.full
def test_largest_list_is_edited_in_every_row(browser, venue):
    hours = ";".join(f"{hour:02}:00-{hour + 1:02}:00" for hour in range(PRICE_HOURS_MAX))
    rows = [f"{'Süßmost ' * 2}{number};5;19;7;Drinks;4;{'3;' * 8 * (number < 20)}" for number in range(PRODUCTS_MAX)]
    rows = [row if number < 20 else row + ";" * 8 for number, row in enumerate(rows)]
    upload(browser, "\n".join([f"product;price;vat;vat away;category;staff;{hours}", *rows]))
    table = MenuTable(browser)
    table.rows = [row | {"price": "6", "vat": "20", "staff": "5"} for row in reversed(table.rows)]
    table.publish()
    assert [price for _, price in prices(venue)] == [600] * PRODUCTS_MAX and prices(venue)[0][0].endswith("499")
    table = MenuTable(browser)
    table.rows = [row | {"category": "Ж" * 32} for row in table.rows]
    assert "total size limit" in (refused := table.preview()).text and MenuTable(browser, refused).rows == table.rows


def test_removing_a_deposit_warns_of_those_that_are_out(venue, tmp_path):
    devices = OfficeVenue(open_authority(venue / "authority"))
    office, bar = Office(devices), Register(devices, "Bar A")
    with_mug = (Product(1, "Beer", "", 650, None, deposit=3), Product(3, "Mug", "", 300, None))
    office.log.append(Kind.CATALOGUE, Catalogue(with_mug, (office.prices.digest,)).encode())
    bar.sell({3: -1}, about=bar.sell({1: 3, 3: 3}).nonce)
    store(venue, office.log, *bar.logs)
    warning = "no register accepts its returns. Up to 2 may still be out (EUR 6.00)"
    (tmp_path / "prices.csv").write_text("product;price\nBeer;6.50\n")
    assert warning in tapmesh("catalogue", "publish", tmp_path / "prices.csv", "--venue", venue, "--dry-run")
    with running_office(venue) as browser:
        dearer = MenuTable(browser).set("Mug", price="5").preview().text
        assert "Mug will refund EUR 5.00, even if the guest paid EUR 3.00. Up to 2 may still be out" in dearer
        assert warning in MenuTable(browser).set("Beer", deposit="").set("Mug", returnable="").preview().text
        renamed = MenuTable(browser).set("Mug", product="Jar", price="4").preview()
        assert "Jar will refund EUR 4.00, even if the guest paid EUR 3.00. Up to 2 may still be out" in renamed.text
        browser.confirm(renamed)
        MenuTable(browser).set("Jar", product="Beaker").publish()
        MenuTable(browser).add("Mug", "12").publish()
        preview = MenuTable(browser).set("Beer", deposit="").remove("Beaker").preview()
        assert "Up to 2 may still be out (EUR 8.00)" in preview.text
        assert "no register accepts its returns" in preview.text and "Sold out switch" not in preview.text
        browser.confirm(preview)
    assert prices(venue) == [("Beer", 650), ("Mug", 1200)]


def test_former_deposit_of_a_stored_event_pays_out_only_once_it_is_ticked(venue):
    devices = OfficeVenue(open_authority(venue / "authority"))
    office = Office(devices)
    beer, mug = Product(1, "Beer", "", 650, None), Product(3, "Mug", "", 300, None)
    before = Catalogue((beer, Product(2, "Wine", "", 400, None, deposit=3), mug), (office.prices.digest,))
    office.log.append(Kind.CATALOGUE, before.encode())
    office.log.append(Kind.CATALOGUE, Catalogue((beer, mug), (decode_catalogue(before.encode()).digest,)).encode())
    store(venue, office.log, *Register(devices, "Bar A").logs)
    with running_office(venue) as browser:
        MenuTable(browser).set("Beer", price="7").publish()
        assert prices(venue) == [("Beer", 700), ("Mug", 300)] and not published(venue).deposits
        preview = MenuTable(browser).set("Mug", returnable=TICKED).preview()
        assert "Mug becomes a deposit" in preview.text and "Mug Changed was no now yes" in preview.text
        browser.confirm(preview)
    assert [deposit.name for deposit in published(venue).deposits] == ["Mug"]


@pytest.fixture
def bar(venue):
    """Bar A has sold 3 of 10 beers, and 3 of 1 fries."""
    devices = OfficeVenue(open_authority(venue / "authority"))
    office, bar = Office(devices), Register(devices, "Bar A")
    office.deliver({("Bar A", 1): 10, ("Bar A", 2): 1})
    bar.sell({1: 3, 2: 3})
    store(venue, office.log, *bar.logs)
    return bar


def enter(browser, route, page=None, **numbers):
    fields = {f"number:{name}": number for name, number in numbers.items()}
    return browser.submit(page or browser.get(route), route, **fields)


def test_oversold_stock_needs_action_until_it_is_counted(venue, bar):
    with running_office(venue) as browser:
        overview = browser.get("/overview")
        assert "Bar A has sold more than was delivered: 2 Fries" in overview.text
        form = browser.get(next(link for link in overview.links if link.startswith(COUNT)))
        refused = enter(browser, COUNT, form, Beer="-1", Fries="0")
        assert "'Beer': a count cannot be negative" in refused.text
        assert "24 adds" not in enter(browser, COUNT, form, Beer="2.5").text
        preview = enter(browser, COUNT, refused, Beer="5")
        assert "sales may be missing from Bar A." in preview.text
        assert "Bar A Beer Unknown 5 Unknown Bar A Fries Unknown 0 Unknown" in preview.text
        assert "Bar A Fries 3 3 0 Bar A Beer 8 3 5" in browser.confirm(preview).text
        assert "sold more" not in browser.get("/overview").text


@pytest.mark.parametrize(("minutes", "stock"), [(1, "8 4 4"), (-1, "9 4 5")])
def test_sale_that_arrives_during_the_preview_of_a_count_is_deducted_if_it_is_later(venue, bar, minutes, stock):
    with running_office(venue) as browser:
        preview = enter(browser, COUNT, Beer="5")
        bar.restart(time_ms=unix_ms() + minutes * 600_000)
        bar.sell({1: 1})
        with browser.office.sync.paused():
            store_logs(venue / "manager", bar.logs[-1])
        assert f"Bar A Beer {stock}" in browser.confirm(preview).text


def test_count_that_matches_is_not_lowered_by_a_late_sale(venue, bar, tmp_path):
    (counts := tmp_path / "counts.csv").write_text("bar;product;number\nBar A;Beer;7\n")
    tapmesh("stock", "count", counts, "--venue", venue, *OFFLINE)
    bar.restart(time_ms=bar.logs[-1].time_ms)
    bar.sell({1: 2})
    store_logs(venue / "manager", bar.logs[-1])
    assert survey_stock(venue).levels["bar a", 1] == StockLevel(delivered=12, taken=5)


def test_renamed_product_keeps_its_stock_and_a_removed_one_can_be_counted(venue, bar):
    with running_office(venue) as browser:
        MenuTable(browser).set("Beer", product="Lager").remove("Fries").publish()
        counted = browser.confirm(enter(browser, COUNT, Lager="6", Fries="2")).text
        assert "Bar A Fries 5 3 2 Bar A Lager 9 3 6" in counted and "Bar A Beer" not in counted
        MenuTable(browser).set("Lager", product="Fries").publish()
    assert [product.number for product in published(venue).products] == [2], "the name means the one that has stock"


def test_rows_that_swap_names_only_change_places(browser, venue):
    upload(browser, "product;price\nBeer;5\nWine;4\n")
    MenuTable(browser).set("Beer", product="x", price="4").set("Wine", product="Beer").set(
        "x", product="Wine"
    ).publish()
    assert [(one.name, one.number) for one in published(venue).products] == [("Wine", 3), ("Beer", 1)]


def test_row_that_leaves_its_namesakes_is_a_new_product(browser, venue):
    table = MenuTable(browser)
    table.row("Beer", "Beach")["product"] = "Beach beer"
    table.publish()
    assert [product.number for product in published(venue).products] == [1, 6, 3, 4, 5]


def test_typed_delivery_may_be_repeated_after_a_warning(venue, bar):
    with running_office(venue) as browser:
        assert "at least one product" in enter(browser, DELIVERY).text
        assert "'Beer': '2.5' is not a whole number" in enter(browser, DELIVERY, Beer="2.5").text
        first = enter(browser, DELIVERY, Beer="24")
        browser.confirm(first)
        second = enter(browser, DELIVERY, Beer="24")
        assert "recorded before" in second.text and "recorded before" not in first.text
        assert "Bar A Beer 58 3 55" in browser.confirm(second).text


def test_register_whose_bar_was_counted_has_no_stock_of_its_own(venue, bar, tmp_path):
    sheet = tmp_path / "stock.csv"

    def run(command, rows, **expected):
        sheet.write_text(f"bar;product;number\n{rows}\n")
        return " ".join(tapmesh("stock", command, sheet, "--venue", venue, *OFFLINE, **expected).split())

    tapmesh("venue", "bars", "set", "Main", "Bar A", "--venue", venue, *OFFLINE)
    run("count", "Main;Beer;181\nMain;Fries;0")
    assert "count Main instead" in run("count", "Bar A;Beer;90", code=2)
    assert "already recorded" in run("deliver", "Bar A;Beer;10\nBar A;Fries;1")
    delivered = run("deliver", "Bar A;Beer;24")
    assert "are booked to Main" in delivered and "Bar Product Change Main Beer +24" in delivered
    assert {key: level.left for key, level in survey_stock(venue).levels.items()} == {("main", 1): 205, ("main", 2): 0}
    with running_office(venue) as browser:
        assert "Bar A" not in browser.get(COUNT).html


def test_count_by_command_is_idempotent(venue, bar, tmp_path):
    (counts := tmp_path / "counts.csv").write_text("bar;product;number\nbar a;Beer;\nbar a;Fries;0\n")
    command = ("stock", "count", counts, "--venue", venue, *OFFLINE)
    preview = tapmesh(*command, "--dry-run")
    assert "Dry run" in preview and "sales may be missing from Bar A." in preview
    assert "Recorded a count of 1 line for Bar A" in tapmesh(*command)
    tapmesh(*command)
    assert "Bar A Beer 10 Bar A Fries 3" in " ".join(tapmesh("stock", "show", "--venue", venue).split())
