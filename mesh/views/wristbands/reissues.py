"""Accounts that were moved to more than one new wristband. One has money that is not there, so all are held. Pure.

Tills that do not hear of each other may each replace one lost wristband. They may even know of different purchases, and
so name different records as the newest one: what counts is that the account was moved twice, not from where.

What turns up after a reissue, such as a top-up whose till was cut off, stays in the old account and can follow: such a
reissue names :func:`record_after_reissue` the one before it, and so shows that its till knew of that.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from mesh.entries.transaction import MOVED_AWAY, Transaction
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, parent_field, record_hash
from mesh.views.wristbands.account import ConflictBranches, WristbandAccount


def record_after_reissue(replaced: bytes) -> bytes:
    """The state in which a reissue leaves the old wristband, as a record that no wristband ever has: nothing on it.

    `replaced` is the record that the reissue named, 42 bytes; so is the answer.
    """
    record = decode_record(replaced[:RECORD_BYTES])
    parent = parent_field(record.version, record_hash(replaced))
    return replace(record, balance=0, offline_spent=0, parent=parent).encode()


def outgoing_reissues(account: WristbandAccount) -> list[Transaction]:
    """The reissues that moved this account to other wristbands."""
    return [fact for fact in account.counted if fact.operation == MOVED_AWAY]


def find_duplicate_reissues(
    card: bytes,
    account_of: Callable[[bytes], WristbandAccount],
    replaces: Mapping[bytes, Collection[bytes]],
    after: Mapping[bytes, bytes],
) -> list[tuple[bytes, ConflictBranches]]:
    """Whose accounts, along the chain of reissues that ends with this card, came here and went elsewhere too.

    `replaces` has the old wristbands of each new one, `after` the hash of :func:`record_after_reissue` by that of what
    was
    replaced. Where the moves name different records, `consumed` is empty: no one record was spent twice.
    """
    found: dict[tuple[bytes, bytes], ConflictBranches] = {}
    pending, seen = [card], {card}
    while pending:
        newer = pending.pop()
        moved_here = {fact.entry_id for fact in account_of(newer).counted}
        for old in replaces.get(newer, ()):
            account = account_of(old)
            if old == card or not any(move.entry_id in moved_here for move in outgoing_reissues(account)):
                continue
            for branches in _conflicting_reissues(account, after):
                if any(fact.entry_id in moved_here for fact in branches.facts):
                    found[old, branches.consumed] = branches
            if old not in seen:
                seen.add(old)
                pending.append(old)
    return [(old, found[old, consumed]) for old, consumed in sorted(found)]


def _conflicting_reissues(account: WristbandAccount, after: Mapping[bytes, bytes]) -> list[ConflictBranches]:
    """Moves of one record, and those that did not know of each other."""
    away = outgoing_reissues(account)
    if len(away) < 2:
        return []
    found = [
        branches for branches in account.conflicts if sum(fact.operation == MOVED_AWAY for fact in branches.facts) > 1
    ]
    known = {after[move.consumed] for move in away if move.consumed in after}
    first = tuple(move for move in away if move.consumed not in known)
    if len({move.consumed for move in first}) > 1:
        found.append(ConflictBranches(b"", first, tuple(move.amount_minor for move in first)))
    return found
