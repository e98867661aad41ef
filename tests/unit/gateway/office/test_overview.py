"""The Overview's figures, zones and problems, against the sales in `tests.support.night.zoned_event`."""

import re
from contextlib import nullcontext
from copy import replace

import pytest

from gateway.office.pages.overview import _has_outage
from gateway.office.problem_rows import ProblemRows, count_unfolded
from gateway.office.progress import Progress
from gateway.office.roles import ORGANISER, OfficeRole, User
from gateway.office.sync import BackgroundSync
from gateway.office.unheard import Unheard
from gateway.office.zone_rows import Route, describe_reach, zone_rows
from mesh.payments.remedies import WriteOff
from mesh.payments.views.night.backend_status import BackendState, BackendStatus
from mesh.payments.views.night.report import Contact, Presence, Problem, Severity
from mesh.payments.views.night.terms import DeviceState
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.night.reports import bar, complete_night, festival_night, troubled_night
from tests.support.night.zoned_event import MINUTE_MS, NOW_MS, ZonedEvent
from tests.support.wording import Figure


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    return ZonedEvent(tmp_path_factory.mktemp("zones"))


@pytest.fixture(scope="module")
def browser(event):
    with event.open_office(shared=True) as browser:
        yield browser


@pytest.fixture(scope="module")
def overview(browser):
    return browser.get("/")


def clock(minutes_ago):
    return Wording(None, NOW_MS).clock(NOW_MS - minutes_ago * MINUTE_MS - 3000)


def part(page, identifier):
    return re.search(rf'(?s)<section id="{identifier}".*?</section>', page.html)[0]


def test_figures_are_those_of_tonight(overview):
    assert f"{Figure.SALES} 43.20 + unknown at Beach, Campsite Top-ups less payouts 50.00" in overview.text
    assert "On wristbands 193.80 ± unknown at" in overview.text  # 250.00, less 26.00 in night 1 and 30.20 tonight.
    assert "Not yet settled 19.35 + unknown at Beach, Campsite" in overview.text


def test_each_zone_has_its_route_and_the_sales_of_tonight(overview):
    rows = (
        "Zones 3 of 4 reach the ledger",
        "Beach 2 registers, silent Cut off 37 min ago Needs a courier 10.85 + unknown Unknown",
        f"Campsite 1 register Courier 6 min ago Next due by {clock(-14)} 10.85 + unknown 4.35 + unknown",
        "Forest 1 register Mobile data 2 s ago 8.50 8.50",
        "Main stage 2 registers Network Just now 13.00 6.50",
        "Known so far Ledger 43.20 19.35",
    )
    assert [row for row in rows if row not in overview.text] == []


def test_chart_adds_up_to_tonight_and_marks_the_hours_that_a_zone_may_add_to(overview):
    columns = re.findall(r"<title>[\d :-]+( \(incomplete\))?: EUR (\S+)</title>", part(overview, "tonight-chart"))
    assert sum(round(100 * float(amount)) for _, amount in columns) == 43_20
    assert (bool(columns[0][0]), bool(columns[-1][0])) == (False, True)


def test_zone_that_is_cut_off_is_one_problem_whose_button_lists_its_registers(browser, overview):
    assert f"Beach is cut off Its payments since {clock(37)} are unknown" in overview.text
    assert "2 silent registers Beach bar has been silent since" in overview.text
    (address,) = re.findall(r'class="button remedy-button lit" href="([^"]+)">Show zone', overview.html)
    listed = browser.get(address).text
    assert "Beach hut" in listed and "Main bar" not in listed


def test_sales_of_one_bar_tonight_are_one_click_away(browser, overview):
    (address,) = (link for link in overview.links if link.endswith("#by-bar"))
    text = browser.get(address).text
    assert "Main bar 13.00 6.50 0.00" in text and "Beach bar 4.35 + unknown 4.35 + unknown 0.00" in text
    assert "unknown" not in browser.get("/sales?night=1").text.lower()


@pytest.mark.parametrize("address", ["/overview", "/wristbands"])
def test_latest_payments_link_to_wristbands_but_show_no_number(event, browser, address):
    with browser.paired(f"Desk {address[1:]}", "help_desk") as desk:
        page = desk.get(address)
    rows = (
        f"{clock(1)} Main bar Sale · Cash Sale · Cash Not yet settled 6.50",
        f"{clock(2)} Forest bar Sale Sale Not yet settled 8.50",
        f"{clock(8)} Camp bar Sale Sale Not yet settled 4.35",
        f"{clock(40)} Beach bar Sale Sale Settled 4.35",
    )
    assert " ".join(rows) in page.text
    assert wristband_number(event.guest.card) not in page.html and event.guest.card.hex() not in page.text
    first, *_ = re.findall(r'<a href="([^"]+)"', part(page, "payments").partition("<table")[2])
    assert "Balance EUR 193.80" in browser.get(first).text


def test_viewer_gets_no_wristband_id_on_any_page(event, browser):
    names = wristband_number(event.guest.card), event.guest.card.hex()
    with browser.paired("Anna", "viewer") as viewer:
        pages = dict(viewer.walk("/", "/sync"))
        assert viewer.get("/wristbands").status == 403
    assert "/sales/cashiers?night=2" in pages and "Latest payments" in pages["/overview"].text
    assert [address for address, page in pages.items() for name in names if name.encode() in page.body] == []


def overview_with(browser, monkeypatch, **changes):
    """Return the page's text for a changed snapshot."""
    changed = replace(browser.office.loader.latest, **changes)
    monkeypatch.setattr(browser.office.loader, "read", lambda *_, **__: nullcontext(changed))
    return browser.get("/").text


@pytest.mark.usefixtures("overview")
def test_totals_are_shown_while_the_sales_are_being_read(browser, monkeypatch):
    text = overview_with(browser, monkeypatch, sales=Progress("Reading the sales"))
    assert f"{Figure.SALES} 43.20" in text and "Reading the sales" in text and "Just now Unknown 6.50" in text


@pytest.mark.usefixtures("overview")
def test_backend_says_what_it_lacks_only_if_it_lacks_something(browser, monkeypatch):
    current = BackendStatus("1", "Accounts", BackendState.UP_TO_DATE, ("gate",))
    failing = BackendStatus("2", "Shop", BackendState.FAILING, ("gate",), failure="HTTP 500")
    report = replace(browser.office.loader.latest.report, backends=(current, failing))
    text = overview_with(browser, monkeypatch, report=report)
    assert "Accounts Delivered by gate. Up to date" in text
    assert "Shop Lacks: nothing yet. Last failure: HTTP 500. Delivered by gate. Failing" in text


def routes(report):
    return {row.name: row.route for row in zone_rows(report)}


def test_office_that_is_out_of_date_blames_no_zone_and_promises_no_ledger():
    night = troubled_night()
    assert routes(night) == {"forest": Route.CUT_OFF, "main": Route.NETWORK}
    assert describe_reach(night, zone_rows(night)) == "Contact with the ledger is not confirmed"
    stale = replace(night, observer=replace(night.observer, is_stale=True))
    assert routes(stale)["forest"] is Route.UNKNOWN and not any(row.needs_courier for row in zone_rows(stale))


def test_closed_and_unopened_zones_raise_no_alarm():
    rows = zone_rows(night := complete_night())
    assert routes(night)["forest"] is Route.CLOSED and not Unheard.of(night)
    assert not any(row.needs_courier for row in rows)
    late = replace(night, devices=(bar("Tent", "forest", DeviceState.NOT_OPENED),), gateways=())
    (row,) = zone_rows(late)
    assert (row.route, row.needs_courier, row.unheard.is_overdue) == (Route.NO_CONTACT, False, False)


def test_courier_zone_needs_a_courier_for_an_urgent_update_and_is_cut_off_once_overdue():
    night, tent = troubled_night(), bar("Tent", "forest", DeviceState.SILENT)

    def zone(awaits_courier, stops):
        presence = replace(tent.presence, courier_due_ms=night.unix_ms, awaits_courier=awaits_courier)
        (row,) = zone_rows(replace(night, devices=(replace(tent, presence=presence),), stops=stops))
        return row.route, row.needs_courier

    assert zone(True, ()) == (Route.COURIER, False)
    assert zone(True, night.stops) == (Route.COURIER, True)
    assert zone(False, ()) == (Route.CUT_OFF, True)


def arrange(report, user=ORGANISER):
    return ProblemRows(report, zone_rows(report), user).arrange(report.problems)


@pytest.mark.parametrize(
    ("contact", "route"),
    [
        (None, Route.COURIER),
        (Contact("phone 0052", True, 1000), Route.COURIER),
        (Contact("Phone 7", False, 1000), Route.COURIER),
        (Contact("Bar A", False, 500), Route.COURIER),
        (Contact("Bar A", False, 1000), Route.UNKNOWN),
    ],
    ids=["own entries", "phone", "courier device", "entries since its last link", "link that has just ended"],
)
def test_zone_with_a_recent_update_is_not_cut_off(contact, route):
    tent = replace(bar("Tent", "forest"), presence=Presence(True, 1000, "forest", contact))
    assert routes(replace(troubled_night(), devices=(tent,), stops=())) == {"forest": route}


@pytest.mark.parametrize("has_urgent_update", [False, True])
@pytest.mark.parametrize("awaits_courier", [False, True])
@pytest.mark.parametrize("state", DeviceState)
def test_zone_needs_a_courier_exactly_if_it_has_a_row_among_the_problems(state, awaits_courier, has_urgent_update):
    night, tent = troubled_night(), bar("Tent", "forest", state)
    presence = replace(tent.presence, is_connected=False, courier_due_ms=night.unix_ms, awaits_courier=awaits_courier)
    tent = replace(tent, presence=presence, is_complete=False, missing_entries=1)
    night = replace(night, devices=(tent,), problems=(), stops=night.stops if has_urgent_update else ())
    (zone,) = zone_rows(night)
    assert [row.problem.subject for row in arrange(night)] == ["forest"] * zone.needs_courier


def test_gateway_problem_has_a_headline_and_says_since_when():
    night = troubled_night()
    (row,) = (row for row in arrange(night) if row.problem.code == "uplink_down")
    since = Wording(None, night.unix_ms).clock(night.gateways[0].uplink_down_since_ms)
    assert row.title.source == "<b>Gateway cannot upload to the ledger</b>"
    assert row.advice.startswith(f"Since {since}. Sales stay queued. Check its internet connection.")


def test_many_problems_take_few_rows_and_no_blocking_one_is_folded_away():
    night = festival_night()
    night = replace(night, problems=tuple(replace(one, occurrence=str(n)) for n, one in enumerate(night.problems)))
    rows = arrange(night)
    assert len(rows) <= 8 and sum(row.count for row in rows) == len(night.problems)
    problems = [Problem(f"code {n}", Severity.BLOCKING if n < 5 else Severity.WARNING, "", "", "") for n in range(7)]
    assert count_unfolded(arrange(replace(night, problems=tuple(problems)))) == 5


def test_register_that_can_be_written_off_keeps_its_button_for_those_who_may():
    silent = Problem("silent", Severity.BLOCKING, "Lake bar", "Silent.", WriteOff("Lake bar").offer("Write it off."))
    night = replace(troubled_night(), problems=(replace(silent, serial="Lake bar"),))
    (row,) = arrange(night)
    assert row.link == ("Write off", "/closing?device=Lake+bar")
    (row,) = arrange(night, User("Desk", OfficeRole.HELP_DESK))
    assert row.link is None and row.needs_organiser


def test_outage_is_stated_only_while_the_ledger_is_unreachable_and_needed(browser, overview, monkeypatch):
    report = browser.office.loader.latest.report
    unreached = replace(report, gateways=())
    monkeypatch.setattr(BackgroundSync, "has_lost_ledger", False)
    assert not _has_outage(browser.office, unreached), "a takeover"
    monkeypatch.setattr(BackgroundSync, "has_lost_ledger", True)
    assert _has_outage(browser.office, unreached)
    assert not _has_outage(browser.office, report), "a gateway still forwards"
    assert not _has_outage(browser.office, replace(unreached, devices=())), "a new event"
    assert not _has_outage(browser.office, replace(complete_night(), gateways=()))
