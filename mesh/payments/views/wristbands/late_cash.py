"""Cash that somebody else may have taken with a replaced wristband (spec/cases.md, "Standard outcomes").

The venue bears purchases after a replacement, which the offline limits bound. It bears cash as far as those purchases
leave room under the cap on copies, because a guest could otherwise have any balance paid out twice. Under a cap of
150.00, a finder's purchases of 30.00 leave room for 120.00: of a payout of 200.00, the replacement is charged 80.00.
"""

from mesh.core.kinds import Operation
from mesh.payments.views.wristbands.reimbursements import reimbursed_minor
from mesh.payments.views.wristbands.reissues import latest_review
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.witnesses import Wristbands


def cash_above_cap_minor(replaced: ReplacedAccount, cap_minor: int) -> int:
    """Return the part of the overdraft that the standard outcome charges for later or disputed payouts."""
    bought_minor = sum(one.amount_minor for one in replaced.purchases if not (one.is_own or one.is_payout))
    overdraft_minor = replaced.shortfall_minor - replaced.own_shortfall_minor
    cost_minor = reimbursed_minor(replaced.account) + overdraft_minor
    return max(0, min(_cash_minor(replaced), overdraft_minor, cost_minor - max(cap_minor, bought_minor)))


def unseen_cash_minor(replaced: ReplacedAccount) -> int:
    """Return the payouts that no manager has decided about."""
    return sum(
        purchase.amount_minor for purchase in replaced.find_unseen_purchases(beyond_minor=0) if purchase.is_payout
    )


def charged_cash_minor(cards: Wristbands, card: bytes) -> int:
    """Return how much of that cash the guest has been made to bear. It is owed if a finder took it."""
    replaced = assess_replaced(cards, card)
    if replaced is None or latest_review(replaced.account) is None:
        return 0
    return cash_in_charge_minor(cards, replaced, replaced.charged_minor)


def cash_in_charge_minor(cards: Wristbands, replaced: ReplacedAccount, charge_minor: int) -> int:
    """Later top-ups offset the spending: what they paid for has cost the guest nothing."""
    account = replaced.account
    top_ups = (tap for tap in account.counted if tap.operation == Operation.TOP_UP)
    paid_in_minor = sum(
        tap.amount_minor
        for tap in top_ups
        if tap.written in account.disputed or cards.time_ms(replaced.card, tap) >= replaced.replaced_ms
    )
    spent_minor = sum(purchase.amount_minor for purchase in replaced.purchases if not purchase.is_own)
    overdraft_minor = replaced.shortfall_minor - max(charge_minor, replaced.own_shortfall_minor)
    borne_minor = spent_minor - paid_in_minor - reimbursed_minor(account) - overdraft_minor
    return max(0, min(borne_minor, _cash_minor(replaced)))


def _cash_minor(replaced: ReplacedAccount) -> int:
    return sum(purchase.amount_minor for purchase in replaced.purchases if purchase.is_payout and not purchase.is_own)
