"""Charges for what a guest spent with a wristband before it was replaced."""

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.rules import RULES_ACCOUNTS, RULES_ADJUSTMENTS
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.resolution import CannotResolve
from tests.support.factory import LogWriter
from tests.support.histories.adjustments import fill
from tests.support.histories.clone_case import VENUE
from tests.support.histories.disputes import BROKEN
from tests.support.histories.replacement import ReplacementScene as Scene
from tests.support.rules import RULES_GUEST_ACCOUNTS


def test_only_purchases_from_before_the_replacement_are_held_back_and_charged():
    scene = Scene()
    scene.old.sell(scene.bar_b, 1000)
    assert scene.offer() == (1500, 13500) and scene.needs_decision()
    scene.charge()
    assert (scene.balances(), scene.offer()) == ([-1000, 1500, 0], (1500, 0))
    assert (scene.case().resolution, scene.case().risk) == ("charged", (0, 1000))
    assert not scene.charge().adjustments and not scene.needs_decision()


def test_a_charge_can_be_changed_and_withdrawn():
    scene = Scene()
    for amount_minor in (4500, 13500, 0, 9000):
        scene.charge(amount_minor)
        assert scene.offer() == (15000 - amount_minor, 0) and not scene.needs_decision()
    with pytest.raises(CannotResolve, match=r"at most EUR 135\.00"):
        scene.charge(13501)
    with pytest.raises(CannotResolve, match="was not replaced"):
        scene.charge(band=scene.new)


@pytest.mark.parametrize("action", [CaseAction.WRITE_OFF, CaseAction.CREDIT])
@pytest.mark.parametrize("was_charged", [False, True])
def test_another_decision_releases_the_money(action, was_charged):
    scene = Scene()
    if was_charged:
        scene.charge()
    scene.resolve(action, scene.reissue)
    assert (scene.offer(), scene.offer(scene.old)) == ((15000, 0), (0, 0))
    assert scene.case().resolution in {"written_off", "credited"} and not scene.needs_decision()


@pytest.mark.parametrize("amount_minor", [1000, 2000, 3000, 4000, 13500])
def test_two_offices_charge_once(amount_minor):
    scene = Scene()
    scene.charge(amount_minor, by=scene.deputy)
    scene.charge(without=[scene.deputy])
    assert scene.balances() == [amount_minor - 13500, 15000 - amount_minor, 0]


def test_crediting_a_finders_purchase_leaves_the_guests_own_to_charge():
    scene = Scene()
    own = frozenset(record_hash(sale.written)[:16] for sale in scene.sales[:2])
    scene.decide(CaseAction.CREDIT, scene.reissue, own=own)
    assert scene.offer() == (6000, 9000)
    scene.charge()
    assert scene.balances() == [0, 6000, 0]


def test_a_late_purchase_reopens_the_case_for_its_own_amount():
    scene = Scene(sales=2)
    scene.charge(0)
    scene.old.sell(scene.bar_a, 700)
    assert (scene.offer(), scene.case().resolution) == ((14300, 700), None)


@pytest.mark.parametrize("is_finder_first", [False, True])
def test_a_finders_purchase_does_not_reopen_what_a_partial_charge_waived(is_finder_first):
    scene = Scene(sales=1)
    if is_finder_first:
        scene.old.sell(scene.bar_b, 300)
    scene.charge(2000)
    scene.old.sell(scene.bar_a, 1200)
    scene.old.sell(scene.bar_b, 800)
    assert scene.offer() == (11800, 1200)


def test_under_rules_5_a_charge_returns_voided_and_untrusted_purchases():
    scene = Scene(rules=RULES_ADJUSTMENTS)
    scene.charge()
    scene.old.void(scene.bar_a, scene.sales[0])
    assert scene.balances() == [4500, 1500, 0] and scene.needs_decision()
    scene.charge()
    assert scene.balances() == [0, 6000, 0]
    scene.office.append(Kind.REVOCATION, VENUE.revocation(scene.bar_a.device))
    assert scene.payable(scene.old).holds == (Hold.BLOCKED,), "the refund must not expire on the old wristband"
    scene.charge()
    assert scene.balances() == [0, 15000, 0] and not scene.needs_decision()


@pytest.mark.parametrize("found_minor", [0, 4500, 6000])
def test_a_finders_purchase_does_not_hide_a_void(found_minor):
    scene = Scene() if found_minor else Scene(rules=RULES_ADJUSTMENTS)
    scene.charge()
    scene.old.void(scene.bar_a, scene.sales[0])
    scene.old.sell(scene.bar_b, found_minor)
    assert scene.needs_decision() and scene.case().resolution is None
    scene.charge()
    assert (scene.offer(), scene.case().resolution) == ((6000, 0), "charged")
    scene.charge(9000 + found_minor)
    assert not scene.needs_decision(), "a manager may decide that the later purchase was the guest's"


def test_a_void_that_a_till_has_moved_to_the_guest_is_not_refunded_again():
    scene = Scene()
    scene.charge()
    scene.old.void(scene.bar_a, scene.sales[0])
    scene.other.reissue(scene.till, scene.old, 4500)
    assert not scene.needs_decision()


@pytest.mark.parametrize("moved_minor", [15000, 1500])
def test_a_charge_follows_a_further_reissue(moved_minor):
    scene = Scene(rules=RULES_ADJUSTMENTS)
    scene.other.reissue(scene.till, scene.new, moved_minor)
    assert scene.offer(scene.other) == (1500, moved_minor - 1500)
    scene.charge()
    assert (scene.balances(), scene.offer(scene.other)) == ([0, 0, 1500], (1500, 0))
    scene.charge(0)
    assert scene.balances() == [-13500, 15000 - moved_minor, moved_minor]


def test_a_charge_follows_a_reissue_that_the_office_did_not_know():
    scene = Scene()
    scene.charge()
    scene.other.reissue(scene.till, scene.new, 15000)
    assert scene.offer(scene.other) == (1500, 0)
    scene.charge(band=scene.new)
    assert scene.balances() == [0, 0, 1500]


def test_a_charge_never_overdraws_the_replacement():
    scene = Scene()
    scene.new.sell(scene.bar_b, 5000)
    scene.charge()
    assert scene.balances() == [-3500, 0, 0] and not scene.needs_decision()


def test_purchases_at_a_dead_reader_can_be_charged():
    scene = Scene(sales=0)
    payout = scene.pay(scene.new)
    fill(scene.office, [scene.old.sell(LogWriter(BROKEN), 3000)], wristband_minor=-3000, sales_minor=3000)
    assert scene.holds(payout) == (Hold.OVERDRAWN,)
    scene.new.top_up(scene.till, 4000)
    assert scene.offer() == (1000, 3000)
    scene.charge()
    assert scene.balances() == [0, 1000, 0]


@pytest.mark.parametrize("rules", [RULES_ADJUSTMENTS, RULES_GUEST_ACCOUNTS])
def test_a_reissue_after_a_bank_payout_is_neither_owed_nor_lost(rules):
    scene = Scene(sales=0, rules=rules)
    scene.release(scene.pay(scene.new))
    scene.other.reissue(scene.till, scene.new, 15000)
    with pytest.raises(CannotResolve, match=r"at least EUR 150\.00"):
        scene.charge(0, band=scene.new)
    scene.charge(band=scene.new)
    assert scene.balances() == [0, 0, 0]
    scene.other.top_up(scene.till, 900)
    scene.new.sell(scene.bar_b, 500)
    assert scene.offer(scene.other) == (900, 0), "a finder's purchase does not deduct the payout again"


@pytest.mark.parametrize("paid_minor", [0, 4000, 15000])
def test_an_unblocked_replacement_pays_for_what_the_other_used(paid_minor):
    scene = Scene(sales=0)
    second = scene.other.reissue(scene.till, scene.old, 15000)
    if paid_minor:
        scene.other.tap(scene.till, Operation.PAYOUT, paid_minor)
    with pytest.raises(CannotResolve, match="First unblock"):
        scene.charge()
    scene.resolve(CaseAction.UNBLOCK, scene.reissue)
    assert scene.balances() == [0, 15000 - paid_minor, 0] and not scene.needs_decision()
    scene.resolve(CaseAction.UNBLOCK, second)
    assert scene.balances() == [0, 0, 15000 - paid_minor]
    if paid_minor < 15000:
        scene.new.sell(scene.bar_b, 1000)
        assert scene.offer(scene.other) == (14000 - paid_minor, 1000)
        scene.charge()
        assert scene.balances() == [0, 0, 14000 - paid_minor]


def test_earlier_rules_hold_nothing_back():
    scene = Scene(rules=RULES_ACCOUNTS)
    assert scene.offer() == (15000, 0)
    with pytest.raises(CannotResolve, match="need version 5"):
        scene.charge()
