"""What only a browser shows: a page that has lost its office, and printed sheets."""

from urllib.parse import urlsplit

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.office import OfficeUser
from tests.support.menu import MenuTable
from tests.support.office import running_office
from tests.support.processes.deployment import create_office

HAS_TICK = "document.querySelector('#sync .icon').checkVisibility()"
LOOK_SYNCED = "document.getElementById('sync').dataset.age = 0"
POLL_QUICKLY = "setTimeout = ((later) => (run, ms) => later(run, ms === 8000 ? ms : Math.min(ms, 200)))(setTimeout)"


@pytest.fixture
def venue(tmp_path):
    create_office(tmp_path / "event")
    return tmp_path / "event"


@pytest.fixture
def browser(tmp_path, stack, require_program):
    return stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))


def sign_in(browser, office):
    user = OfficeUser(browser.open("about:blank"))
    user.tab.call("Page.enable")
    user.tab.call("Page.addScriptToEvaluateOnNewDocument", source=POLL_QUICKLY)
    user.sign_in(f"{office.origin}/#{office.token}")
    return user


def visit(user, address, selector):
    user.tab.navigate(address)
    user.tab.until(f"document.readyState === 'complete' && document.querySelector({selector!r}) !== null")


def see_outage(user, text):
    user.tab.until(f"document.getElementById('outage').textContent.includes({text!r})")


def test_page_warns_while_its_office_is_stopped_and_recovers_after_the_restart(venue, browser):
    with running_office(venue) as office:
        user = sign_in(browser, office)
        visit(user, f"{office.origin}/cases", "#case-list")
    see_outage(user, "No connection to the office")
    see_outage(user, "This page shows the state at")
    assert not user.tab.run(f"{LOOK_SYNCED}; {HAS_TICK}")
    assert user.tab.run("document.getElementById('outage').getBoundingClientRect().top") < 50

    with running_office(venue, port=urlsplit(office.origin).port) as restarted:
        see_outage(user, "The office was restarted. To sign in again")
        user.tab.run("window.isStale = true")
        sign_in(browser, restarted)
        user.tab.call("Page.bringToFront")
        user.tab.until("!window.isStale && document.getElementById('case-list') !== null")
        assert user.tab.run(f"{LOOK_SYNCED}; {HAS_TICK}")
        assert not user.tab.run("document.getElementById('outage').textContent")


def test_restart_does_not_discard_what_was_typed(venue, browser):
    with running_office(venue) as office:
        user = sign_in(browser, office)
        visit(user, f"{office.origin}/lists/person", "[name=name]")
        user.fill("/lists/person", name="Ann")
    with running_office(venue, port=urlsplit(office.origin).port) as restarted:
        sign_in(browser, restarted)
        user.tab.call("Page.bringToFront")
        see_outage(user, "Reload this page before you use its forms")
        assert user.tab.run("document.querySelector('[name=name]').value") == "Ann"


def test_price_table_says_that_it_is_outdated_and_keeps_what_was_typed(venue, browser):
    with running_office(venue) as office:
        user = sign_in(browser, office)
        visit(user, f"{office.origin}/lists", "#new-product")
        user.add_products(("Tea", "2"))
        MenuTable(office).add("Beer", "5").publish()
        user.see_element("#outdated")
        user.submit("/lists/menu")
        user.see("2 products: 1 new, 0 changed, 0 removed")


def test_printed_sheets_name_the_event_and_themselves(venue, browser):
    def printed_before(selector):
        return user.tab.run(f"getComputedStyle(document.querySelector({selector!r}), '::before').content").strip('"')

    with running_office(venue) as office:
        user, event = sign_in(browser, office), office.office.config.name
        pins = office.confirm(office.submit(office.get("/lists/person"), "/lists/person", name="Ann"))
        user.tab.call("Emulation.setEmulatedMedia", media="print")

        visit(user, f"{office.origin}/summary", "#summary")
        assert printed_before("body").startswith(f"{event} · 20") and printed_before("main") == "Closing summary"
        assert not user.tab.run("document.querySelector('.heading').innerText").strip()

        visit(user, str(pins.url), "#print")
        text = user.tab.run("document.body.innerText").strip()
        assert printed_before("body").startswith(event) and text.startswith("New PINs")
        assert "Ann" in text and "Print" not in text
