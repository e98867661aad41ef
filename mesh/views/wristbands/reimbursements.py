"""What the venue bears of a copy's purchases: the one rule by which an account has more than its taps say. Pure.

A wristband was copied, and one record of it spent twice. Its owner says at a till which side of that double spend is
not his, and the till signs an entry of kind BORNE, before it moves the account to a new wristband::

    BORNE body = [card(8), consumed(16), tap_id(16), amount_minor]

* `consumed` is the record that was spent twice: the first 16 bytes of its hash.
* `tap_id` is that of the tap with which the disowned side begins.

It credits the card's account, by this rule alone:

* A device enrolled as till signed it in a money log. It is not contested, and that device did not give it up later (an
  ABORT with the entry's own id).
* Two taps that count consumed the record, and the one that it names is among them.
* One counts for each record: of several the one with the smallest entry id, whichever came first.
* It is worth at most what the taps of that side took from the account, and no tap is borne twice.

The cap (`copy_cap_minor` in the venue document) is the till's to keep: a document changes, and accounts must not.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from mesh.entries.transaction import MOVED_AWAY, Transaction
from mesh.views.wristbands.account import Reimbursement, WristbandAccount, walk_branch


class ReimbursementClaim(NamedTuple):
    """A BORNE entry about one card, and where it stands; `entry_id` is the first 16 bytes of its id."""

    consumed: bytes
    tap_id: bytes
    amount_minor: int
    entry_id: bytes
    log: int
    seq: int


@dataclass(frozen=True, slots=True)
class SpendBranch:
    """One side of a double spend: the tap that it begins with, and all that descend from it."""

    consumed: bytes
    taps: tuple[Transaction, ...]

    @property
    def took_minor(self) -> int:
        """Debits less credits, at least 0."""
        return net_debit(self.taps)


def net_debit(taps: Iterable[Transaction]) -> int:
    """What these taps took from the account."""
    return max(0, -sum(tap.delta_minor for tap in taps))


def spend_branches(account: WristbandAccount) -> list[SpendBranch]:
    """The sides of every double spend of an account. A till that moves an account is no side: it took nothing."""
    children: defaultdict[bytes, list[Transaction]] = defaultdict(list)
    for fact in account.counted:
        if fact.operation != MOVED_AWAY:
            children[fact.consumed].append(fact)
    return [
        SpendBranch(branches.consumed, tuple(walk_branch(first, children)))
        for branches in account.conflicts
        for first in branches.facts
        if first.operation != MOVED_AWAY
    ]


def apply_reimbursements(account: WristbandAccount, claims: Iterable[ReimbursementClaim]) -> WristbandAccount:
    """The account with what the venue bears of it; `claims` are those that are neither contested nor given up."""
    by_place = {(side.consumed, side.taps[0].tap_id): side for side in reversed(spend_branches(account))}
    borne: dict[bytes, Reimbursement] = {}
    covered: set[Transaction] = set()
    for claim in sorted(claims, key=lambda claim: claim.entry_id):
        side = by_place.get((claim.consumed, claim.tap_id))
        if side is None or claim.consumed in borne:
            continue
        took_minor = net_debit(tap for tap in side.taps if tap not in covered)
        covered.update(side.taps)
        amount_minor = min(claim.amount_minor, took_minor)
        borne[claim.consumed] = Reimbursement(claim.entry_id, claim.log, claim.seq, claim.tap_id, amount_minor)
    total_minor = sum(one.amount_minor for one in borne.values())
    return replace(account, balance_minor=account.balance_minor + total_minor, borne=tuple(borne.values()))
