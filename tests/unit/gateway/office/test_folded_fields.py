"""Forms ask for little. Their other fields unfold after an error, or if they have a value."""

import re

import pytest
import trio

from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue, read_config
from tests.support.office import running_office

NOTHING_HOSTED = {"keep_ledger": None, "be_register": None}
FOLDED = re.compile(r'<details class="fold">.*?</details>', re.DOTALL)


def asked(page, action):
    """Return the names of the fields that a form shows, and check that no folded one could block its submission."""
    form = re.search(rf'<form method="post" action="{action}".*?</form>', page.html, re.DOTALL)[0]
    assert " required" not in "".join(FOLDED.findall(form))
    return re.findall(r'<(?:select|input type="(?!hidden)\w+") name="(.*?)"', FOLDED.sub("", form))


@pytest.fixture
def browser(tmp_path):
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("R", "EUR", ["north"], "50", None))
    with running_office(tmp_path / "event") as signed_in:
        yield signed_in


@pytest.mark.parametrize(("currency", "cap"), [("eur", "EUR 50.00"), ("JPY", "JPY 8000")])
def test_event_needs_only_a_name_and_a_currency(tmp_path, currency, cap):
    with running_office(tmp_path / "event") as browser:
        assert asked(browser.first_page, "/create") == ["name", "currency"]
        browser.submit(browser.first_page, "/create", name="Lake", currency=currency, zones="", **NOTHING_HOSTED)
    config = read_config(tmp_path / "event")
    assert (config.currency.format(config.per_tap_cap_minor), config.zones) == (cap, ("main",))


def test_currency_without_a_default_cap_asks_for_one(tmp_path):
    with running_office(tmp_path / "event") as browser:
        assert "Unknown currency" in browser.submit(browser.first_page, "/create", name="Lake", currency="coins").text
        refused = browser.submit(browser.first_page, "/create", name="Lake", currency="IDR", **NOTHING_HOSTED)
        assert "no default in IDR" in refused.text and "cap" in asked(refused, "/create")
        browser.submit(refused, "/create", cap="800000")
    assert read_config(tmp_path / "event").per_tap_cap_minor == 800_000_00


def test_settings_unfold_once_they_are_set(browser):
    page = browser.get("/settings")
    assert asked(page, "/settings/limits") == ["cap"]
    assert not {"seller_name", "guest_page"} & {*asked(page, "/settings/venue")}
    refused = browser.submit(page, "/settings/limits", ceiling="")
    assert "ceiling" in asked(refused, "/settings/limits") and "seller_name" not in asked(refused, "/settings/venue")
    browser.submit(page, "/settings/venue", seller_name="Lake Ltd")
    page = browser.confirm(browser.submit(page, "/settings/limits", ceiling="80"))
    assert "ceiling" in asked(page, "/settings/limits")
    assert {"seller_name", "guest_page"} & {*asked(page, "/settings/venue")} == {"seller_name"}


def test_device_is_not_asked_for_the_only_zone(browser):
    page = browser.get("/devices")
    assert {*asked(page, "/devices/add")} == {"name", "kind"} and "Add your first device" in page.text
    assert "Bar register in north" in browser.submit(page, "/devices/add", name="Bar", kind="bar").text
    assert "Add your first device" not in browser.get("/devices").text
