"""Going back from a preview shows the form as it was submitted, but without its secrets."""

import html
import re

import pytest

from tests.support.menu import MenuTable
from tests.support.office import running_office
from tests.support.processes.deployment import create_office

PERSON = "/lists/person"


@pytest.fixture
def browser(tmp_path):
    create_office(tmp_path / "event")
    with running_office(tmp_path / "event") as signed_in:
        yield signed_in


def go_back(browser, preview):
    return browser.get(html.unescape(re.search(r'href="([^"]+)">Go back', preview.html)[1]))


def test_product_keeps_its_fields_and_a_missing_vat_rate_is_mentioned_once(browser):
    preview = MenuTable(browser).add("Beer", "4.50", category="Drinks").preview()
    assert "No VAT rate for Beer" in preview.text
    table = MenuTable(browser, go_back(browser, preview))
    assert [table.row("Beer")[name] for name in ("price", "category")] == ["4.50", "Drinks"]
    assert "form-error" not in table.page.html
    assert "No VAT rate" not in table.set("Beer", vat="19").preview().text

    browser.confirm(preview)
    assert "No VAT rate" not in MenuTable(browser).add("Ale", "5", vat="19").preview().text


def test_folded_form_is_open_again(browser):
    form = go_back(browser, browser.submit(browser.get("/settings"), "/settings/limits", cap="77"))
    assert form.fields("/settings/limits")["cap"] == ["77"]
    assert re.findall(r'<details id="([\w-]+)" class="action" name="action" open', form.html) == ["limits"]


def test_pin_is_shown_neither_after_a_preview_nor_after_an_error(browser):
    preview = browser.submit(browser.get(PERSON), PERSON, name="Ann", pin="80417263")
    refused = browser.submit(browser.get(PERSON), PERSON, name="", pin="80417263")
    assert "form-error" in refused.html and "80417263" not in refused.html
    form = go_back(browser, preview)
    assert form.fields(PERSON)["name"] == ["Ann"] and "80417263" not in form.html


def test_form_on_the_page_of_an_upload_needs_no_second_upload(browser):
    choices = browser.submit(browser.get("/tickets"), "/tickets/upload", list=b"ticket,amount\nk3Xw9-ticket-1,20.00\n")
    form = go_back(browser, browser.submit(choices, "/tickets/import", withdraw_absent="on"))
    assert form.fields("/tickets/import")["withdraw_absent"] == ["on"]
    browser.confirm(browser.submit(form, "/tickets/import"))
    assert "Withdrawn EUR 0.00 Never loaded EUR 20.00 Total imported EUR 20.00" in browser.get("/tickets").text
