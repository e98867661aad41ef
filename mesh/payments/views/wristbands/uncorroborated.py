"""Discard a revoked device's uncorroborated taps when they conflict with another tap (accounting rules version 2).

A stolen reader can sign sales for wristbands that it never wrote to. When those guests buy again, each appears to have
double-spent and is blocked. Once the reader is revoked, these rules apply to its taps from before the cutoff:

1. A tap is *uncorroborated* if it and all its descendants are by revoked devices, and none of them is a reissue.
2. A branch of a double spend that starts with such a tap is invalid: it neither debits nor blocks the wristband. Its
   bar is paid from the suspense account.
3. Such a tap does not make a reader decline the wristband as rolled back or cloned.
4. From rules version 4, a branch stays valid if it was decided to be the guest's, has a till's tap, or may exceed the
   offline ceiling. Otherwise losing a device would cancel a guest's top-up, or give a clone the balance a second time.
5. From rules version 8, a reissue to another wristband contradicts no tap, because its till did not read the old one.
   Otherwise a guest who spent 10.00 at the reader, and then got a replacement at an offline till, would keep the 10.00.

The rules are applied once, to the otherwise valid taps, so the order of arrival does not matter.
"""

from collections.abc import Callable, Collection, Iterable, Sequence

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import CORRECTED, MOVED_AWAY, Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import (
    ConflictBranches,
    WristbandAccount,
    exclude_transactions,
    index_by_record_read,
    walk_branch,
)
from mesh.payments.views.wristbands.history import ReadRecords

_AT_BARS = frozenset({int(Operation.SALE), int(Operation.VOID), int(Operation.DEPOSIT_RETURN)})
_REISSUES = frozenset({int(Operation.REISSUE), MOVED_AWAY, CORRECTED})


def uncorroborated_revoked_taps(counted: Iterable[Transaction], is_revoked: Callable[[int], bool]) -> set[Transaction]:
    """Return the taps that match rule 1. `is_revoked` takes a log number."""
    children = index_by_record_read(counted)

    def is_uncorroborated(start: Transaction) -> bool:
        taps = (tap for tap in walk_branch(start, children) if tap.is_posted)
        return all(is_revoked(tap.log) and tap.operation not in _REISSUES for tap in taps)

    return {txn for siblings in children.values() for txn in siblings if is_uncorroborated(txn)}


def corroborated_history(account: WristbandAccount, is_revoked: Callable[[int], bool]) -> Sequence[Transaction]:
    """Apply rule 3: return the writes that count against a presented record."""
    history = account.history
    if not rules_of(account.rules).excludes_uncorroborated or not any(is_revoked(txn.log) for txn in history):
        return history
    uncorroborated = uncorroborated_revoked_taps(history, is_revoked)
    return [txn for txn in history if txn not in uncorroborated]


def exclude_uncorroborated(
    account: WristbandAccount,
    is_revoked: Callable[[int], bool],
    vouched: Callable[[Sequence[Transaction]], bool] | None = None,
    *,
    ignores_reissues: bool,
) -> WristbandAccount:
    """Return the account without the branches that rule 2 invalidates.

    `vouched` applies rule 4 to a branch, and `ignores_reissues` turns on rule 5.
    """
    conflicts = [branches for branches in account.conflicts if not ignores_reissues or _is_between_taps(branches)]
    if not conflicts:
        return account
    uncorroborated = uncorroborated_revoked_taps(account.history, is_revoked)
    children = index_by_record_read(account.history)
    starts = (txn for branches in conflicts for txn in branches.facts if txn in uncorroborated)
    branches = (list(walk_branch(start, children)) for start in starts)
    gone = {txn for branch in branches if not (vouched and vouched(branch)) for txn in branch}
    return exclude_transactions(account, gone) if gone else account


def _is_between_taps(branches: ConflictBranches) -> bool:
    return sum(txn.operation != MOVED_AWAY for txn in branches.facts) > 1


def is_vouched_for(guest_records: Collection[bytes], read: ReadRecords, branch: Sequence[Transaction]) -> bool:
    """Apply rule 4. Sales exceed the ceiling only if the limits were renewed between them."""
    if any(tap.written in guest_records or (tap.is_posted and tap.operation not in _AT_BARS) for tap in branch):
        return True
    taps = [read(tap) for tap in branch if tap.is_posted]
    return len({tap.allowance_seq for tap in taps}) > 1
