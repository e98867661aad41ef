"""A metered site judges its own devices, and calls those of other sites unknown."""

import json
import tempfile
from pathlib import Path

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.dashboard.page import render_page
from mesh.payments.courier.directions import survey_venue
from mesh.payments.entries.backend import BackendProgress, Content
from mesh.payments.entries.health import Fault, Health
from mesh.payments.entries.heartbeat import RELAY_MARKER, Heartbeat, PeerLink, UplinkState
from mesh.payments.entries.metered import METERED_BODY
from mesh.payments.entries.release import encode_release_report
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formatting.night import night_lines
from mesh.payments.running.device import open_device
from mesh.payments.service.night import open_holdings, read_night
from mesh.payments.service.status import StatusReporter
from mesh.payments.service.status_text import format_status
from mesh.payments.service.stored_status import status_on_disk
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.network import Observer
from mesh.payments.views.night.report_json import report_fields
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from tests.support.devices.replicas import put, store_logs
from tests.support.devices.telemetry import lost, party, status
from tests.support.factory import NOON_MS, Wristband
from tests.support.night.event import Event
from tests.support.night.logs import acknowledgements
from tests.support.settlement.trader_event import BEER, CASH, Stall

UP, DOWN = UplinkState(None, 0), UplinkState(60, 1)
NOW_MS = NOON_MS + 3600_000
LONG_AGO_S = 1800


class Sites(Event):
    """The till Main and a gateway are healthy. A guest has topped up at Main, and paid there and at Tent."""

    def __init__(self, directory, zones=("main", "forest", "lake")):
        super().__init__(step_ms=1000, rules=RULES_LATEST, zones=zones)
        self.directory, self.zone, self.withheld = directory, zones[min(1, len(zones) - 1)], []
        self.main, self.tent = Stall(self, "Main"), Stall(self, "Tent")
        self.enrol("gate", Role.GATEWAY)
        guest = Wristband(self.venue, 1)
        guest.issue(self.main.log, 40_00)
        self.main.order(guest, BEER)
        self.tent.order(guest, BEER)
        self.withheld.append(self.main.log)
        self.settle((self.main.log, self.main.log.head_seq, 650), (self.tent.log, self.tent.log.head_seq, 650))

    def enrol(self, name, *roles):
        device = self.venue.device(name, *roles)
        self.office.append(Kind.DEVICE, device.certificate.der)
        return device

    def list_zones(self, **zones):
        edit = ConfigEdit(device_zones=tuple(zones.items()))
        self.office.append(Kind.VENUE_CHANGE, make_change([self.initial_change], self.office.log_id, edit))

    def settle(self, *heads):
        self.logs.append(acknowledgements(self.venue, *heads))

    def run(self, device, *peers, age_s=0, is_metered=True, zone=None, **facts):
        """Start a process, whose newest heartbeat has the given age."""
        log = self.open(device, Lane.TELEMETRY, [log for log in self.logs if log.device is device])
        log.append(Kind.RELEASE, encode_release_report({}))
        log.time_ms = NOW_MS - 1000 * (age_s + 2)
        if is_metered:
            log.append(Kind.METERED, METERED_BODY)
        links = tuple(PeerLink(party(peer), 0) for peer in peers)
        log.append(Kind.HEARTBEAT, Heartbeat(40, self.zone if zone is None else zone, links=links, **facts).encode())
        return log

    def store(self, device):
        directory = device.write_directory(Path(tempfile.mkdtemp(dir=self.directory), "device"))
        store_logs(directory, *(log for log in self.logs if log not in self.withheld))
        return directory

    def report(self, device, *peers, is_running=True, **fields):
        live = status(device, *peers, zone=self.zone, **fields) if is_running else None
        with open_holdings(self.store(device)) as holdings:
            return night_report(holdings, NOW_MS, live, closing=True)


@pytest.fixture
def sites(tmp_path):
    return Sites(tmp_path)


def states(report):
    return {device.name: device.state for device in report.devices}


def codes(report):
    return {problem.code for problem in report.problems}


def assert_main_is_unknown(report, *other_codes):
    assert codes(report) == {"observer_metered", *other_codes}
    assert not (report.is_complete or report.losses or report.stops or report.backlogs)
    assert report.totals.suspense_minor == report.totals.missing_sales_minor == 0
    main = next(device for device in report.devices if device.name == "Main")
    assert (main.state, main.has_unknown_payments, main.action) == ("unknown", True, None)
    assert main.money.missing_minor == main.missing_entries == 0
    for shown in ("\n".join(night_lines(report)), render_page(report).replace('silent">silent', "")):
        assert "silent" not in shown.lower() and "no contact" not in shown.lower()
        assert "6.50 + unknown" in shown and "Payments at other sites are unknown here." in shown
    assert "silent" not in json.dumps(report_fields(report))


def test_unmetered_bar_reports_what_it_lacks(sites):
    sites.run(sites.tent.device, is_metered=False, uplink=UP)
    report = sites.report(sites.tent.device)
    assert {"silent", "gateway_silent", "suspense_missing_entries"} <= codes(report)
    assert "observer_metered" not in codes(report)


@pytest.mark.parametrize(
    ("facts", "other_codes"),
    [({"uplink": UP}, ()), ({"uplink": UP, "contacts": (RELAY_MARKER,)}, ()), ({"uplink": DOWN}, ("uplink_down",))],
    ids=["uplink", "phone", "link down"],
)
def test_metered_bar_calls_no_other_site_silent(sites, facts, other_codes):
    sites.run(sites.tent.device, **facts)
    report = sites.report(sites.tent.device)
    assert_main_is_unknown(report, *other_codes)
    assert report.verdict == "1 of 1 register is open at this site; other sites are unknown"


@pytest.mark.parametrize("fields", [{"metered": True}, {"upstreams": [{"upstream": "x", "omitted": 3}]}])
def test_program_knows_that_it_is_metered_before_its_first_heartbeat(sites, fields):
    assert_main_is_unknown(sites.report(sites.tent.device, **fields))


@pytest.mark.parametrize("has_heartbeats", [True, False])
def test_stopped_bar_remembers_that_it_is_metered(sites, has_heartbeats):
    if has_heartbeats:
        sites.run(sites.tent.device, uplink=UP)
    directory = sites.store(sites.tent.device)
    if not has_heartbeats:
        (directory / "device.toml").write_text("metered = true\n")
    report = read_night(directory)
    assert states(report) == {"Main": "unknown", "Tent": "silent"}
    assert codes(report) == {"observer_metered", "observer_stopped", "silent"}
    text = "\n".join(format_status(status_on_disk(directory, NOW_MS)))
    assert "SILENT" not in text and "the state of 1 register elsewhere is unknown here" in text


def test_restart_without_the_setting_ends_it(sites):
    sites.run(sites.tent.device, age_s=60, uplink=UP)
    sites.run(sites.tent.device, is_metered=False, uplink=UP)
    assert states(sites.report(sites.tent.device))["Main"] == "silent"


@pytest.mark.parametrize("zone", ["forest", "lake", ""])
def test_site_of_a_metered_carrier_is_metered_in_all_its_zones(sites, zone):
    carrier = sites.enrol("Carrier", Role.GATEWAY)
    sites.run(carrier, sites.tent.device, zone=zone, uplink=UP)
    sites.run(sites.tent.device, carrier, is_metered=False)
    assert_main_is_unknown(sites.report(sites.tent.device, carrier))
    assert_main_is_unknown(sites.report(carrier, sites.tent.device))


def test_site_with_an_unmetered_carrier_judges_everyone(sites):
    carrier = sites.enrol("Carrier", Role.GATEWAY)
    sites.run(carrier, sites.tent.device, is_metered=False, uplink=UP)
    sites.run(sites.tent.device, carrier)
    assert states(sites.report(sites.tent.device, carrier, metered=True))["Main"] == "silent"


def test_office_and_unmetered_sites_judge_everyone(sites):
    sites.run(sites.tent.device, uplink=UP)
    assert states(sites.report(sites.office.device, sites.tent.device))["Main"] == "silent"
    sites.zone = "lake"
    assert states(sites.report(sites.enrol("Lake", Role.GATEWAY)))["Main"] == "silent"


@pytest.mark.parametrize("zone", ["forest", "lake", ""])
def test_dead_neighbour_of_a_neighbour_is_silent(sites, zone):
    hut, kiosk = Stall(sites, "Hut").device, Stall(sites, "Kiosk").device
    sites.run(sites.tent.device, hut, uplink=UP)
    sites.run(hut, sites.tent.device, contacts=(lost(kiosk, LONG_AGO_S),))
    sites.run(kiosk, hut, age_s=LONG_AGO_S + 5, is_metered=False, zone=zone)
    report = sites.report(sites.tent.device, hut)
    assert states(report) == {"Hut": "active", "Kiosk": "silent", "Main": "unknown", "Tent": "active"}
    assert [problem.subject for problem in report.problems if problem.code == "silent"] == ["Kiosk"]
    text = format_status(status_on_disk(sites.store(sites.tent.device), NOW_MS))
    assert [line.split(",")[0].strip() for line in text if "SILENT" in line] == ["Kiosk"]


@pytest.mark.parametrize("zones", [("main",), ("main", "forest")])
def test_after_a_restart_a_dead_neighbour_is_silent_but_a_board_from_the_setup_is_not(tmp_path, zones):
    sites = Sites(tmp_path, zones)
    hut, main, tent = Stall(sites, "Hut").device, sites.main.device, sites.tent.device
    log = sites.run(main, tent, hut, age_s=LONG_AGO_S, is_metered=False, zone="main", uplink=UP)
    log.append(Kind.HEALTH, Health(1, "", (Fault("nfc_reader_lost"),)).encode())
    log.append(Kind.BACKEND_PROGRESS, BackendProgress(b"shop", "shop.example", Content.SALES).encode())
    sites.run(tent, main, hut, age_s=LONG_AGO_S)
    sites.run(hut, tent, age_s=600)
    sites.run(tent, uplink=UP)
    report = sites.report(tent)
    assert states(report) == {"Hut": "silent", "Main": "unknown", "Tent": "active"}
    assert {problem.subject for problem in report.problems} == {"Hut", "Tent"}


def test_bar_of_the_own_zone_is_silent_unless_it_is_heard_through_the_ledger(sites):
    Stall(sites, "Hut")
    sites.list_zones(Hut="forest", Main="forest")
    sites.main.open_log(Lane.CONTROL)
    sites.run(sites.tent.device, uplink=UP)
    assert states(sites.report(sites.tent.device)) == {"Hut": "silent", "Main": "unknown", "Tent": "active"}


@pytest.mark.parametrize("news", ["sale", "restart"])
def test_neighbour_that_reaches_the_ledger_by_another_path_has_moved(sites, news):
    hut = Stall(sites, "Hut")
    hut.order(CASH, BEER)
    sites.run(hut.device, sites.tent.device, age_s=LONG_AGO_S + 5)
    sites.run(sites.tent.device, contacts=(lost(hut.device, LONG_AGO_S),), uplink=UP)
    assert states(sites.report(sites.tent.device))["Hut"] == "silent"
    if news == "sale":
        sites.logs.pop(next(index for index, log in enumerate(sites.logs) if log.device.certificate.name == "gate"))
        sites.settle((hut.log, hut.log.head_seq + 1, 1300))
    else:
        sites.clock_ms = NOW_MS - 600_000
        hut.open_log(Lane.CONTROL)
    assert states(sites.report(sites.tent.device))["Hut"] == "unknown"


@pytest.mark.parametrize("has_all_sales", [False, True], ids=["by uplink", "by courier"])
def test_no_night_is_complete_or_overdue_for_lack_of_other_sites(sites, has_all_sales):
    sites.withheld = [] if has_all_sales else sites.withheld
    for bar in (sites.main, sites.tent):
        bar.close()
    sites.run(sites.tent.device, uplink=UP)
    report = sites.report(sites.tent.device)
    assert (report.is_complete, codes(report) - {"drawer_not_counted"}) == (False, {"observer_metered"})
    assert report.verdict == "1 of 1 register is accounted for at this site; other sites are unknown"
    sites.tent.open()
    report = sites.report(sites.tent.device)
    assert "earlier_night" not in codes(report) and "Night 1 is not known to be complete." in night_lines(report)


@pytest.mark.parametrize(("reaches_ledger", "zones"), [(True, {"lake"}), (False, {"lake", "main"})])
def test_phone_is_sent_to_other_sites_only_while_the_link_is_down(sites, reaches_ledger, zones):
    hut, tent = Stall(sites, "Hut").device, sites.tent.device
    sites.run(hut, tent, age_s=LONG_AGO_S + 5, zone="lake")
    sites.run(tent, contacts=(lost(hut, LONG_AGO_S),), uplink=UP if reaches_ledger else DOWN)
    with open_holdings(sites.store(tent)) as holdings:
        observer = Observer(sites.tent.serial, NOW_MS, (), reaches_ledger)
        survey = survey_venue(holdings.views, observer, (), peer_zones={}, updates=(), holders={observer.serial})
    assert {stop.zone for stop in survey.stops} == zones


def test_event_with_a_single_metered_site_can_be_complete(sites):
    sites.withheld = []
    for bar in (sites.main, sites.tent):
        bar.close()
    sites.run(sites.main.device, sites.tent.device)
    sites.run(sites.tent.device, sites.main.device, uplink=UP)
    report = sites.report(sites.tent.device, sites.main.device)
    assert (report.is_complete, codes(report)) == (True, {"drawer_not_counted"})


@pytest.mark.parametrize("is_metered", [False, True])
async def test_status_and_metrics_do_not_miss_what_a_phone_skipped(sites, is_metered):
    for _ in range(5):
        sites.main.order(CASH, BEER)
    directory, log = sites.store(sites.tent.device), sites.main.log
    store = BatchStore(directory / REPLICA_FILE, Durability.PROCESS)
    with store.transaction():
        put(store, log, 0, 0)
        put(store, log, log.head_seq, log.head_seq, branch=1)
    store.close()
    async with open_device(directory, zone="forest") as device:
        reporter = StatusReporter(device, is_metered=is_metered)
        document = await reporter.report()
        assert len(reporter.missing_logs(device.node.status(0))) == document["missing"]["logs"] == (not is_metered)
    text = "\n".join(format_status(document))
    assert ("SILENT" in text, "unknown here" in text) == (not is_metered, is_metered)
