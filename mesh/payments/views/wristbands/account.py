"""Compute a wristband's balance and find its double spends.

Each transaction consumes one wristband record and writes the next, so the transactions form a tree. A *conflict*
(double spend) is a fork in that tree: valid transactions that consumed the same record and wrote different ones. A
conflict blocks the wristband until a manager unblocks it. The result depends only on the set of transactions, not on
their order or on duplicates (spec/money.md, "Valid taps").

* The balance is credits minus debits over all branches, whatever the wristband itself shows.
* Money is posted once per device and tap id, and once per written record. Among duplicates the smallest entry id wins.
  Tap ids are scoped to a device, so a device cannot displace another's tap by reusing its id.
* Untrusted transactions (after a log fork or a revocation cutoff) and aborted ones are listed but not posted.
* A void is valid while its sale is: same wristband, same device. The voids of a sale may not exceed its amount, and the
  smallest entry ids win. A void that arrives before its sale becomes valid later.
* A reissue is two transactions: a credit on the new wristband, and a debit that consumes the old wristband's last known
  record, so any other use of that record is a conflict. A reissue onto the same wristband only rewrites its record.

:mod:`mesh.payments.views.wristbands.accounting` adds the rules of later versions, and reimbursements.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final, NamedTuple

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.case_decision import CaseDecision
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.entries.rules import RULES_INITIAL
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.payouts import SignedPayout
from mesh.values import replace

_VOID: Final = int(Operation.VOID)


class Basis(Enum):
    """The evidence for a fork."""

    TAPS = "taps"
    CLAIM = "claim"
    """The valid taps show only the disputed branch, but a manager or a till has decided that it was a copy's."""
    VOIDED = "voided"
    """All disputed taps have become invalid since the decision. The fork is listed, but blocks nothing."""


@dataclass(frozen=True, slots=True)
class ConflictBranches:
    """A fork in a wristband's history."""

    consumed: bytes
    """Hash prefix of the record that was spent more than once."""
    facts: tuple[Transaction, ...]
    """The first transaction of each branch."""
    totals_minor: tuple[int, ...]
    """The sum of the debits along each branch."""
    basis: Basis = Basis.TAPS
    late_credits: frozenset[Transaction] = field(default=frozenset(), compare=False)
    """The `facts` that may never have reached a chip (:func:`_late_credits`). They change no balance."""

    @property
    def at_risk_minor(self) -> int:
        """The debits of all branches except the smallest. Reports use :mod:`.views.wristbands.risk` instead."""
        return sum(self.totals_minor) - min(self.totals_minor)

    @property
    def reissues(self) -> list[Transaction]:
        """The branches that moved the account to another wristband."""
        return [first for first in self.facts if first.operation == MOVED_AWAY]

    @property
    def is_clone(self) -> bool:
        """True if taps on two chips read the same record. Nothing else may be called a clone or a double spend.

        A finder uses the only chip. Those taps compete with a reissue, or with nothing until a manager disputes them.
        """
        on_chips = [first for first in self.facts if first not in self.reissues and first not in self.late_credits]
        return self.basis is Basis.TAPS and len(on_chips) > 1

    def provable_part(self) -> ConflictBranches | None:
        """Return the branches that start with a valid tap, if two or more consumed the same record."""
        valid = [index for index, first in enumerate(self.facts) if first.is_posted]
        if len(valid) < 2 or not self.consumed:
            return None
        facts = tuple(self.facts[index] for index in valid)
        totals_minor = tuple(self.totals_minor[index] for index in valid)
        return replace(self, facts=facts, totals_minor=totals_minor, basis=Basis.TAPS)


class Reimbursement(NamedTuple):
    """A venue-funded credit for the purchases of a clone or a finder, or for a missing top-up."""

    entry_id: bytes
    """First 16 bytes of the id of the till's or manager's entry."""
    log: int
    seq: int
    tap_id: bytes
    """The first tap of the branch that the wristband's owner disputed."""
    amount_minor: int
    consumed: bytes = b""
    """Hash prefix of the double-spent record."""
    is_top_up: bool = False
    """True for a missing top-up, which has no `tap_id` or `consumed`, and is not subject to the cap."""


class ReimbursementClaim(NamedTuple):
    """A till's reimbursement or a manager's entry, and its position. `entry_id` is a 16-byte prefix."""

    consumed: bytes
    tap_id: bytes
    amount_minor: int
    entry_id: bytes
    log: int
    seq: int
    decision: bytes = b""
    """The valid body of a manager's entry, in which case `tap_id` is empty."""
    kind: int = int(Kind.CASE_DECISION)
    """The kind of that entry."""


class SignedDecision(NamedTuple):
    """A manager's decision and its position. `entry_id` is a 16-byte prefix."""

    body: CaseDecision
    entry_id: bytes
    log: int
    seq: int


class SignedAdjustment(NamedTuple):
    body: ManagerAdjustment
    entry_id: bytes
    log: int
    seq: int


class SignedTopUpCredit(NamedTuple):
    body: TopUpCredit
    entry_id: bytes
    log: int
    seq: int


class CarryOver(NamedTuple):
    """What a reissue adds to one of its accounts beyond its signed amount (:mod:`.views.wristbands.carry`)."""

    reissue: Transaction
    other: bytes
    """The wristband at its other end."""
    amount_minor: int

    @property
    def is_outgoing(self) -> bool:
        """True on the old wristband, and False on its replacement."""
        return self.reissue.operation == MOVED_AWAY


@dataclass(frozen=True, slots=True)
class WristbandAccount:
    """The balance and history of one wristband."""

    balance_minor: int
    """The posted balance, which is the first term of a guest's statement (:mod:`.views.wristbands.terms`)."""
    counted: tuple[Transaction, ...]
    """Posted transactions, ordered by entry id."""
    uncounted: tuple[Transaction, ...]
    """Untrusted, aborted and duplicate transactions, and voids without a valid sale."""
    conflicts: tuple[ConflictBranches, ...]
    borne: tuple[Reimbursement, ...] = ()
    """Reimbursements, already included in the balance."""
    decisions: tuple[SignedDecision, ...] = ()
    """The effective decisions of managers (:mod:`mesh.payments.views.wristbands.decisions`)."""
    links: tuple[Transaction, ...] = ()
    """Unposted writes that reached the wristband (:mod:`mesh.payments.views.wristbands.history`)."""
    disputed: frozenset[bytes] = frozenset()
    """The taps that a till or a manager has attributed to someone else, by the record that they wrote."""
    top_up_credits: tuple[SignedTopUpCredit, ...] = ()
    """The effective statements about missing top-ups (:mod:`mesh.payments.views.wristbands.missing_top_ups`)."""
    claims: tuple[ReimbursementClaim, ...] = ()
    """The claims that were applied."""
    rules: int = field(kw_only=True)
    """The version of the accounting rules under which the account was computed."""
    payouts: tuple[SignedPayout, ...] = ()
    """Bank payouts and donations in all states. Their debits are already included in the balance."""
    adjustments: tuple[SignedAdjustment, ...] = ()
    """The adjustments in effect (:mod:`.views.wristbands.adjustments`), already included in the balance."""
    carried: tuple[CarryOver, ...] = ()
    """The amounts carried over from and to other wristbands, already included in the balance."""

    @property
    def history(self) -> tuple[Transaction, ...]:
        """The edges of the tree of records."""
        return self.counted + self.links

    @property
    def is_cloned(self) -> bool:
        return any(conflict.is_clone for conflict in self.conflicts)


def compute_account(
    facts: Iterable[Transaction], not_counted: Collection[bytes] = frozenset(), posted: Sequence[Transaction] = ()
) -> WristbandAccount:
    """Apply this module's rules to the transactions of one wristband.

    Args:
        facts: The transactions, in any order and possibly repeated.
        not_counted: Entry id prefixes of the untrusted and aborted transactions.
        posted: Transactions posted earlier. Voids may refer to them, but they are not part of the result.
    """
    ordered = sorted(set(facts), key=lambda txn: txn.entry_id)
    counted: list[Transaction] = []
    uncounted: list[Transaction] = []
    tap_ids: set[tuple[bytes, bytes]] = set()
    writes: set[tuple[bytes, bytes]] = set()
    voids: list[Transaction] = []
    for txn in ordered:
        if txn.operation == _VOID:
            voids.append(txn)
            continue
        write = (txn.consumed, txn.written)
        tap_id = (txn.author, txn.tap_id)
        if txn.entry_id in not_counted or tap_id in tap_ids or write in writes:
            uncounted.append(txn)
            continue
        tap_ids.add(tap_id)
        writes.add(write)
        counted.append(txn)
    if voids:
        # Voids come last because their validity depends on the sales. They never displace another transaction.
        valid_voids = _valid_voids([v for v in voids if v.entry_id not in not_counted], [*posted, *counted])
        counted = sorted([*counted, *valid_voids], key=lambda txn: txn.entry_id)
        uncounted = [txn for txn in ordered if txn not in counted]
    return _make_account(counted, uncounted)


def exclude_transactions(account: WristbandAccount, gone: Collection[Transaction]) -> WristbandAccount:
    """Return the account without the transactions in `gone` and their voids. Duplicates do not take their place."""
    remaining = [txn for txn in account.counted if txn not in gone]
    sales = {(txn.author, txn.tap_id) for txn in remaining}
    counted = [txn for txn in remaining if txn.operation != _VOID or (txn.author, txn.voided) in sales]
    uncounted = {*account.uncounted, *account.counted} - set(counted)
    return _make_account(counted, sorted(uncounted, key=lambda txn: txn.entry_id))


def _make_account(counted: list[Transaction], uncounted: Sequence[Transaction]) -> WristbandAccount:
    balance = sum(txn.delta_minor for txn in counted)
    # These are the first version's rules. `apply_rules` adds the later ones.
    return WristbandAccount(balance, tuple(counted), tuple(uncounted), find_conflicts(counted), rules=RULES_INITIAL)


def _valid_voids(voids: Sequence[Transaction], posted: Sequence[Transaction]) -> list[Transaction]:
    """Return the voids that are not duplicates and fit into the remaining amount of a posted sale."""
    voidable = {(txn.author, txn.tap_id): txn.amount_minor for txn in posted if txn.operation == Operation.SALE}
    for txn in posted:
        if txn.operation == _VOID:
            voidable[txn.author, txn.voided] -= txn.amount_minor
    tap_ids = {(txn.author, txn.tap_id) for txn in posted}
    writes = {(txn.consumed, txn.written) for txn in posted}
    valid = []
    for void in voids:
        sale = (void.author, void.voided)
        tap_id = (void.author, void.tap_id)
        write = (void.consumed, void.written)
        is_duplicate = tap_id in tap_ids or write in writes
        fits_sale = sale in voidable and void.amount_minor <= voidable[sale]
        if is_duplicate or not fits_sale:
            continue
        voidable[sale] -= void.amount_minor
        tap_ids.add(tap_id)
        writes.add(write)
        valid.append(void)
    return valid


def find_conflicts(history: Iterable[Transaction]) -> tuple[ConflictBranches, ...]:
    """Return the forks among these transactions, ordered by the record that they consumed."""
    children = index_by_record_consumed(history)
    return tuple(describe_fork(starts, children) for _, starts in sorted(children.items()) if len(starts) > 1)


def describe_fork(
    starts: Sequence[Transaction], children: Mapping[bytes, Sequence[Transaction]], basis: Basis = Basis.TAPS
) -> ConflictBranches:
    totals = tuple(_branch_debits(txn, children) for txn in starts)
    return ConflictBranches(starts[0].consumed, tuple(starts), totals, basis, _late_credits(starts, children))


def _late_credits(
    starts: Sequence[Transaction], children: Mapping[bytes, Sequence[Transaction]]
) -> frozenset[Transaction]:
    """Return the credits of a replaced wristband whose record no tap has read.

    A register commits a torn credit once its wristband is replaced, even if the chip lacks it (spec/tap.md, "Unfinished
    taps"). So such a credit is no evidence of a second chip.
    """
    history = [txn for siblings in children.values() for txn in siblings]
    if all(txn.operation != MOVED_AWAY for txn in history):
        return frozenset()
    read = index_by_record_read(history)
    return frozenset(start for start in starts if start.delta_minor > 0 and start.written not in read)


def index_by_record_consumed(transactions: Iterable[Transaction]) -> Mapping[bytes, Sequence[Transaction]]:
    children: defaultdict[bytes, list[Transaction]] = defaultdict(list)
    for txn in transactions:
        children[txn.consumed].append(txn)
    return children


def _branch_debits(start: Transaction, children: Mapping[bytes, Sequence[Transaction]]) -> int:
    """Sum a branch's debits. A reissue returns money to its owner, so it is included only if it starts the branch."""
    taps = (txn for txn in walk_branch(start, children) if txn is start or txn.operation != MOVED_AWAY)
    return sum(max(0, -txn.delta_minor) for txn in taps)


def index_by_record_read(transactions: Iterable[Transaction]) -> Mapping[bytes, Sequence[Transaction]]:
    """Group transactions by the record that they read. A reissue never reads the old wristband, so it is left out."""
    return index_by_record_consumed(txn for txn in transactions if txn.operation != MOVED_AWAY)


def walk_branch(start: Transaction, children: Mapping[bytes, Sequence[Transaction]]) -> Iterator[Transaction]:
    """Yield `start` and its descendants, depth first. `children` maps a record to the transactions that consumed it."""
    pending = [start]
    visited = {start.consumed}
    while pending:
        txn = pending.pop()
        yield txn
        if txn.written not in visited:
            visited.add(txn.written)
            pending.extend(children.get(txn.written, ()))
