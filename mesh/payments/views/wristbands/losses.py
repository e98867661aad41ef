"""The amounts of one wristband that no guest pays for, with their reasons. The ledger and the night report share this.

* An overdraft is a *loss*. While the wristband's history has a gap, a credit may still arrive, so it is in *suspense*.
* An untrusted tap is in *suspense*: its bar is paid, and no guest is charged. An untrusted credit is negative there.
* A reimbursement is *borne by the venue*. So is the part of a manager's adjustment that nobody else pays, which is
  negative if the venue gains. Payments by hand and expired balances are not losses.

The ledger has an account for each (spec/money.md, "Postings").
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import WristbandAccount, compute_account
from mesh.payments.views.wristbands.adjustments import settled_records
from mesh.payments.views.wristbands.payouts import has_rivals, paid_out_minor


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
    ADJUSTED = "adjusted"
    WRITTEN_OFF_GAP = "written_off_gap"
    WRITTEN_OFF_TAP = "written_off_tap"
    REJECTED_TOP_UP = "rejected_top_up"
    CORRECTION = "correction"
    OWN_PURCHASES = "own_purchases"
    DUPLICATE_CREDIT = "duplicate_credit"
    CARRIED_OVER = "carried_over"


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
    LossReason.REIMBURSEMENT: "the venue reimbursed the guest for someone else's purchases",
    LossReason.MISSING_TOP_UP: "a manager credited a top-up whose entry is lost or untrusted",
    LossReason.UNFINISHED_TAP: "a tap was interrupted, and the wristband was not presented again",
    LossReason.VOUCHER_USED_TWICE: "a voucher paid for more than one sale",
    LossReason.ADJUSTED: "a manager's adjustment debited a balance that was also spent or moved",
    LossReason.WRITTEN_OFF_GAP: "a manager wrote off taps whose entries are lost",
    LossReason.WRITTEN_OFF_TAP: "a manager wrote off untrusted taps",
    LossReason.REJECTED_TOP_UP: "a manager rejected an untrusted top-up",
    LossReason.CORRECTION: "a manager made a correction",
    LossReason.OWN_PURCHASES: "a manager charged the guest for spending with a replaced wristband",
    LossReason.DUPLICATE_CREDIT: "a ticket's credit was loaded twice or cancelled, and was spent or paid out",
    LossReason.CARRIED_OVER: "a replacement spent a balance that the office had paid out or debited",
}
TOP_UP_REASONS: Final = frozenset({LossReason.MISSING_TOP_UP, LossReason.REJECTED_TOP_UP})
"""These correct the amount that guests paid in, and are therefore no part of the amount lost."""
_TILL_OPERATIONS: Final = frozenset({Operation.ISSUE, Operation.TOP_UP, Operation.PAYOUT})
_ADJUSTMENT_REASONS: Final = {
    Reason.MISSING_TAPS: LossReason.WRITTEN_OFF_GAP,
    Reason.CORRECTION: LossReason.CORRECTION,
    Reason.OWN_PURCHASES: LossReason.OWN_PURCHASES,
    Reason.DUPLICATE_CREDIT: LossReason.DUPLICATE_CREDIT,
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

    The void of an untrusted sale is among them, because it must still reduce the bar's takings. So are the taps that
    an adjustment has taken out of suspense again (:func:`settled_taps`).
    """
    tap_ids = {(txn.author, txn.tap_id) for txn in account.counted}
    writes = {(txn.consumed, txn.written) for txn in account.counted}

    def is_duplicate(txn: Transaction) -> bool:
        return (txn.author, txn.tap_id) in tap_ids or (txn.consumed, txn.written) in writes

    unposted = [txn for txn in account.uncounted if txn not in aborted and not is_duplicate(txn)]
    if not unposted:
        return ()
    # Among themselves, they follow the same rules for duplicates and voids as valid taps (spec/money.md, "Postings").
    return compute_account(unposted, posted=account.counted).counted


def settled_taps(adjustment: ManagerAdjustment, in_suspense: Iterable[Transaction]) -> list[Transaction]:
    """Return the taps that an adjustment takes out of suspense."""
    if adjustment.reason is not Reason.UNTRUSTED_TAP:
        return []
    return [txn for txn in in_suspense if txn.written == adjustment.subject]


def untrusted_top_ups_minor(
    account: WristbandAccount, in_suspense: Iterable[Transaction], is_revoked: Callable[[int], bool]
) -> int:
    """Return the unsettled top-ups after revoked tills' cutoffs, less the voids and payouts after them."""
    settled = settled_records(account)
    untrusted = (txn for txn in in_suspense if is_revoked(txn.log) and txn.written not in settled)
    return max(0, sum(txn.delta_minor for txn in untrusted if txn.operation in _TILL_OPERATIONS))


def explain_losses(
    account: WristbandAccount,
    in_suspense: Collection[Transaction],
    is_revoked: Callable[[int], bool],
    *,
    has_gaps: bool,
) -> Iterator[WristbandLoss]:
    """Yield a wristband's overdraft, unsettled taps by log, reimbursements and adjustments, unless they are zero.

    Args:
        in_suspense: The result of :func:`suspense_transactions`.
        is_revoked: Takes a log number.
        has_gaps: True if a tap read a record that no stored entry wrote.
    """
    if account.balance_minor < 0:
        yield _overdraft_loss(account, has_gaps=has_gaps)
    untrusted_minor: defaultdict[int, int] = defaultdict(int)
    settled = settled_records(account)
    for txn in in_suspense:
        if txn.written not in settled:
            untrusted_minor[txn.log] -= txn.delta_minor
    for log, amount_minor in sorted(untrusted_minor.items()):
        if amount_minor:
            reason = LossReason.REVOKED_DEVICE if is_revoked(log) else LossReason.UNTRUSTED_LOG
            yield WristbandLoss(LossAccount.SUSPENSE, reason, amount_minor, (log,))
    for paid in account.borne:
        if paid.amount_minor:
            reason = LossReason.MISSING_TOP_UP if paid.is_top_up else LossReason.REIMBURSEMENT
            yield WristbandLoss(LossAccount.BORNE_BY_VENUE, reason, paid.amount_minor, (paid.log,))
    yield from (loss for loss in _adjustment_losses(account, in_suspense) if loss.amount_minor)


def _adjustment_losses(account: WristbandAccount, in_suspense: Collection[Transaction]) -> Iterator[WristbandLoss]:
    """Yield what adjustments cost the venue. Those for untrusted taps are summed.

    For example, a manager rejects a stolen till's top-up of 50.00 and its sale of 8.00. The bar has been paid, so 8.00
    is written off. The top-up is listed apart, as -50.00.
    """
    borne = LossAccount.BORNE_BY_VENUE
    untrusted_cost_minor = 0
    at_tills_minor = 0
    logs = set[int]()
    for signed in account.adjustments:
        body = signed.body
        if taps := settled_taps(body, in_suspense):
            cost_minor = body.wristband_minor - sum(txn.delta_minor for txn in taps)
            untrusted_cost_minor += cost_minor
            if taps[0].operation in _TILL_OPERATIONS:
                at_tills_minor += cost_minor
            if cost_minor:
                logs.update(txn.log for txn in taps)
        elif body.reason in _ADJUSTMENT_REASONS:
            yield WristbandLoss(borne, _ADJUSTMENT_REASONS[body.reason], body.venue_cost_minor, (signed.log,))
    # An invented top-up brought in no money, so rejecting it must not hide other losses.
    rejected_minor = min(0, at_tills_minor)
    written_off_minor = untrusted_cost_minor - rejected_minor
    yield WristbandLoss(borne, LossReason.REJECTED_TOP_UP, rejected_minor, tuple(sorted(logs)))
    yield WristbandLoss(borne, LossReason.WRITTEN_OFF_TAP, written_off_minor, tuple(sorted(logs)))


def _overdraft_loss(account: WristbandAccount, *, has_gaps: bool) -> WristbandLoss:
    overdraft_minor = -account.balance_minor
    if has_gaps:
        return WristbandLoss(LossAccount.SUSPENSE, LossReason.MISSING_ENTRIES, overdraft_minor, logs=())
    reason, taps = _overdraft_cause(account)
    return WristbandLoss(LossAccount.LOSS, reason, overdraft_minor, logs=tuple(sorted({txn.log for txn in taps})))


def _overdraft_cause(account: WristbandAccount) -> tuple[LossReason, list[Transaction]]:
    """Return the most specific explanation of an overdraft, and the taps that it refers to. This changes no amount."""
    adjusted_for = {signed.body.reason for signed in account.adjustments if signed.body.wristband_minor != 0}
    debited_for = {signed.body.reason for signed in account.adjustments if signed.body.wristband_minor < 0}

    if has_rivals([payout for payout in account.payouts if payout.debit_minor]):
        return LossReason.PAID_OUT_TWICE, []
    competing_with_reissues: list[Transaction] = []
    for conflict in account.conflicts:
        taps = [txn for txn in conflict.facts if txn.operation != MOVED_AWAY]
        if len(taps) > 1:
            return LossReason.DOUBLE_SPEND, taps
        competing_with_reissues += taps
    if Reason.DUPLICATE_CREDIT in adjusted_for:
        return LossReason.DUPLICATE_CREDIT, []
    inherited = (carried for carried in account.carried if carried.reissue.operation != MOVED_AWAY)
    if any(carried.amount_minor < 0 for carried in inherited):
        return LossReason.CARRIED_OVER, []
    if paid_out_minor(account.payouts):
        reason = LossReason.ADJUSTED if Reason.PAID_BY_HAND in adjusted_for else LossReason.PAID_OUT
        return reason, []
    if competing_with_reissues:
        return LossReason.REPLACED_WRISTBAND, competing_with_reissues
    invalid_credits = [txn for txn in account.uncounted if txn.delta_minor > 0]
    if invalid_credits:
        return LossReason.INVALID_CREDIT, invalid_credits
    reissues = [txn for txn in account.counted if txn.operation == MOVED_AWAY]
    if reissues and Reason.CORRECTION not in debited_for:
        reason = LossReason.REISSUED_TWICE if len(reissues) > 1 else LossReason.REPLACED_WRISTBAND
        return reason, reissues
    if debited_for:
        return LossReason.ADJUSTED, []
    return _presumed_cause(account), []


def _presumed_cause(account: WristbandAccount) -> LossReason:
    """Explain an overdraft for which the account has no tap or adjustment."""
    rules = rules_of(account.rules)
    # There is no gap, so a write without an entry is taken for an aborted credit that reached the wristband.
    if rules.has_adjustments and any(link.is_stand_in for link in account.links):
        return LossReason.INVALID_CREDIT
    # A replacement may have used a carried credit, which a late purchase with the old wristband has lowered since.
    if rules.charges_withdrawn_carry_over and any(txn.operation == Operation.REISSUE for txn in account.counted):
        return LossReason.REPLACED_WRISTBAND
    return LossReason.UNEXPLAINED
