"""The office in Chromium: its pages are accessible and fit every display, and common tasks are three clicks away."""

import re

import pytest

from gateway.office.navigation import ENTRIES
from gateway.office.pages import ROUTES
from gateway.office.progress import Progress
from gateway.office.replica import StillLoading
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.entries.release import encode_release_report
from mesh.shell.net.network import Endpoint
from mesh.shell.system.clock import unix_ms
from tests.support.browser.accessibility import inspect_page, prepare_tab
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import LOCKED, OfficeUser, form_for, link_to, navigation_entry
from tests.support.devices.replicas import store_logs
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.processes.deployment import HOST, port_of
from tests.support.processes.event import unpack_event
from tests.support.processes.nodes import Enrolled
from tests.support.team_event import TeamEvent

pytestmark = pytest.mark.full
TABS = [tab.route for entry in ENTRIES for tab in entry.tabs]
NOT_PAGES = {"/", "/sync", "/create"}
"""The first is the Overview again, only scripts fetch the second, and the third exists only without an event."""
CLICKS_MAX = 3


@pytest.fixture
def user(tmp_path, stack, require_program):
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    prepare_tab(tab := browser.open("about:blank"))
    return OfficeUser(tab)


@pytest.fixture
def event(tmp_path, stack):
    """The forest has been silent for an hour."""
    event = stack.enter_context(TeamEvent(tmp_path))
    tapmesh("venue", "edit", "--venue", event.office, "--add-zone", "forest")
    telemetry = event.open(event.bar.device, Lane.TELEMETRY)
    telemetry.time_ms = unix_ms() - 3_600_000
    telemetry.append(Kind.RELEASE, encode_release_report({}))
    telemetry.append(Kind.HEARTBEAT, Heartbeat(60, "forest").encode())
    store_logs(event.office / "manager", telemetry)
    return event


@pytest.fixture
def office(event, stack, user):
    office = stack.enter_context(running_office(event.office))
    office.get("/sales")  # Waits until the event is read, which the tab's progress page would never notice.
    user.sign_in(f"{office.origin}/#{office.token}")
    return office


def inspect(user, office, addresses):
    findings = []
    for address in addresses:
        user.tab.run("window.isLeft = true")
        user.tab.navigate(office.origin + address)
        user.see_element("h1")
        findings += [f"{address}: {finding}" for finding in inspect_page(user.tab)]
    return findings


def test_inspection_finds_planted_faults(user):
    user.tab.navigate(
        """data:text/html,<meta name=viewport content=width=device-width><h1>Faults</h1>
        <style>@media (prefers-color-scheme: dark) { p { color: silver; background: white } }</style><p>Faint</p>
        <details><summary>More</summary><div style="width: 600px"><input></div></details>
        <button tabindex=-1>Skipped</button>"""
    )
    user.see("Faults")
    findings = "\n".join(inspect_page(user.tab))
    assert "color-contrast: <p>Faint</p> (390 px dark, 800 px dark, 1280 px dark)" in findings
    assert "label: <input>" in findings and "px wide (390 px dark, 390 px light)" in findings
    assert re.findall("Tab does not reach.*>(.+)<", findings) == ["Skipped"]


def test_pages_of_a_new_event(tmp_path, user):
    with running_office(tmp_path / "event") as office:
        findings = inspect(user, office, ["/"])
        user.sign_in(f"{office.origin}/#{office.token}")
        findings += inspect(user, office, ["/create"])
        office.submit(office.get("/"), "/create", name="Riverside", keep_ledger=None, be_register=None)
        office.get("/sales")
        findings += inspect(user, office, [*TABS, "/lists/person"])
        user.go(f"{form_for('/lock')} button")
        user.see_element(LOCKED)
        findings += inspect_page(user.tab)
    assert findings == []


def test_pages_of_a_running_event(event, office, user):
    pages = dict(office.walk(*TABS, *ROUTES.pages.keys() - NOT_PAGES))
    addresses = {page.url.path: address for address, page in pages.items() if page.html and page.status == 200}
    assert {"/cases/show", "/devices/show", "/sales/z-report"} <= addresses.keys()
    # A tab has several views, such as the latest payments and one wristband's history.
    views = [*TABS, f"/wristbands?number={event.lost_number}", "/wristbands?till=Entrance"]
    others = [address for route, address in addresses.items() if route not in {*TABS, *NOT_PAGES}]
    assert inspect(user, office, views + others) == []


def test_pages_of_a_finished_event(tmp_path, user):
    with running_office(unpack_event("f832ccff-finished", tmp_path).directory / "office") as office:
        office.get("/sales")
        user.sign_in(f"{office.origin}/#{office.token}")
        assert (
            inspect(user, office, ["/overview", "/closing", "/adjustments", "/payouts", "/summary", "/traders"]) == []
        )


def test_previews_results_and_errors(office, user):
    pages = (
        office.submit(office.get("/lists"), "/lists/prices", list=b"product,price\nLager,5.50\nCola,4\n"),
        office.submit(office.get("/lists"), "/lists/prices", list=b"product,price\nLager,much\n"),
        office.submit(office.get("/devices"), "/devices/add", name="Beach bar"),
        office.get("/cases/show?case=none"),
    )
    assert inspect(user, office, [page.url.raw_path.decode() for page in pages]) == []


@pytest.mark.parametrize("progress", [Progress("Reading the event"), Progress("Archiving", 1, 4, "Reading entries")])
def test_progress_page(office, user, monkeypatch, progress):
    def load_forever(visit):
        raise StillLoading(progress)

    monkeypatch.setitem(ROUTES.pages, "/payouts", load_forever)
    user.tab.navigate(f"{office.origin}/payouts")
    user.tab.until("document.readyState === 'complete' && document.querySelector('#progress')")
    assert inspect_page(user.tab) == []


def test_common_tasks_are_within_three_clicks(tmp_path, stack, event, user):
    # An office that is connected to nothing cannot tell which zone is cut off.
    neighbour = stack.enter_context(Enrolled(event.venue, tmp_path, "Main bar", Role.READER).node(zone="main"))
    office = stack.enter_context(running_office(event.office, [Endpoint(HOST, port_of(neighbour))]))
    office.wait_for("/", "Needs a courier")
    user.sign_in(f"{office.origin}/#{office.token}")

    def find_sales_of_one_bar():
        user.go(f".tabs {link_to('/sales')}")
        assert "night=1" in user.tab.run("location.search")
        assert "Forest bar" in user.see_element("#by-bar")

    def find_price():
        user.open("/lists")
        user.see_element('input[aria-label="Price (EUR), Beer 0.4"][value="4.50"]')

    def find_lost_wristband():
        user.open("/wristbands")
        user.submit("/wristbands", number=event.number)
        user.focus(f"{form_for('/wristbands/block')} button")

    def find_zone_for_courier():
        assert "Needs a courier" in user.see_element('#zones tr:has([href$="zone=forest"])')

    def find_backup():
        user.open("/backup")
        user.focus(link_to("/backup/download"))

    for task in (find_sales_of_one_bar, find_price, find_lost_wristband, find_zone_for_courier, find_backup):
        user.go(navigation_entry("/overview"))
        user.clicks = 0
        task()
        assert user.clicks <= CLICKS_MAX, task.__name__
