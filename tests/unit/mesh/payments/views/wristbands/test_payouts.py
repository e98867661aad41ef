"""Bank payouts: what is payable, what holds it back, and that no money is paid twice."""

import pytest

from mesh.core.kinds import Kind, Lane, Operation
from mesh.office.payouts.runs import released_payouts_beyond
from mesh.payments.entries.bank_payout import (
    RELEASED_PER_ENTRY_MAX,
    TERMS_BYTES_MAX,
    PayoutMethod,
    PayoutRef,
    ReversalReason,
    decode_payout_release,
    split_release,
)
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_BANK_PAYOUTS, RULES_DECISIONS, RULES_PAYOUT_CORRECTIONS
from mesh.payments.views.payable import Hold, released_rivals
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.payments.views.wristbands.statement import account_statement
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.clone_case import BARS, TILL, VENUE
from tests.support.histories.payouts import RUN, PayoutScene

CANCELLED, RETURNED = ReversalReason.CANCELLED, ReversalReason.RETURNED


@pytest.fixture
def scene():
    return PayoutScene()


def offer(scene, band=None):
    payable = scene.payable(band or scene.guest)
    return payable.amount_minor, *payable.holds


@pytest.mark.parametrize("method", PayoutMethod)
def test_a_payout_empties_the_account(scene, method):
    assert offer(scene) == (8000,)
    payout = scene.pay(scene.guest, method=method)
    assert (scene.balance(), offer(scene), scene.holds(payout)) == (0, (0,), ())
    assert scene.states() == {payout.id: PayoutState.PENDING}
    assert scene.replica().standing(scene.guest).is_paid_out
    scene.release(payout)
    assert (scene.balance(), scene.states()) == (0, {payout.id: PayoutState.RELEASED})


def test_payouts_need_the_rules_version():
    scene = PayoutScene(rules=RULES_DECISIONS)
    scene.pay(scene.guest)
    assert (scene.balance(), scene.states()) == (8000, {})
    scene.edit(rules=RULES_BANK_PAYOUTS)
    assert scene.balance() == 0


def test_a_cutoff_before_the_rules_version_is_reported_as_excluding_the_payouts():
    scene = PayoutScene(rules=RULES_DECISIONS)
    scene.edit(rules=RULES_BANK_PAYOUTS)
    scene.release(payout := scene.pay(scene.guest))
    excluded = released_payouts_beyond(scene.replica().views, scene.office.device.certificate.serial, {})
    assert [one.id for one in excluded] == [payout.id]


def test_only_a_manager_can_pay_out(scene):
    scene.logs.append(control := LogWriter(TILL, Lane.CONTROL))
    scene.pay(scene.guest, by=control)
    scene.office.append(Kind.BANK_PAYOUT, b"malformed")
    assert (scene.balance(), scene.states()) == (8000, {})


def test_a_returned_transfer_is_payable_again_once(scene):
    scene.release(first := scene.pay(scene.guest))
    for manager in (scene.office, scene.deputy):
        scene.reverse(first, RETURNED, by=manager)
    assert offer(scene) == (8000,)
    assert not scene.replica().standing(scene.guest).is_paid_out
    second = scene.pay(scene.guest)
    assert (scene.balance(), scene.holds(second)) == (0, ())
    assert scene.states() == {first.id: PayoutState.RETURNED, second.id: PayoutState.PENDING}


def test_a_cancellation_is_void_if_another_office_released_the_payout(scene):
    payout = scene.pay(scene.guest)
    scene.reverse(payout, CANCELLED, by=scene.deputy)
    assert offer(scene) == (8000,)
    again = scene.pay(scene.guest, by=scene.deputy)
    scene.release(payout)
    assert scene.states()[payout.id] is PayoutState.RELEASED
    assert scene.holds(again) == (Hold.RIVAL_PAYOUT,)


def test_rival_payouts_are_held_back_until_one_is_cancelled(scene):
    ours = scene.pay(scene.guest)
    known = scene.office.fork(2)
    scene.logs.append(known)
    theirs = scene.pay(scene.guest, by=scene.deputy, without=[scene.office])
    scene.logs.remove(known)
    assert scene.balance() == -8000
    assert scene.holds(ours) == scene.holds(theirs) == (Hold.RIVAL_PAYOUT,)
    scene.release(ours)
    views = scene.replica().views
    blockers = {one.id: [rival.id for rival in released_rivals(views, one)] for one in views.cards.payouts.all()}
    assert blockers == {ours.id: [], theirs.id: [ours.id]}
    scene.reverse(theirs, CANCELLED, by=scene.deputy)
    assert (scene.balance(), offer(scene)) == (0, (0,))


def test_a_late_debit_overdraws_the_account(scene):
    scene.guest.sell(scene.bar_c, 700)
    payout = scene.pay(scene.guest, without=[scene.bar_c])
    assert (scene.balance(), offer(scene), scene.holds(payout)) == (-700, (0,), (Hold.OVERDRAWN,))


def test_a_late_credit_gets_a_second_payout(scene):
    scene.logs.append(late := LogWriter(TILL, number=1))
    scene.guest.top_up(late, 1500)
    scene.release(scene.pay(scene.guest, without=[late]))
    assert offer(scene) == (1500,)
    second = scene.pay(scene.guest)
    assert (scene.balance(), scene.holds(second)) == (0, ())


def test_a_clone_is_held_back_until_its_case_is_resolved(scene):
    assert offer(scene, scene.band) == (1000, Hold.BLOCKED)
    scene.decide(CaseAction.CREDIT, scene.own)
    assert offer(scene, scene.band) == (4000,)


def test_a_credit_that_was_paid_out_cannot_be_withdrawn(scene):
    scene.decide(CaseAction.CREDIT, scene.own)
    scene.pay(scene.band)
    scene.decide(CaseAction.WRITE_OFF, scene.own)
    assert scene.balance(scene.band) == 0


def test_missing_taps_hold_back_and_reduce_the_amount(scene):
    scene.guest.sell(LogWriter(BARS[1], number=7), 1200)
    scene.guest.sell(scene.bar_a, 300)
    assert offer(scene) == (6500, Hold.MISSING_TAPS)
    payout = scene.pay(scene.guest)
    assert (offer(scene), scene.holds(payout)) == ((0, Hold.MISSING_TAPS), ())


def test_a_replaced_wristband_is_paid_through_its_replacement(scene):
    (new := Wristband(VENUE, 3)).reissue(scene.till, scene.guest, 8000)
    assert (offer(scene), offer(scene, new), scene.payable(scene.guest).is_replaced) == ((0,), (8000,), True)
    (second := Wristband(VENUE, 4)).reissue(scene.till, scene.guest, 8000)
    assert offer(scene, new) == offer(scene, second) == (8000, Hold.DOUBLE_REISSUE)


def test_money_that_an_offline_till_reissued_is_not_paid_out_again():
    scene = PayoutScene(rules=RULES_ADJUSTMENTS)
    scene.release(scene.pay(scene.guest))
    new, newest = Wristband(VENUE, 3), Wristband(VENUE, 4)
    new.reissue(scene.till, scene.guest, 8000)
    new.top_up(scene.till, 500)
    newest.reissue(scene.till, new, 8500)
    assert offer(scene, newest) == (500,)
    assert scene.replica().standing(newest).is_paid_out, "or a till would pay it again in cash"
    assert scene.holds(scene.pay(newest)) == ()
    assert offer(scene, newest) == (0,)


def test_a_replacement_is_accepted_again_once_the_earlier_transfer_is_returned(scene):
    scene.release(payout := scene.pay(scene.guest))
    (new := Wristband(VENUE, 3)).reissue(scene.till, scene.guest, 8000)
    scene.reverse(payout, RETURNED)
    assert (offer(scene), offer(scene, new)) == ((0,), (8000,))
    assert not scene.replica().standing(new).is_paid_out


def test_a_payout_in_doubt_follows_the_money_to_a_replacement():
    scene = PayoutScene(rules=RULES_ADJUSTMENTS)
    scene.release(scene.pay(scene.guest, by=scene.deputy), by=scene.deputy)
    (new := Wristband(VENUE, 3)).reissue(scene.till, scene.guest, 8000)
    assert scene.replica().standing(new).is_predecessor_paid_out
    scene.revoke_deputy(0)
    assert scene.replica().standing(new).in_doubt_minor == 8000


def test_a_cash_payout_that_arrives_before_the_release_holds_it_back(scene):
    payout = scene.pay(scene.guest)
    scene.guest.tap(scene.till, Operation.PAYOUT, 8000)
    assert scene.holds(payout) == (Hold.OVERDRAWN,)


@pytest.mark.parametrize("is_paid", [True, False])
def test_a_revoked_managers_payout_is_withheld_until_another_manager_decides(scene, is_paid):
    scene.release(payout := scene.pay(scene.guest, by=scene.deputy), by=scene.deputy)
    scene.revoke_deputy(0)
    scene.reverse(payout, RETURNED, by=scene.deputy)
    scene.reverse(payout, CANCELLED)
    assert scene.states() == {payout.id: PayoutState.IN_DOUBT}
    assert offer(scene) == (0, Hold.PAYOUT_IN_DOUBT)
    assert account_statement(scene.replica().views.cards, scene.guest.card, ()).movable_minor == 0
    if is_paid:
        scene.release(payout)
    else:
        scene.reverse(payout, RETURNED)
    assert (scene.balance(), offer(scene)) == ((0, (0,)) if is_paid else (8000, (8000,)))


def test_a_cutoff_between_a_payout_and_its_release_keeps_the_debit(scene):
    scene.release(payout := scene.pay(scene.guest, by=scene.deputy), by=scene.deputy)
    scene.revoke_deputy(1)
    assert (scene.balance(), scene.states()) == (0, {payout.id: PayoutState.RELEASED})


def test_a_large_release_is_split_into_entries_that_fit():
    refs = [PayoutRef(bytes(8), number.to_bytes(16, "big")) for number in range(RELEASED_PER_ENTRY_MAX + 1)]
    bodies = [part.encode() for part in split_release(RUN, 2**53, bytes(TERMS_BYTES_MAX), bytes(32), refs)]
    parts = [decode_payout_release(body) for body in bodies]
    assert [ref for part in parts for ref in part.payouts] == refs
    assert [part.count for part in parts] == [len(refs)] * 2


def test_a_withdrawn_payout_is_cancelled_although_it_was_released(scene):
    scene.release(payout := scene.pay(scene.guest))
    scene.reverse(payout, ReversalReason.WITHDRAWN)
    assert (offer(scene), scene.states()) == ((8000,), {payout.id: PayoutState.CANCELLED})


@pytest.mark.parametrize("reason", [RETURNED, ReversalReason.WITHDRAWN])
def test_the_latest_correction_supersedes_all_reversals(scene, reason):
    scene.release(payout := scene.pay(scene.guest))
    scene.reverse(payout, reason)
    scene.correct_payout(payout, 1)
    scene.reverse(payout, reason, by=scene.deputy)
    assert (scene.balance(), scene.states()) == (0, {payout.id: PayoutState.RELEASED})
    scene.correct_payout(payout, 2, reason)
    assert scene.balance() == 8000
    scene.correct_payout(payout, 2, by=scene.deputy)
    scene.correct_payout(payout, 2, reason)
    assert scene.balance() == 0, "if offices disagree, nothing is paid twice"
    scene.revoke_deputy(0)
    assert scene.balance() == 8000


def test_a_correction_needs_the_rules_version_and_a_release(scene):
    scene.reverse(payout := scene.pay(scene.guest), CANCELLED)
    scene.correct_payout(payout, 1)
    assert scene.states() == {payout.id: PayoutState.CANCELLED}
    older = PayoutScene(rules=RULES_PAYOUT_CORRECTIONS - 1)
    older.release(payout := older.pay(older.guest))
    older.reverse(payout, RETURNED)
    older.correct_payout(payout, 1)
    assert older.states() == {payout.id: PayoutState.RETURNED}


def test_a_correction_stops_the_signed_payout_of_a_replacement(scene):
    scene.release(payout := scene.pay(scene.guest))
    scene.reverse(payout, RETURNED)
    (replacement := Wristband(VENUE, 3)).reissue(scene.till, scene.guest, 8000)
    again = scene.pay(replacement)
    assert scene.holds(again) == ()
    scene.correct_payout(payout, 1)
    assert scene.holds(again) == (Hold.OVERDRAWN,)


def test_a_corrected_payout_keeps_the_time_of_its_export(scene):
    scene.release(payout := scene.pay(scene.guest))
    [exported] = scene.replica().views.cards.payouts.all()
    scene.reverse(payout, RETURNED)
    scene.correct_payout(payout, 1)
    payouts = scene.replica().views.cards.payouts
    [corrected] = payouts.all()
    assert payouts.released_ms(corrected) == exported.changed_ms < corrected.changed_ms
