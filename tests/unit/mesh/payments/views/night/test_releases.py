"""One problem names the devices that run an earlier release, on positive evidence only."""

import pytest

from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError
from mesh.payments.entries.heartbeat import Heartbeat, UplinkState
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.entries.release import THIS_RELEASE, UNSTATED, Release, ReleaseReport, decode_release_report
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.assemble import night_report
from tests.support.devices.replicas import store_logs
from tests.support.devices.telemetry import party
from tests.support.factory import NOON_MS
from tests.support.night.event import Event

NOW_MS = NOON_MS + 3600_000
NEXT_RELEASE = Release(THIS_RELEASE.major, THIS_RELEASE.minor + 2)


class Site(Event):
    def __init__(self, directory):
        super().__init__(step_ms=1000, rules=RULES_LATEST)
        self.directory = directory
        self.observer = self.enrol("gate", Role.GATEWAY)

    def enrol(self, name, role=Role.READER):
        device = self.venue.device(name, role)
        self.office.append(Kind.DEVICE, device.certificate.der)
        return device

    def run(self, device, release=THIS_RELEASE, ledgers=None, age_s=0, uplink=None):
        """Start a process. One of 0.7 or earlier states no release."""
        log = self.open(device, Lane.TELEMETRY, [log for log in self.logs if log.device is device])
        log.time_ms = NOW_MS - 1000 * (age_s + 2)
        if release != UNSTATED:
            log.append(Kind.RELEASE, ReleaseReport(release, ledgers or {}).encode())
        log.append(Kind.HEARTBEAT, Heartbeat(40, "main", uplink=uplink).encode())

    def warnings(self):
        directory = self.observer.write_directory(self.directory / str(len(list(self.directory.iterdir()))))
        store_logs(directory, *self.logs)
        with open_holdings(directory) as holdings:
            problems = night_report(holdings, NOW_MS).problems
        return [problem.text for problem in problems if problem.code == "needs_update"]


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


def test_newest_process_decides_whatever_its_clock_says(site):
    bar = site.enrol("Bar")
    assert site.warnings() == [], "a device that has never run has no known release"
    site.run(bar, UNSTATED)
    assert site.warnings() == ["Bar needs an update."]
    site.run(bar, age_s=600)
    assert site.warnings() == []
    site.run(bar, UNSTATED, age_s=900)
    assert site.warnings() == ["Bar needs an update."], "the installer has rolled it back"


def test_many_devices_make_one_problem(site):
    for number in range(5):
        site.run(site.enrol(f"Bar {number}"), UNSTATED)
    assert site.warnings() == ["Bar 0, Bar 1, Bar 2 and 2 more need an update."]


def test_observer_is_not_judged_by_its_heartbeats_from_before_the_upgrade(site):
    site.run(site.observer, UNSTATED)
    assert site.warnings() == []


def test_observer_needs_an_update_while_a_device_in_use_has_a_later_release(site):
    bar = site.enrol("Bar")
    site.run(bar, NEXT_RELEASE)
    assert site.warnings() == ["gate needs an update."]
    site.office.append(Kind.REVOCATION, site.venue.revocation(bar))
    assert site.warnings() == []


def test_ledger_has_the_release_that_a_connected_device_reports(site):
    ledger, north, south = site.enrol("Ledger", Role.SETTLEMENT), site.enrol("North"), site.enrol("South")
    site.run(north, ledgers={party(ledger): UNSTATED}, uplink=UplinkState(60, 0))
    assert site.warnings() == ["Ledger needs an update."]
    site.run(south, ledgers={party(ledger): THIS_RELEASE}, uplink=UplinkState(None, 0), age_s=20)
    assert site.warnings() == []


def test_overrides_only_running_devices_and_the_ledger_need_an_update(site):
    ledger = site.enrol("Ledger", Role.SETTLEMENT)
    site.run(site.observer, ledgers={party(ledger): UNSTATED})
    site.run(site.enrol("Packed"), UNSTATED, age_s=3000)
    site.run(site.enrol("Till", Role.TILL), UNSTATED)
    assert site.warnings() == ["Ledger, Packed, Till need an update."]
    site.mark(NightEvent.EVENT_ENDED, 1)
    assert site.warnings() == ["Ledger, Till need an update."]


def test_only_a_ledger_can_be_reported_by_another_device(site):
    site.run(site.enrol("North"), ledgers={party(site.enrol("South")): UNSTATED})
    assert site.warnings() == []


def test_further_fields_are_ignored():
    body = encode(["0.10", [[bytes(4), "0.9", "later"]], "later"])
    assert decode_release_report(body) == (Release(0, 10), {bytes(4): Release(0, 9)})


@pytest.mark.parametrize("body", [[], ["0.8"], [8, []], ["<b>0.8", []], ["0.8\n", []], ["0.8", [[b"", "0.8"]]]])
def test_malformed_report_is_refused(body):
    with pytest.raises(PeerError):
        decode_release_report(encode(body))
