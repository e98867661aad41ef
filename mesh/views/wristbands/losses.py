"""The amounts of one wristband that no guest pays for, with their reasons. The ledger and the night report share this.

* An overdraft is a *loss*. While the wristband's history has a gap, a credit may still arrive, so it is in *suspense*.
* An untrusted tap is in *suspense*: its bar is paid, and no guest is charged. An untrusted credit is negative there.
* A reimbursement is *borne by the venue*.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from mesh.entries.transaction import MOVED_AWAY, Transaction
from mesh.views.wristbands.account import WristbandAccount, compute_account
from mesh.views.wristbands.payouts import has_rivals, paid_out_minor


class LossAccount(StrEnum):
    """The values are the names of ledger accounts, except `UNPOSTED`."""

    LOSS = "loss"
    SUSPENSE = "suspense"
    BORNE_BY_VENUE = "borne_by_venue"
    UNPOSTED = "unposted"
    """A possible loss that is in no account of the ledger."""


class LossReason(StrEnum):
    DOUBLE_SPEND = "double_spend"
    REPLACED_WRISTBAND = "replaced_wristband"
    REISSUED_TWICE = "reissued_twice"
    PAID_OUT = "paid_out"
    PAID_OUT_TWICE = "paid_out_twice"
    INVALID_CREDIT = "invalid_credit"
    UNEXPLAINED = "unexplained"
    MISSING_ENTRIES = "missing_entries"
    REVOKED_DEVICE = "revoked_device"
    UNTRUSTED_LOG = "untrusted_log"
    REIMBURSEMENT = "reimbursement"
    MISSING_TOP_UP = "missing_top_up"
    UNFINISHED_TAP = "unfinished_tap"
    VOUCHER_USED_TWICE = "voucher_used_twice"


REASON_TEXTS: Final[Mapping[LossReason, str]] = {
    LossReason.DOUBLE_SPEND: "the wristband and a clone spent the same balance",
    LossReason.REPLACED_WRISTBAND: "a lost wristband was used although its balance was moved to a replacement",
    LossReason.REISSUED_TWICE: "a lost wristband's balance was moved to more than one replacement",
    LossReason.PAID_OUT: "a balance was paid to a bank account or donated, but also spent or moved",
    LossReason.PAID_OUT_TWICE: "more than one payout run paid the same balance",
    LossReason.INVALID_CREDIT: "the wristband spent a credit that is untrusted, aborted or a duplicate",
    LossReason.UNEXPLAINED: "the wristband spent more than any signed entry credited to it",
    LossReason.MISSING_ENTRIES: "the wristband spent a credit whose entry has not arrived",
    LossReason.REVOKED_DEVICE: "a revoked device signed taps that are not trusted",
    LossReason.UNTRUSTED_LOG: "a device signed taps after a fork or a bad signature in its log",
    LossReason.REIMBURSEMENT: "the venue reimbursed the guest for a clone's purchases",
    LossReason.MISSING_TOP_UP: "a manager credited a top-up whose entry is lost or untrusted",
    LossReason.UNFINISHED_TAP: "a tap was interrupted, and the wristband was not presented again",
    LossReason.VOUCHER_USED_TWICE: "a voucher paid for more than one sale",
}


class WristbandLoss(NamedTuple):
    """A debit to a loss account. `logs` are the numbers of the logs with the entries that caused it."""

    account: LossAccount
    reason: LossReason
    amount_minor: int
    logs: tuple[int, ...]

    @property
    def text(self) -> str:
        return REASON_TEXTS[self.reason]


def suspense_transactions(account: WristbandAccount, aborted: Collection[Transaction]) -> tuple[Transaction, ...]:
    """Return the taps that are posted to suspense: those that the account excludes, unless aborted or duplicates.

    The void of an untrusted sale is among them, because it must still reduce the bar's takings.
    """
    tap_ids = {(txn.author, txn.tap_id) for txn in account.counted}
    writes = {(txn.consumed, txn.written) for txn in account.counted}
    unposted = [
        txn
        for txn in account.uncounted
        if txn not in aborted and (txn.author, txn.tap_id) not in tap_ids and (txn.consumed, txn.written) not in writes
    ]
    return compute_account(unposted, posted=account.counted).counted if unposted else ()


def explain_losses(
    account: WristbandAccount, in_suspense: Iterable[Transaction], is_revoked: Callable[[int], bool], *, has_gaps: bool
) -> Iterator[WristbandLoss]:
    """Yield a wristband's overdraft, its untrusted taps by log, and its reimbursements. Amounts of zero are omitted.

    Args:
        in_suspense: The result of :func:`suspense_transactions`.
        is_revoked: Takes a log number.
        has_gaps: True if a tap read a record that no stored entry wrote.
    """
    if account.balance_minor < 0:
        reason, causes = (LossReason.MISSING_ENTRIES, []) if has_gaps else _overdraft_cause(account)
        target = LossAccount.SUSPENSE if has_gaps else LossAccount.LOSS
        yield WristbandLoss(target, reason, -account.balance_minor, tuple(sorted({txn.log for txn in causes})))
    untrusted_minor: defaultdict[int, int] = defaultdict(int)
    for txn in in_suspense:
        untrusted_minor[txn.log] -= txn.delta_minor
    for log, amount_minor in sorted(untrusted_minor.items()):
        if amount_minor:
            reason = LossReason.REVOKED_DEVICE if is_revoked(log) else LossReason.UNTRUSTED_LOG
            yield WristbandLoss(LossAccount.SUSPENSE, reason, amount_minor, (log,))
    for paid in account.borne:
        if paid.amount_minor:
            reason = LossReason.MISSING_TOP_UP if paid.is_top_up else LossReason.REIMBURSEMENT
            yield WristbandLoss(LossAccount.BORNE_BY_VENUE, reason, paid.amount_minor, (paid.log,))


def _overdraft_cause(account: WristbandAccount) -> tuple[LossReason, list[Transaction]]:
    """Return the most specific explanation of an overdraft, and the taps that it refers to."""
    if has_rivals([payout for payout in account.payouts if payout.debit_minor]):
        return LossReason.PAID_OUT_TWICE, []
    for branches in account.conflicts:
        if len(taps := [txn for txn in branches.facts if txn.operation != MOVED_AWAY]) > 1:
            return LossReason.DOUBLE_SPEND, taps
    if paid_out_minor(account.payouts):
        return LossReason.PAID_OUT, []
    reissues = [txn for txn in account.counted if txn.operation == MOVED_AWAY]
    competing = [txn for branches in account.conflicts for txn in branches.facts if txn.operation != MOVED_AWAY]
    if competing:
        return LossReason.REPLACED_WRISTBAND, competing
    if excluded := [txn for txn in account.uncounted if txn.delta_minor > 0]:
        return LossReason.INVALID_CREDIT, excluded
    if reissues:
        return LossReason.REISSUED_TWICE if len(reissues) > 1 else LossReason.REPLACED_WRISTBAND, reissues
    return LossReason.UNEXPLAINED, []
