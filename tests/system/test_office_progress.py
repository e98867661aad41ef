"""The page that the office shows while it reads the event."""

import threading

from gateway.office.pages import ROUTES
from gateway.office.progress import Progress
from gateway.office.replica import StillLoading
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import OfficeUser
from tests.support.office import running_office
from tests.support.processes.deployment import create_office


def test_bar_advances_and_then_leads_on_to_a_fragment(tmp_path, stack, require_program, monkeypatch):
    progress = Progress("Reading the event")
    has_loaded, payouts = threading.Event(), ROUTES.pages["/payouts"]

    def slow_payouts(visit):
        if not has_loaded.is_set():
            raise StillLoading(progress)
        return payouts(visit)

    monkeypatch.setitem(ROUTES.pages, "/payouts", slow_payouts)
    create_office(tmp_path / "event")
    client = stack.enter_context(running_office(tmp_path / "event"))
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    user = OfficeUser(browser.open(f"{client.origin}/#{client.token}"))
    user.see_element("#sync")

    user.tab.navigate(f"{client.origin}/payouts#claims")
    user.tab.until("document.getElementById('working')")
    assert user.tab.run("document.querySelector('progress').matches(':indeterminate')")
    user.tab.run("window.isSamePage = true")
    progress.update(1, 4)
    user.tab.until("window.isSamePage && document.querySelector('progress').position === 0.25")
    has_loaded.set()
    user.see_element("#claims")
