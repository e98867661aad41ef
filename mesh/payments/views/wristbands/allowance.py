"""Split a balance into crew allowance and the guest's own money (spec/allowances.md).

The allowance is what tills gave, less the goods bought since. All else, such as top-ups, payouts, deposits and tips,
changes only the rest of the balance. A voided or reimbursed purchase counts as if it had never been made.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formats.tap_labels import ALLOWANCE, PURCHASE_REFUND, goods_part
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.refunds import refunds_by_tap
from mesh.payments.views.wristbands.reimbursements import reimbursable_minor
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.witnesses import Wristbands

_COUNTER_BYTES: Final = 4


class _Change(NamedTuple):
    position: float
    """The write counter of its record; infinite if it has none."""
    given_minor: int = 0
    bought_minor: int = 0
    """Negative for a refund."""


def crew_allowance_minor(cards: Wristbands, card: bytes) -> int:
    """Return the unspent allowance of a wristband and of those that it replaced. It may exceed the balance."""
    if not rules_of(cards.rules()).has_allowances:
        return 0
    oldest_first = list(with_predecessors(cards, card))[::-1]
    if not any(_has_allowance(cards.own_account(member)) for member in oldest_first):
        return 0
    changes: list[_Change] = []
    for member in oldest_first:
        changes += sorted(_changes(cards, member))
        if member != card:
            # Purchases that overdraw a replaced wristband take nothing from its replacement until they are charged.
            changes.append(_Change(math.inf, bought_minor=min(0, cards.account(member).balance_minor)))
    return _unspent_minor(changes)


def _unspent_minor(changes: Iterable[_Change]) -> int:
    """Apply the changes in order. An allowance pays for no earlier purchase, and no refund makes it exceed its sum."""
    given_minor = 0
    left_minor = 0  # Negative while own money pays for goods, so that a refund returns that first.
    for change in changes:
        if change.given_minor:
            left_minor = min(max(0, left_minor), given_minor) + change.given_minor
            given_minor += change.given_minor
        left_minor -= change.bought_minor
    return min(max(0, left_minor), given_minor)


def is_allowance(tap: Transaction) -> bool:
    return gives_allowance(tap.operation, tap.tap_id)


def gives_allowance(operation: int, tap_id: bytes) -> bool:
    return operation == Operation.REFUND and tap_id.startswith(ALLOWANCE)


def is_interrupted_allowance(adjustment: ManagerAdjustment) -> bool:
    return adjustment.gap == UNFINISHED_TOP_UP and adjustment.subject.startswith(ALLOWANCE)


def adjusts_allowance(adjustment: ManagerAdjustment) -> bool:
    """Return True if its `sales_minor` gives or voids an allowance, and so is no sale."""
    is_void = adjustment.reason is Reason.CORRECTION and adjustment.subject.startswith(ALLOWANCE)
    return is_void or is_interrupted_allowance(adjustment)


def void_label(cards: Wristbands, card: bytes) -> bytes:
    """Return the label of a void, which places it after the allowances so far and before any later one."""
    counters = [decode_record(record).seq for tap, record in cards.taps(card) if is_allowance(tap)]
    return ALLOWANCE + max(counters, default=0).to_bytes(_COUNTER_BYTES, "big")


def _void_position(void: ManagerAdjustment) -> int:
    counter = void.subject.removeprefix(ALLOWANCE)[:_COUNTER_BYTES]
    return int.from_bytes(counter, "big") + 1


def _has_allowance(account: WristbandAccount) -> bool:
    has_tap = any(map(is_allowance, account.counted + account.uncounted))
    return has_tap or any(is_interrupted_allowance(signed.body) for signed in account.adjustments)


def _unreimbursed_minor(account: WristbandAccount) -> int:
    disputed = [tap for tap in account.counted if tap.written in account.disputed]
    reimbursed_minor = sum(credit.amount_minor for credit in account.borne if not credit.is_top_up)
    return reimbursable_minor(account, disputed) - reimbursed_minor


def _changes(cards: Wristbands, card: bytes) -> Iterator[_Change]:
    """Yield what gave and what used allowance on one wristband, each at its place in the wristband's history.

    The place matters, because an allowance pays only for later purchases. Clocks may be wrong, so it is the write
    counter. A correction of a purchase counts where the purchase was, and so restores whichever money paid for it.

    | Item | Change | Place |
    |---|---|---|
    | an allowance | gives its amount | its tap |
    | a sale | uses its goods, less its voids | its tap |
    | a disputed sale | likewise, but only what was neither refunded nor reimbursed | its tap |
    | a till's credit for a purchase | restores its amount | its tap, because it names no sale |
    | a manager's refund | restores its amount | the sale |
    | a void of an allowance | uses its amount | after the last allowance that the manager saw |
    | an interrupted allowance that was accepted | gives its amount | last, because it has no record |
    | missing sales, or a correction in a bar's favour | use their amount | the end of the gap, or else last |

    For example, a volunteer tops up 10.00:

    | Counter | Item | Change | Allowance | Own money |
    |---|---|---|---|---|
    | 2 | buys fries for 4.00 | uses 4.00 | 0.00 | 6.00 |
    | 3 | gets an allowance of 30.00 | gives 30.00 | 30.00 | 6.00 |
    | 4 | buys a beer for 5.00, and its cup for 2.00 | uses 5.00 | 25.00 | 4.00 |
    | 2 | a manager refunds the fries | restores 4.00 | 25.00 | 8.00 |
    | 4 | a manager voids 20.00 of the allowance | uses 20.00 | 5.00 | 8.00 |

    Had the refund counted last, it would have turned 4.00 of the volunteer's own money into allowance.
    """
    account = cards.account(card)
    positions = {tap.written: decode_record(record).seq for tap, record in cards.taps(card)}
    adjustments = [signed.body for signed in account.adjustments if signed.body.wristband_minor]
    accepted = {body.subject for body in adjustments if body.reason is Reason.UNTRUSTED_TAP}
    taps = [*account.counted, *(tap for tap in account.uncounted if tap.written in accepted)]
    voided_minor = Counter[bytes]()
    for void in (tap for tap in taps if tap.operation == Operation.VOID):
        voided_minor[void.voided] += goods_part(void.tap_id, void.amount_minor)

    refunded_minor = refunds_by_tap(account)
    unreimbursed_minor = _unreimbursed_minor(account)
    for tap in sorted(taps, key=lambda tap: positions[tap.written]):
        position = positions[tap.written]
        if is_allowance(tap):
            yield _Change(position, given_minor=tap.amount_minor)
        elif tap.operation == Operation.REFUND and tap.tap_id.startswith(PURCHASE_REFUND):
            yield _Change(position, bought_minor=-tap.amount_minor)
        elif tap.operation == Operation.SALE:
            kept_minor = goods_part(tap.tap_id, tap.amount_minor) - voided_minor[tap.tap_id]
            if tap.written in account.disputed:
                # A reimbursement names no purchase, so the earliest ones bear what it has not covered.
                kept_minor = max(0, min(kept_minor - refunded_minor[tap.written], unreimbursed_minor))
                unreimbursed_minor -= kept_minor
            yield _Change(position, bought_minor=max(0, kept_minor))
    for body in adjustments:
        if is_interrupted_allowance(body):
            yield _Change(math.inf, given_minor=body.wristband_minor)
        elif adjusts_allowance(body):
            yield _Change(_void_position(body), bought_minor=body.sales_minor)
        elif body.purchase is not None:
            if account.disputed.isdisjoint(body.purchase.taps):  # A disputed sale is already net of its refunds.
                sold_at = max(positions.get(record, math.inf) for record in body.purchase.taps)
                yield _Change(sold_at, bought_minor=body.sales_minor)
        elif body.serial is not None:  # Without a register, its sales are returned deposits.
            yield _Change((body.gap and body.gap.last_seq) or math.inf, bought_minor=body.sales_minor)
