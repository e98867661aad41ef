"""Lock the office, in a browser with several tabs."""

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.office import LOCKED, OfficeUser, navigation_entry
from tests.support.office import running_office
from tests.support.processes.deployment import create_office

SIGNED_IN = navigation_entry("/settings")


@pytest.fixture
def office(tmp_path, stack):
    create_office(tmp_path / "event")
    return stack.enter_context(running_office(tmp_path / "event"))


@pytest.fixture
def browser(tmp_path, stack, require_program):
    return stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))


def open_signed_in(browser, address):
    user = OfficeUser(browser.open(address))
    user.see_element(SIGNED_IN)
    return user


def test_lock_signs_out_every_tab_until_the_printed_address_is_opened(office, browser):
    address = f"{office.origin}/#{office.token}"
    user = open_signed_in(browser, address)
    others = [open_signed_in(browser, office.origin + route) for route in ("/cases", "/settings")]
    user.tab.call("Page.bringToFront")
    for other in others:
        other.tab.until("document.hidden")  # So it does not poll.
    user.open("/payouts")

    user.submit("/lock")
    assert "only prevents accidents" in user.see("The office is locked")
    for other in others:
        other.see_element(LOCKED)
        assert other.tab.run("document.hidden")

    user.tab.run("window.isLeft = true; history.back()")
    user.tab.until("location.pathname !== '/' || !window.isLeft")
    user.see_element(LOCKED)

    user.sign_in(address)
    user.open("/payouts")
    user.see("Owed to guests")


def test_tab_that_was_not_told_leaves_when_it_is_shown(office, browser):
    user = open_signed_in(browser, f"{office.origin}/#{office.token}")
    browser.open("about:blank").call("Page.bringToFront")
    user.tab.until("document.hidden")
    office.submit(office.get("/sync"), "/lock")  # No message reaches the tab from another browser.
    user.tab.call("Page.bringToFront")
    user.see_element(LOCKED)
