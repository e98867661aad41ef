"""What a set of signed taps means for one card: its account, and the conflicts that hold it.

Everything here is a pure function of the *set* of facts: order, duplicates and arrival path cannot matter.

* Money posts once per tap id of one device; of several such entries the one with the smallest entry id is counted.
  Another device that signs under a known tap id displaces nothing: tap ids are each device's own.
* Money posts once per written card record: another tap id for the same write is the same write.
* A void counts as long as the sale that it names counts: same card, same device, and all voids of one sale together at
  most its amount (those with the smallest entry ids, where they are more). So it may count later than it came.
* A reissue is two facts of one entry: a credit on the new wristband, and on the old one a debit that consumes the
  record it is known to have shown last. Whatever else consumed that record is a conflict. Onto the same wristband it
  is a correction: the wristband shows the account again, and the account stays as it is.
* A tap that its own device aborted later is not counted (same log, or a log whose genesis knew of it).
* Facts from contested entries (a forked log from the fork on, a revoked device's log outside its cut) are kept and
  listed, and debit nobody.
* A *conflict* is two counted taps that consumed one record and wrote different ones. It holds the card.
* account = credits minus debits over all branches: the venue's recorded ledger decides, not what the card shows. What
  the venue bears of a copy's purchases is added by `mesh.views.wristbands.reimbursements`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.entries.transaction import MOVED_AWAY, Transaction

_VOID: Final = int(Operation.VOID)


@dataclass(frozen=True, slots=True)
class ConflictBranches:
    """Facts that consumed one record and wrote different ones; `totals_minor` are the debits along each branch."""

    consumed: bytes
    facts: tuple[Transaction, ...]
    totals_minor: tuple[int, ...]

    @property
    def at_risk_minor(self) -> int:
        """At most this much was spent by a copy: every branch but the smallest."""
        return sum(self.totals_minor) - min(self.totals_minor)


class Reimbursement(NamedTuple):
    """What the venue bears of one double spend: a credit without a tap (mesh.views.wristbands.reimbursements)."""

    entry_id: bytes
    """First 16 bytes of the id of the till's entry."""
    log: int
    seq: int
    tap_id: bytes
    """Of the tap with which the side begins that the wristband's owner disowned."""
    amount_minor: int


@dataclass(frozen=True, slots=True)
class WristbandAccount:
    """The venue's ledger of one card."""

    balance_minor: int
    counted: tuple[Transaction, ...]
    uncounted: tuple[Transaction, ...]
    """Contested, aborted, or a second entry for money already posted."""
    conflicts: tuple[ConflictBranches, ...]
    borne: tuple[Reimbursement, ...] = ()
    """In the balance already."""


def compute_account(
    facts: Iterable[Transaction], not_counted: Collection[bytes] = frozenset(), posted: Sequence[Transaction] = ()
) -> WristbandAccount:
    """Fold the facts of one card; `not_counted` has the entry ids of those that are contested or aborted.

    `posted` are other facts of the card that count already: their sales may be taken back by voids among `facts`.
    """
    ordered = sorted(set(facts), key=lambda fact: fact.entry_id)
    counted: list[Transaction] = []
    uncounted: list[Transaction] = []
    tap_ids: set[tuple[bytes, bytes]] = set()
    writes: set[tuple[bytes, bytes]] = set()
    voids: list[Transaction] = []
    for fact in ordered:
        if fact.operation == _VOID:
            voids.append(fact)
            continue
        write = (fact.consumed, fact.written)
        tap_id = (fact.author, fact.tap_id)
        if fact.entry_id in not_counted or tap_id in tap_ids or write in writes:
            uncounted.append(fact)
            continue
        tap_ids.add(tap_id)
        writes.add(write)
        counted.append(fact)
    if voids:
        # After all others, because what they are worth depends on which sales count. They displace nothing.
        standing = _valid_voids([v for v in voids if v.entry_id not in not_counted], [*posted, *counted])
        counted = sorted([*counted, *standing], key=lambda fact: fact.entry_id)
        uncounted = [fact for fact in ordered if fact not in counted]
    return _make_account(counted, uncounted)


def exclude_transactions(account: WristbandAccount, gone: Collection[Transaction]) -> WristbandAccount:
    """The account if these taps, and voids of sales among them, did not count; nothing else counts in their place."""
    left = [fact for fact in account.counted if fact not in gone]
    sales = {(fact.author, fact.tap_id) for fact in left}
    counted = [fact for fact in left if fact.operation != _VOID or (fact.author, fact.voided) in sales]
    uncounted = {*account.uncounted, *account.counted} - set(counted)
    return _make_account(counted, sorted(uncounted, key=lambda fact: fact.entry_id))


def _make_account(counted: list[Transaction], uncounted: Sequence[Transaction]) -> WristbandAccount:
    balance = sum(fact.delta_minor for fact in counted)
    return WristbandAccount(balance, tuple(counted), tuple(uncounted), tuple(_find_conflicts(counted)))


def _valid_voids(voids: Sequence[Transaction], others: Sequence[Transaction]) -> list[Transaction]:
    """Those of these voids, in order, that take back what is left of a sale among the others."""
    left = {(fact.author, fact.tap_id): fact.amount_minor for fact in others if fact.operation == Operation.SALE}
    for fact in others:
        if fact.operation == _VOID:
            left[fact.author, fact.voided] -= fact.amount_minor
    tap_ids = {(fact.author, fact.tap_id) for fact in others}
    writes = {(fact.consumed, fact.written) for fact in others}
    standing = []
    for void in voids:
        sale, tap_id, write = (void.author, void.voided), (void.author, void.tap_id), (void.consumed, void.written)
        if tap_id in tap_ids or write in writes or void.amount_minor > left.get(sale, -1):
            continue
        left[sale] -= void.amount_minor
        tap_ids.add(tap_id)
        writes.add(write)
        standing.append(void)
    return standing


def _find_conflicts(counted: list[Transaction]) -> list[ConflictBranches]:
    children: defaultdict[bytes, list[Transaction]] = defaultdict(list)
    for fact in counted:
        children[fact.consumed].append(fact)
    found = []
    for consumed, facts in sorted(children.items()):
        if len(facts) > 1:
            totals = tuple(_branch_debits(fact, children) for fact in facts)
            found.append(ConflictBranches(consumed, tuple(facts), totals))
    return found


def _branch_debits(start: Transaction, children: Mapping[bytes, Sequence[Transaction]]) -> int:
    """What a till moved on from here is its owner's again; only a branch that begins so is worth what it moved."""
    taps = (fact for fact in walk_branch(start, children) if fact is start or fact.operation != MOVED_AWAY)
    return sum(max(0, -fact.delta_minor) for fact in taps)


def walk_branch(start: Transaction, children: Mapping[bytes, Sequence[Transaction]]) -> Iterator[Transaction]:
    """A tap and all that descends from it, each record visited once; `children` are taps by what they consumed."""
    pending, visited = [start], {start.consumed}
    while pending:
        fact = pending.pop()
        yield fact
        if fact.written not in visited:
            visited.add(fact.written)
            pending.extend(children.get(fact.written, ()))
