"""Inside its cut, a revoked device's word counts, except against somebody else's. Pure.

A stolen reader can sign sales to wristbands that were only shown to it, or never there. Each guest buys on, so one
record was read by two taps, and the wristband is held. Once the reader is revoked:

1. A tap is a *lone word* if it and all taps that descend from it, by records read, are by revoked devices, and none of
   them is a reissue. (A till that replaces a lost wristband has its number only: that is no reading.)
2. Where two taps that count read one record, each side that begins with a lone word counts for nothing: it debits
   nobody and holds nothing. Its bar is paid from suspense.
3. A lone word does not make a reader decline the wristband as an older state or a copy.

All of this is judged by the taps that count without it, and once: so the order in which entries come does not matter.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence

from mesh.core.kinds import Operation
from mesh.entries.transaction import CORRECTED, MOVED_AWAY, Transaction
from mesh.views.wristbands.account import WristbandAccount, exclude_transactions, walk_branch

_REISSUES = frozenset({int(Operation.REISSUE), MOVED_AWAY, CORRECTED})


def uncorroborated_revoked_taps(counted: Iterable[Transaction], is_revoked: Callable[[int], bool]) -> set[Transaction]:
    """The taps of revoked devices that nobody else has borne out; `is_revoked` takes the number of a log."""
    readers = _by_record_read(counted)
    return {
        fact
        for facts in readers.values()
        for fact in facts
        if is_revoked(fact.log)
        and all(is_revoked(later.log) and later.operation not in _REISSUES for later in walk_branch(fact, readers))
    }


def exclude_uncorroborated(account: WristbandAccount, is_revoked: Callable[[int], bool]) -> WristbandAccount:
    """The account in which no revoked device's word alone stands against another tap."""
    if not account.conflicts:
        return account
    words, readers = uncorroborated_revoked_taps(account.counted, is_revoked), _by_record_read(account.counted)
    starts = [fact for branches in account.conflicts for fact in branches.facts if fact in words]
    return (
        exclude_transactions(account, {fact for start in starts for fact in walk_branch(start, readers)})
        if starts
        else account
    )


def _by_record_read(counted: Iterable[Transaction]) -> Mapping[bytes, Sequence[Transaction]]:
    readers: defaultdict[bytes, list[Transaction]] = defaultdict(list)
    for fact in counted:
        if fact.operation != MOVED_AWAY:
            readers[fact.consumed].append(fact)
    return readers
