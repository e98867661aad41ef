"""Spending with a wristband after the office blocked it as lost (spec/blocks.md, "Use after a block").

The help desk promises that the owner keeps the balance, but a register that has not synced still accepts the wristband.
Such spending is treated like that after a replacement. So a guest who blocks their own wristband gains nothing new:

* Only a block that is still in force counts. Unblocking says that the owner had the wristband.
* Purchases are reimbursed, up to the cap for copies. Top-ups after the block offset them: they cost the owner nothing.
* Cash is not reimbursed by default, because that would double a cheat's money. The top-ups offset it first.

Suppose that a wristband with 100.00 is blocked, and that a finder then tops up 10.00, buys for 40.00 and takes 25.00 in
cash. The owner has lost 55.00. Of that, 15.00 is cash. The other 40.00 is reimbursed, or 30.00 under a cap of 30.00,
and the rest is named as a risk.

Clocks choose only the standard answer, and :mod:`.views.night.misdated_spending` names what a wrong one may cost the
owner. A balance changes by a manager's decision, and never by a block.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.wristbands.account import WristbandAccount, index_by_record_read, walk_branch
from mesh.payments.views.wristbands.allowance import is_allowance
from mesh.payments.views.wristbands.late_cash import charged_cash_minor
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS
from mesh.payments.views.wristbands.reimbursements import net_debit, reimbursable_minor
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.risk import SPENDING
from mesh.payments.views.wristbands.witnesses import Wristbands

_BY_HOLDER: Final = SPENDING | TOP_UPS
_CASH: Final = TOP_UPS | {Operation.PAYOUT}


@dataclass(frozen=True, slots=True)
class UseAfterBlock:
    """A wristband's first tap after its block, and those that follow it on the same chip or on its copies."""

    taps: tuple[Transaction, ...]
    """The purchases, payouts, refunds and top-ups, without voids, which follow their sales."""
    decided: frozenset[bytes]
    """The records about which a manager has decided, or for which a manager has charged the guest."""
    undecided: tuple[Transaction, ...]
    """The debits that no manager has decided about."""
    needs_answer: bool
    """False if all of those came after a replacement, for which the venue bears the purchases anyway."""

    @property
    def cash_minor(self) -> int:
        """The payouts that the top-ups do not offset."""
        return net_debit(tap for tap in self.taps if tap.operation in _CASH)

    def finders_records(self, *, with_cash: bool) -> frozenset[bytes]:
        """Return the further taps to reimburse."""
        is_all = with_cash or not self.cash_minor
        return frozenset(tap.written for tap in self.taps if is_all or tap.operation not in _CASH) - self.decided


def find_use_after_block(cards: Wristbands, card: bytes, blocked_ms: int | None) -> list[UseAfterBlock]:
    """Return one item for each separate history. `blocked_ms` is None for a wristband that is not blocked."""
    if blocked_ms is None:
        return []
    account = cards.account(card)
    children = index_by_record_read(account.history)
    later = [tap for tap in moving_money(account.counted) if cards.time_ms(card, tap) > blocked_ms]
    # What follows such a tap on the chip is later still, whatever its register's clock says.
    branches = {tap: tuple(moving_money(walk_branch(tap, children))) for tap in later}
    followers = {tap for branch in branches.values() for tap in branch[1:]}
    runs = [branch for first, branch in branches.items() if first not in followers]
    if not runs:
        return []

    decided = account.disputed.union(*(signed.body.seen for signed in account.decisions))
    kept = {signed.body.kept for signed in account.decisions}
    after_replacement = set[bytes]()
    if (replaced := assess_replaced(cards, card)) is not None:
        reviewed = set(replaced.purchases).difference(replaced.find_unseen_purchases(beyond_minor=0))
        decided |= {purchase.record for purchase in reviewed}
        after_replacement = {purchase.record for purchase in replaced.purchases if not purchase.is_own}
    voided = {(tap.author, tap.voided) for tap in account.counted if tap.voided}

    def describe(taps: tuple[Transaction, ...]) -> UseAfterBlock:
        is_guests = taps[0].written in kept  # A manager has named this very history as the guest's.
        debits = (tap for tap in taps if tap.delta_minor < 0 and (tap.author, tap.tap_id) not in voided)
        undecided = () if is_guests else tuple(tap for tap in debits if tap.written not in decided)
        needs_answer = any(tap.written not in after_replacement for tap in undecided)
        return UseAfterBlock(taps, decided, undecided, needs_answer)

    return list(map(describe, runs))


def moving_money(taps: Iterable[Transaction]) -> Iterable[Transaction]:
    """Leave out voids and invalid taps. An allowance, or a balance that a till has moved here, is the owner's."""
    return (tap for tap in taps if tap.operation in _BY_HOLDER and not (tap.voided or is_allowance(tap)))


def unreimbursed_after_block_minor(cards: Wristbands, card: bytes, blocked_ms: int | None) -> int:
    """Return how much of that spending the owner still bears. It is owed if a finder spent it.

    Cash that was charged to a replacement is a risk of its own (:func:`.late_cash.charged_cash_minor`).
    """
    uses = find_use_after_block(cards, card, blocked_ms)
    if not uses:
        return 0
    account = cards.account(card)
    # A credit may cover earlier taps too, so those count on both sides.
    records = account.disputed.union(tap.written for use in uses for tap in use.taps)
    return max(0, borne_by_owner_minor(account, records) - charged_cash_minor(cards, card))


def borne_by_owner_minor(account: WristbandAccount, records: Collection[bytes]) -> int:
    """Return what the taps that wrote these records have cost the owner. They must include the disputed ones."""
    taps = [tap for tap in moving_money(account.counted) if tap.written in records]
    sales = {(tap.author, tap.tap_id) for tap in taps}
    taps += [tap for tap in account.counted if (tap.author, tap.voided) in sales]
    credited_minor = sum(credit.amount_minor for credit in account.borne if not credit.is_top_up)
    overdraft_minor = max(0, -account.balance_minor)  # The venue bears it.
    return max(0, reimbursable_minor(account, taps) - credited_minor - overdraft_minor)
