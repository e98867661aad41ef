"""What the settlement service books for one card: a pure function of the set of signed taps. No I/O.

Lines are double entry: a positive amount is a debit, a negative one a credit, and the lines of one posting sum to zero.

| tap counted as | debit | credit |
|---|---|---|
| issue, top-up | top-up cash | card liability |
| sale | card liability | venue sales |
| void, refund | venue sales | card liability |
| payout | card liability | top-up cash |
| reissue, on the new wristband | moved | card liability |
| reissue, on the one that it replaces | card liability | moved |
| reissue onto the same wristband | - | -: it shows the account again |
| any of them contested | the same, with suspense for the card liability | so the bar is paid |
| what the venue bears of a copy's purchases | borne by the venue | card liability |
| debits beyond credits, chain known without holes | loss | card liability |
| debits beyond credits, entries of the chain missing | suspense | card liability: unknown is no accusation |

Which taps count is decided by the same code as on every reader: `mesh.entries.tap_validation` and
`mesh.views.wristbands.account`;
whether entries are missing, by `mesh.views.wristbands.missing_writes`.
A tap that its device aborted books nothing. :func:`compute_postings` makes the books of a card from all its taps, so
the order
of arrival cannot matter. Most taps change nothing about the others of their card: such a tap adds its own lines, and
:func:`is_independent` says which ones may.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, NamedTuple, TypeAlias

from mesh.core.chain import KnownHead
from mesh.core.kinds import Operation
from mesh.entries.rules import RULES_CORROBORATION, RULES_INITIAL
from mesh.entries.tap_body import ABOUT_BYTES, AbortBody
from mesh.entries.tap_validation import LogAuthor, abort_applies
from mesh.entries.transaction import CORRECTED, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.views.membership.trust import TrustView
from mesh.views.wristbands.account import ConflictBranches, WristbandAccount, compute_account
from mesh.views.wristbands.missing_writes import has_gaps
from mesh.views.wristbands.reimbursements import ReimbursementClaim, apply_reimbursements
from mesh.views.wristbands.uncorroborated import exclude_uncorroborated


class Account(IntEnum):
    """The accounts of the ledger; the numbers are on disk."""

    CARD_LIABILITY = 1
    VENUE_SALES = 2
    TOP_UP_CASH = 3
    SUSPENSE = 4
    LOSS = 5
    MOVED = 6
    """On the way from one wristband to another; nothing stays here."""
    BORNE_BY_VENUE = 7
    """What copies of wristbands bought and their owners got back."""


CONTRA_ACCOUNT: Final[dict[int, Account]] = {
    Operation.ISSUE: Account.TOP_UP_CASH,
    Operation.TOP_UP: Account.TOP_UP_CASH,
    Operation.PAYOUT: Account.TOP_UP_CASH,
    Operation.SALE: Account.VENUE_SALES,
    Operation.VOID: Account.VENUE_SALES,
    Operation.REFUND: Account.VENUE_SALES,
    Operation.REISSUE: Account.MOVED,
    MOVED_AWAY: Account.MOVED,
}
"""Where an operation's money comes from, or goes to."""

CASH_OPERATIONS: Final = frozenset(
    operation for operation, account in CONTRA_ACCOUNT.items() if account is Account.TOP_UP_CASH
)
"""Operations that put money into a till's box, or take it out."""
SALES_OPERATIONS: Final = frozenset(
    operation for operation, account in CONTRA_ACCOUNT.items() if account is Account.VENUE_SALES
)
"""Operations that sell, or take a sale back."""
_SELF_CONTAINED_OPERATIONS: Final = frozenset(int(operation) for operation in Operation) - ABOUT_BYTES.keys()
"""Operations of taps that say nothing about another tap or wristband."""
_FINGERPRINT_PART_BYTES: Final = 4

PostingLines: TypeAlias = dict[tuple[bytes, Account], int]
"""(posting(16), account) -> amount in the currency's minor unit. A posting is named by 16 bytes of an entry id."""


@dataclass(frozen=True, slots=True)
class LogContext:
    """What the books need to know about a log: who writes it, and which of its entries count."""

    log_id: bytes
    author: LogAuthor
    known_heads: tuple[KnownHead, ...]
    trust: TrustView

    @property
    def is_revoked(self) -> bool:
        return self.trust.is_revoked(self.log_id)

    def revision(self, seq: int, entry_id: bytes) -> int:
        """How much was heard about the standing of an entry
        (:meth:`mesh.views.membership.trust.TrustView.revision`)."""
        return self.trust.revision(self.log_id, seq, entry_id)

    def is_contested(self, seq: int, entry_id: bytes) -> bool:
        return not self.trust.counts(self.log_id, seq, entry_id)


class AbortRow(NamedTuple):
    """An ABORT entry: what it gives up, and its place; `log` is the store's number of the log."""

    tap_id: bytes
    log: int
    seq: int
    entry_id: bytes


@dataclass(frozen=True, slots=True)
class AbortIndex:
    """All that devices gave up."""

    of_tap: defaultdict[bytes, list[AbortRow]] = field(default_factory=lambda: defaultdict(list))
    """By tap id; by 16 bytes of its own id for what the venue was to bear."""
    of_record: defaultdict[bytes, list[AbortRow]] = field(default_factory=lambda: defaultdict(list))
    """By 16 bytes of the hash of the record that may be on a wristband all the same."""
    of_log: defaultdict[int, list[tuple[int, AbortBody]]] = field(default_factory=lambda: defaultdict(list))
    """By the log that says so, each with its seq."""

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
    """Everything the ledger says about one card."""

    lines: PostingLines
    """Of what counts. What the card spent beyond its credits is judged when somebody asks:
    :func:`overdraft_account`."""
    account: WristbandAccount
    has_holes: bool
    """Some tap read a record whose writing is not known here (mesh.views.wristbands.missing_writes)."""

    @property
    def is_plain(self) -> bool:
        """Whether every tap of the card counts and none conflicts: its lines are those of its taps, each by itself."""
        return not (self.account.uncounted or self.account.conflicts or self.account.borne)

    @property
    def conflicts(self) -> tuple[ConflictBranches, ...]:
        return self.account.conflicts


def compute_postings(
    facts: Sequence[Transaction],
    logs: Mapping[int, LogContext],
    aborts: AbortIndex,
    record_read: Callable[[Transaction], bytes],
    claims: Iterable[ReimbursementClaim] = (),
    rules: int = RULES_INITIAL,
) -> WristbandPostings:
    """The books of one card from all its facts, and from what tills say that the venue bears of it.

    `rules` are the event's (mesh.views.membership.rules_version); `record_read` is that of
    :func:`mesh.views.wristbands.missing_writes.has_gaps`.
    """
    aborted = {fact for fact in facts if is_aborted(fact.tap_id, fact, aborts, logs)}
    contested = {f for f in facts if logs[f.log].is_contested(f.seq, f.entry_id)}
    account = compute_account(facts, {fact.entry_id for fact in aborted | contested})
    if rules >= RULES_CORROBORATION:
        heeded = exclude_uncorroborated(account, lambda log: logs[log].is_revoked)
        contested |= set(account.counted) - set(heeded.counted)
        account = heeded
    standing = [
        claim
        for claim in claims
        if not logs[claim.log].is_contested(claim.seq, claim.entry_id)
        and not is_aborted(claim.entry_id, claim, aborts, logs)
    ]
    if standing:
        account = apply_reimbursements(account, standing)
    lines: PostingLines = {}
    for one in account.borne:
        lines[one.entry_id, Account.BORNE_BY_VENUE] = one.amount_minor
        lines[one.entry_id, Account.CARD_LIABILITY] = -one.amount_minor
    for fact in account.counted:
        _post(lines, fact, Account.CARD_LIABILITY)
    # A void whose sale is contested counts for nothing on the card; the bar has taken it back all the same.
    contested |= {fact for fact in account.uncounted if fact.operation == Operation.VOID}
    if in_suspense := contested - aborted:
        for fact in _suspense_transactions(facts, account.counted, in_suspense):
            _post(lines, fact, Account.SUSPENSE)
    return WristbandPostings(lines, account, _history_has_gaps(facts, logs, aborts, record_read))


def overdraft_account(
    facts: Sequence[Transaction],
    logs: Mapping[int, LogContext],
    aborts: AbortIndex,
    record_read: Callable[[Transaction], bytes],
) -> Account:
    """What stands for the money that a card with these facts spent beyond its credits; see the module's table."""
    return Account.SUSPENSE if _history_has_gaps(facts, logs, aborts, record_read) else Account.LOSS


def _history_has_gaps(
    facts: Sequence[Transaction],
    logs: Mapping[int, LogContext],
    aborts: AbortIndex,
    record_read: Callable[[Transaction], bytes],
) -> bool:
    def given_up_by(record: bytes) -> set[bytes]:
        places = [(logs[abort.log], abort) for abort in aborts.of_record.get(record, ())]
        return {log.author.log_key for log, at in places if not log.is_contested(at.seq, at.entry_id)}

    return has_gaps(facts, given_up_by, record_read)


def tap_fingerprint(fact: Transaction) -> bytes:
    """By what another tap of the same card would meet this one: the record that it read, and its tap id."""
    return fact.consumed[:_FINGERPRINT_PART_BYTES] + fact.tap_id[:_FINGERPRINT_PART_BYTES]


def is_independent(fact: Transaction, seen: bytes, aborts: AbortIndex) -> bool:
    """Whether a new tap counts, and changes nothing about the other taps of its card: then its lines are added.

    `seen` has the marks of all others (:func:`tap_fingerprint`), whose books are plain, and the tap's log is not
    contested. No
    other tap consumed the same record, so there is no conflict and no second entry for one write. None has its tap id,
    so no void names it either: a void counts only together with its sale. Bytes that are equal by chance only make this
    False, and then :func:`compute_postings` decides.
    """
    return (
        fact.consumed[:_FINGERPRINT_PART_BYTES] not in seen
        and fact.tap_id[:_FINGERPRINT_PART_BYTES] not in seen
        and fact.operation in _SELF_CONTAINED_OPERATIONS
        and fact.tap_id not in aborts.of_tap
    )


def contra_line(fact: Transaction) -> tuple[Account, int]:
    """The account against which a tap that stands alone is booked, and its debit there: the card has the credit."""
    return CONTRA_ACCOUNT[fact.operation], fact.delta_minor


def _post(lines: PostingLines, fact: Transaction, holder: Account) -> None:
    """Book one tap; `holder` is what stands for the attendee's money: the card, or suspense while contested."""
    if fact.operation == CORRECTED:
        return
    lines[fact.entry_id, holder] = -fact.delta_minor
    lines[fact.entry_id, CONTRA_ACCOUNT[fact.operation]] = fact.delta_minor


def _suspense_transactions(
    facts: Iterable[Transaction], counted: Sequence[Transaction], contested: set[Transaction]
) -> tuple[Transaction, ...]:
    """Contested taps whose money is not posted yet: once per device and tap id and once per written record."""
    tap_ids = {(fact.author, fact.tap_id) for fact in counted}
    writes = {(fact.consumed, fact.written) for fact in counted}
    open_money = [
        fact
        for fact in facts
        if fact in contested
        and (fact.author, fact.tap_id) not in tap_ids
        and (fact.consumed, fact.written) not in writes
    ]
    return compute_account(open_money, posted=counted).counted


def find_aborts(
    tap_id: bytes, place: Transaction | ReimbursementClaim, aborts: AbortIndex, logs: Mapping[int, LogContext]
) -> Iterator[AbortRow]:
    """The aborts that are about a tap, or about what the venue was to bear, whether or not they count themselves."""
    for abort in aborts.of_tap.get(tap_id, ()):
        if abort_applies(logs[abort.log], abort.seq, logs[place.log], place.seq):
            yield abort


def is_aborted(
    tap_id: bytes, place: Transaction | ReimbursementClaim, aborts: AbortIndex, logs: Mapping[int, LogContext]
) -> bool:
    """Whether the device that signed it gave it up."""
    return any(
        not logs[abort.log].is_contested(abort.seq, abort.entry_id)
        for abort in find_aborts(tap_id, place, aborts, logs)
    )


def signed_sales_minor(facts: Iterable[Transaction]) -> int:
    """A receipt's sum: signed sales less signed voids, before the ledger judges them."""
    signs: dict[int, int] = {Operation.SALE: 1, Operation.VOID: -1}
    return sum(signs.get(fact.operation, 0) * fact.amount_minor for fact in facts)
