"""Cash that a wristband was paid after its replacement (spec/cases.md, "Standard outcomes")."""

from dataclasses import dataclass

from mesh.core.kinds import Operation
from mesh.payments.views.wristbands.reimbursements import net_debit
from mesh.payments.views.wristbands.reissues import latest_review
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.witnesses import Wristbands


@dataclass(frozen=True, slots=True)
class LateCash:
    records: frozenset[bytes] = frozenset()
    """The undisputed payouts, and the top-ups after the replacement, which offset them."""
    due_minor: int = 0
    """The part that overdraws the old wristband."""
    netted_minor: int = 0
    """The part that a late credit has paid for."""
    undecided_minor: int = 0
    """The payouts that no manager has seen."""
    unwaived_minor: int = 0
    """Those, and what an earlier charge took for the guest's."""


def assess_late_cash(cards: Wristbands, replaced: ReplacedAccount | None) -> LateCash:
    if replaced is None:
        return LateCash()
    account = replaced.account
    later = [purchase for purchase in replaced.purchases if not purchase.is_own]
    payouts = {purchase.record for purchase in later if purchase.is_payout} - account.disputed
    top_ups = (tap for tap in account.counted if tap.operation == Operation.TOP_UP)
    offsets = {tap.written for tap in top_ups if cards.time_ms(replaced.card, tap) >= replaced.replaced_ms}
    records = frozenset(payouts | offsets) - account.disputed
    cash_minor = net_debit(tap for tap in account.counted if tap.written in records)
    if cash_minor <= 0:
        return LateCash()
    bought_minor = sum(purchase.amount_minor for purchase in later if purchase.record not in payouts)
    reimbursed_minor = sum(credit.amount_minor for credit in account.borne if not credit.is_top_up)
    other_causes_minor = replaced.own_shortfall_minor + max(0, bought_minor - reimbursed_minor)
    due_minor = max(0, min(cash_minor, replaced.shortfall_minor - other_causes_minor))
    undecided_minor = sum(purchase.amount_minor for purchase in replaced.unseen_purchases if purchase.record in payouts)
    review = latest_review(account)
    accepted_minor = 0 if review is None else review.accepted_minor
    return LateCash(records, due_minor, cash_minor - due_minor, undecided_minor, undecided_minor + accepted_minor)


def charged_cash_minor(cards: Wristbands, card: bytes) -> int:
    """Return how much of that cash the guest has been made to bear. It is owed if a finder took it."""
    replaced = assess_replaced(cards, card)
    if replaced is None or latest_review(replaced.account) is None:
        return 0
    return cash_in_charge_minor(cards, replaced, replaced.charged_minor)


def cash_in_charge_minor(cards: Wristbands, replaced: ReplacedAccount, charge_minor: int) -> int:
    cash = assess_late_cash(cards, replaced)
    return cash.netted_minor + min(cash.due_minor, max(0, charge_minor - replaced.suggested_minor))
