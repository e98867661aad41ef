"""All that reports need of the bank payouts, from one pass. A large event has too many to keep, or to read twice."""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout


class PayoutGroup(NamedTuple):
    """The payouts that a journal posts together. Times are in Unix seconds."""

    method: PayoutMethod
    state: PayoutState
    is_debited: bool
    signed_s: int
    changed_s: int


class PayoutTotals:
    def __init__(self, payouts: Iterable[SignedPayout] = ()) -> None:
        self.amounts_minor = Counter[PayoutGroup]()
        self.paid_claims = set[bytes]()
        for payout in payouts:
            self.add(payout)

    def add(self, payout: SignedPayout) -> None:
        body = payout.body
        is_debited = payout.debit_minor > 0
        group = PayoutGroup(body.method, payout.state, is_debited, payout.time_ms // 1000, payout.changed_ms // 1000)
        self.amounts_minor[group] += body.amount_minor
        if is_debited:
            self.paid_claims.add(body.claim)
