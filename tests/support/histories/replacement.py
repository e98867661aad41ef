"""A guest pays in 150.00, spends 135.00 at a bar that is out of touch, and has the wristband replaced."""

from mesh.core.kinds import Kind
from mesh.payments.views.wristbands.cases import cases_of
from mesh.payments.views.wristbands.charges import draft_charge, follow_decision
from mesh.payments.views.wristbands.replacements import assess_replaced
from tests.support.factory import Wristband
from tests.support.histories.clone_case import VENUE, ClonedWristband
from tests.support.histories.payouts import PayingOffice

HOUR_MS = 3_600_000


class ReplacementScene(PayingOffice, ClonedWristband):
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
