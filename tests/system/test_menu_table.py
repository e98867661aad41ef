"""The price list's table in a browser, by keyboard alone."""

import pytest
import trio

from mesh.office.state import load_office
from tests.support.browser.accessibility import inspect_page
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import CONTROL, OfficeUser, form_for
from tests.support.menu import MENU, MenuTable
from tests.support.office import running_office
from tests.support.processes.deployment import create_office

pytestmark = pytest.mark.full
FOOD = [f"Dish {number}" for number in range(1, 18)]


@pytest.fixture
def office(tmp_path, stack):
    create_office(tmp_path / "event")
    office = stack.enter_context(running_office(tmp_path / "event"))
    office.get("/sales")  # Waits until the event is read.
    return office


@pytest.fixture
def user(office, tmp_path, stack, require_program):
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    user = OfficeUser(browser.open("about:blank"))
    user.tab.call("Page.bringToFront")
    user.sign_in(f"{office.origin}/#{office.token}")
    user.open("/lists")
    return user


def preview(user):
    user.tab.call("Input.dispatchKeyEvent", type="keyDown", key="Enter", modifiers=CONTROL)
    user.see_element(form_for("/confirm"))


def go_back(user):
    """Press the browser's Back button."""
    history = user.tab.call("Page.getNavigationHistory")
    user.tab.call("Page.navigateToHistoryEntry", entryId=history["entries"][history["currentIndex"] - 1]["id"])


def cell(row, column):
    return f".menu tbody tr:nth-child({row}) [data-column={column}]"


def table(user, *columns):
    """Return these cells of each row but the blank one at the end."""
    read = f"(row) => {list(columns)}.map((column) => row.querySelector(`[data-column=${{column}}]`).value)"
    return user.tab.run(f"[...document.querySelectorAll('.menu tbody tr')].slice(0, -1).map({read})")


def test_pasted_cells_fill_the_table_from_any_column(user):
    user.paste("#new-product", 'Beer\t4.50\t19\r\n"Pizza\n12"""\t9\t7\r\n\r\n')
    assert table(user, "product", "price", "vat") == [["Beer", "4.50", "19"], ['Pizza 12"', "9", "7"]]
    user.paste(cell(2, "price"), "5\n120\n")
    user.paste(cell(3, "product"), "Hamper\n")
    user.paste(cell(1, "category"), "Drink\tCup\nFood\t\n")
    assert table(user, "product", "price", "category") == [
        ["Beer", "4.50", "Drink"],
        ["Cup", "", ""],
        ['Pizza 12"', "5", "Food"],
        ["Hamper", "120", ""],
    ]
    user.paste(cell(2, "price"), "2")
    preview(user)
    text = user.see("Cup becomes a deposit")
    assert "120.00" in text and "5120" not in text


def test_pasted_header_names_the_columns(user):
    user.paste("#new-product", "Artikel\tMwSt. (%)\tPrice (net)\tPreis in EUR\tStaff price\nBier\t19\t4\t4,76\t3\n")
    assert table(user, "product", "price", "vat", "staff") == [["Bier", "4,76", "19", "3"]]
    assert (
        user.see_element("#pasted")
        == "Pasted 1 row, by their headings. Products: 0 updated, 1 added. Left out: Price (net)."
    )
    user.see_element(cell(1, "staff"))
    user.paste(cell(1, "price"), "Price\n6\n")
    assert table(user, "product", "price") == [["Bier", "6"]]


def test_pasted_products_update_their_own_rows(user):
    user.paste("#new-product", "Product\tPrice\tVAT\tDeposit\nFries\t4\t7\t\nWine\t6\t19\t2\nBeer\t5\t19\t\n")
    user.paste(cell(1, "product"), "Product\tPrice\nbeer\t5.50\nCola\t3\n\t\nFries\t4.50\n")
    assert table(user, "product", "price", "vat", "deposit") == [
        ["Fries", "4.50", "7", ""],
        ["Wine", "6", "19", "2"],
        ["Beer", "5.50", "19", ""],
        ["Cola", "3", "", ""],
    ]
    assert user.see_element("#pasted") == "Pasted 3 rows, by their headings. Products: 2 updated, 1 added."
    user.paste(cell(1, "product"), "Product\tPrice\tBars\nTea\t2\tMain\nTea\t3\tBeach\n")
    user.paste(cell(1, "product"), "Product\tPrice\tBars\nTea\t4\tBeach\n")
    user.paste(cell(1, "product"), "Wine\t7\nTea\t5\n")
    assert 'Copy "Sold at" too' in user.see_element("#pasted.error")
    assert table(user, "price") == [["4.50"], ["6"], ["5.50"], ["3"], ["2"], ["4"]]


def test_paste_that_does_not_fit_changes_nothing(user):
    user.add_products(("Tea", "2"))
    for column, text, cause in (
        ("product", "Dish\t5\n" * 500, "501 rows, but the limit is 500"),
        ("price", '"5\n120"\n', "several values: 5 and 120"),
        ("bars", "Main\tBeach\n", 'no column for "Beach"'),
        ("deposit", "Cup\tBeach\n", 'yes or no, not "Beach"'),
    ):
        user.paste(cell(1, column), text)
        assert cause in user.see_element("#pasted.error")
        assert table(user, "product", "price", "deposit", "bars") == [["Tea", "2", "", ""]]
    user.paste(cell(1, "product"), "".join(f"Dish {number}\t5\n" for number in range(499)))
    preview(user)
    user.see("500 products")


def test_column_of_numbers_is_not_joined_in_another_form(user):
    user.activate("#create-vouchers summary")
    user.paste("[name=worth]", "5\n120\n")
    assert user.tab.run("document.activeElement.value") == ""
    assert "several numbers" in user.tab.run("document.activeElement.validationMessage")
    user.tab.press("5")
    assert user.tab.run("document.activeElement.validity.valid")


def test_drafts_outlast_their_previews_until_they_are_confirmed_or_discarded(user):
    user.add_products(("Tea", "2"))
    assert user.would_be_asked()
    preview(user)
    user.open("/sales")
    user.see("Not confirmed yet: Publish the price list")
    assert inspect_page(user.tab) == []

    user.tab.navigate(user.tab.run("location.origin") + "/lists/person")
    user.fill("/lists/person", name="Ann")
    assert user.would_be_asked()
    user.submit("/lists/person")
    user.open("/lists")
    user.see("Not published yet")
    assert table(user, "product", "price") == [["Tea", "2"]] and user.would_be_asked()
    user.submit(MENU)
    user.confirm()

    user.go(".notice.draft a")
    assert user.tab.run("document.querySelector('[name=name]').value") == "Ann" and user.would_be_asked()
    user.go("a[data-discard]")
    assert "Not confirmed yet" not in user.see("No staff list yet") and not user.would_be_asked()

    user.add_products(("Cola", "3"))
    preview(user)
    user.open("/sales")
    user.activate(".notice.draft button")
    user.open("/lists")
    assert table(user, "product") == [["Tea"]]


def test_refused_pin_is_explained_and_the_name_is_kept(user):
    user.follow("/lists/person")
    user.submit("/lists/person", name="Ann", pin="12")
    assert "4 to 8 digits" in user.see_element("#form-error")
    assert user.tab.run("document.querySelector('[name=name]').value") == "Ann"


def test_chosen_pin_must_be_typed_again_after_going_back(user):
    user.follow("/lists/person")
    user.submit("/lists/person", name="Ann", pin="2468")
    user.go("#go-back")
    user.see("Type it again")
    user.activate("details.fold summary")
    assert not user.tab.run("document.querySelector('[name=pin]').form.reportValidity()")
    assert user.tab.run("document.activeElement.name") == "pin"
    user.submit("/lists/person", pin="2468")
    user.confirm()
    user.see("2468")


def test_deposit_can_be_entered_before_its_drink(user):
    user.add_products(("Cup", "2", "19"), ("Beer", "5", "19", "", "cup"))
    preview(user)
    user.see("Cup becomes a deposit")


def test_corrected_deposit_leaves_no_tick(user):
    drinks = ((name, "3", "19", "", "Tea") for name in ("Coffee", "Latte"))
    user.add_products(("Tea", "2", "19"), ("Cup", "2", "19"), *drinks)
    for position in (3, 4):
        user.type(f"tr:nth-child({position}) [data-column=deposit]", "Cup")
    preview(user)
    user.see("Cup becomes a deposit")
    assert "Tea becomes a deposit" not in user.tab.run("document.body.innerText")


def test_preview_shortcut_does_not_press_the_focused_button(user):
    user.add_products(("Tea", "2", "19"), ("Coffee", "3", "19"))
    user.focus("tr:first-child [value=remove]")
    preview(user)
    user.see("Tea")


def test_menu_is_entered_and_changed_in_place(user, tmp_path):
    def published():
        return trio.run(lambda: load_office(tmp_path / "event", read_only=True)).views.catalogue.current()

    # After a drink with a new deposit, Enter leads to that deposit's price.
    drinks = ("Beer", "5", "19", "", "Cup"), ("2",), ("Wine", "4", "19", "", "Mug"), ("3",)
    user.add_products(*drinks, ("Cola", "three", "19", "", "cup"), *((name, "7", "7") for name in FOOD))
    user.submit(MENU)
    assert "'Cola': 'three'" in user.see_element("#form-error")
    user.type('[aria-label="Price (EUR), Cola"]', "3")
    preview(user)
    user.confirm()
    assert [product.name for product in published().products] == ["Beer", "Cup", "Wine", "Mug", "Cola", *FOOD]
    assert [(deposit.name, deposit.price_minor) for deposit in published().deposits] == [("Cup", 200), ("Mug", 300)]

    for expected in ("Sold out: Beer.", "Back on sale: Beer."):
        user.activate("[role=switch]", "Beer")
        user.see(expected)

    user.activate("[value=remove]", "Wine")
    user.type("[name=search]", "cup")
    user.tab.press("Enter")
    user.activate("[value=up]", "Cola")
    user.tab.run("void (fetch = () => new Promise(() => {}))")  # A refresh would replace what is being inspected.
    assert inspect_page(user.tab) == []
    user.activate('.skip[href="#preview-prices"]')
    user.submit(MENU)
    assert inspect_page(user.tab) == []
    user.confirm()
    assert [product.name for product in published().products] == ["Beer", "Cola", "Cup", "Mug", *FOOD]
    assert [deposit.name for deposit in published().deposits] == ["Cup", "Mug"]

    for name in ("Mug", "Dish 1"):
        user.focus(f'[aria-label="Returnable, {name}"]')
        user.tab.press(" ")
    user.see("Not published yet")
    preview(user)
    user.confirm()
    assert [deposit.name for deposit in published().deposits] == ["Cup", "Dish 1"]


def test_edits_survive_the_switches_refreshes_and_the_back_button(user, office):
    def see_sold_out(*names):
        labels = "[...document.querySelectorAll('[aria-checked=true]')].map((button) => button.ariaLabel).join()"
        user.tab.until(f"{labels} === {','.join(f'Sold out, {name}' for name in names)!r}")

    def cells():
        return user.tab.run(
            "[...document.querySelectorAll('[name=cell]:not([type])')].map((cell) => cell.value).filter(Boolean)"
        )

    MenuTable(office).add("Beer", "5").add("Wine", "4").publish()
    user.open("/lists")
    user.activate("[value=up]", "Wine")
    user.add_products(("Tea", "2"))
    typed = ["Wine", "4.00", "Beer", "5.00", "Tea", "2"]
    for sold_out in (["Beer"], [], ["Beer"]):
        user.activate("[role=switch]", "Beer")
        see_sold_out(*sold_out)
    assert cells() == typed

    user.focus('[aria-label="Price (EUR), Beer"]')
    office.submit(office.get("/lists"), "/lists/sold-out", sell_out="2")
    see_sold_out("Wine", "Beer")
    assert user.tab.run("document.activeElement.ariaLabel") == "Price (EUR), Beer"
    assert cells() == typed and user.tab.run("document.getElementById('outdated').hidden")

    MenuTable(office).remove("Wine").publish()
    see_sold_out("Beer")
    user.activate("[role=switch]", "Wine")
    assert "not on the price list" in user.see_element("#switched.error")

    user.submit(MENU)
    user.see_element(form_for("/confirm"))
    go_back(user)
    user.see("Not published yet")
    assert cells() == typed

    user.submit(MENU)
    user.confirm()
    user.see("is being published")
    assert user.tab.run("sessionStorage.length") == 0, "a published draft is forgotten"


@pytest.mark.parametrize("width", [1280, 390])
def test_repeated_clicks_stay_with_their_product(user, office, width):
    def aim(label):
        user.tab.run(f"void (window.aimed = document.querySelector('[aria-label=\"{label}\"]'))")
        return user.tab.run("aimed.scrollIntoView({block: 'nearest'}), aimed.getBoundingClientRect().toJSON()")

    def click(box, count=1):
        point = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2}
        for kind in ("mousePressed", "mouseReleased"):
            user.tab.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=count, **point)

    MenuTable(office).add("Beer", "5").add("Wine", "4").add("Tea", "2").publish()
    user.tab.resize(width, 1200)
    user.open("/lists")
    switch = aim("Sold out, Wine")
    click(switch)
    user.tab.until("aimed.ariaChecked === 'true'")
    click(switch, count=2)
    assert user.tab.run("document.getElementById('switched').textContent") == "Sold out: Wine."
    for state in ("", "Sync is paused. " * 9):
        user.tab.run(f"document.getElementById('sync-state').textContent = {state!r}")
        assert aim("Sold out, Wine") == switch

    arrow = aim("Move up, Tea")
    click(arrow)
    click(arrow)
    names = user.tab.run("[...document.querySelectorAll('[data-column=product]')].map((cell) => cell.value)")
    assert names == ["Tea", "Beer", "Wine", ""]
    assert user.tab.run("document.querySelector('[data-column=deposit]').checkVisibility()")
