"""Crew allowances in the office: disputes, corrections and reports."""

import pytest

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.reading import read_journal
from gateway.settlement.reports.takings_report import stored_takings
from mesh.core.kinds import Kind, Lane, Operation
from mesh.office.closing.open_items import Risk
from mesh.payments.entries.adjustment import Adjustment, CreditReason
from mesh.payments.entries.allowance_notice import NOTICE_BODY
from mesh.payments.entries.supplement import Supplement
from mesh.payments.formats.tap_labels import ALLOWANCE, with_prefix
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.scope import WHOLE_EVENT
from tests.support.histories.adjustments import fill
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.settlement.refund_event import RefundEvent, name_of

TAP_ID = with_prefix(bytes(16), ALLOWANCE)


@pytest.fixture
def event(tmp_path, monkeypatch):
    """The guest has 200.00 of their own, and an allowance of 30.00."""
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    event = RefundEvent(tmp_path)
    event.till.open_log(Lane.CONTROL).append(Kind.ALLOWANCE_NOTICE, NOTICE_BODY)
    event.till.log.append(Kind.ADJUSTMENT, Adjustment(reason=CreditReason.CREW).encode())
    event.till.log.append(Kind.SUPPLEMENT, Supplement(0).encode())
    event.guest.tap(event.till.log, Operation.REFUND, 30_00, tap_id=TAP_ID)
    return event


@pytest.mark.parametrize("reimbursed", [10, 30])
def test_dispute_restores_only_the_allowance_that_is_reimbursed(event, reimbursed):
    event.deliver()
    tapmesh("venue", "limits", "--copy-cap", reimbursed, "--venue", event.home)
    sale = event.guest.sell(event.bar.log, 30_00)
    event.command("cases", "resolve", event.number, "credit", "--from", name_of(sale))
    assert event.journal()[Account.GUESTS] == -200_00


def test_voided_allowance_is_neither_a_sale_nor_a_cost(event):
    before = event.journal()
    words = ("30", "--from", f"wristband:{event.number}", "--to", "bar:Till", "--note", "mistake")
    text = event.command("adjust", "correct", *words)
    assert event.journal() == before
    assert "voids a crew allowance" in text
    assert "already recorded" in event.command("adjust", "correct", *words)
    with open_holdings(event.ledger) as holdings:
        for totals in stored_takings(holdings, WHOLE_EVENT).total(), night_report(holdings, event.clock_ms).nights[0]:
            assert (totals.turnover_minor, totals.credits_minor) == (0, 0)
        assert read_journal(holdings, []).summary.crew_allowances_minor == 0


@pytest.mark.parametrize("second_minor", [22_00, 30_00, 45_00])
def test_voided_allowance_pays_for_no_later_purchase(event, second_minor):
    event.command("adjust", "correct", "30", "--from", f"wristband:{event.number}", "--to", "bar:Till", "--note", "no")
    event.guest.sell(event.bar.log, 7_40)
    event.guest.tap(event.till.log, Operation.REFUND, second_minor, tap_id=with_prefix(b"2" * 16, ALLOWANCE))
    assert event.journal()[Account.GUESTS] == -192_60


def test_lost_tills_credit_is_named_as_a_risk(event):
    lost_log = event.till.open_log(Lane.MONEY)
    event.logs.remove(lost_log)
    credit = event.guest.tap(lost_log, Operation.REFUND, 20_00)
    fill(event.office, [credit], serial=event.till.serial, wristband_minor=20_00, top_ups_minor=20_00)
    event.upload()
    with open_holdings(event.ledger) as holdings:
        risks = read_journal(holdings, []).risks
    assert risks[Risk.ALLOWANCES] == sum(risks.values()) == 20_00


def test_pages_list_allowances_apart_from_credits(event):
    event.deliver()
    with running_office(event.home) as office:
        assert "Till Crew allowance +30.00" in office.get(f"/wristbands?number={event.number}").text
        text = office.get("/sales/cashiers").text
    assert "Crew allowances All cashiers 0 0.00 0.00 0.00 200.00 0.00 30.00" in text
