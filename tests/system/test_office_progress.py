"""The page that the office shows while it reads the event."""

import threading

from gateway.office.pages import ROUTES
from gateway.office.progress import Progress
from gateway.office.replica import StillLoading
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import OfficeUser
from tests.support.office import running_office
from tests.support.processes.deployment import create_office


def test_link_with_a_fragment_leads_on_once_the_event_is_read(tmp_path, stack, require_program, monkeypatch):
    has_loaded, payouts = threading.Event(), ROUTES.pages["/payouts"]

    def slow_payouts(visit):
        if not has_loaded.is_set():
            raise StillLoading(Progress("Reading the event"))
        return payouts(visit)

    monkeypatch.setitem(ROUTES.pages, "/payouts", slow_payouts)
    create_office(tmp_path / "event")
    client = stack.enter_context(running_office(tmp_path / "event"))
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    user = OfficeUser(browser.open(f"{client.origin}/#{client.token}"))
    user.see_element("#sync")

    user.tab.navigate(f"{client.origin}/payouts#claims")
    user.tab.until("document.getElementById('working')")
    has_loaded.set()
    user.see_element("#claims")
