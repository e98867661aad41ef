"""The warnings about faults and quotas, as one observer words them."""

import shlex

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.core.quota import Usage, quota_of
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.health import Fault, FaultCode, Health
from mesh.payments.views.night.faults import LocalState, fault_problems
from mesh.payments.views.night.presence import presence_section
from mesh.payments.views.night.report import Severity
from mesh.payments.views.night.wording import Wording
from tests.support.devices.telemetry import EUR, GATE, HOUR_S, VENUE, A, Site, at, status

LETTERS = Fault(FaultCode.DEAD_LETTERS, 2, "shop.example")
NOTHING_LOCAL = LocalState()


def report(site, device, revision, *faults, seconds=0):
    site.write(device, seconds, Kind.HEALTH, Health(revision, "/srv/the device", faults).encode())
    return site.load()


def problems(site, live=None, local=NOTHING_LOCAL, seconds=5):
    now_ms = site.now_ms(seconds)
    return list(fault_problems(site, presence_section(site, now_ms, live), live, local, Wording(EUR, now_ms)))


@pytest.mark.parametrize("code", [*FaultCode, "from_a_later_release"])
def test_fault_of_another_device_is_a_warning_until_a_higher_revision_clears_it(code):
    site = report(Site(), A, 1, Fault(code, 7, "shop.example"))
    (problem,) = problems(site)
    assert (problem.code, problem.severity, problem.subject) == (code, Severity.WARNING, "bar A")
    site.restart(A)
    assert problems(report(site, A, 2, seconds=-HOUR_S)) == [], "its clock went back, which must not matter"


def test_fault_that_returned_unseen_is_a_new_occurrence_but_an_ageing_one_is_not():
    site = report(Site(), A, 1, LETTERS)
    (first,), (aged,) = problems(site), problems(site, seconds=20 * HOUR_S)
    (returned,) = problems(report(report(site, A, 2), A, 3, LETTERS))
    assert first.text != aged.text and first.occurrence == aged.occurrence != returned.occurrence


def test_remedy_names_the_machine_and_its_directory():
    (problem,) = problems(report(Site(A), GATE, 1, LETTERS))
    command = problem.remedy.partition("run on gate: ")[2]
    assert shlex.split(command) == ["tapmesh", "gateway", "dead-letters", "--dir", "/srv/the device"]


def test_observer_prefers_its_program_and_its_disk_to_its_last_entry():
    site = report(Site(), GATE, 1, LETTERS, Fault(FaultCode.DISK_FULL))
    assert [one.code for one in problems(site)] == ["dead_letters", "disk_full"]
    assert [one.code for one in problems(site, local=LocalState(disk=()))] == ["dead_letters"]
    live = status(GATE, faults=[Fault(FaultCode.BACKEND_DOWN)._asdict()])
    assert [one.code for one in problems(site, live)] == ["backend_down"]


def test_fiscal_deadline_passes_without_a_further_entry():
    site = report(Site(), A, 1, Fault(FaultCode.FISCAL_DEADLINE, at(HOUR_S)))
    assert "stops taking orders at" in problems(site)[0].text
    assert "cannot take orders" in problems(site, seconds=2 * HOUR_S)[0].text


@pytest.mark.parametrize(
    ("lane", "share", "effect"),
    [
        (Lane.MONEY, 0.7, None),
        (Lane.MONEY, 0.8, "stops selling at 95%"),
        (Lane.MONEY, 0.96, "cannot take orders"),
        (Lane.CONTROL, 1.01, "reject its new entries"),
        (Lane.TELEMETRY, 0.8, None),
        (Lane.TELEMETRY, 1.01, "cannot report faults"),
    ],
)
def test_observer_counts_quotas_itself(lane, share, effect):
    quota = quota_of(A.certificate.roles, lane)
    local = LocalState([Usage(A.certificate, lane, quota, size_bytes=int(share * quota.size_bytes))])
    found = problems(report(Site(), A, 1), local=local)
    assert [(one.code, effect in one.text) for one in found] == ([] if effect is None else [("quota", True)])


def test_revoked_device_and_malformed_entries_raise_no_warning():
    site = Site()
    site.write(GATE, 0, Kind.HEALTH, b"\x83\x01\x60\x81\x01")
    report(site, A, 1, LETTERS).views.trust.revoke(parse_revocation(VENUE.revocation(A), VENUE.root))
    assert problems(site) == []
