"""What reaches a replaced wristband follows the guest. The guest paid in 150.00, and a till moved it to `new`."""

from contextlib import closing

import pytest

from gateway.office.text.cases import show_lines
from gateway.office.text.cases_json import show_document
from gateway.settlement.reports.summary import closing_summary
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.bank_payout import ReversalReason
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.losses import LossReason, explain_losses
from mesh.payments.views.wristbands.movements import account_history
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.resolution import CannotResolve
from reader.wristbands.account_usage import deducted_minor
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.adjustments import adjust, fill
from tests.support.histories.clone_case import VENUE, uploads
from tests.support.histories.disputes import BROKEN
from tests.support.histories.replacement import ReplacementScene
from tests.support.rules import RULES_GUEST_ACCOUNTS
from tests.support.settlement.stores import SqliteLedgers


@pytest.fixture
def scene():
    return ReplacementScene(sales=0)


def test_a_late_top_up_reaches_the_newest_wristband(scene):
    scene.other.reissue(scene.till, scene.new, 15000)
    scene.old.top_up(scene.till, 5000)
    assert (scene.balances(), scene.offer(scene.other)) == ([0, 0, 20000], (20000, 0))
    for band, balance_minor in ((scene.old, 0), (scene.new, 0), (scene.other, 20000)):
        movements = account_history(scene.replica().source, band.card).movements
        assert sum(one.delta_minor for one in movements) == balance_minor


def test_a_void_undoes_its_charge():
    scene = ReplacementScene()
    scene.charge()
    scene.old.void(scene.bar_a, scene.sales[0])
    assert (scene.balances(), scene.case().resolution) == ([0, 6000, 0], "charged") and not scene.needs_decision()
    scene.office.append(Kind.REVOCATION, VENUE.revocation(scene.bar_a.device))
    assert scene.balances() == [0, 15000, 0] and not scene.needs_decision()


def test_a_finders_purchase_needs_a_decision_and_its_credit_follows(scene):
    scene.old.top_up(scene.till, 5000)
    scene.old.sell(scene.bar_b, 2000)
    assert (scene.balances(), scene.case().at_risk_minor) == ([0, 18000, 0], 2000)
    scene.resolve(CaseAction.CREDIT, scene.reissue)
    assert scene.balances() == [0, 20000, 0]


@pytest.mark.parametrize("was_charged_first", [False, True])
def test_a_charge_accepts_only_the_netted_purchases_that_the_manager_saw(scene, was_charged_first):
    scene.old.sell(scene.bar_a, 2000)
    if was_charged_first:
        scene.charge()
    scene.old.top_up(scene.till, 5000)
    if not was_charged_first:
        with pytest.raises(CannotResolve, match=r"guest paying EUR 20\.00 out of a late credit"):
            scene.resolve(CaseAction.WRITE_OFF, scene.reissue)
        scene.charge()
    assert scene.balances() == [0, 18000, 0] and not scene.needs_decision()
    scene.old.sell(scene.bar_b, 500)
    assert scene.needs_decision()


@pytest.mark.parametrize("is_own", [False, True])
def test_a_purchase_that_is_posted_for_a_gap_uses_no_late_credit_without_a_decision(scene, is_own):
    scene.old.top_up(scene.till, 5000)
    fill(scene.office, [scene.old.sell(lost := LogWriter(BROKEN), 2000)], wristband_minor=-2000, sales_minor=2000)
    assert scene.needs_decision()
    advice = "\n".join(show_lines(show_document(scene.replica().source, scene.old.card.hex())))
    (kept,) = (branch.name for branch in scene.case().branches if branch.is_reissue)
    assert f"credit --keep {kept}" in advice and "write-off" not in advice
    with pytest.raises(CannotResolve, match="charge an amount"):
        scene.charge()
    scene.charge(2000) if is_own else scene.resolve(CaseAction.CREDIT, scene.reissue)
    assert scene.balances() == [0, 18000 if is_own else 20000, 0] and not scene.needs_decision()
    scene.logs.append(lost)
    assert scene.balances() == [0, 18000 if is_own else 20000, 0] and not scene.needs_decision()


@pytest.mark.parametrize("amount_minor", [None, 0, 1999])
def test_the_guest_pays_for_a_suspected_finder_only_if_the_charge_states_that_amount(scene, amount_minor):
    scene.old.top_up(scene.till, 5000)
    scene.old.sell(scene.bar_b, 2000)
    with pytest.raises(CannotResolve, match=r"charge an amount of EUR 20\.00"):
        scene.charge(amount_minor)
    assert scene.charge(2000).adjustments and not scene.charge(2000).adjustments
    assert scene.balances() == [0, 18000, 0] and not scene.needs_decision()


def test_gaps_that_the_till_deducted_need_no_decision(scene):
    for _ in range(2):
        fill(scene.office, [scene.new.sell(LogWriter(BROKEN), 2000)], wristband_minor=-2000, sales_minor=2000)
        scene.new.sell(scene.bar_a, 500)
    scene.other.reissue(scene.till, scene.new, 10000)
    assert not assess_replaced(scene.replica().views.cards, scene.new.card).needs_decision


def test_a_late_credit_reopens_a_purchase_that_was_written_off(scene):
    scene.old.sell(scene.bar_b, 2000)
    scene.resolve(CaseAction.WRITE_OFF, scene.reissue)
    assert not scene.needs_decision()
    adjust(scene.office, Reason.CORRECTION, card=scene.old.card, wristband_minor=1200)
    assert assess_replaced(scene.replica().views.cards, scene.old.card).undecided_netted_minor == 1200


def test_money_that_was_held_back_follows_with_its_hold():
    scene = ReplacementScene()
    scene.other.reissue(scene.till, scene.new, 1500)
    assert scene.offer(scene.other) == (1500, 13500)
    scene.charge()
    assert scene.balances() == [0, 0, 1500]
    scene.charge(0)
    assert scene.balances() == [-13500, 0, 15000]


def test_what_a_till_withheld_for_a_missing_sale_stays_behind(scene):
    sale = scene.new.sell(LogWriter(BROKEN), 3000)
    scene.other.reissue(scene.till, scene.new, 12000)
    assert scene.balances() == [0, 3000, 12000]
    fill(scene.office, [sale])  # The manager rejects the sale.
    assert scene.balances() == [0, 0, 15000]


def test_what_was_spent_from_an_aborted_reissue_stays_behind(scene):
    torn = (lost := Wristband(VENUE, 5)).reissue(scene.till, scene.new, 15000)
    scene.till.abort(torn.tap_id, torn.written)
    lost.sell(scene.bar_a, 2000)
    scene.other.reissue(scene.till, scene.new, 13000)
    assert scene.balances() == [0, 2000, 13000]


def test_a_payout_that_the_till_did_not_know_is_deducted_until_it_is_returned(scene):
    payout = scene.pay(scene.new)
    scene.other.reissue(scene.till, scene.new, 15000)
    assert scene.holds(payout) == (Hold.OVERDRAWN,)
    assert scene.balances() == [0, 0, 0] and deducted_minor(scene.replica().views.cards, scene.other.record) == 15000
    scene.other.sell(scene.bar_a, 700)
    (loss,) = explain_losses(scene.replica().account(scene.other), (), lambda log: False, has_gaps=False)
    assert (loss.reason, loss.amount_minor) == (LossReason.CARRIED_OVER, 700)
    scene.reverse(payout, ReversalReason.RETURNED)
    assert scene.balances() == [0, 0, 14300]


@pytest.mark.parametrize("amount_minor", [-4500, 4500])
def test_a_correction_follows(scene, amount_minor):
    adjust(scene.office, Reason.CORRECTION, card=scene.old.card, wristband_minor=amount_minor)
    assert scene.balances() == [0, 15000 + amount_minor, 0] and not scene.needs_decision()


def test_of_two_replacements_the_unblocked_one_gets_it(scene):
    second = scene.other.reissue(scene.till, scene.old, 15000)
    scene.resolve(CaseAction.UNBLOCK, second)
    adjust(scene.office, Reason.CORRECTION, card=scene.old.card, wristband_minor=900)
    assert scene.balances() == [0, 0, 15900]


def test_wristbands_that_replace_each_other_carry_nothing(scene):
    scene.old.reissue(scene.till, scene.new, 1000)
    assert scene.balances() == [1000, 14000, 0]


def test_the_ledger_carries_over_once_the_event_adopts_the_rules(tmp_path):
    scene = ReplacementScene(sales=0, rules=RULES_ADJUSTMENTS)

    def post():
        with closing(SqliteLedger(tmp_path / "ledger", VENUE.root)) as ledger:
            ledger.accept(uploads(scene.logs))
            assert closing_summary(ledger).difference_minor == 0
            balances = ledger.reports.wristband_balances()
        assert [balances.get(band.card, 0) for band in (scene.old, scene.new, scene.other)] == scene.balances()
        return scene.balances()

    scene.other.reissue(scene.till, scene.new, 14000)
    assert post() == [0, 1000, 14000]
    scene.edit(rules=RULES_GUEST_ACCOUNTS)
    assert post() == [0, 0, 15000]
    scene.old.top_up(scene.till, 5000)
    assert post() == [0, 0, 20000]


@pytest.mark.parametrize("is_restarted", [False, True])
def test_ledger_carries_a_balance_over_when_a_late_abort_explains_its_gap(tmp_path, scene, is_restarted):
    lost, new = Wristband(VENUE, 5), Wristband(VENUE, 6)
    lost.issue(scene.till, 1000)
    torn = lost.propose(scene.bar_c.device, Operation.SALE, 200)
    lost.sealed = torn.written
    new.reissue(scene.till, lost, 800)

    def upload_and_read(ledger):
        ledger.accept([OfferedBatch(*batch) for log in scene.logs for batch in log.runs()])
        return ledger.reports.wristband_balances()[new.card]

    with SqliteLedgers().open(tmp_path, VENUE.root) as ledger:
        assert upload_and_read(ledger) == 800
        scene.bar_c.abort(torn.tap_id, torn.written)
        if not is_restarted:
            assert upload_and_read(ledger) == 1000
    with SqliteLedgers().open(tmp_path, VENUE.root) as ledger:
        assert upload_and_read(ledger) == scene.replica().account(new).balance_minor == 1000
