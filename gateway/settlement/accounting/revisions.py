"""The revisions of a wristband's posted amounts (adr/0166-backend-events.md). No I/O.

A receiver keeps the highest *revision* of each amount. The revision counts the signed evidence that the amount depends
on. Evidence is a grow-only set, so a better-informed device reports a higher revision, and devices with the same
entries agree. The dependencies are:

* Sale, top-up or payout: its own entry, and the wristband's entries with the same tap id or record write.
* Void: the same, plus the voided sale and all its other voids.
* Reimbursement, loss, bank payout, adjustment, or tap by a revoked device: the wristband's entire history.
* From rules version 6, a reissue and all of those: also the histories of the wristbands that reissues connect.
* For each of those entries: its aborts, and the evidence about its log's trust.
"""

from collections import defaultdict
from collections.abc import Collection, Hashable, Mapping, Sequence
from dataclasses import dataclass

from gateway.settlement.accounting import ledger
from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import ReimbursementClaim
from mesh.payments.views.wristbands.carry import has_reissue
from mesh.payments.views.wristbands.claims import may_open_case, signed_adjustments
from mesh.payments.views.wristbands.payouts import EntryPosition

type Evidence = Transaction | ReimbursementClaim | ledger.AbortRow | EntryPosition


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
        return [*self.payout_entries, *(claim for claim in self.claims if not may_open_case(claim))]


def entry_revision(history: WristbandHistory, tap_id: bytes, entry: Transaction | ReimbursementClaim) -> int:
    """Count an entry, its aborts, and the trust evidence about each of them."""
    aborts = sum(
        1 + _trust_revision(history, abort) for abort in ledger.find_aborts(tap_id, entry, history.aborts, history.logs)
    )
    return 1 + _trust_revision(history, entry) + aborts


def _trust_revision(history: WristbandHistory, entry: Evidence) -> int:
    return history.logs[entry.log].revision(entry.seq, entry.entry_id)


def wristband_revision(history: WristbandHistory) -> int:
    """Count all the evidence about a wristband."""
    consumed = {tx.consumed for tx in history.facts}
    subjects = {signed.body.subject for signed in signed_adjustments(history.claims)}
    aborts = [abort for record in consumed | subjects for abort in history.aborts.of_record.get(record, ())]
    aborts += (abort for tap_id in subjects for abort in history.aborts.of_tap.get(tap_id, ()))
    rules = history.rules if _depends_on_rules(history) else 0
    return (
        rules
        + history.linked_revision
        + sum(entry_revision(history, tx.tap_id, tx) for tx in history.facts)
        + sum(entry_revision(history, claim.entry_id, claim) for claim in history.claims)
        + sum(1 + _trust_revision(history, abort) for abort in aborts)
        + sum(1 + _trust_revision(history, entry) for entry in history.payout_entries)
    )


def _depends_on_rules(history: WristbandHistory) -> bool:
    """True if raising the event's rules version may change these postings, so that the revision must rise with it."""
    has_manager_entry = any(claim.decision for claim in history.claims)
    if has_manager_entry or history.payout_entries:
        return True
    if history.claims and rules_of(history.rules).disputes_single_taps:  # That rule changed the tills' claims.
        return True
    if any(tx.operation == Operation.DEPOSIT_RETURN for tx in history.facts):
        return True
    return any(history.logs[tx.log].is_revoked for tx in history.facts)


class TapRevisions:
    """The revisions of a wristband's taps, given its :func:`wristband_revision`. Most taps depend on no other."""

    def __init__(self, history: WristbandHistory, full_revision: int) -> None:
        self._history = history
        self._full_revision = full_revision
        self._index: defaultdict[Hashable, list[Transaction]] = defaultdict(list)
        for tx in history.facts:
            for key in _index_keys(tx):
                self._index[key].append(tx)

    def of(self, tap: Transaction) -> int:
        history = self._history
        related = self._closure(tap)
        # Whether a revoked device's tap counts depends on the other taps (spec/money.md, "Uncorroborated branches").
        if any(history.logs[tx.log].is_revoked for tx in related):
            return self._full_revision
        # A reissue is posted together with its carry-over (spec/money.md, "Postings").
        if history.linked_revision and has_reissue(related):
            return self._full_revision
        return sum(entry_revision(history, tx.tap_id, tx) for tx in related)

    def _closure(self, tx: Transaction) -> Collection[Transaction]:
        """Return the tap and its transitive dependencies."""
        reached = {tx}
        pending = [tx]
        while pending:
            for key in _lookup_keys(pending.pop()):
                new = [other for other in self._index.get(key, ()) if other not in reached]
                reached.update(new)
                pending += new
        return reached


def _index_keys(tx: Transaction) -> list[Hashable]:
    """Return the keys under which dependent taps find this one."""
    keys: list[Hashable] = [("id", tx.author, tx.tap_id), ("write", tx.consumed, tx.written)]
    if tx.operation == Operation.VOID:
        keys.append(("voids", tx.author, tx.voided))
    return keys


def _lookup_keys(tx: Transaction) -> list[Hashable]:
    """Return the keys of a tap's dependencies. A void depends on its sale, but a sale not on its voids."""
    keys = _index_keys(tx)
    if tx.operation == Operation.VOID:
        keys.append(("id", tx.author, tx.voided))
    return keys
