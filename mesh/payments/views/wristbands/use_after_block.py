"""Spending that was probably not the owner's, although no double spend shows it (spec/blocks.md, "Use after a block").

The help desk promises that the owner keeps the balance, but a register that has not synced still accepts the wristband.

* Only a block that is still in force counts. Unblocking says that the owner had the wristband.
* Purchases and cash are reimbursed, up to the cap on copies. That is all that a guest can gain by a false report.
* Top-ups after the block offset them: what those paid for has cost the owner nothing.

Suppose that a wristband with 100.00 is blocked, and that a finder then tops up 10.00, buys for 40.00 and takes 25.00 in
cash. The owner has lost 55.00, and gets that back, or 30.00 under a cap of 30.00. A manager decides about the rest.

Taps count in the same way if the logs cast other :class:`Doubts` on them. All this chooses only the standard answer. A
balance changes by a manager's decision, and never by a block or a clock.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.wristbands.above_cap import charged_minor
from mesh.payments.views.wristbands.account import index_by_record_read, walk_branch
from mesh.payments.views.wristbands.allowance import is_allowance
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS
from mesh.payments.views.wristbands.reimbursements import gross_debit, reimbursable_minor, reimbursed_minor
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.risk import SPENDING
from mesh.payments.views.wristbands.witnesses import Wristbands

_BY_HOLDER: Final = SPENDING | TOP_UPS


class Doubts(NamedTuple):
    """What the logs show about a wristband besides its block."""

    misdated: frozenset[Transaction] = frozenset()
    """The debits that precede its block or replacement only by an unreliable time."""
    owners_top_ups: frozenset[bytes] = frozenset()
    """The records of the top-ups that follow them only by such a time. They offset nothing."""
    on_copies: frozenset[Transaction] = frozenset()
    """The taps that read a record which another chip is known to have overwritten."""
    owners_purchases: frozenset[bytes] = frozenset()
    """The records of the taps that seem later than the block only because a torn top-up was committed after it."""

    @property
    def owners(self) -> frozenset[bytes]:
        """The records that are not a finder's. Beside a copy, an early purchase need not be the owner's."""
        return self.owners_top_ups if self.on_copies else self.owners_top_ups | self.owners_purchases


NO_DOUBTS: Final = Doubts()


class UseAfterBlock(Struct, frozen=True):
    """A wristband's first tap after its block or in doubt, and those that follow it on the same chip or its copies."""

    taps: tuple[Transaction, ...]
    """The purchases, payouts, refunds and top-ups, without voids, which follow their sales."""
    decided: frozenset[bytes]
    """The records about which a manager has decided, or for which a manager has charged the guest."""
    undecided: tuple[Transaction, ...]
    """The debits that no manager has decided about."""
    needs_answer: bool
    """False if all of those came after a replacement, which has a question of its own."""

    @property
    def cash_minor(self) -> int:
        return gross_debit(tap for tap in self.undecided if tap.operation == Operation.PAYOUT)


def find_use_after_block(
    cards: Wristbands, card: bytes, blocked_ms: int | None, doubts: Doubts = NO_DOUBTS
) -> list[UseAfterBlock]:
    """Return one item for each separate history. `blocked_ms` is None for a wristband that is not blocked."""
    if blocked_ms is None and not any(doubts):
        return []
    account = cards.account(card)
    children = index_by_record_read(account.history)
    later = [
        tap
        for tap in moving_money(account.counted)
        if tap in doubts.misdated | doubts.on_copies
        or (blocked_ms is not None and cards.time_ms(card, tap) > blocked_ms)
    ]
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
        reviewed = set(replaced.purchases).difference(replaced.find_unseen_purchases())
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


def unreimbursed_minor(cards: Wristbands, card: bytes, blocked_ms: int | None, doubts: Doubts) -> int:
    """Return how much the owner still bears of what somebody else may have spent."""
    account = cards.account(card)
    uses = find_use_after_block(cards, card, blocked_ms, doubts)
    records = account.disputed.union(tap.written for use in uses for tap in use.taps) - doubts.owners
    taps = [tap for tap in moving_money(account.counted) if tap.written in records]
    sales = {(tap.author, tap.tap_id) for tap in taps}
    taps += [tap for tap in account.counted if (tap.author, tap.voided) in sales]
    overdraft_minor = max(0, -account.balance_minor)  # The venue bears it.
    borne_minor = reimbursable_minor(account, taps) - reimbursed_minor(account) - overdraft_minor
    return max(borne_minor, charged_minor(cards, card))
