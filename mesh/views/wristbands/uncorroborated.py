"""Discard a revoked device's uncorroborated taps when they conflict with another tap (accounting rules version 2).

A stolen reader can sign sales for wristbands that it never wrote to. When those guests buy again, each appears to have
double-spent and is blocked. Once the reader is revoked, these rules apply to its taps from before the cutoff:

1. A tap is *uncorroborated* if it and all its descendants are by revoked devices, and none of them is a reissue.
2. A branch of a double spend that starts with such a tap is invalid: it neither debits nor blocks the wristband. Its
   bar is paid from the suspense account.
3. Such a tap does not make a reader decline the wristband as rolled back or cloned.

The rules are applied once, to the otherwise valid taps, so the order of arrival does not matter.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from mesh.core.kinds import Operation
from mesh.entries.transaction import CORRECTED, MOVED_AWAY, Transaction
from mesh.views.wristbands.account import WristbandAccount, exclude_transactions, index_by_record_read, walk_branch

_REISSUES = frozenset({int(Operation.REISSUE), MOVED_AWAY, CORRECTED})


def uncorroborated_revoked_taps(counted: Iterable[Transaction], is_revoked: Callable[[int], bool]) -> set[Transaction]:
    """Return the taps that match rule 1. `is_revoked` takes a log number."""
    children = index_by_record_read(counted)
    return {
        txn
        for siblings in children.values()
        for txn in siblings
        if is_revoked(txn.log)
        and all(is_revoked(later.log) and later.operation not in _REISSUES for later in walk_branch(txn, children))
    }


def exclude_uncorroborated(account: WristbandAccount, is_revoked: Callable[[int], bool]) -> WristbandAccount:
    """Return the account without the branches that rule 2 invalidates."""
    if not account.conflicts:
        return account
    uncorroborated, children = (
        uncorroborated_revoked_taps(account.counted, is_revoked),
        index_by_record_read(account.counted),
    )
    starts = [txn for branches in account.conflicts for txn in branches.facts if txn in uncorroborated]
    return (
        exclude_transactions(account, {txn for start in starts for txn in walk_branch(start, children)})
        if starts
        else account
    )
