"""Acknowledging warnings on the overview."""

from copy import replace

import pytest

from gateway.office.acknowledged import AcknowledgedWarnings, warning_keys
from mesh.payments.service.night import read_night
from mesh.payments.views.night.report import Problem, Severity
from tests.support.night.reports import troubled_night
from tests.support.office import running_office
from tests.support.processes.deployment import create_office, enrol

WARNING = Problem("reissue_override", Severity.WARNING, "Till", "For 1 min.", "Check it.", 500, "1")


def keys(night=1, **changes):
    report = replace(troubled_night(), night=night, problems=(replace(WARNING, **changes),))
    return set(warning_keys(report).values())


def test_key_follows_the_facts_and_not_the_words():
    assert keys() == keys(text="For 12 min.")
    assert len(keys() | keys(night=2) | keys(amount_minor=501) | keys(occurrence="2") | keys(subject="Bar")) == 5


def test_blocking_problem_and_stale_report_cannot_be_acknowledged():
    assert not keys(severity=Severity.BLOCKING) and not keys(code="observer_cut_off")


def test_cleared_warning_is_forgotten_unless_the_report_is_stale(tmp_path):
    (tmp_path / "manager").mkdir()
    warnings, cleared = AcknowledgedWarnings(tmp_path), troubled_night()
    warnings.record(*keys(), is_acknowledged=True)
    warnings.forget_cleared(replace(cleared, problems=(WARNING,)))
    warnings.forget_cleared(replace(cleared, observer=replace(cleared.observer, is_stale=True)))
    assert AcknowledgedWarnings(tmp_path).keys == keys()
    warnings.forget_cleared(cleared)
    assert not AcknowledgedWarnings(tmp_path).keys


@pytest.mark.full
def test_acknowledgement_survives_a_restart_and_can_be_undone(tmp_path):
    venue = create_office(tmp_path / "event")
    enrol(venue, "Spare", "reader")
    serial = read_night(venue / "manager").devices[0].serial
    with running_office(venue) as browser:
        browser.confirm(browser.submit(browser.get("/closing"), "/closing/sign-off", device=serial, decision="unused"))
        page = browser.wait_for("/", "Spare is written off")
        assert "has changed or cleared" in browser.submit(page, "/warnings/acknowledge", warning="outdated").text
        assert "Acknowledge" not in browser.submit(page, "/warnings/acknowledge").text
    assert "written_off" in {problem.code for problem in read_night(venue / "manager").problems}
    with running_office(venue) as browser:
        page = browser.get("/")
        assert "1 acknowledged warning Spare is written off" in page.text
        assert "acknowledged warning" not in browser.submit(page, "/warnings/restore").text
