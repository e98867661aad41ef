"""The Settings page: values in words, stale tabs, and errors that name its own controls."""

import re

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue, read_config
from tests.support.office import running_office


@pytest.mark.full
def test_refusals_name_controls_and_change_nothing(tmp_path):
    venue = tmp_path / "event"
    trio.run(create_venue, venue, "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    CliRunner().invoke(main, ["venue", "enrol", "Bar", "--role=reader", f"--venue={venue}", f"--device={tmp_path}/bar"])
    with running_office(venue) as browser:
        page = browser.get("/settings")
        CliRunner().invoke(main, ["venue", "limits", "--next-period", f"--venue={venue}"])
        before = read_config(venue)
        assert "period" not in page.text.lower()
        released_form = page.fields("/settings/limits") | {"period": "0"}
        assert "Period 1 has begun" in browser.post("/settings/period", released_form).text
        for form, fields, message in [
            ("limits", {"cap": "0"}, "A per-tap cap of 0 would"),
            ("limits", {"cap": "50", "ceiling": "150"}, "The limits are unchanged"),
            ("limits", {"taps": "99999999999"}, "'Offline taps per wristband' must be from 0"),
            ("limits", {"velocity": "0/1m"}, "number of taps must be from 1"),
            ("limits", {"velocity_minutes": "10m"}, "minutes must be a number up to 60"),
            ("limits", {"velocity_taps": "1/2"}, "number of taps must be a whole number"),
            ("venue", {"seller_name": "x" * 999, "rounding": "1"}, "'Seller's legal name' takes at most"),
            ("venue", {"fiscal": "xx"}, "'Fiscal reporting' takes fr or none"),
        ]:
            text = browser.submit(page, f"/settings/{form}", **fields).text
            assert message in text and "--" not in text and "'tapmesh" not in text
        assert read_config(venue) == before
        text = browser.submit(page, "/settings/keys", step="on").text
        assert "waiting for 1 of 1 device" in text and "If it was destroyed, retire it." in text
        assert "--" not in text and "'tapmesh" not in text


@pytest.fixture
def browser(tmp_path):
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("R", "EUR", ["north", "south"], "50", None))
    with running_office(tmp_path / "event") as signed_in:
        yield signed_in


def test_tap_rate_has_words_and_two_fields(browser):
    page = browser.get("/settings")
    assert "12 taps in 10 minutes" in page.text and "Period 0" not in page.text
    preview = browser.submit(page, "/settings/limits", velocity_minutes="1,67")
    assert "12 taps in 10 minutes 12 taps in 100 seconds" in preview.text
    browser.confirm(preview)
    assert "1 tap in 100 seconds" in browser.confirm(browser.submit(page, "/settings/limits", velocity_taps="1")).text


def test_declared_amount_is_listed_and_saved(browser):
    saved = browser.submit(browser.get("/settings"), "/settings/venue", giveaway_limit_minor="0")
    assert "Giveaways without a supervisor EUR 0.00" in saved.text


def test_defaults_are_amounts_that_follow_what_they_depend_on(browser):
    def amounts(page):
        labels = "Confirm top-ups above", "Giveaways without a supervisor", "Deposit returns without a supervisor"
        return [re.search(rf"{label} EUR (\d\S+( \(default\))?)", page.text)[1] for label in labels]

    page = browser.get("/settings")
    assert amounts(page) == ["100.00 (default)", "50.00 (default)", "250.00 (default)"]
    assert 'placeholder="Default: 250.00"' in page.html and "five times" not in page.html
    page = browser.submit(page, "/settings/venue", seller_name="Saves no default")
    page = browser.confirm(browser.submit(page, "/settings/limits", cap="30"))
    assert amounts(page) == ["60.00 (default)", "30.00 (default)", "150.00 (default)"]
    page = browser.submit(page, "/settings/venue", giveaway_limit_minor="8")
    assert amounts(page) == ["60.00 (default)", "8.00", "40.00 (default)"]


def test_stale_tab_keeps_newer_settings_even_after_an_error(browser):
    stale = browser.get("/settings")
    browser.submit(stale, "/settings/venue", seller_name="First", rounding="0.05")
    refused = browser.submit(stale, "/settings/venue", seller_name="Second")
    assert "was changed to First after you opened this page" in refused.text
    browser.submit(refused, "/settings/venue")
    config = read_config(browser.office.venue)
    assert (config.seller_name, config.cash_rounding_minor) == ("Second", 5)


@pytest.mark.full
def test_stale_tab_keeps_newer_zones_and_key_options(browser):
    stale = browser.submit(browser.get("/settings"), "/settings/keys", step="on")
    browser.submit(stale, "/settings/zones", minutes="20")
    assert "north A courier every 20 minutes" in browser.submit(stale, "/settings/zones").text
    browser.submit(stale, "/settings/zones", remove="on")
    assert "north was removed" in browser.submit(stale, "/settings/zones", minutes="5").text
    browser.submit(stale, "/settings/keys", step="on", keyed_only="on")
    assert "unkeyed chips are declined" in browser.submit(stale, "/settings/keys", step="on", in_bulk="on").text
    browser.submit(stale, "/settings/keys", step="off")
    assert "were turned off" in browser.submit(stale, "/settings/keys", step="on").text


def test_long_amounts_are_grouped_except_in_fields(tmp_path):
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    with running_office(tmp_path / "event") as browser:
        page = browser.get("/settings")
    assert "EUR 100\u202f000.00" in page.html and not re.search(r"\d{5}\.\d\d", page.text)
    assert ["100000.00"] in page.fields("/settings/limits").values()
