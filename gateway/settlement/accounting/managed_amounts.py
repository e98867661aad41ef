"""Presents bank payouts and managers' adjustments as versioned amounts, like the taps of `posted_amounts`. No I/O.

An adjustment has one amount for each account that it can change. All are posted against card liability, where they net
to its change to the wristband. An entry that is not in effect has amounts of zero, which supersede earlier revisions.
"""

from collections.abc import Container, Iterator
from hashlib import sha256
from typing import Final

from gateway.settlement.accounting.ledger import CLOSING_ACCOUNT, Account
from gateway.settlement.accounting.posted_amounts import POSTING_ID_BYTES, AdjustmentReason, PostedAmount
from gateway.settlement.accounting.revisions import WristbandHistory, wristband_revision
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.payouts import EntryPosition, PayoutState

BANK_PAYOUT: Final = 0x102
ADJUSTMENT: Final = 0x103
_UNPAID: Final = {
    PayoutState.CANCELLED: AdjustmentReason.CANCELLED,
    PayoutState.RETURNED: AdjustmentReason.RETURNED,
    PayoutState.IN_DOUBT: AdjustmentReason.IN_DOUBT,
}


def managed_amounts(history: WristbandHistory, named: Container[int]) -> Iterator[PostedAmount]:
    """Yield the amounts of a wristband's payouts and adjustments. `named` has the serials of the known devices."""
    if not history.managed_entries:
        return
    revision = wristband_revision(history)
    postings = history.books

    def amount(operation: int, entry: EntryPosition, account: Account, reason: AdjustmentReason) -> PostedAmount:
        return PostedAmount(
            id=sha256(b"managed" + entry.entry_id + bytes([account])).digest()[:POSTING_ID_BYTES],
            revision=revision,
            wristband=history.card,
            operation=operation,
            account=account,
            holder=Account.CARD_LIABILITY,
            debit_minor=postings.lines.get((entry.entry_id, account), 0),
            reason=reason,
            log=entry.log,
            seq=entry.seq,
            entry_id=entry.entry_id,
        )

    for payout in postings.account.payouts:
        account = Account.DONATIONS if payout.body.method is PayoutMethod.DONATION else Account.BANK_PAYOUTS
        reason = _UNPAID.get(payout.state, AdjustmentReason.NONE)
        yield amount(BANK_PAYOUT, EntryPosition(payout.log, payout.seq, payout.id), account, reason)
    in_effect = {signed.entry_id for signed in postings.account.adjustments}
    for signed in signed_adjustments(history.claims):
        reason = AdjustmentReason.NONE if signed.entry_id in in_effect else AdjustmentReason.LAPSED
        for account in _accounts(signed.body):
            posted = amount(ADJUSTMENT, EntryPosition(signed.log, signed.seq, signed.entry_id), account, reason)
            if signed.body.serial in named:  # This supersedes an amount that was sent without the device's name.
                posted = posted._replace(revision=revision + 1)
            yield posted


def _accounts(adjustment: ManagerAdjustment) -> list[Account]:
    """Return the accounts that an adjustment can change, whatever else arrives."""
    accounts = []
    if adjustment.sales_minor:
        accounts.append(Account.VENUE_SALES)
    if adjustment.top_ups_minor:
        accounts.append(Account.TOP_UP_CASH)
    if adjustment.trader_minor:
        accounts.append(Account.TRADER_CORRECTIONS)
    if adjustment.reason is Reason.UNTRUSTED_TAP:
        accounts.append(Account.SUSPENSE)
    # The last account takes the difference between the others and the wristband (spec/money.md, "Postings").
    accounts.append(CLOSING_ACCOUNT.get(adjustment.reason, Account.BORNE_BY_VENUE))
    return accounts
