"""Presents a wristband's postings as one versioned amount per tap, for backends and reports. No I/O.

A receiver keeps the highest revision of each amount (:mod:`.revisions`).

A loss is an overdraft with no gap in the history. A device with partial knowledge may report a false loss, so every
wristband that could appear overdrawn gets a loss amount, even of zero, to supersede it (:func:`may_be_overdrawn`).
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from enum import IntEnum
from hashlib import sha256
from typing import Final, NamedTuple

from gateway.settlement.accounting import ledger
from gateway.settlement.accounting.revisions import (
    Evidence,
    TapRevisions,
    WristbandHistory,
    entry_revision,
    wristband_revision,
)
from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import CORRECTED, MOVED_AWAY, Transaction, is_premature
from mesh.payments.views.wristbands.account import ReimbursementClaim

POSTING_ID_BYTES: Final = 16
LOSS: Final = 0x100
"""The pseudo-operation for a wristband's overdraft."""
REIMBURSEMENT: Final = 0x101
"""The pseudo-operation for the venue's reimbursement of a clone's purchases."""


class AdjustmentReason(IntEnum):
    """The reason that a tap is not posted as signed. The values are stored on disk; the webhook API documents them."""

    NONE = 0
    ABORTED = 1
    REVOKED = 2
    CONTESTED = 3
    REPEATED = 4
    UNFOUNDED = 5
    CANCELLED = 6
    RETURNED = 7
    IN_DOUBT = 8
    LAPSED = 9


class PostedAmount(NamedTuple):
    """The current posting of one tap, and the position of its entry."""

    id: bytes
    """Stable across revisions: see :func:`posting_id`."""
    revision: int
    wristband: bytes
    operation: int
    """A transaction's operation, :data:`LOSS`, :data:`REIMBURSEMENT`, or one from `managed_amounts`."""
    account: ledger.Account
    holder: ledger.Account
    """The guest's side of the posting: card liability or suspense."""
    debit_minor: int
    """Debited to `account` and credited to `holder`."""
    reason: AdjustmentReason
    log: int
    seq: int
    entry_id: bytes


def posting_id(wristband: bytes, author: bytes, tap_id: bytes) -> bytes:
    """Return a tap's permanent id. The ledger posts once per wristband, device and tap id."""
    return sha256(b"tap" + wristband + author + tap_id).digest()[:POSTING_ID_BYTES]


def independent_amount(wristband: bytes, tx: Transaction) -> PostedAmount:
    """Return the amount of a tap that satisfies :func:`gateway.settlement.accounting.ledger.is_independent`."""
    account, debit_minor = ledger.contra_line(tx)
    revision = 1  # Its own entry is the only evidence.
    # This runs for nearly every tap, and keyword arguments are slower.
    return PostedAmount(
        posting_id(wristband, tx.author, tx.tap_id),
        revision,
        wristband,
        tx.operation,
        account,
        ledger.Account.CARD_LIABILITY,
        debit_minor,
        AdjustmentReason.NONE,
        tx.log,
        tx.seq,
        tx.entry_id,
    )


def posted_amounts(history: WristbandHistory) -> Iterator[PostedAmount]:
    """Yield the amounts of a wristband's taps, then its reimbursements, then its loss if it may be overdrawn."""
    by_id: defaultdict[bytes, list[Transaction]] = defaultdict(list)
    for tx in history.facts:
        if not is_premature(tx.operation, history.rules):  # Its revision would not rise with the rules version.
            by_id[posting_id(history.card, tx.author, tx.tap_id)].append(tx)
    full_revision = wristband_revision(history)
    revisions = TapRevisions(history, full_revision)
    for amount_id, transactions in by_id.items():
        tap = _choose_representative(history, transactions)
        yield _tap_amount(history, amount_id, revisions.of(tap), tap)
    for claim in history.claims:
        if claim.amount_minor:  # A decision may credit nothing.
            yield _reimbursement_amount(history, claim, full_revision)
    if _needs_loss_amount(history):
        yield _loss_amount(history, full_revision)


def _choose_representative(history: WristbandHistory, transactions: Sequence[Transaction]) -> Transaction:
    """Choose among the entries with one posting id: the one that is posted, or else the smallest entry id."""
    for tx in transactions:
        if _holder_account(history, tx) is not None:
            return tx
    return min(transactions, key=lambda tx: tx.entry_id)


def _needs_loss_amount(history: WristbandHistory) -> bool:
    # A bank payout or an adjustment debits the account without consuming a record, so it can always overdraw it.
    # The adjustments that name no wristband are collected under an empty id.
    if history.card and history.managed_entries:
        return True
    return bool(history.facts) and may_be_overdrawn(history.facts, history)


def may_be_overdrawn(transactions: Collection[Transaction], history: WristbandHistory) -> bool:
    """True if some subset of these transactions could show an overdraft without a gap.

    Otherwise the records form a single chain from the blank wristband, and none has a negative balance.
    """
    has_fork = len({tx.consumed for tx in transactions}) < len(transactions)
    if has_fork:
        return True
    has_repeated_tap_id = len({(tx.author, tx.tap_id) for tx in transactions}) < len(transactions)
    if has_repeated_tap_id:
        return True
    if any(_may_differ_from_record(history, tx) for tx in transactions):
        return True
    return _has_irregular_void(transactions)


def _may_differ_from_record(history: WristbandHistory, tx: Transaction) -> bool:
    """True if the account after this tap may differ from the balance on the chip."""
    # A reissue changes only the account or only the chip. A deposit return posts nothing under earlier rules.
    if tx.operation in {MOVED_AWAY, CORRECTED, Operation.DEPOSIT_RETURN}:
        return True
    if history.linked_revision:  # An amount may be carried over (spec/money.md, "Carry-over").
        return True
    if tx.consumed in history.aborts.of_record:  # The chip shows a write that was aborted.
        return True
    # Any evidence besides the entry itself is an abort, or concerns its trust.
    return entry_revision(history, tx.tap_id, tx) > 1


def _has_irregular_void(transactions: Collection[Transaction]) -> bool:
    """True if a void is repeated, exceeds its sale, or does not directly follow it.

    A regular void cannot cause a false loss: without its sale, the history shows a gap.
    """
    voids = [tx for tx in transactions if tx.operation == Operation.VOID]
    if not voids:
        return False
    has_repeated_void = len({(void.author, void.voided) for void in voids}) < len(voids)
    if has_repeated_void:
        return True
    sales = {(tx.author, tx.tap_id): tx for tx in transactions if tx.operation == Operation.SALE}
    for void in voids:
        sale = sales.get((void.author, void.voided))
        if sale is None:
            return True
        follows_sale = void.consumed == sale.written
        if not follows_sale or void.amount_minor > sale.amount_minor:
            return True
    return False


def _tap_amount(history: WristbandHistory, amount_id: bytes, revision: int, tx: Transaction) -> PostedAmount:
    """Build a tap's amount. If the tap is not posted, that is zero, to supersede any earlier revision."""
    account = ledger.CONTRA_ACCOUNT.get(tx.operation, ledger.Account.MOVED)
    holder = _holder_account(history, tx)
    reason = _adjustment_reason(history, tx, holder)
    if holder is None:
        holder = ledger.Account.CARD_LIABILITY
        debit_minor = 0
    else:
        debit_minor = history.books.lines[tx.entry_id, account]
    return PostedAmount(
        id=amount_id,
        revision=revision,
        wristband=history.card,
        operation=tx.operation,
        account=account,
        holder=holder,
        debit_minor=debit_minor,
        reason=reason,
        log=tx.log,
        seq=tx.seq,
        entry_id=tx.entry_id,
    )


def _holder_account(history: WristbandHistory, tx: Transaction) -> ledger.Account | None:
    """Return the guest's side of a tap's posting, or None if the tap is not posted."""
    for holder in (ledger.Account.CARD_LIABILITY, ledger.Account.SUSPENSE):
        if (tx.entry_id, holder) in history.books.lines:
            return holder
    return None


def _adjustment_reason(history: WristbandHistory, tx: Transaction, holder: ledger.Account | None) -> AdjustmentReason:
    """Return why a tap is not posted as it was signed (spec/money.md, "Valid taps")."""
    if holder is ledger.Account.CARD_LIABILITY:
        return AdjustmentReason.NONE
    if holder is None and tx.operation == CORRECTED:
        return AdjustmentReason.NONE  # A reissue onto the same wristband never posts anything.
    if ledger.is_aborted(tx.tap_id, tx, history.aborts, history.logs):
        return AdjustmentReason.ABORTED
    if holder is ledger.Account.SUSPENSE:
        if history.logs[tx.log].is_revoked:
            return AdjustmentReason.REVOKED
        return AdjustmentReason.CONTESTED
    if tx.operation == Operation.VOID:
        return AdjustmentReason.UNFOUNDED
    return AdjustmentReason.REPEATED


def _reimbursement_amount(history: WristbandHistory, claim: ReimbursementClaim, revision: int) -> PostedAmount:
    """Build the amount that a claim was granted, which may be less than it states (spec/money.md, "Reimbursements")."""
    granted_minor = history.books.lines.get((claim.entry_id, ledger.Account.BORNE_BY_VENUE), 0)
    reason = AdjustmentReason.NONE if granted_minor else AdjustmentReason.UNFOUNDED
    return PostedAmount(
        id=sha256(b"borne" + history.card + claim.entry_id).digest()[:POSTING_ID_BYTES],
        revision=revision,
        wristband=history.card,
        operation=REIMBURSEMENT,
        account=ledger.Account.BORNE_BY_VENUE,
        holder=ledger.Account.CARD_LIABILITY,
        debit_minor=granted_minor,
        reason=reason,
        log=claim.log,
        seq=claim.seq,
        entry_id=claim.entry_id,
    )


def _loss_amount(history: WristbandHistory, revision: int) -> PostedAmount:
    """Build the loss amount. It has no entry of its own, so it cites a deterministically chosen one."""
    overdraft_minor = max(0, -history.books.account.balance_minor)
    # A gap may hide a top-up, so that overdraft is in suspense, and not lost (spec/money.md, "Postings").
    lost_minor = 0 if history.books.has_holes else overdraft_minor
    entries: Sequence[Evidence] = history.facts or history.managed_entries
    anchor = max(entries, key=lambda entry: entry.entry_id)
    return PostedAmount(
        id=sha256(b"loss" + history.card).digest()[:POSTING_ID_BYTES],
        revision=revision,
        wristband=history.card,
        operation=LOSS,
        account=ledger.Account.LOSS,
        holder=ledger.Account.CARD_LIABILITY,
        debit_minor=lost_minor,
        reason=AdjustmentReason.NONE,
        log=anchor.log,
        seq=anchor.seq,
        entry_id=anchor.entry_id,
    )
