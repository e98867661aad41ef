"""Presents a wristband's postings as one versioned amount per tap, for backends and reports. No I/O.

A receiver keeps the highest *revision* of each amount. The revision counts the signed evidence that the amount depends
on. Evidence is a grow-only set, so a better-informed device reports a higher revision, and devices with the same
entries agree. The dependencies are:

* Sale, top-up or payout: its own entry, and the wristband's entries with the same tap id or record write.
* Void: the same, plus the voided sale and all its other voids.
* Reimbursement, loss, bank payout, adjustment, or tap by a revoked device: the wristband's entire history.
* From rules version 6, a reissue and all of those: also the histories of the wristbands that reissues connect.
* For each of those entries: its aborts, and the evidence about its log's trust.

A loss is an overdraft with no gap in the history. A device with partial knowledge may report a false loss, so every
wristband that could appear overdrawn gets a loss amount, even of zero, to supersede it (:func:`may_be_overdrawn`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from hashlib import sha256
from typing import Final, NamedTuple, TypeAlias

from gateway.settlement.accounting import ledger
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.transaction import CORRECTED, MOVED_AWAY, Transaction, is_premature
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import ReimbursementClaim
from mesh.payments.views.wristbands.carry import has_reissue
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.payouts import EntryPosition

_Evidence: TypeAlias = Transaction | ReimbursementClaim | ledger.AbortRow | EntryPosition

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


@dataclass(frozen=True, slots=True)
class WristbandHistory:
    """A wristband's id (`card`), transactions (`facts`) and postings (`books`), with the context that produced them."""

    card: bytes
    facts: Sequence[Transaction]
    books: ledger.WristbandPostings
    claims: Sequence[ReimbursementClaim]
    logs: Mapping[int, ledger.LogContext]
    aborts: ledger.AbortIndex
    rules: int
    payout_entries: Sequence[EntryPosition] = ()
    """Its bank payouts, with their releases and reversals."""
    linked_revision: int = 0
    """The evidence about the wristbands to which or from which it may carry a balance."""

    @property
    def managed_entries(self) -> list[EntryPosition | ReimbursementClaim]:
        return [*self.payout_entries, *(claim for claim in self.claims if claim.kind == Kind.MANAGER_ADJUSTMENT)]


def posting_id(wristband: bytes, author: bytes, tap_id: bytes) -> bytes:
    """Return a tap's permanent id. The ledger posts once per wristband, device and tap id."""
    return sha256(b"tap" + wristband + author + tap_id).digest()[:POSTING_ID_BYTES]


def independent_amount(wristband: bytes, tx: Transaction) -> PostedAmount:
    """Return the amount of a tap that satisfies :func:`gateway.settlement.accounting.ledger.is_independent`."""
    account, debit_minor = ledger.contra_line(tx)
    amount_id, holder = posting_id(wristband, tx.author, tx.tap_id), ledger.Account.CARD_LIABILITY
    position = (tx.log, tx.seq, tx.entry_id)
    return PostedAmount(
        amount_id, 1, wristband, tx.operation, account, holder, debit_minor, AdjustmentReason.NONE, *position
    )


def posted_amounts(history: WristbandHistory) -> Iterator[PostedAmount]:
    """Yield the amounts of a wristband's taps, then its reimbursements, then its loss if it may be overdrawn."""
    by_id: defaultdict[bytes, list[Transaction]] = defaultdict(list)
    for tx in history.facts:
        if not is_premature(tx.operation, history.rules):  # Its revision would not rise with the rules version.
            by_id[posting_id(history.card, tx.author, tx.tap_id)].append(tx)
    full_revision, dependencies = wristband_revision(history), _TapDependencies(history.facts)
    for amount_id, transactions in by_id.items():
        posted = (tx for tx in transactions if _holder_account(history, tx) is not None)
        representative = next(posted, None) or min(transactions, key=lambda tx: tx.entry_id)
        related = dependencies.closure(representative)
        if any(history.logs[tx.log].is_revoked for tx in related) or (history.linked_revision and has_reissue(related)):
            revision = full_revision
        else:
            revision = sum(_entry_revision(history, tx.tap_id, tx) for tx in related)
        yield _tap_amount(history, amount_id, revision, representative)
    for claim in history.claims:
        if claim.amount_minor:  # A decision may credit nothing.
            yield _reimbursement_amount(history, claim, full_revision)
    if (history.card and history.managed_entries) or (history.facts and may_be_overdrawn(history.facts, history)):
        yield _loss_amount(history, full_revision)


def may_be_overdrawn(transactions: Collection[Transaction], history: WristbandHistory) -> bool:
    """True if some subset of these transactions could show an overdraft without a gap.

    Otherwise the records form a single chain from the blank wristband, and none has a negative balance.
    """
    return (
        len({tx.consumed for tx in transactions}) < len(transactions)
        or len({(tx.author, tx.tap_id) for tx in transactions}) < len(transactions)
        or any(
            tx.operation in {MOVED_AWAY, CORRECTED, Operation.DEPOSIT_RETURN}
            or history.linked_revision
            or tx.consumed in history.aborts.of_record
            or _entry_revision(history, tx.tap_id, tx) > 1
            for tx in transactions
        )
        or _has_irregular_void(transactions)
    )


def _has_irregular_void(transactions: Collection[Transaction]) -> bool:
    """True if a void is repeated, exceeds its sale, or does not directly follow it.

    A regular void cannot cause a false loss: without its sale, the history shows a gap.
    """
    voids = [tx for tx in transactions if tx.operation == Operation.VOID]
    if not voids:
        return False
    sales = {(tx.author, tx.tap_id): tx for tx in transactions if tx.operation == Operation.SALE}
    return len({(void.author, void.voided) for void in voids}) < len(voids) or any(
        (sale := sales.get((void.author, void.voided))) is None
        or sale.written != void.consumed
        or sale.amount_minor < void.amount_minor
        for void in voids
    )


def _tap_amount(history: WristbandHistory, amount_id: bytes, revision: int, tx: Transaction) -> PostedAmount:
    account, holder = ledger.CONTRA_ACCOUNT.get(tx.operation, ledger.Account.MOVED), _holder_account(history, tx)
    debit_minor = 0 if holder is None else history.books.lines[tx.entry_id, account]
    reason, position = _adjustment_reason(history, tx, holder), (tx.log, tx.seq, tx.entry_id)
    holder = holder or ledger.Account.CARD_LIABILITY
    return PostedAmount(
        amount_id, revision, history.card, tx.operation, account, holder, debit_minor, reason, *position
    )


def _holder_account(history: WristbandHistory, tx: Transaction) -> ledger.Account | None:
    """Return the guest's side of a tap's posting, or None if the tap is not posted."""
    for holder in (ledger.Account.CARD_LIABILITY, ledger.Account.SUSPENSE):
        if (tx.entry_id, holder) in history.books.lines:
            return holder
    return None


def _adjustment_reason(history: WristbandHistory, tx: Transaction, holder: ledger.Account | None) -> AdjustmentReason:
    if holder is ledger.Account.CARD_LIABILITY or (holder is None and tx.operation == CORRECTED):
        return AdjustmentReason.NONE
    log = history.logs[tx.log]
    if ledger.is_aborted(tx.tap_id, tx, history.aborts, history.logs):
        return AdjustmentReason.ABORTED
    if holder is ledger.Account.SUSPENSE:
        return AdjustmentReason.REVOKED if log.is_revoked else AdjustmentReason.CONTESTED
    return AdjustmentReason.UNFOUNDED if tx.operation == Operation.VOID else AdjustmentReason.REPEATED


def _reimbursement_amount(history: WristbandHistory, claim: ReimbursementClaim, revision: int) -> PostedAmount:
    amount_id = sha256(b"borne" + history.card + claim.entry_id).digest()[:POSTING_ID_BYTES]
    debit_minor = history.books.lines.get((claim.entry_id, ledger.Account.BORNE_BY_VENUE), 0)
    reason = AdjustmentReason.NONE if debit_minor else AdjustmentReason.UNFOUNDED
    position = (claim.log, claim.seq, claim.entry_id)
    account, holder = ledger.Account.BORNE_BY_VENUE, ledger.Account.CARD_LIABILITY
    return PostedAmount(
        amount_id, revision, history.card, REIMBURSEMENT, account, holder, debit_minor, reason, *position
    )


def _loss_amount(history: WristbandHistory, revision: int) -> PostedAmount:
    """Build the loss amount. It has no entry of its own, so it cites a deterministically chosen one."""
    amount_id = sha256(b"loss" + history.card).digest()[:POSTING_ID_BYTES]
    debit_minor = 0 if history.books.has_holes else max(0, -history.books.account.balance_minor)
    entries: Sequence[_Evidence] = history.facts or history.managed_entries
    anchor = max(entries, key=lambda entry: entry.entry_id)
    reason, position = AdjustmentReason.NONE, (anchor.log, anchor.seq, anchor.entry_id)
    account, holder = ledger.Account.LOSS, ledger.Account.CARD_LIABILITY
    return PostedAmount(amount_id, revision, history.card, LOSS, account, holder, debit_minor, reason, *position)


# -- Revisions -----------------------------------------------------------------------------------------------------


def _entry_revision(history: WristbandHistory, tap_id: bytes, entry: Transaction | ReimbursementClaim) -> int:
    """Count an entry, its aborts, and the trust evidence about each of them."""
    aborts = sum(
        1 + _trust_revision(history, abort) for abort in ledger.find_aborts(tap_id, entry, history.aborts, history.logs)
    )
    return 1 + _trust_revision(history, entry) + aborts


def _trust_revision(history: WristbandHistory, entry: _Evidence) -> int:
    return history.logs[entry.log].revision(entry.seq, entry.entry_id)


def wristband_revision(history: WristbandHistory) -> int:
    consumed = {tx.consumed for tx in history.facts}
    subjects = {signed.body.subject for signed in signed_adjustments(history.claims)}
    aborts = [abort for record in consumed | subjects for abort in history.aborts.of_record.get(record, ())]
    aborts += (abort for tap_id in subjects for abort in history.aborts.of_tap.get(tap_id, ()))
    # The rules version affects only claims, deposit returns and revoked devices. Tills' claims changed in version 4.
    is_decided = any(claim.decision or rules_of(history.rules).disputes_single_taps for claim in history.claims)
    is_decided |= bool(history.payout_entries) or any(tx.operation == Operation.DEPOSIT_RETURN for tx in history.facts)
    rules = history.rules if is_decided or any(history.logs[tx.log].is_revoked for tx in history.facts) else 0
    return (
        rules
        + history.linked_revision
        + sum(_entry_revision(history, tx.tap_id, tx) for tx in history.facts)
        + sum(_entry_revision(history, claim.entry_id, claim) for claim in history.claims)
        + sum(1 + _trust_revision(history, abort) for abort in aborts)
        + sum(1 + _trust_revision(history, entry) for entry in history.payout_entries)
    )


class _TapDependencies:
    """The dependency graph of a wristband's taps. Most taps depend on no other."""

    def __init__(self, transactions: Sequence[Transaction]) -> None:
        self._index: defaultdict[Hashable, list[Transaction]] = defaultdict(list)
        for tx in transactions:
            for key in _index_keys(tx):
                self._index[key].append(tx)

    def closure(self, tx: Transaction) -> Collection[Transaction]:
        """Return the tap and its transitive dependencies."""
        reached, pending = {tx}, [tx]
        while pending:
            for key in _lookup_keys(pending.pop()):
                new = [other for other in self._index.get(key, ()) if other not in reached]
                reached.update(new)
                pending += new
        return reached


def _index_keys(tx: Transaction) -> list[Hashable]:
    """Return the keys under which dependent taps find this one."""
    keys: list[Hashable] = [("id", tx.author, tx.tap_id), ("write", tx.consumed, tx.written)]
    return [*keys, ("voids", tx.author, tx.voided)] if tx.operation == Operation.VOID else keys


def _lookup_keys(tx: Transaction) -> list[Hashable]:
    """Return the keys of a tap's dependencies. A void depends on its sale, but a sale not on its voids."""
    keys = _index_keys(tx)
    return [*keys, ("id", tx.author, tx.voided)] if tx.operation == Operation.VOID else keys
