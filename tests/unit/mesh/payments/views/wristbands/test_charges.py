"""A guest pays in 150.00, spends 135.00 at a bar that is out of touch, and has the wristband replaced."""

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.rules import RULES_ACCOUNTS
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.cases import cases_of
from mesh.payments.views.wristbands.charges import draft_charge, follow_decision
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.resolution import CannotResolve
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.adjustments import fill
from tests.support.histories.clone_case import VENUE, ClonedWristband
from tests.support.histories.disputes import BROKEN
from tests.support.histories.payouts import PayingOffice

HOUR_MS = 3_600_000


class Scene(PayingOffice, ClonedWristband):
    """Bar A sells before the replacement, and Bar B after it."""

    def __init__(self, sales=3, **options):
        super().__init__(**options)
        self.old, self.new, self.other = (Wristband(VENUE, number) for number in (2, 3, 4))
        self.old.issue(self.till, 15000)
        self.till.time_ms += HOUR_MS
        self.bar_b.time_ms += 2 * HOUR_MS
        self.reissue = self.new.reissue(self.till, self.old, 15000)
        self.sales = [self.old.sell(self.bar_a, 4500) for _ in range(sales)]

    def sign(self, charge, by=None):
        for adjustment in charge.adjustments if charge else ():
            (by or self.office).append(Kind.MANAGER_ADJUSTMENT, adjustment.encode())
        return charge

    def charge(self, amount_minor=None, *, band=None, by=None, without=()):
        source = self.replica(without=without).source
        return self.sign(draft_charge(source, (band or self.old).card, source.document(), amount_minor), by)

    def resolve(self, action, tap):
        source = self.replica().source
        charge = follow_decision(source, self.case(), self.draft(action, tap), source.document())
        self.decide(action, tap)
        self.sign(charge)

    def case(self):
        return next(cases_of(self.replica().source, self.old.card))

    def balances(self):
        return [*(self.replica().account(band).balance_minor for band in (self.old, self.new, self.other))]

    def offer(self, band=None):
        payable = self.payable(band or self.new)
        return payable.amount_minor, payable.held_back_minor

    def needs_decision(self):
        return assess_replaced(self.replica().views.cards, self.old.card).needs_decision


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


def test_voided_and_untrusted_purchases_go_back_to_the_guest():
    scene = Scene()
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
    scene = Scene()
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
    scene = Scene()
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


def test_a_reissue_after_a_bank_payout_is_neither_owed_nor_lost():
    scene = Scene(sales=0)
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
