"""Crew allowances at registers that run the production program on virtual time."""

from functools import partial

import pytest

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.reading import read_journal
from gateway.settlement.reports.takings_report import stored_takings
from mesh.payments.running.rules_version import announce_rules_version
from mesh.payments.service.night import open_holdings, read_night
from mesh.payments.views.night.scope import WHOLE_EVENT
from reader.chips.image import blank_image
from tests.property.evening.staffed_till import BERT, play, warnings
from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.support.manager_pin import PIN

pytestmark = pytest.mark.full


def test_queue_needs_one_pin_and_serves_each_wristband_once(tmp_path):
    crew = [EmulatedWristband(f"crew {index}", blank_image(bytes([9, index]) * 4)) for index in range(4)]

    async def scene(till):
        await till.refuses("refund 30 crew queue")
        await till.do(f"approve {BERT}")
        for band in (crew[0], crew[0], crew[1], crew[0]):
            await till.host.present(band)
        await till.host.present(crew[2], TearPoint.READING_BACK)
        for band in (crew[2], crew[2], till.band):
            await till.host.present(band)
        await till.do("cancel")
        await till.host.present(crew[3])
        await till.do("sale 5", "tap", f"payout override {PIN}")
        screens = await till.tap()
        assert "EUR 25.00 stays as a crew allowance" in screens[-1].text

    office = play(tmp_path, scene)
    report = read_night(office)
    assert not warnings(report)
    assert (report.nights[0].turnover_minor, report.nights[0].credits_minor) == (5_00, 120_00)
    assert report.owed_to_guests_minor == 0
    with open_holdings(office) as holdings:
        balances = read_journal(holdings).balances()
        takings = stored_takings(holdings, WHOLE_EVENT).total()
    assert (balances[Account.ALLOWANCES], balances[Account.GUESTS]) == (5_00, 0)
    assert (takings.turnover_minor, takings.credits_minor, takings.paid_out_minor) == (5_00, 120_00, 100_00)


def test_till_that_never_answers_is_named(tmp_path, monkeypatch):
    async def ignore_notices(device):
        """As a till that is offline does."""

    async def scene(till):
        await till.refuses("refund 30 crew", "first connect these tills")

    monkeypatch.setattr("reader.program.app.answer_notices", ignore_notices)
    play(tmp_path, scene, supervisors=())


def test_refusal_because_of_an_older_till_changes_no_payout(tmp_path, monkeypatch):
    async def scene(till):
        await till.refuses("refund 30 crew", "update any that are older")
        assert not till.host.device.views.has_allowances()

    monkeypatch.setattr("reader.program.app.announce_rules_version", partial(announce_rules_version, newest=6))
    play(tmp_path, scene, supervisors=())
