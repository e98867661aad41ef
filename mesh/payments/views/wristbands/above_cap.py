"""The part of a finder's or clone's spending that a replacement is charged (spec/cases.md, "One cap").

The venue bears such spending up to the cap on copies, because a guest could otherwise collect any balance twice. Under
a cap of 150.00, purchases of 30.00 leave room for 120.00 in cash, so 80.00 of a payout of 200.00 is charged.

If the ledger approved the replacement, the offline limits bound the purchases, and the venue bears all of those.
"""

from collections.abc import Container, Iterable

from mesh.core.kinds import Operation
from mesh.payments.views.wristbands.late_purchases import LatePurchase
from mesh.payments.views.wristbands.reimbursements import reimbursed_minor
from mesh.payments.views.wristbands.reissues import latest_review, outgoing_reissues
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.payments.views.wristbands.witnesses import Wristbands


def is_replaced_by_override(cards: WristbandsView, card: bytes, unapproved: Container[tuple[bytes, bytes]]) -> bool:
    """`unapproved` has the log and id of each tap for which a manager's PIN stood in for the ledger."""
    return any((cards.log_id(tap), tap.tap_id) in unapproved for tap in outgoing_reissues(cards.account(card)))


def above_cap_minor(replaced: ReplacedAccount, cap_minor: int, *, is_overridden: bool) -> int:
    """Return the part of the overdraft that the standard outcome charges for later or disputed spending."""
    later = [purchase for purchase in replaced.purchases if not purchase.is_own]
    capped_minor = _capped_minor(later, is_overridden=is_overridden)
    exempt_minor = sum(purchase.amount_minor for purchase in later) - capped_minor
    overdraft_minor = replaced.shortfall_minor - replaced.own_shortfall_minor
    cost_minor = reimbursed_minor(replaced.account) + overdraft_minor
    return max(0, min(capped_minor, overdraft_minor, cost_minor - max(cap_minor, exempt_minor)))


def unseen_minor(replaced: ReplacedAccount, *, is_overridden: bool) -> int:
    """Return the spending that counts towards the cap, and that no manager has decided about."""
    return _capped_minor(replaced.find_unseen_purchases(), is_overridden=is_overridden)


def _capped_minor(purchases: Iterable[LatePurchase], *, is_overridden: bool) -> int:
    return sum(purchase.amount_minor for purchase in purchases if is_overridden or purchase.is_payout)


def charged_minor(cards: Wristbands, card: bytes) -> int:
    """Return how much later or disputed spending the guest has been made to bear. It is owed if a finder spent it."""
    replaced = assess_replaced(cards, card)
    if replaced is None or latest_review(account := replaced.account) is None:
        return 0
    # Later top-ups offset it: what they paid for has cost the guest nothing.
    top_ups = (tap for tap in account.counted if tap.operation == Operation.TOP_UP)
    later = (
        tap for tap in top_ups if tap.written in account.disputed or cards.time_ms(card, tap) >= replaced.replaced_ms
    )
    spent_minor = sum(purchase.amount_minor for purchase in replaced.purchases if not purchase.is_own)
    overdraft_minor = replaced.shortfall_minor - max(replaced.charged_minor, replaced.own_shortfall_minor)
    return max(0, spent_minor - sum(tap.amount_minor for tap in later) - reimbursed_minor(account) - overdraft_minor)


def charged_cash_minor(cards: Wristbands, card: bytes) -> int:
    """Return the part of that which may be for cash payouts."""
    replaced = assess_replaced(cards, card)
    later = () if replaced is None else (purchase for purchase in replaced.purchases if not purchase.is_own)
    cash_minor = _capped_minor(later, is_overridden=False)
    return cash_minor and min(cash_minor, charged_minor(cards, card))
