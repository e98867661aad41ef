"""Creating an event, and its lists, devices and settings. Commands check what the pages did."""

import json
import re
import socket

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue
from tests.support.backups import confirm_sheet, unpack
from tests.support.office import running_office


def tapmesh(venue, *words):
    result = CliRunner().invoke(main, [*map(str, words), "--venue", str(venue)])
    assert result.exit_code == 0, result.output
    return " ".join(result.output.split())


@pytest.fixture
def venue(tmp_path):
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    return tmp_path / "event"


@pytest.fixture
def browser(venue):
    with running_office(venue) as signed_in:
        yield signed_in


def enrol(venue, name, role="reader"):
    tapmesh(venue, "venue", "enrol", name, "--role", role, "--device", venue.with_name(name))


def test_new_event_asks_for_a_backup_that_restores(tmp_path):
    venue = tmp_path / "event"
    with running_office(venue) as browser:
        unticked = {"keep_ledger": None, "be_register": None}
        refused = browser.submit(browser.get("/devices"), "/create", name="<Lake>", cap="0", **unticked)
        assert "would decline every sale" in refused.text and refused.fields("/create")["name"] == ["<Lake>"]
        assert browser.submit(refused, "/create", cap="40").url.path == "/"
    with running_office(venue) as browser:
        page = browser.get("/backup")
        assert "Download the backup first" in browser.submit(page, "/backup/confirm", stored="on").text
        backup, key = browser.get("/backup/download").body, confirm_sheet(browser)
        assert "Backup To do" in browser.get("/").text
        assert "Backup Done" in browser.submit(browser.get("/backup"), "/backup/confirm", stored="on").text
        assert "<Lake>" not in browser.get("/").html
    unpack(backup, key, tmp_path / "restored")
    shown = tapmesh(tmp_path / "restored/event", "venue", "show")
    assert "restored from a backup" in shown and "Event: <Lake> Per-tap cap: EUR 40.00" in shown
    with running_office(tmp_path / "restored/event") as browser:
        assert "restored from a backup or moved" in browser.get("/sales").text
        refused = browser.submit(browser.get("/devices"), "/devices/add", name="Bar A", kind="bar")
        assert "Sync with a device first" in refused.text and refused.links.count("/lists#bars") == 2
        assert "tapmesh venue" not in refused.text and "/lists#bars" in browser.get("/payouts").links
        assert "restored from a backup" not in browser.submit(refused, "/devices/moved").text


def test_silent_bar_is_counted_on_every_page_and_is_written_off_under_closing(browser, venue):
    assert "tapmesh" not in browser.get("/closing").text
    enrol(venue, "Bar A")
    overview = browser.wait_for("/", "No recent update from 1 register")
    assert "Write off" not in overview.text and "tapmesh night" not in overview.text
    assert "Write off" in browser.get("/closing").text
    assert "No recent update from 1 register" in browser.get("/sales").text


def test_guest_page_settings_equal_those_of_the_command(browser, venue, tmp_path):
    page = browser.get("/settings")
    assert "Unknown time zone" in browser.submit(page, "/settings/guest-page", time_zone="Mars").text
    tapmesh(venue, "guest-page", "settings", "--out", tmp_path / "page.json", "--contact", "help@example.org")
    ready = browser.submit(page, "/settings/guest-page", contact="help@example.org")
    download = browser.get(next(link for link in ready.links if link.startswith("/job"))) if ready.html else ready
    assert download.body == (tmp_path / "page.json").read_bytes()


def test_stale_price_preview_is_shown_again_instead_of_applied(browser, venue, tmp_path):
    preview = browser.submit(browser.get("/lists"), "/lists/prices", list=b"product;price\n<b>Beer;65,00\n")
    assert "<b>Beer New EUR 65.00" in preview.text
    (tmp_path / "prices.csv").write_text("product,price\n<b>Beer,6.50\n")
    tapmesh(venue, "catalogue", "publish", tmp_path / "prices.csv")
    again = browser.confirm(preview)
    assert "preview was out of date" in again.text and "WARNING" in again.text
    assert "EUR 6.50" in tapmesh(venue, "catalogue", "show")
    assert "<b>Beer 65.00" in browser.confirm(again).text
    assert "EUR 65.00" in tapmesh(venue, "catalogue", "show")


def test_staff_and_stock_are_recorded_once(browser, venue):
    page = browser.get("/lists")
    assert "limit is 262,144" in browser.submit(page, "/lists/staff", list=b"name\n" * 60_000).text
    assert re.search(r"Anna \d{4}", browser.confirm(browser.submit(page, "/lists/staff", list=b"name\nAnna\n")).text)
    browser.confirm(browser.submit(page, "/lists/prices", list=b"product,price\nBeer,5\n"))
    preview = browser.submit(page, "/lists/stock", list=b"bar,product,number\nBar A,Beer,48\n", again="on")
    assert "WARNING" in preview.text
    browser.confirm(preview)
    assert "Bar A Beer 48" in browser.confirm(preview).text
    assert tapmesh(venue, "stock", "show").endswith("Bar A Beer 48")


def test_limits_show_the_exposure_of_the_command_and_keep_a_newer_change(browser, venue):
    page = browser.get("/settings")
    tapmesh(venue, "venue", "limits", "--taps", "7")
    assert "whole number" in browser.submit(page, "/settings/limits", periods="two").text
    preview = browser.submit(page, "/settings/limits", ceiling="80", velocity="5/2m")
    saved = browser.confirm(preview)
    assert saved.fields("/settings/limits")["taps"] == ["7"]
    assert "EUR 80.00 --ceiling" in tapmesh(venue, "venue", "limits")
    exposure = json.loads(tapmesh(venue, "exposure", "--zone", "north=10", "--json"))
    for amount_minor in (exposure["exposure_minor"], exposure["stolen"]["total_minor"]):
        assert all(f"EUR {amount_minor / 100:.2f}" in shown.html.replace("\u202f", "") for shown in (preview, saved))


def test_ledger_address_is_checked_saved_and_removed(browser, venue):
    assert (
        "https://HOST:PORT, such as" in browser.submit(browser.get("/settings"), "/settings/ledger", ledger="a b").text
    )
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{refusing.getsockname()[1]}"
        preview = browser.submit(browser.get("/settings"), "/settings/ledger", ledger=address)
        assert f"does not reach the ledger at https://{address}" in preview.text
        assert "Ledger:" not in tapmesh(venue, "venue", "show")
        browser.confirm(preview)
    assert f"Ledger: https://{address}" in tapmesh(venue, "venue", "show")
    browser.submit(browser.get("/settings"), "/settings/ledger", ledger="")
    assert "Ledger:" not in tapmesh(venue, "venue", "show")


def test_phone_uplink_is_turned_on_with_a_host_name_and_off_again(browser, venue):
    refused = browser.submit(browser.get("/settings"), "/settings/ledger", phone_uplink="on")
    assert "the phone uplink needs" in refused.text.lower()
    saved = browser.submit(browser.get("/settings"), "/settings/ledger", phone_uplink="balance.example.org")
    assert "untested" in saved.text
    assert "Phone uplink: https://balance.example.org/phones/" in tapmesh(venue, "venue", "show")
    browser.submit(browser.get("/settings"), "/settings/ledger", phone_uplink="")
    assert "Phone uplink" not in tapmesh(venue, "venue", "show")


def test_other_settings_reach_the_configuration(browser, venue):
    page = browser.get("/settings")
    browser.submit(page, "/settings/venue", guest_page="https://guests.example.org", rounding="0.05")
    browser.submit(page, "/settings/zones", zone="forest", minutes="20")
    assert "Keyed wristbands: on" in browser.submit(page, "/settings/keys", step="on").text
    shown = tapmesh(venue, "venue", "show")
    for line in ("guests.example.org", "EUR 0.05", "forest, at least every 20", "wristbands: on"):
        assert line in shown


def test_devices_are_retired_and_revoked_after_a_preview(browser, venue):
    browser.submit(browser.get("/settings"), "/settings/keys", step="on")
    enrol(venue, "Bar A")
    enrol(venue, "Bar B")
    links = browser.wait_for("/devices", "Bar B").links
    first, second, _ = (browser.get(link) for link in links if link.startswith("/devices/show"))
    assert "time of the theft" in browser.submit(first, "/devices/revoke", keep="before").text
    assert "or clear the time" in browser.submit(first, "/devices/revoke", time="2027-07-10 22:15").text
    preview = browser.submit(first, "/devices/revoke", keep="before", time="2027-07-10 22:15")
    assert "rotate the key in Settings" in preview.text and "REVOKED" not in tapmesh(venue, "venue", "show")
    browser.confirm(preview)
    browser.confirm(browser.submit(second, "/devices/retire"))
    assert re.search(r"Bar A reader .* REVOKED .* Bar B reader .* retired", tapmesh(venue, "venue", "show"))


def test_revoked_device_is_marked_as_found_and_missing_again(browser, venue):
    enrol(venue, "Bar A")
    address = "/devices/remove?device=Bar+A"
    browser.confirm(browser.submit(browser.get(address), "/devices/revoke"))
    assert browser.get(address).fields("/devices/revoke")["keep"] == ["before"]
    assert "Change the cutoff of Bar A?" in browser.submit(browser.get(address), "/devices/revoke", keep="held").text
    for state, heading in (("found", "Mark as found"), ("missing again", "Mark as missing again")):
        preview = browser.submit(browser.wait_for(address, heading), "/devices/found")
        assert f"Bar A is marked as {state}" in browser.confirm(preview).text
    browser.wait_for(address, "Mark as found")


def test_retiring_a_ledger_warns_that_it_must_be_revoked(browser, venue):
    enrol(venue, "Ledger", "settlement")
    link = "/devices/show?device=Ledger"
    assert "Revoke it instead." in browser.submit(browser.get(link), "/devices/retire").text
    assert "do not count as settled until you run: tapmesh venue revoke" in " ".join(
        tapmesh(venue, "venue", "retire", "Ledger").split()
    )


def test_refusals_have_buttons_instead_of_commands(browser):
    assert "/lists#bars" in browser.get("/devices/remove?device=Nobody").links
    refused = browser.submit(browser.get("/lists"), "/lists/stock", list=b"bar,product,number\nBar A,Beer,48\n")
    assert "Publish one first. Upload a price list" in refused.text


def test_page_retires_a_device_that_only_the_logs_know(browser, venue):
    before = set((venue / "authority/issued").iterdir())
    enrol(venue, "Bar A")
    page = browser.get("/devices/remove?device=Bar+A")
    with browser.office.sync.paused():
        (certificate,) = set((venue / "authority/issued").iterdir()) - before
        certificate.unlink()  # As if another office had enrolled it.
        preview = browser.submit(page, "/devices/retire")
    assert "Bar A is retired" in browser.confirm(preview).text


def test_buttons_lead_from_a_taken_name_to_a_permanent_write_off(browser, venue):
    enrol(venue, "Bar A")
    refused = browser.submit(browser.get("/devices"), "/devices/add", name="bar a", role="reader")
    remove = browser.get(next(link for link in refused.links if "action=retire" in link))
    retired = browser.confirm(browser.submit(remove, "/devices/retire"))
    (link,) = (link for link in retired.links if link.startswith("/closing?"))
    assert link in browser.wait_for("/", "is retired, but").links
    preview = browser.submit(browser.get(link), "/closing/sign-off")
    assert "Written off permanently: Bar A" in browser.confirm(preview).text


def test_running_office_does_not_ask_to_be_started(browser, venue):
    with browser.office.sync.paused():
        enrol(venue, "Bar A")
        for path in ("/", "/closing"):
            assert "not running" not in browser.wait_for(path, "Sync is paused, so this report").text


def test_french_reporting_warns_of_missing_seller_details(browser):
    saved = browser.submit(browser.get("/settings"), "/settings/venue", fiscal="fr", seller_name="Fest SARL")
    assert "French law requires. Fill in: Seller's address, SIRET (France), VAT number." in saved.text
