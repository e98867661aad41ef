"""The standard outcomes of replaced and cloned wristbands."""

import hashlib

import pytest

from mesh.core.kinds import Operation, Role
from mesh.office.cases import case_entries
from mesh.office.closing.cases import case_outcomes
from mesh.office.closing.outcome import Answers
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.views.payable import Hold, assess_payable
from mesh.payments.views.wristbands import view
from mesh.payments.views.wristbands.above_cap import charged_cash_minor
from mesh.payments.views.wristbands.answers import draft_answer, unreimbursed_clones
from mesh.payments.views.wristbands.cases import branch_name
from mesh.payments.views.wristbands.other_hands import select_dispute
from mesh.payments.views.wristbands.questions import Choice, questions_of
from mesh.payments.views.wristbands.reissues import record_after_reissue
from mesh.payments.views.wristbands.replacements import paid_again
from mesh.payments.views.wristbands.resolution import draft_decision
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.clone_case import VENUE
from tests.support.histories.payouts import PaidOutHistory
from tests.support.histories.replacement import HOUR_MS
from tests.support.histories.replacement import ReplacementScene as Scene


def sign_outcomes(scene, **answers):
    replica = scene.replica()
    rows = []
    for row in case_outcomes(replica, Answers(**answers)):
        rows.append(row)
        for kind, body in row.entries:
            scene.office.append(kind, body)
            entry_id = hashlib.sha256(body).digest()
            replica.views.cards.fold_decision(scene.office.log_id, 0, entry_id, {Role.MANAGER}, body, kind)
    return rows


def close(scene, band, **answers):
    """Return what the wristband is paid, and check that nothing is left to decide."""
    sign_outcomes(scene, **answers)
    assert not sign_outcomes(scene, **answers)
    payable = scene.payable(band)
    assert not payable.holds and not payable.held_back_minor
    return payable.amount_minor


def undecided(scene, band):
    return unreimbursed_clones(scene.replica().source).get(band.card, 0)


@pytest.mark.parametrize("late_minor", [0, 500, 5000, 9000])
@pytest.mark.parametrize(("choice", "charged_minor"), [(None, 4500), ("guest", 5500), ("finder", 0)])
def test_the_guest_pays_only_for_purchases_before_the_replacement(late_minor, choice, charged_minor):
    scene = Scene(sales=1)
    if late_minor:
        top_up_offline(scene, late_minor, scene.bar_a.time_ms)
    scene.old.sell(scene.bar_b, 1000)
    changes = {scene.case().id: choice} if choice else {}
    assert close(scene, scene.new, changes=changes) == 15000 + late_minor - charged_minor


def top_up_offline(scene, amount_minor, time_ms):
    scene.till.time_ms = time_ms
    scene.old.top_up(scene.till, amount_minor)


def cash_out(scene, amount_minor):
    scene.till.time_ms = scene.bar_b.time_ms + HOUR_MS
    scene.old.tap(scene.till, Operation.PAYOUT, amount_minor)
    scene.bar_b.time_ms += 2 * HOUR_MS


def named_cash(scene):
    return charged_cash_minor(scene.replica().views.cards, scene.old.card)


def answer_finder(scene):
    source = scene.replica().source
    answer = draft_answer(source, questions_of(source, scene.old.card)[-1], "finder", source.document())
    for kind, body in case_entries(answer.decision, answer.charge, night=1):
        scene.office.append(kind, body)


@pytest.mark.parametrize("late_minor", [0, 500, 6000, 12000])
@pytest.mark.parametrize("bought_minor", [0, 1000])
@pytest.mark.parametrize("room_minor", [0, 1500, 4000, 9000])
def test_the_venue_bears_later_cash_as_far_as_purchases_leave_room_under_the_cap(late_minor, bought_minor, room_minor):
    scene = Scene(sales=1, cap_minor=bought_minor + room_minor)
    if late_minor:
        top_up_offline(scene, late_minor, scene.bar_a.time_ms)
    if bought_minor:
        scene.old.sell(scene.bar_b, bought_minor)
    cash_out(scene, 4000)
    [row] = [row for row in sign_outcomes(scene) if row.card == scene.old.card]
    above_cap_minor = max(0, 4000 - room_minor)
    assert named_cash(scene) == above_cap_minor
    if not late_minor:
        assert (f"EUR {above_cap_minor / 100:.2f} is above the cap" in row.detail) == bool(above_cap_minor)
    assert close(scene, scene.new) == 10500 + late_minor - above_cap_minor


def test_a_manager_can_waive_the_cash_above_the_cap():
    scene = Scene(sales=1, cap_minor=1500)
    cash_out(scene, 4000)
    sign_outcomes(scene)
    answer_finder(scene)
    assert (close(scene, scene.new), named_cash(scene)) == (15000, 0)


def test_a_cash_payout_is_charged_only_as_far_as_the_balance_goes():
    scene = Scene(sales=0, cap_minor=0)
    scene.new.sell(scene.bar_b, 14000)
    cash_out(scene, 4000)
    assert (close(scene, scene.new), named_cash(scene)) == (0, 1000)


@pytest.mark.parametrize(("cash_minor", "charged_minor"), [(5000, 0), (8000, 3000)])
def test_a_later_top_up_offsets_a_cash_payout(cash_minor, charged_minor):
    scene = Scene(sales=0, cap_minor=2000)
    top_up_offline(scene, 5000, scene.bar_b.time_ms)
    cash_out(scene, cash_minor)
    scene.old.sell(scene.bar_b, 2000)
    assert (close(scene, scene.new), named_cash(scene)) == (15000 - charged_minor, charged_minor)


@pytest.mark.parametrize(
    ("decide", "left_minor"),
    [
        (sign_outcomes, 11000),
        (answer_finder, 15000),
        (Scene.charge, 15000),
        (lambda scene: scene.resolve(CaseAction.WRITE_OFF, scene.reissue), 15000),
    ],
)
def test_a_decision_about_a_cash_payout_outlasts_further_taps(decide, left_minor):
    scene = Scene(sales=0, cap_minor=0)
    cash_out(scene, 4000)
    decide(scene)
    sale = scene.old.sell(scene.bar_b, 800)
    assert close(scene, scene.new) == left_minor
    scene.old.void(scene.bar_b, sale)
    assert close(scene, scene.new) == left_minor
    cash_out(scene, 300)
    assert close(scene, scene.new) == left_minor - 300


def test_a_cash_payout_after_two_replacements_is_charged_and_can_be_refunded():
    scene = Scene(sales=0, cap_minor=0)
    scene.other.reissue(scene.till, scene.old, 15000)
    cash_out(scene, 4000)
    scene.new.sell(scene.bar_b, 1000)
    assert (close(scene, scene.new), named_cash(scene)) == (10000, 4000)
    answer_finder(scene)
    assert close(scene, scene.new) == 14000


def test_what_the_old_wristband_tops_up_and_spends_later_is_not_reimbursed():
    scene = Scene(sales=0)
    top_up_offline(scene, 5000, scene.bar_b.time_ms)
    scene.old.sell(scene.bar_b, 5000)
    assert close(scene, scene.new) == 15000


@pytest.mark.parametrize("rules", [RULES_ADJUSTMENTS, RULES_LATEST])
def test_an_overcharge_is_refunded(rules):
    scene = Scene(rules=rules)
    scene.charge()
    scene.old.void(scene.bar_a, scene.sales[0])
    scene.old.sell(scene.bar_b, 4500)
    assert close(scene, scene.new) == 6000


@pytest.mark.parametrize("earlier", [0, 2000, 4500, CaseAction.WRITE_OFF, CaseAction.CREDIT], ids=repr)
def test_a_reopened_case_keeps_the_earlier_decision(earlier):
    scene = Scene(sales=1)
    if isinstance(earlier, CaseAction):
        scene.resolve(earlier, scene.reissue)
    else:
        scene.charge(earlier)
    before_minor, _ = scene.offer()
    assert close(scene, scene.new) == before_minor
    scene.old.sell(scene.bar_a, 1200)
    scene.old.sell(scene.bar_b, 800)
    assert close(scene, scene.new) == before_minor - 1200


def test_a_later_purchase_that_was_charged_is_not_credited_with_a_finders():
    scene = Scene(sales=0)
    top_up_offline(scene, 5000, scene.bar_a.time_ms)
    scene.old.sell(scene.bar_b, 2000)
    scene.charge(2000)
    scene.old.sell(scene.bar_b, 700)
    assert close(scene, scene.new) == 18000


@pytest.mark.parametrize("knows_sale", [False, True])
@pytest.mark.parametrize("uses_first", [False, True])
def test_of_two_replacements_the_one_used_last_is_paid_once(knows_sale, uses_first):
    scene = Scene(sales=0)
    unspent = scene.old.clone()
    scene.old.sell(scene.bar_a, 4500)
    known = scene.old if knows_sale else unspent
    scene.other.reissue(scene.till, known, known.balance)
    spare, used = (scene.other, scene.new) if uses_first else (scene.new, scene.other)
    spare.sell(scene.bar_b, 300)
    scene.bar_b.time_ms += HOUR_MS
    used.sell(scene.bar_b, 200)
    assert close(scene, used) == 10000
    assert scene.payable(spare).amount_minor == 0


def test_money_that_an_older_till_moved_again_is_paid_once():
    scene = Scene(sales=0)
    top_up_offline(scene, 5000, scene.bar_a.time_ms)
    scene.release(scene.pay(scene.new))
    scene.other.tap(scene.till, Operation.REISSUE, 5000, about=record_after_reissue(scene.reissue.about))
    scene.other.top_up(scene.till, 700)
    assert close(scene, scene.other) == 700
    assert scene.balances() == [0, 0, 700] and not paid_again(scene.replica().views.cards, scene.old.card)


def defer(scene, band):
    return close(scene, band, clones=Choice.DEFER)


def test_a_clone_is_reimbursed_by_default():
    scene = Scene()
    assert close(scene, scene.band) == 4000


def test_a_deferred_reimbursement_can_follow_the_payout():
    scene = Scene()
    assert defer(scene, scene.band) == 1000
    scene.release(scene.pay(scene.band))
    assert undecided(scene, scene.band) == 3000
    assert close(scene, scene.band, clones=Choice.REIMBURSE) == 3000
    assert not undecided(scene, scene.band)


@pytest.mark.parametrize("is_from_closing", [False, True])
def test_a_refusal_to_reimburse_stands(is_from_closing):
    scene = Scene()
    if is_from_closing:
        defer(scene, scene.band)
        close(scene, scene.band, clones=Choice.GUEST)
    else:
        scene.decide(CaseAction.WRITE_OFF, scene.own)
    scene.copy.sell(scene.bar_b, 100)
    assert not undecided(scene, scene.band)
    assert close(scene, scene.band, clones=Choice.REIMBURSE) == 900


def test_reimbursing_clones_includes_cash_payouts():
    scene = Scene()
    scene.copy.tap(scene.till, Operation.PAYOUT, 2000)
    assert undecided(scene, scene.band) == 4000
    assert close(scene, scene.band) == 4000


@pytest.mark.parametrize(("cap_minor", "due_minor"), [(15000, 3300), (3100, 3100)])
def test_a_case_within_a_case_is_reimbursed_once_and_within_the_cap(cap_minor, due_minor):
    scene = Scene(cap_minor=cap_minor)
    scene.band.clone().sell(scene.bar_c, 300)
    scene.band.sell(scene.bar_a, 100)
    assert (defer(scene, scene.band), undecided(scene, scene.band)) == (600, due_minor)
    assert close(scene, scene.band, clones=Choice.REIMBURSE) == 600 + due_minor


@pytest.mark.parametrize("is_by_till", [False, True])
def test_a_clone_that_spends_again_keeps_the_earlier_branch_and_credit(is_by_till):
    scene = Scene()
    if is_by_till:
        scene.reimburse(scene.own, 1000)
    else:
        scene.decide(CaseAction.UNBLOCK, scene.stolen)
    scene.band.sell(scene.bar_a, 500)
    assert (defer(scene, scene.band), undecided(scene, scene.band)) == (1500, 500)
    assert close(scene, scene.band, clones=Choice.REIMBURSE) == 2000


def test_the_guests_own_purchase_is_charged_if_it_arrives_after_a_thiefs_was_credited():
    scene = Scene()
    source = scene.replica(without=[scene.bar_a]).source
    named = select_dispute(source, scene.band.card.hex(), None, branch_name(record_hash(scene.stolen.written)))
    credit = draft_decision(source, named.case, CaseAction.CREDIT, named.kept, source.document(), named.disputed)
    scene.office.append(credit.decision.kind, credit.decision.encode())
    scene.other.reissue(scene.till, scene.copy, 5000)
    assert close(scene, scene.other) == 4000
    assert close(scene, scene.other, clones=Choice.REIMBURSE) == 4000


@pytest.mark.parametrize("moved_minor", [1000, 4000])
@pytest.mark.parametrize("has_finder", [False, True])
def test_replacing_a_cloned_wristband_gains_nothing(moved_minor, has_finder):
    scene = Scene()
    scene.other.reissue(scene.till, scene.band, moved_minor)
    if has_finder:
        scene.band.sell(scene.bar_b, 400)
    assert (defer(scene, scene.other), undecided(scene, scene.band)) == (1000, 3000)
    assert close(scene, scene.other, clones=Choice.REIMBURSE) == 4000


@pytest.mark.parametrize(
    "seeds", [pytest.param([0, 30, 38], marks=pytest.mark.full), pytest.param(range(150), marks=pytest.mark.soak)]
)
def test_no_history_leaves_a_case_open(seeds):
    for seed in seeds:
        scene = PaidOutHistory(seed)
        for clones in (Choice.DEFER, Choice.REIMBURSE):
            rounds = [sign_outcomes(scene, clones=clones) for _ in range(3)]
            assert not rounds[-1], seed
        replica = scene.replica()
        assert all(case.resolution for case in replica.cases()) and not unreimbursed_clones(replica.source), seed
        for card in replica.views.cards.cards():
            payable = assess_payable(replica.views, card, scene.read_entry)
            assert Hold.BLOCKED not in payable.holds, seed


def crowd(replaced, cloned, others):
    scene = Scene()
    bands = [Wristband(VENUE, 1000 + number) for number in range(replaced + cloned + others)]
    # A replica reads each log as one batch, which must not be too long.
    tills = [LogWriter(scene.till.device, number=1 + start) for start in range(0, len(bands), 2000)]
    scene.logs += tills
    for number, band in enumerate(bands):
        band.issue(tills[number // 2000], 5000)
    for number, band in enumerate(bands[:replaced]):
        Wristband(VENUE, 1_000_000 + number).reissue(scene.till, band, 5000)
        band.sell(scene.bar_a, 2000)
    for band in bands[replaced : replaced + cloned]:
        band.clone().sell(scene.bar_b, 2400)
        band.sell(scene.bar_a, 400)
    return scene


@pytest.mark.parametrize("scale", [pytest.param(2, marks=pytest.mark.full), pytest.param(20, marks=pytest.mark.soak)])
def test_a_crowd_needs_no_further_decision_and_work_follows_its_cases(monkeypatch, scale):
    computed = []
    apply_rules = view.apply_rules
    monkeypatch.setattr(view, "apply_rules", lambda *args, **named: computed.append(1) or apply_rules(*args, **named))
    work = []
    for scene in (crowd(40, 1, 0), crowd(40 * scale, scale, 200 * scale**2)):
        computed.clear()
        rows = sign_outcomes(scene)
        work.append(len(computed) / len(rows))
    assert work[1] < 1.1 * work[0]
    assert sum(row.guest_minor for row in rows) == scale * 2400 - (40 * scale * 2000 + 13500) + 3000
    assert not sign_outcomes(scene)
