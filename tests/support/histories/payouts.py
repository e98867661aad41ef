"""Managers who pay out balances on what they know, as `tapmesh payouts` does."""

from mesh.core.kinds import Kind
from mesh.entries.bank_payout import PayoutMethod, PayoutRef, PayoutReversal, split_release
from mesh.views.wristbands.payable import assess_payable, release_holds
from tests.support.factory import Wristband
from tests.support.histories.clone_case import VENUE, ClonedWristband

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
