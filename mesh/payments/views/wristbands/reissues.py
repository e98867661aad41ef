"""Detect accounts that were reissued onto more than one new wristband, which blocks all of those wristbands.

Tills in different partitions may each replace the same lost wristband. If they know of different purchases they consume
different records, so ordinary double-spend detection would miss the duplicated money. A manager can unblock the new
wristband of one of the reissues.

A second reissue is legitimate if money reached the old account late, such as a top-up from an offline till. Its till
proves that it knew of the first reissue by consuming :func:`record_after_reissue`.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from struct import Struct
from typing import Final, NamedTuple

from mesh.core.tables import Table
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, parent_field, record_hash
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import ConflictBranches, WristbandAccount
from mesh.payments.views.wristbands.decisions import unblocking_decisions
from mesh.payments.views.wristbands.payouts import paid_out_minor
from mesh.values import replace

REVIEW_SUBJECT: Final = Struct(">QQ")
WAIVER_SUBJECT: Final = Struct(">Q8s")
"""An amount and the old wristband. Earlier releases take this for a transfer of nothing."""


class ChargeReview(NamedTuple):
    """What the manager saw when signing a charge (spec/cases.md, "Charges")."""

    accepted_minor: int
    """The later, disputed or netted spending that the charge accepts as the guest's."""
    shortfall_minor: int
    """The overdraft without charges."""
    waived_minor: int = 0
    """The part of the suggested charge that the manager left to the venue."""


def record_after_reissue(replaced: bytes) -> bytes:
    """Return the virtual zero-balance successor of the 42-byte record that a reissue consumed. No chip ever has it."""
    record = decode_record(replaced[:RECORD_BYTES])
    parent = parent_field(record.version, record_hash(replaced))
    return replace(record, balance=0, offline_spent=0, parent=parent).encode()


def outgoing_reissues(account: WristbandAccount) -> list[Transaction]:
    """Return the reissues that moved this account to other wristbands."""
    return [txn for txn in account.counted if txn.operation == MOVED_AWAY]


def find_predecessors(
    card: bytes,
    account_of: Callable[[bytes], WristbandAccount],
    replaces: Mapping[bytes, Collection[bytes]] | Table[set[bytes]],
) -> Iterator[WristbandAccount]:
    """Yield the accounts whose money valid reissues have moved to this one, directly or not."""
    pending = [card]
    seen = {card}
    while pending:
        newer = pending.pop()
        for old in sorted(set(replaces.get(newer) or ()) - seen):
            moved_here = {txn.entry_id for txn in account_of(newer).counted}
            account = account_of(old)
            if any(reissue.entry_id in moved_here for reissue in outgoing_reissues(account)):
                seen.add(old)
                pending.append(old)
                yield account


def paid_before_reissue_minor(predecessors: Iterable[WristbandAccount]) -> int:
    """Sum the money that was both paid out and moved on, by an office and a till that did not know of each other."""
    return sum(office_overdraft_minor(old) for old in predecessors)


def office_overdraft_minor(account: WristbandAccount) -> int:
    """Return the part of an overdraft that the office's debits caused, and that no replacement has paid back."""
    overdraft_minor = -account.balance_minor
    unrecovered_minor = disposed_minor(account) - transferred_minor(account)
    return max(0, min(overdraft_minor, unrecovered_minor))


def disposed_minor(account: WristbandAccount, *, despite_cases: bool = False) -> int:
    """Sum the *office's debits*: what it paid out, expired or charged (spec/money.md, "Carry-over").

    They include an overdraft that was carried over to this account. If the account has a case (a conflict in its
    history), a manager decides about its adjustments, so they count only with `despite_cases`.
    """
    reasons = {Reason.PAID_BY_HAND, Reason.EXPIRY, Reason.OWN_PURCHASES, Reason.DUPLICATE_CREDIT}
    if rules_of(account.rules).charges_all_debits:
        reasons.add(Reason.CORRECTION)
    changes = [carried.amount_minor for carried in account.carried if not carried.is_outgoing]
    if despite_cases or not account.conflicts:
        changes += [signed.body.wristband_minor for signed in account.adjustments if signed.body.reason in reasons]
    debits_minor = sum(-change_minor for change_minor in changes if change_minor < 0)
    return paid_out_minor(account.payouts) + debits_minor


def charge_adjustments(account: WristbandAccount) -> list[ManagerAdjustment]:
    return [signed.body for signed in account.adjustments if signed.body.reason is Reason.OWN_PURCHASES]


def transferred_minor(account: WristbandAccount, new: bytes = b"") -> int:
    """Sum what has moved back to this account from the replacement `new`, or from all of them."""
    # A transfer's subject is the old wristband's id followed by the new one's, so an empty `new` matches all of them.
    charges = (charge for charge in charge_adjustments(account) if charge.subject.startswith(charge.card + new))
    charged_minor = sum(charge.wristband_minor for charge in charges)
    # Passing on an overdraft adds to this account, like a charge. Passing on a credit refunds a charge.
    outgoing = (carried for carried in account.carried if carried.is_outgoing and carried.other.startswith(new))
    carried_minor = sum(carried.amount_minor for carried in outgoing)
    return max(0, charged_minor + carried_minor)


def latest_review(account: WristbandAccount) -> ChargeReview | None:
    """Return what the manager of the latest charge saw, or None if no charge has recorded that."""
    # A review's subject has two amounts, where a transfer's has two wristband ids.
    reviews = [charge for charge in charge_adjustments(account) if charge.card not in charge.subject]
    if not reviews:
        return None
    latest = max(reviews, key=lambda review: (review.number, review.subject))
    accepted_minor, shortfall_minor = REVIEW_SUBJECT.unpack(latest.subject)
    notes = (body for body in charge_adjustments(account) if body.number == latest.number and not body.wristband_minor)
    subjects = (WAIVER_SUBJECT.unpack(body.subject) for body in notes)
    # A withdrawn transfer has a random wristband id in place of the amount.
    waivers = (minor for minor, card in subjects if card == latest.card and minor <= shortfall_minor)
    return ChargeReview(accepted_minor, shortfall_minor, waived_minor=max(waivers, default=0))


def reviewed_minor(account: WristbandAccount) -> int | None:
    review = latest_review(account)
    return None if review is None else review.shortfall_minor


def find_duplicate_reissues(
    card: bytes,
    account_of: Callable[[bytes], WristbandAccount],
    replaces: Mapping[bytes, Collection[bytes]] | Table[set[bytes]],
    after: Mapping[bytes, bytes] | Table[bytes],
) -> list[tuple[bytes, ConflictBranches]]:
    """Follow a wristband's reissues backwards, and find the accounts that were also moved elsewhere.

    Args:
        card: The wristband id to start from.
        account_of: Returns the account of a wristband id.
        replaces: The ids of the old wristbands that each new one replaced.
        after: Maps the hash prefix of a replaced record to that of its :func:`record_after_reissue`.

    Returns:
        (old wristband id, conflict) pairs. A conflict's `consumed` is empty if the reissues consumed different records.
    """
    conflicts: dict[tuple[bytes, bytes], ConflictBranches] = {}
    pending = [card]
    seen = {card}
    while pending:
        newer = pending.pop()
        moved_here = {txn.entry_id for txn in account_of(newer).counted}
        for old in replaces.get(newer) or ():
            account = account_of(old)
            if old == card or not any(reissue.entry_id in moved_here for reissue in outgoing_reissues(account)):
                continue
            for branches in conflicting_reissues(account, after):
                kept = {decision.kept for decision in unblocking_decisions(account, branches)}
                if any(txn.entry_id in moved_here and txn.written not in kept for txn in branches.facts):
                    conflicts[old, branches.consumed] = branches
            if old not in seen:
                seen.add(old)
                pending.append(old)
    return [(old, conflicts[old, consumed]) for old, consumed in sorted(conflicts)]


def conflicting_reissues(
    account: WristbandAccount, after: Mapping[bytes, bytes] | Table[bytes]
) -> list[ConflictBranches]:
    """Return the groups of reissues that consumed the same record, or were made without knowing of each other."""
    reissues = outgoing_reissues(account)
    if len(reissues) < 2:
        return []
    conflicts = [branches for branches in account.conflicts if len(branches.reissues) > 1]
    virtual_records = {after[reissue.consumed] for reissue in reissues if reissue.consumed in after}
    independent = tuple(reissue for reissue in reissues if reissue.consumed not in virtual_records)
    if len({reissue.consumed for reissue in independent}) > 1:
        conflicts.append(ConflictBranches(b"", independent, tuple(reissue.amount_minor for reissue in independent)))
    return conflicts
