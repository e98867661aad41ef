"""The taps that a decision or a till's claim disputes (spec/money.md, "Reimbursements").

A claim follows its taps, and not the double spend in which they were found. It therefore survives an abort, a refund
or a revocation on either branch, and a manager can dispute taps where no second tap shows a fork.

* The credit is the net debit of the disputed taps that are valid. If one becomes invalid or is voided, the credit falls
  by as much as the account regains.
* A top-up is set off only if it is known to be someone else's: a manager disputes it, or it is on a branch that a
  guest's copy never had. The other branch of a reissue was the guest's own wristband, until it was lost.
* A decided fork stays in the account, and blocks the wristband as decided, while any disputed tap is valid.
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.case_decision import CaseDecision
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.account import (
    Basis,
    ConflictBranches,
    ReimbursementClaim,
    SignedDecision,
    WristbandAccount,
    describe_fork,
    index_by_record_consumed,
    index_by_record_read,
    walk_branch,
)
from mesh.payments.views.wristbands.claims import signed_decisions
from mesh.payments.views.wristbands.decisions import effective_decisions
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS
from mesh.values import replace


class Dispute(NamedTuple):
    """A fork as it was decided. Taps are named by the record that they wrote."""

    consumed: bytes
    kept: bytes
    """The guest's branch. It equals `consumed` if that has no known tap, and is empty after a write-off."""
    others: frozenset[bytes]
    disputed: frozenset[bytes]

    @classmethod
    def of_decision(cls, signed: SignedDecision) -> Dispute:
        return cls(signed.body.consumed, signed.body.kept, signed.body.seen, signed.body.disputed)

    @classmethod
    def of_claim(cls, claim: ReimbursementClaim, taps: Iterable[Transaction]) -> Dispute:
        records = frozenset(tap.written for tap in taps)
        return cls(claim.consumed, claim.consumed, records, records)


def unknown_successor(record: bytes) -> bytes:
    """Return the name with which a decision disputes the writes that have no entry, if `record` has no known child."""
    return hashlib.sha256(record).digest()[:HASH_PREFIX_BYTES]


def disputes_missing_writes(account: WristbandAccount) -> bool:
    """Return True if a manager has decided that the guest owes nothing for writes without a valid entry."""
    return any(unknown_successor(signed.body.consumed) in signed.body.disputed for signed in account.decisions)


def claimed_taps(account: WristbandAccount, claim: ReimbursementClaim) -> list[Transaction]:
    """Return the taps that a till's claim disputes: the branch with the named tap. Empty if none of them is valid."""
    branch = _claimed_branch(account, claim)
    if not any(tap.is_posted for tap in branch):
        return []
    return _with_voids(account, disputable_taps(account, claim.consumed, branch))


def disputable_taps(account: WristbandAccount, consumed: bytes, branch: Iterable[Transaction]) -> list[Transaction]:
    """Return a branch of the fork at `consumed`, without the top-ups that may be the guest's."""
    was_lost = any(tap.operation == MOVED_AWAY and tap.consumed == consumed for tap in account.counted)
    return [tap for tap in branch if not (was_lost and tap.operation in TOP_UPS)]


def _claimed_branch(account: WristbandAccount, claim: ReimbursementClaim) -> list[Transaction]:
    children = index_by_record_read(account.history)
    for start in children.get(claim.consumed, ()):
        branch = list(walk_branch(start, children))
        if any(tap.tap_id == claim.tap_id for tap in branch):
            return branch
    return []


def decided_taps(account: WristbandAccount, decision: CaseDecision) -> list[Transaction]:
    """Return the taps that a decision disputes, with those copies' late taps other than top-ups."""
    children = index_by_record_read(account.history)
    disputed = decision.disputed
    taps = [tap for tap in account.history if tap.written in disputed and tap.operation != MOVED_AWAY]
    taps.sort(key=lambda tap: tap.consumed != decision.consumed)  # A credit names the first tap of its branch.
    unseen = (child for tap in taps for child in children.get(tap.written, ()) if child.written not in decision.seen)
    late_arrivals = [tap for start in unseen for tap in walk_branch(start, children)]
    for start in children.get(decision.consumed, ()):
        if start.written in decision.seen:
            continue
        branch = list(walk_branch(start, children))
        records = {tap.written for tap in branch}
        if records & disputed and decision.kept not in records:
            # A link stood for several missing writes, and the first of them has arrived since.
            late_arrivals += [tap for tap in branch if tap.written not in decision.seen]
    return _with_voids(account, [*taps, *(tap for tap in late_arrivals if tap.operation not in TOP_UPS)])


def _with_voids(account: WristbandAccount, taps: Sequence[Transaction]) -> list[Transaction]:
    """Add the voids of these sales, which a bar may have written onto another copy, and remove duplicates."""
    sales = {(tap.author, tap.tap_id) for tap in taps if tap.operation == Operation.SALE}
    voids = (tap for tap in account.counted if tap.operation == Operation.VOID and (tap.author, tap.voided) in sales)
    return list(dict.fromkeys([*taps, *voids]))


def guest_records(account: WristbandAccount, claims: Collection[ReimbursementClaim]) -> frozenset[bytes]:
    """Return the taps that a manager or a till has decided to be the guest's."""
    decisions = [signed.body for signed in effective_decisions(signed_decisions(claims))]
    records = {record for decision in decisions for record in (decision.kept, *decision.own)}
    for claim in claims:
        if claim.decision:
            continue
        if branch := _claimed_branch(account, claim):
            # A till names only the disputed branch, so the taps that compete with it are the guest's.
            records.update(
                tap.written for tap in account.history if tap.consumed == claim.consumed and tap != branch[0]
            )
    return frozenset(records)


def record_disputes(account: WristbandAccount, by_tills: Iterable[Dispute]) -> WristbandAccount:
    """Return the account with its disputed taps, and with the decided forks that its valid taps do not show.

    `by_tills` are the disputes of the tills' claims. A manager's decision about the same fork replaces them.
    """
    decided = {signed.body.consumed: Dispute.of_decision(signed) for signed in account.decisions}
    disputes = {**{dispute.consumed: dispute for dispute in by_tills}, **decided}.values()
    conflicts = {conflict.consumed: conflict for conflict in account.conflicts}
    children = index_by_record_consumed(account.history)
    for dispute in disputes:
        if not dispute.consumed or dispute.consumed in conflicts:
            continue
        if fork := _decided_fork(account, dispute, children):
            conflicts[dispute.consumed] = fork
    return replace(
        account,
        conflicts=tuple(conflicts[consumed] for consumed in sorted(conflicts)),
        disputed=frozenset(record for dispute in disputes for record in dispute.disputed),
    )


def _decided_fork(
    account: WristbandAccount, dispute: Dispute, children: Mapping[bytes, Sequence[Transaction]]
) -> ConflictBranches | None:
    """Rebuild a fork from the taps that are left, with placeholders for the branches that have none."""
    neighbour = find_neighbour(account, dispute.consumed)
    if neighbour is None:
        return None
    named = dispute.others | {dispute.kept}
    invalid = (tap.as_unposted() for tap in reversed(account.uncounted) if tap.consumed == dispute.consumed)
    starts = {tap.written: tap for tap in (*invalid, *children.get(dispute.consumed, ())) if tap.written in named}
    others = [start for record, start in starts.items() if record != dispute.kept]
    if not others and any(tap.written in dispute.others for tap in account.counted):
        return None  # Late entries have moved the fork, and the disputed taps belong to that case.
    guest_record = dispute.kept or dispute.consumed
    if guest_record in named and guest_record not in starts:
        starts[guest_record] = neighbour.as_stand_in(dispute.consumed, guest_record)
    without_entry = sorted(dispute.others - {tap.written for tap in (*account.history, *account.uncounted)})
    branches_lacking = max(0, 2 - len(starts))
    for record in without_entry[:branches_lacking]:
        starts.setdefault(record, neighbour.as_stand_in(dispute.consumed, record))
    if len(starts) < 2:
        return None
    has_valid_tap = any(tap.is_posted for start in others for tap in walk_branch(start, children))
    basis = Basis.CLAIM if has_valid_tap else Basis.VOIDED
    return describe_fork([starts[record] for record in sorted(starts)], children, basis)


def find_neighbour(account: WristbandAccount, record: bytes) -> Transaction | None:
    """Return the tap that wrote a record or, failing that, one that consumed it. It locates a placeholder."""
    taps = (*account.counted, *account.uncounted)
    writer = next((tap for tap in taps if tap.written == record), None)
    return writer or next((tap for tap in taps if tap.consumed == record), None)
