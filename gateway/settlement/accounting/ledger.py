"""The posting rules: a wristband's double-entry postings, as a pure function of its signed taps.

Debits are positive and credits negative. The lines of each posting sum to zero. "Card liability" is the money that the
venue owes to wristband holders; "suspense" is money that cannot be attributed to a holder.

| Event | Debit | Credit |
|---|---|---|
| issue, top-up | top-up cash | card liability |
| sale | card liability | venue sales |
| void, refund, deposit return | venue sales | card liability |
| payout | card liability | top-up cash |
| reissue, on the new wristband | moved | card liability |
| reissue, on the replaced wristband | card liability | moved |
| balance carried over to a replacement | as its reissue, and added to those lines | |
| reimbursement, credit for a missing top-up | borne by venue | card liability |
| bank payout | card liability | bank payouts |
| donation | card liability | donations |
| manager's adjustment | see :func:`adjustment_lines` | |
| overdraft with a complete history | loss | card liability |
| overdraft while entries are missing | suspense | card liability |

An untrusted tap (after a fork, bad signature or revocation) posts to suspense instead of card liability, so the bar is
still paid. An aborted tap, or a reissue onto the same wristband, posts nothing. Validity and gaps are decided by the
code that readers use: `mesh.payments.entries.tap_validation` and `mesh.payments.views.wristbands`.

:func:`compute_postings` uses all of a wristband's taps, so arrival order cannot matter. :func:`is_independent`
identifies the common case in which a new tap can be posted incrementally.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from functools import partial
from typing import Final, NamedTuple

from mesh.core.chain import KnownHead
from mesh.core.kinds import Operation
from mesh.payments.entries.aborted_write import AbortedWrite
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.tap_body import ABOUT_BYTES, AbortBody, TapBody
from mesh.payments.entries.tap_validation import LogAuthor, abort_applies
from mesh.payments.entries.transaction import CORRECTED, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction, is_premature
from mesh.payments.entries.wristband_record import NO_PARENT, RECORD_BYTES, decode_record
from mesh.payments.views.wristbands.account import (
    ConflictBranches,
    ReimbursementClaim,
    SignedAdjustment,
    WristbandAccount,
    find_conflicts,
)
from mesh.payments.views.wristbands.accounting import Aborts, apply_rules
from mesh.payments.views.wristbands.history import TapRecords
from mesh.payments.views.wristbands.losses import settled_taps, suspense_transactions
from mesh.payments.views.wristbands.missing_writes import has_gaps, record_consumed
from mesh.payments.views.wristbands.packed_transactions import PARENT_OF_READ
from mesh.payments.views.wristbands.payouts import SignedPayout
from mesh.replication.trust import TrustView


class Account(IntEnum):
    """The ledger's accounts. The values are stored on disk, and the names appear in reports."""

    CARD_LIABILITY = 1
    VENUE_SALES = 2
    TOP_UP_CASH = 3
    SUSPENSE = 4
    LOSS = 5
    MOVED = 6
    """The clearing account for reissues, which nets to zero."""
    BORNE_BY_VENUE = 7
    """Reimbursements to the owners of cloned wristbands, and the venue's side of managers' adjustments."""
    BANK_PAYOUTS = 8
    DONATIONS = 9
    PAID_BY_HAND = 10
    EXPIRED = 11
    """Unclaimed balances that became the venue's income."""
    TRADER_CORRECTIONS = 12
    """What traders are due apart from their sales."""


PAYOUT_ACCOUNTS: Final = frozenset({Account.BANK_PAYOUTS, Account.DONATIONS})
OPTIONAL_ACCOUNTS: Final = PAYOUT_ACCOUNTS | {Account.PAID_BY_HAND, Account.EXPIRED, Account.TRADER_CORRECTIONS}
"""Reports omit these while they are zero."""
CLOSING_ACCOUNT: Final = {Reason.PAID_BY_HAND: Account.PAID_BY_HAND, Reason.EXPIRY: Account.EXPIRED}
"""The contra accounts of the adjustments that dispose of a balance at no cost to the venue."""

CONTRA_ACCOUNT: Final[dict[int, Account]] = {
    Operation.ISSUE: Account.TOP_UP_CASH,
    Operation.TOP_UP: Account.TOP_UP_CASH,
    Operation.PAYOUT: Account.TOP_UP_CASH,
    Operation.SALE: Account.VENUE_SALES,
    Operation.VOID: Account.VENUE_SALES,
    Operation.REFUND: Account.VENUE_SALES,
    Operation.DEPOSIT_RETURN: Account.VENUE_SALES,
    Operation.REISSUE: Account.MOVED,
    MOVED_AWAY: Account.MOVED,
}
"""The account on the other side of card liability, by operation."""

_SELF_CONTAINED_OPERATIONS: Final = frozenset(int(operation) for operation in Operation) - ABOUT_BYTES.keys()
"""Operations that refer to no other tap or wristband."""
_FINGERPRINT_PART_BYTES: Final = 4

type PostingLines = dict[tuple[bytes, Account], int]
"""Amounts in minor units, keyed by (16-byte entry id prefix, account)."""


@dataclass(frozen=True, slots=True)
class LogContext:
    """A log's author and trust state."""

    log_id: bytes
    author: LogAuthor
    known_heads: tuple[KnownHead, ...]
    trust: TrustView

    @property
    def is_revoked(self) -> bool:
        return self.trust.is_revoked(self.log_id)

    def revision(self, seq: int, entry_id: bytes) -> int:
        """Return a counter that increases with each piece of evidence about the entry's trust."""
        return self.trust.revision(self.log_id, seq, entry_id)

    def is_contested(self, seq: int, entry_id: bytes) -> bool:
        """True if the entry is untrusted."""
        return not self.trust.counts(self.log_id, seq, entry_id)


class AbortRow(NamedTuple):
    """The aborted tap's id and the position of the ABORT entry. `log` is the ledger's log number."""

    tap_id: bytes
    log: int
    seq: int
    entry_id: bytes


@dataclass(frozen=True, slots=True)
class AbortIndex:
    """All ABORT entries, indexed three ways."""

    of_tap: defaultdict[bytes, list[AbortRow]] = field(default_factory=lambda: defaultdict(list))
    """Keyed by tap id, or by entry id prefix for a reimbursement claim."""
    of_record: defaultdict[bytes, list[AbortRow]] = field(default_factory=lambda: defaultdict(list))
    """Keyed by the hash prefix of the aborted record, which may have reached the wristband anyway."""
    of_log: defaultdict[int, list[tuple[int, AbortBody]]] = field(default_factory=lambda: defaultdict(list))
    """(seq, body) pairs, keyed by the number of the log that contains them."""

    def add(self, body: AbortBody, abort: AbortRow) -> None:
        self.of_tap[body.tap_id].append(abort)
        self.of_record[body.written_hash[:HASH_PREFIX_BYTES]].append(abort)
        self.of_log[abort.log].append((abort.seq, body))

    def clear(self) -> None:
        self.of_tap.clear()
        self.of_record.clear()
        self.of_log.clear()


@dataclass(frozen=True, slots=True)
class WristbandPostings:
    """A wristband's posting lines and account."""

    lines: PostingLines
    """Excludes any overdraft, which `WristbandAccounts.accounts` classifies on demand."""
    account: WristbandAccount
    has_holes: bool
    """True if the history has a gap: a tap consumed a record that no known tap wrote."""

    @property
    def is_plain(self) -> bool:
        """True if running sums can represent the taps: no invalid tap, double spend or cost to the venue."""
        is_borne = any(account is Account.BORNE_BY_VENUE for _, account in self.lines)
        return not (self.account.uncounted or self.conflicts or is_borne)

    @property
    def conflicts(self) -> tuple[ConflictBranches, ...]:
        """The double spends between valid taps. Only these are stored, since incremental posting sees no others."""
        return find_conflicts(self.account.counted) if self.account.conflicts else ()


def compute_postings(
    transactions: Sequence[Transaction],
    logs: Mapping[int, LogContext],
    aborts: AbortIndex,
    load_tap: Callable[[Transaction], TapBody],
    load_aborted_writes: Callable[[], Iterable[AbortedWrite]],
    claims: Iterable[ReimbursementClaim],
    rules: int,
    payouts: tuple[SignedPayout, ...] = (),
) -> WristbandPostings:
    """Compute a wristband's postings from all its transactions, reimbursement claims and bank payouts.

    `load_tap` returns the body of a transaction's entry. `rules` is the venue's rules version.
    """
    aborted = {
        tx for tx in transactions if is_premature(tx.operation, rules) or is_aborted(tx.tap_id, tx, aborts, logs)
    }
    untrusted = {tx for tx in transactions if logs[tx.log].is_contested(tx.seq, tx.entry_id)}
    valid_claims = [
        claim
        for claim in claims
        if not logs[claim.log].is_contested(claim.seq, claim.entry_id)
        and not is_aborted(claim.entry_id, claim, aborts, logs)
    ]
    invalid_ids = {tx.entry_id for tx in aborted | untrusted}
    account = apply_rules(
        rules,
        transactions,
        invalid_ids,
        valid_claims,
        is_revoked=lambda log: logs[log].is_revoked,
        aborts=Aborts(
            aborted.__contains__,
            lambda record: bool(aborted_by(record, logs, aborts)),
            lambda tap_id: is_tap_aborted(tap_id, logs, aborts),
        ),
        read=partial(records_of, load_tap),
        payouts=payouts,
    )
    lines: PostingLines = {}
    for reimbursement in account.borne:
        lines[reimbursement.entry_id, Account.BORNE_BY_VENUE] = reimbursement.amount_minor
        lines[reimbursement.entry_id, Account.CARD_LIABILITY] = -reimbursement.amount_minor
    for payout in payouts:
        if payout.debit_minor:
            contra = Account.DONATIONS if payout.body.method is PayoutMethod.DONATION else Account.BANK_PAYOUTS
            lines[payout.id, Account.CARD_LIABILITY] = payout.debit_minor
            lines[payout.id, contra] = -payout.debit_minor
    for tx in account.counted:
        _post(lines, tx, Account.CARD_LIABILITY)
    in_suspense = suspense_transactions(account, aborted)
    for tx in in_suspense:
        _post(lines, tx, Account.SUSPENSE)
    for signed in account.adjustments:
        for target, amount_minor in adjustment_lines(signed.body, in_suspense).items():
            lines[signed.entry_id, target] = amount_minor
    has_holes = history_has_gaps(transactions, logs, aborts, load_tap, load_aborted_writes, account.adjustments)
    return WristbandPostings(lines, account, has_holes)


def records_of(load_tap: Callable[[Transaction], TapBody], tx: Transaction) -> TapRecords:
    tap = load_tap(tx)
    written = decode_record(tap.written[:RECORD_BYTES])
    return TapRecords(written.seq - 1, tap.witness[PARENT_OF_READ] or NO_PARENT, written.allowance_seq)


def post_carry_over(own: WristbandPostings, account: WristbandAccount) -> WristbandPostings:
    """Add what `account` carries over to the lines of its reissues."""
    lines = dict(own.lines)
    for reissue, _, amount_minor in account.carried:
        lines[reissue.entry_id, Account.CARD_LIABILITY] -= amount_minor
        lines[reissue.entry_id, Account.MOVED] += amount_minor
    return WristbandPostings(lines, account, own.has_holes)


def adjustment_lines(adjustment: ManagerAdjustment, in_suspense: Iterable[Transaction]) -> dict[Account, int]:
    """Return the debits of an adjustment in effect. The venue's account takes what the other parties leave."""
    debits = {
        Account.CARD_LIABILITY: -adjustment.wristband_minor,
        Account.VENUE_SALES: -adjustment.sales_minor,
        Account.TOP_UP_CASH: adjustment.top_ups_minor,
        Account.TRADER_CORRECTIONS: -adjustment.trader_minor,
        Account.SUSPENSE: sum(tx.delta_minor for tx in settled_taps(adjustment, in_suspense)),
    }
    debits[CLOSING_ACCOUNT.get(adjustment.reason, Account.BORNE_BY_VENUE)] = -sum(debits.values())
    return {account: amount_minor for account, amount_minor in debits.items() if amount_minor}


def history_has_gaps(
    transactions: Sequence[Transaction],
    logs: Mapping[int, LogContext],
    aborts: AbortIndex,
    load_tap: Callable[[Transaction], TapBody],
    load_aborted_writes: Callable[[], Iterable[AbortedWrite]],
    adjustments: Iterable[SignedAdjustment],
) -> bool:
    return has_gaps(
        transactions,
        lambda record: aborted_by(record, logs, aborts),
        lambda tx: record_consumed(load_tap(tx), tx),
        adjustments,
        load_aborted_writes,
    )


def is_tap_aborted(tap_id: bytes, logs: Mapping[int, LogContext], aborts: AbortIndex) -> bool:
    return not all(logs[abort.log].is_contested(abort.seq, abort.entry_id) for abort in aborts.of_tap.get(tap_id, ()))


def aborted_by(record: bytes, logs: Mapping[int, LogContext], aborts: AbortIndex) -> set[bytes]:
    candidates = [(logs[abort.log], abort) for abort in aborts.of_record.get(record, ())]
    return {log.author.log_key for log, abort in candidates if not log.is_contested(abort.seq, abort.entry_id)}


def tap_fingerprint(tx: Transaction) -> bytes:
    """Return prefixes of the two keys through which taps interact: the consumed record and the tap id."""
    return tx.consumed[:_FINGERPRINT_PART_BYTES] + tx.tap_id[:_FINGERPRINT_PART_BYTES]


def is_independent(tx: Transaction, fingerprints: bytes, aborts: AbortIndex) -> bool:
    """True if a new tap is valid and affects no other tap, so that it can be posted incrementally.

    The tap's log must be trusted and the wristband's postings plain. `fingerprints` concatenates those of all its other
    taps. An unseen consumed record rules out a double spend and a duplicate write. An unseen tap id rules out a void of
    this tap, because a void is valid only together with its sale. A chance collision is harmless: the caller falls back
    to :func:`compute_postings`.
    """
    return (
        tx.consumed[:_FINGERPRINT_PART_BYTES] not in fingerprints
        and tx.tap_id[:_FINGERPRINT_PART_BYTES] not in fingerprints
        and tx.operation in _SELF_CONTAINED_OPERATIONS
        and tx.tap_id not in aborts.of_tap
    )


def contra_line(tx: Transaction) -> tuple[Account, int]:
    """Return the contra account of an independent tap and the amount debited to it."""
    return CONTRA_ACCOUNT[tx.operation], tx.delta_minor


def _post(lines: PostingLines, tx: Transaction, holder: Account) -> None:
    """Add a tap's two lines. `holder` is card liability, or suspense if the tap is untrusted."""
    if tx.operation == CORRECTED:
        return
    lines[tx.entry_id, holder] = -tx.delta_minor
    lines[tx.entry_id, CONTRA_ACCOUNT[tx.operation]] = tx.delta_minor


def find_aborts(
    tap_id: bytes, target: Transaction | ReimbursementClaim, aborts: AbortIndex, logs: Mapping[int, LogContext]
) -> Iterator[AbortRow]:
    """Yield the aborts that apply to a tap or claim, including untrusted ones."""
    for abort in aborts.of_tap.get(tap_id, ()):
        if abort_applies(logs[abort.log], abort.seq, logs[target.log], target.seq):
            yield abort


def is_aborted(
    tap_id: bytes, target: Transaction | ReimbursementClaim, aborts: AbortIndex, logs: Mapping[int, LogContext]
) -> bool:
    """True if a trusted abort applies to the tap or claim."""
    return any(
        not logs[abort.log].is_contested(abort.seq, abort.entry_id)
        for abort in find_aborts(tap_id, target, aborts, logs)
    )


def signed_sales_minor(transactions: Iterable[Transaction]) -> int:
    """Return an acknowledgement's control total: signed sales less signed voids, however they are posted."""
    signs: dict[int, int] = {Operation.SALE: 1, Operation.VOID: -1}
    return sum(signs.get(tx.operation, 0) * tx.amount_minor for tx in transactions)
