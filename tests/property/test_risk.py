"""The amounts at risk and lost, worked out from what people paid and received, in every report that shows them."""

import pytest

from gateway.office.text.cases import list_lines, show_lines
from gateway.office.text.cases_json import cases_document
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.reports.show import format_ledger
from mesh.core.kinds import Kind
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.formats.currency import Currency
from mesh.payments.views.night.cases import cases_section
from mesh.payments.views.night.report import EventTotals
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.cases import find_cases
from mesh.payments.views.wristbands.risk import Risk
from tests.support.factory import Wristband
from tests.support.histories.clone_case import VENUE, ClonedWristband, uploads
from tests.support.histories.decisions import Dispute
from tests.support.night.logs import HeldLogs
from tests.support.settlement.report_text import section

EUR = Currency("EUR", 2)
WORDING = Wording(EUR, 0)
STORIES = []


def story(at_risk_minor, lost_minor):
    """Register what follows after a guest paid in 50.00 and bought for 10.00, and a clone bought for 30.00."""

    def register(events):
        STORIES.append(pytest.param(events, Risk(at_risk_minor, lost_minor), id=events.__name__))
        return events

    return register


@story(3000, 0)
def nobody_has_decided(scene):
    """The account has 10.00, and the guest may be owed 40.00."""


@story(0, 3000)
def manager_unblocks_and_the_guest_buys_more(scene):
    scene.decide(CaseAction.UNBLOCK, scene.own)
    scene.band.sell(scene.bar_a, 3900)


@story(0, 1000)
def manager_finds_that_the_larger_branch_is_the_guests(scene):
    scene.decide(CaseAction.CREDIT, scene.stolen)


@story(0, 0)
def manager_writes_it_off_at_the_guests_expense(scene):
    scene.decide(CaseAction.WRITE_OFF, scene.own)


@story(0, 3000)
def till_reimburses_and_reissues(scene):
    scene.reimburse(scene.stolen, 3000)
    Wristband(VENUE, 2).reissue(scene.till, scene.band, 4000)


@story(600, 400)
def till_reimburses_part_of_the_smaller_branch(scene):
    scene.reimburse(scene.own, 400)


@story(2500, 1500)
def both_overdraw_the_account(scene):
    """Bars served 65.00 for 50.00. The guest who bought for 25.00 is still owed 25.00."""
    scene.band.sell(scene.bar_a, 1500)
    scene.copy.sell(scene.bar_b, 1000)


@story(0, 1500)
def overdraft_is_written_off(scene):
    both_overdraw_the_account(scene)
    scene.decide(CaseAction.WRITE_OFF, scene.own)


@story(0, 4000)
def overdraft_is_credited(scene):
    both_overdraw_the_account(scene)
    scene.decide(CaseAction.CREDIT, scene.own)


@story(400, 3000)
def clone_buys_again_after_the_decision(scene):
    scene.decide(CaseAction.UNBLOCK, scene.own)
    scene.copy.sell(scene.bar_c, 400)


@story(3300, 0)
def clone_is_cloned(scene):
    again = scene.copy.clone()
    scene.copy.sell(scene.bar_b, 100)
    again.sell(scene.bar_c, 200)


@story(400, 3300)
def third_copy_appears_after_a_decision_about_nested_cases(scene):
    clone_is_cloned(scene)
    scene.decide(CaseAction.UNBLOCK, scene.own)
    scene.spare.sell(scene.bar_c, 400)


@story(3900, 1100)
def guest_is_cloned_twice(scene):
    """Bars served 61.00 for 50.00. The guest may have bought for as little as 11.00, and then is owed 39.00."""
    second = scene.band.clone()
    scene.band.sell(scene.bar_a, 100)
    second.sell(scene.bar_c, 2000)


@story(1000, 0)
def clones_purchase_is_voided(scene):
    """That leaves 10.00 on the other branch, which may be the clone's after all."""
    scene.copy.void(scene.bar_b, scene.stolen)


@story(3000, 0)
def guest_tops_up(scene):
    scene.band.top_up(scene.till, 2000)


@story(3000, 0)
def clones_purchase_is_aborted_but_it_buys_again(scene):
    """Only the aborted write connects the second purchase to the first double spend."""
    scene.bar_b.abort(scene.stolen.tap_id, scene.stolen.written)
    scene.copy.top_up(scene.till, 1000)
    scene.copy.sell(scene.bar_c, 3000)


def lose_wristband(scene):
    """A second guest pays in 100.00 and has it reissued. Their old wristband is returned as a finder has it."""
    lost = Wristband(VENUE, 3)
    lost.issue(scene.till, 10_000)
    found = lost.clone()
    Wristband(VENUE, 4).reissue(scene.till, lost, 10_000)
    return found


@story(3000, 950)
def finder_uses_a_replaced_wristband(scene):
    found = lose_wristband(scene)
    scene.bar_c.time_ms = scene.till.time_ms
    found.sell(scene.bar_c, 950)


@story(3000 + 1500, 0)
def finder_spends_a_top_up_that_the_reissue_missed(scene):
    found = lose_wristband(scene)
    found.top_up(scene.till, 2000)
    found.sell(scene.bar_c, 1500)


@story(3000, 10_000)
def two_tills_reissue_one_wristband(scene):
    Wristband(VENUE, 5).reissue(scene.till, lose_wristband(scene), 10_000)


def total(rows):
    return Risk(sum(row["at_risk_minor"] for row in rows), sum(row["lost_minor"] for row in rows))


def night_money(scene, logs):
    cases, _ = cases_section(scene.replica(without=[log for log in scene.logs if log not in logs]), WORDING)
    return HeldLogs(VENUE, logs).money(cases=cases)


@pytest.mark.parametrize(("events", "expected"), STORIES)
def test_device_and_ledger_show_the_same_amounts(new_ledger, events, expected):
    scene = ClonedWristband()
    events(scene)
    replica = scene.replica()
    document = cases_document(replica.source, replica.cases())
    assert total(document["cases"]) == expected
    assert expected.describe(EUR.format) in list(list_lines(document, only_open=False))[-1]
    assert not any(case["at_risk_minor"] for case in document["cases"] if case["resolution"])
    own_cases = [case for case in replica.cases() if case.card == scene.band.card]
    assert replica.standing(scene.band).at_risk_minor == sum(case.at_risk_minor for case in own_cases)

    with new_ledger(VENUE.root) as ledger:
        ledger.accept(uploads(scene.logs))
        report, text = ledger_report(ledger), "\n".join(format_ledger(ledger, 0))
        assert cases_document(ledger.reports.cases(), find_cases(ledger.reports.cases())) == document
    assert total([report]) == total(report["conflicts"]) == expected
    titles = (title for title in ("Double spends", "Replaced wristbands and disputed purchases") if title in text)
    rows = [cells[:4] for title in titles for cells in section(text, title)]
    for case in replica.cases():
        status = (case.resolution or "open").replace("_", " ").capitalize()
        assert [case.id, status, *(f"{minor / 100:.2f}" for minor in case.risk)] in rows

    totals = night_money(scene, scene.logs).totals
    assert (totals.at_risk_minor, totals.lost_minor) == expected


def test_overdraft_is_not_lost_while_the_top_up_has_not_arrived(new_ledger):
    scene = ClonedWristband()
    logs = [log for log in scene.logs if log is not scene.till]
    assert [case.risk for case in scene.replica(without=[scene.till]).cases()] == [(3000, 0)]
    totals = night_money(scene, logs).totals
    assert (totals.at_risk_minor, totals.lost_minor, totals.suspense_minor) == (3000, 0, 4000)
    with new_ledger(VENUE.root) as ledger:
        ledger.accept(uploads(logs))
        assert total([ledger_report(ledger)]) == (3000, 0)


def test_credit_for_a_missing_top_up_is_not_lost(new_ledger):
    scene = ClonedWristband()
    credit = TopUpCredit(scene.band.card, bytes(4), 2000, 1, 1)
    scene.office.append(Kind.TOP_UP_CREDIT, credit.encode())
    money = night_money(scene, scene.logs)
    assert (money.totals, money.problems) == (EventTotals(at_risk_minor=3000, credited_top_ups_minor=2000), ())
    with new_ledger(VENUE.root) as ledger:
        ledger.accept(uploads(scene.logs))
        report = ledger_report(ledger)
    assert total([report]) == total(report["conflicts"]) == (3000, 0)


def test_nobody_is_asked_about_a_finders_purchase():
    scene = ClonedWristband()
    scene.decide(CaseAction.CREDIT, scene.own)
    finder_uses_a_replaced_wristband(scene)
    replica = scene.replica()
    text = "\n".join(show_lines(cases_document(replica.source, replica.cases()[:1])))
    assert "open, EUR 9.50 lost" in text and "at risk" not in text and "which branch" not in text
    assert cases_section(replica, WORDING)[1] == []
    assert [problem.amount_minor for problem in night_money(scene, scene.logs).problems] == [950]


@pytest.mark.parametrize("seed", range(12))
def test_cases_account_for_the_ledgers_losses_and_risk_no_more_than_was_paid_in(new_ledger, seed):
    dispute = Dispute(seed)
    with new_ledger(VENUE.root) as ledger:
        ledger.accept(uploads(dispute.logs))
        report = ledger_report(ledger)
    accounts, risk = report["accounts"], total(report["conflicts"])
    assert risk.lost_minor == accounts["loss"] + accounts["borne_by_venue"]
    assert risk.at_risk_minor - accounts["card_liability"] <= accounts["top_up_cash"]
