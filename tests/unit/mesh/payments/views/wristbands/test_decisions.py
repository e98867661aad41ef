"""Managers' decisions: their effect on wristbands and credits, and the decisions that the office refuses."""

from copy import replace

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.case_decision import BadCaseDecision, CaseAction, decode_case_decision
from mesh.payments.entries.rules import RULES_ACCOUNTS, RULES_DECISIONS
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.night.cases import cases_section
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.cases import NoProof, prove_case
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.resolution import CannotResolve, draft_decision
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.clone_case import BARS, MANAGERS, TILL, VENUE, ClonedWristband
from tests.support.rules import RULES_CORROBORATION

UNBLOCK, CREDIT, WRITE_OFF = CaseAction.UNBLOCK, CaseAction.CREDIT, CaseAction.WRITE_OFF


@pytest.fixture
def scene():
    return ClonedWristband()


def state(scene):
    """Return the account's balance, the resolution of each case, and whether the guest's chip can pay."""
    replica = scene.replica()
    resolutions = [case.resolution for case in replica.cases()]
    return replica.account(scene.band).balance_minor, resolutions, replica.accepts(scene.band)


@pytest.mark.proves("C3")
def test_unblocking_revives_one_copy_and_funds_its_balance(scene):
    scene.copy.sell(scene.bar_b, 500)
    assert state(scene) == (500, [None], False)
    scene.decide(UNBLOCK, scene.own)
    assert state(scene) == (scene.band.balance, ["unblocked"], True)
    scene.band.sell(scene.bar_c, 700)
    assert state(scene) == (3300, ["unblocked"], True)

    replica, offline = scene.replica(), LogWriter(BARS[2], number=7)
    assert not replica.accepts(scene.copy) and not replica.accepts(scene.spare)
    for chip in (scene.copy, scene.spare, scene.band):
        chip.sell(offline, 100)
    assert [replica.accepts(chip) for chip in (scene.copy, scene.spare, scene.band)] == [False, False, True]


@pytest.mark.parametrize("missing", ["bar_a", "bar_b"])
def test_reader_that_lacks_a_branch_follows_the_decision(scene, missing):
    scene.copy.sell(scene.bar_b, 500)
    scene.decide(UNBLOCK, scene.own)
    replica = scene.replica(without=[getattr(scene, missing)])
    assert (replica.accepts(scene.band), replica.accepts(scene.copy)) == (True, False)


@pytest.mark.parametrize("chip", ["copy", "spare"])
def test_spending_that_the_manager_had_not_seen_blocks_again(scene, chip):
    getattr(scene, chip).sell(scene.bar_c, 400)
    scene.decide(UNBLOCK, scene.own, without=[scene.bar_c])
    assert state(scene) == (3600, [None], False)
    scene.decide(UNBLOCK, scene.own)
    assert state(scene) == (4000, ["unblocked"], True)


def test_new_double_spend_of_the_revived_branch_is_a_new_case(scene):
    scene.decide(UNBLOCK, scene.own)
    second = scene.band.clone()
    own = scene.band.sell(scene.bar_a, 100)
    second.sell(scene.bar_c, 200)
    assert state(scene) == (3700, [None, "unblocked"], False)
    scene.decide(UNBLOCK, own)
    assert state(scene) == (3900, ["unblocked", "unblocked"], True)
    assert not scene.replica().accepts(second)


def test_decision_covers_the_cases_within_a_rejected_branch(scene):
    again = scene.copy.clone()
    inner = scene.copy.sell(scene.bar_b, 100)
    again.sell(scene.bar_c, 200)
    scene.decide(UNBLOCK, scene.own)
    assert state(scene) == (4000, ["unblocked", "unblocked"], True)
    with pytest.raises(CannotResolve, match="another case has rejected"):
        scene.draft(UNBLOCK, inner)
    scene.decide(CREDIT, inner)
    assert state(scene)[0] == 4000


def test_credit_and_write_off_leave_the_wristband_blocked(scene):
    scene.decide(CREDIT, scene.own)
    assert state(scene) == (4000, ["credited"], False)
    assert not scene.draft(CREDIT, scene.own).is_new
    scene.decide(WRITE_OFF, scene.own)
    assert state(scene) == (1000, ["written_off"], False)


@pytest.mark.parametrize(("by_till", "by_manager"), [(3000, 0), (1200, 1800)])
def test_manager_credits_only_what_a_concurrent_till_did_not(scene, by_till, by_manager):
    scene.decide(CREDIT, scene.own)
    scene.reimburse(scene.stolen, by_till)
    account = scene.replica().account(scene.band)
    assert [credit.amount_minor for credit in account.borne] == [amount for amount in (by_till, by_manager) if amount]
    assert account.balance_minor == 4000


def test_full_reimbursement_at_a_till_resolves_a_case_until_the_clone_pays_again(scene):
    scene.reimburse(scene.stolen, 3000)
    assert state(scene) == (4000, ["reimbursed"], False)
    scene.copy.sell(scene.bar_b, 1)
    assert state(scene) == (3999, [None], False)


def test_cap_limits_a_credit_and_prevents_an_unfunded_unblock():
    scene = ClonedWristband(cap_minor=2000)
    with pytest.raises(CannotResolve, match=r"EUR 10\.00 more than the reimbursement cap"):
        scene.draft(UNBLOCK, scene.own)
    assert scene.draft(CREDIT, scene.own).above_cap_minor == 1000
    scene.decide(CREDIT, scene.own)
    scene.edit(limits=ConfiguredLimits(copy_cap_minor=3000))
    assert state(scene)[0] == 3000, "a change of the cap alters no account"
    scene.decide(UNBLOCK, scene.own)
    assert state(scene) == (4000, ["unblocked"], True)


def test_cap_includes_a_concurrent_reimbursement_of_another_case():
    scene = ClonedWristband(cap_minor=3200)
    second = scene.band.clone()
    scene.band.sell(scene.bar_a, 100)
    stolen = second.sell(scene.bar_c, 900)
    scene.decide(CREDIT, scene.own)
    scene.reimburse(stolen, 900)
    assert sum(credit.amount_minor for credit in scene.replica().account(scene.band).borne) == 3200


def test_wrong_branch_can_be_corrected_only_until_it_has_paid(scene):
    scene.decide(UNBLOCK, scene.stolen)
    scene.decide(UNBLOCK, scene.own)
    assert state(scene) == (4000, ["unblocked"], True) and not scene.replica().accepts(scene.copy)
    scene.band.sell(scene.bar_a, 4000)
    scene.decide(WRITE_OFF, scene.own)
    assert state(scene) == (0, ["written_off"], False), "the credit that was spent stays"
    for action in (UNBLOCK, CREDIT):
        with pytest.raises(CannotResolve, match="pay the same money twice"):
            scene.draft(action, scene.stolen)


def test_reissued_credit_cannot_be_taken_back_or_unblocked(scene):
    scene.decide(CREDIT, scene.own)
    Wristband(VENUE, 2).reissue(scene.till, scene.band, 4000)
    with pytest.raises(CannotResolve, match="already moved"):
        scene.draft(CREDIT, scene.stolen)
    with pytest.raises(CannotResolve, match="was replaced"):
        scene.draft(UNBLOCK, scene.own)
    assert state(scene) == (0, ["credited"], False)
    scene.decide(WRITE_OFF, scene.own)
    assert state(scene) == (0, ["written_off"], False)


def test_unblock_is_refused_while_a_later_tap_belongs_to_no_known_branch(scene):
    offline = LogWriter(BARS[2], number=7)
    scene.copy.sell(offline, 100)
    scene.copy.sell(offline, 100)
    scene.copy.sell(scene.bar_c, 100)
    with pytest.raises(CannotResolve, match="later tap at Bar C could belong to any copy"):
        scene.draft(UNBLOCK, scene.own)


def test_concurrent_unblocks_revive_only_one_branch(scene):
    scene.decide(UNBLOCK, scene.stolen, by=scene.deputy)
    scene.decide(UNBLOCK, scene.own, without=[scene.deputy])
    assert state(scene) == (4000, ["unblocked"], True) and not scene.replica().accepts(scene.copy)


@pytest.mark.parametrize(("cutoff", "expected"), [(0, (1000, [None], False)), (1, (4000, ["unblocked"], True))])
def test_revoked_managers_decision_follows_the_cutoff(scene, cutoff, expected):
    scene.decide(UNBLOCK, scene.own, by=scene.deputy)
    scene.office.append(Kind.REVOCATION, VENUE.revocation(MANAGERS[1], (scene.deputy, cutoff)))
    assert state(scene) == expected


def test_only_a_managers_valid_decision_has_an_effect(scene):
    scene.logs.append(control := LogWriter(TILL, Lane.CONTROL))
    scene.decide(UNBLOCK, scene.own, by=control)
    scene.office.append(Kind.CASE_DECISION, b"\x80")
    assert state(scene) == (1000, [None], False)


def test_decision_needs_the_newer_rules():
    scene = ClonedWristband(rules=RULES_CORROBORATION)
    with pytest.raises(CannotResolve, match=r"version 2 of the accounting rules.*--newest-rules"):
        scene.draft(UNBLOCK, scene.own)
    scene.deputy.append(Kind.CASE_DECISION, ClonedWristband().draft(UNBLOCK, scene.own).decision.encode())
    assert state(scene) == (1000, [None], False)
    scene.edit(rules=RULES_DECISIONS)
    assert state(scene) == (4000, ["unblocked"], True)


@pytest.mark.parametrize("cause", ["abort", "revocation"])
@pytest.mark.parametrize(("rules", "listed"), [(RULES_DECISIONS, []), (RULES_ACCOUNTS, ["credited"])])
def test_dissolved_case_loses_its_credit(cause, rules, listed):
    scene = ClonedWristband(rules=rules)
    scene.decide(CREDIT, scene.own)
    if cause == "abort":
        scene.bar_b.abort(scene.stolen.tap_id, scene.stolen.written)
    else:
        scene.office.append(Kind.REVOCATION, VENUE.revocation(BARS[1]))
    assert state(scene) == (4000, listed, True)


@pytest.mark.parametrize("knows_last_sale", [False, True])
def test_one_of_two_replacements_can_be_unblocked(scene, knows_last_sale):
    lost, first, second = (Wristband(VENUE, number) for number in (2, 3, 4))
    lost.issue(scene.till, 2000)
    kept = first.reissue(scene.till, lost, 2000)
    if knows_last_sale:
        lost.sell(scene.bar_c, 500)
    reissue = second.reissue(scene.till, lost, lost.balance)
    assert not scene.replica().accepts(first)
    scene.decide(UNBLOCK, reissue if knows_last_sale else kept)
    replica = scene.replica()
    assert [replica.accepts(chip) for chip in (lost, first, second)] == [False, not knows_last_sale, knows_last_sale]
    assert not replica.account(lost).borne
    (second if knows_last_sale else first).sell(scene.bar_a, 100)
    case = next(
        case
        for case in scene.replica().cases()
        if case.decision and case.decision.body.consumed == case.conflict.consumed
    )
    other = next(branch for branch in case.branches if branch.first_record != case.decision.body.kept)
    with pytest.raises(CannotResolve, match="pay the same money twice"):
        draft_decision(scene.replica().source, case, UNBLOCK, other, replica.views.venue.document())
    if knows_last_sale:
        with pytest.raises(NoProof, match="different records"):
            prove_case(next(case for case in replica.cases() if not case.conflict.consumed), VENUE.root)


def test_night_report_has_a_problem_for_each_open_case(scene):
    wording, number = Wording(Currency("EUR", 2), 0), wristband_number(scene.band.card)
    (case,), (problem,) = cases_section(scene.replica(), wording)
    assert (case.wristband, case.at_risk_minor, case.resolution) == (number, 3000, None)
    assert {(tap.device, tap.operation, tap.amount_minor) for tap in case.taps} == {
        ("Bar A", "sale", 1000),
        ("Bar B", "sale", 3000),
    }
    assert all(part in problem.text for part in (number, "Bar A", "Bar B", "EUR 30.00"))
    assert f"tapmesh cases show {number}" in problem.remedy
    scene.decide(WRITE_OFF, scene.own)
    assert cases_section(scene.replica(), wording) == ((replace(case, resolution="written_off", at_risk_minor=0),), [])


@pytest.mark.parametrize(
    "change", [{"kept": b""}, {"seen": frozenset()}, {"number": 0}, {"card": b"short"}, {"amount_minor": -1}]
)
def test_malformed_decision_is_rejected(scene, change):
    decision = scene.draft(UNBLOCK, scene.own).decision
    assert decode_case_decision(decision.encode()) == decision
    with pytest.raises(BadCaseDecision):
        decode_case_decision(replace(decision, **change).encode())
