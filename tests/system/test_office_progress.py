"""What the office shows while it reads the event."""

import threading

from gateway.office.pages import ROUTES
from gateway.office.progress import Progress
from gateway.office.replica import StillLoading
from mesh.payments.running.device import Device
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import OfficeUser
from tests.support.deadline import DEADLINE_S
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


def test_sync_state_shows_the_rebuild_of_the_managers_checkpoint(tmp_path, monkeypatch):
    create_office(tmp_path / "event")
    (tmp_path / "event/manager" / CHECKPOINT_FILE).unlink(missing_ok=True)
    was_seen, load = threading.Event(), Device.load

    def slow_load(*arguments):
        effects = load(*arguments)
        assert was_seen.wait(DEADLINE_S)
        return effects

    monkeypatch.setattr(Device, "load", slow_load)
    with running_office(tmp_path / "event") as office:
        office.wait_for("/sync", "Reading the event: 100%")
        was_seen.set()
        office.wait_for("/sync", "No device is connected")
