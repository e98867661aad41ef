"""Managers who pay out balances on what they know, as `tapmesh payouts` does."""

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.bank_payout import (
    PayoutCorrection,
    PayoutMethod,
    PayoutRef,
    PayoutReversal,
    ReversalReason,
    split_release,
)
from mesh.payments.views.payable import assess_payable, release_holds
from tests.support.factory import Wristband
from tests.support.histories.clone_case import VENUE, ClonedWristband
from tests.support.histories.disputes import DisputedHistory

RUN = b"run".ljust(16)


class PayingOffice:
    """A mixin for `ClonedWristband`. `without` names the logs that the manager has not received."""

    def read_entry(self, log_id, seq):
        return [log.entries[seq] for log in self.logs if log.log_id == log_id]

    def payable(self, band, without=()):
        return assess_payable(self.replica(without=without).views, band.card, self.read_entry)

    def holds(self, ref):
        views = self.replica().views
        return release_holds(
            views, next(p for p in views.cards.payouts.of(ref.card) if p.id == ref.id), self.read_entry
        )

    def pay(self, band, *, by=None, without=(), method=PayoutMethod.TRANSFER):
        log = by or self.office
        body = self.payable(band, without).draft(RUN, log.head_id[:16], method, bytes(32))
        log.append(Kind.BANK_PAYOUT, body.encode())
        return PayoutRef(band.card, log.head_id[:16])

    def release(self, *refs, by=None):
        for body in split_release(RUN, 0, b"", bytes(32), refs):
            (by or self.office).append(Kind.PAYOUT_RELEASE, body.encode())

    def reverse(self, ref, reason, *, by=None):
        (by or self.office).append(Kind.PAYOUT_REVERSAL, PayoutReversal(*ref, reason).encode())

    def correct_payout(self, ref, number, reason=None, *, by=None):
        (by or self.office).append(Kind.PAYOUT_CORRECTION, PayoutCorrection(*ref, number, reason).encode())


class PayoutScene(PayingOffice, ClonedWristband):
    """Adds `guest`, who paid in EUR 100.00 and spent 20.00 at Bar A."""

    def __init__(self, **options):
        super().__init__(**options)
        self.guest = Wristband(VENUE, 2)
        self.guest.issue(self.till, 10000)
        self.guest.sell(self.bar_a, 2000)

    def balance(self, band=None):
        return self.replica().account(band or self.guest).balance_minor

    def states(self):
        """Return the state of each of the guest's payouts, by id."""
        return {payout.id: payout.state for payout in self.replica().account(self.guest).payouts}

    def revoke_deputy(self, seq):
        self.office.append(Kind.REVOCATION, VENUE.revocation(self.deputy.device, (self.deputy, seq)))


class PaidOutHistory(PayingOffice, DisputedHistory):
    """A disputed history followed by payout runs of two managers, late taps and revocations."""

    def __init__(self, seed, *, has_older_rules=False):
        super().__init__(seed, has_older_rules=has_older_rules)
        self.upgrade(None)
        self.payouts = []
        for number in range(200, 203):
            self.chips.append(chip := Wristband(VENUE, number))
            chip.issue(self.till, 3000)
            self.sell(chip)
        weights = {
            self.pay_out: 9,
            self.release_some: 3,
            self.reverse_one: 3,
            self.revoke_deputy: 0.5,
            self.revoke: 0.3,
        }
        weights |= {self.sell: 2, self.top_up: 2, self.reissue: 1, self.void: 1, self.pay_cash: 1, self.decide_case: 1}
        for step in self.rng.choices(list(weights), list(weights.values()), k=20):
            step(self.rng.choice(self.chips))

    def manager(self):
        return self.rng.choice([self.office, self.deputy])

    def pay_out(self, chip):
        without = [log for log in (self.deputy, *self.bars) if self.rng.random() < 0.25]
        if self.payable(chip, without).amount_minor:
            method = self.rng.choice(list(PayoutMethod))
            self.payouts.append(self.pay(chip, by=self.manager(), without=without, method=method))

    def release_some(self, _):
        self.release(*(payout for payout in self.payouts if self.rng.random() < 0.6), by=self.manager())

    def reverse_one(self, _):
        if self.payouts:
            self.reverse(self.rng.choice(self.payouts), self.rng.choice(list(ReversalReason)), by=self.manager())

    def revoke_deputy(self, _):
        cutoff, number = (self.deputy, self.rng.randint(0, self.deputy.head_seq)), len(self.revocations.entries)
        self.revocations.append(Kind.REVOCATION, VENUE.revocation(self.deputy.device, cutoff, number=number))

    def pay_cash(self, chip):
        chip.tap(self.till, Operation.PAYOUT, chip.balance)
