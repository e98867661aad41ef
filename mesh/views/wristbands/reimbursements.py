"""Reimburse the owner of a cloned wristband at the venue's expense. This is the only credit without a tap.

The owner tells a till which branch of a double spend was not theirs. The till signs a claim
(:mod:`mesh.entries.reimbursement`) and then moves the account to a new wristband. A claim is credited if

* a till signed it in a money log, it is trusted, and the till did not abort it (an ABORT with the claim's entry id);
* at least two valid taps consumed the record, including the disputed one; and
* it has the smallest entry id among the claims for that record.

The credit is at most the branch's net debit, and no tap is reimbursed twice. The configured cap (`copy_cap_minor`) is
enforced by the till and not here, because a configuration change must not alter existing balances.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from mesh.entries.transaction import MOVED_AWAY, Transaction
from mesh.views.wristbands.account import Reimbursement, WristbandAccount, index_by_record_read, walk_branch


class ReimbursementClaim(NamedTuple):
    """A reimbursement entry and its position. `entry_id` is a 16-byte prefix."""

    consumed: bytes
    tap_id: bytes
    amount_minor: int
    entry_id: bytes
    log: int
    seq: int


@dataclass(frozen=True, slots=True)
class SpendBranch:
    """A branch of a double spend: its first tap, followed by all descendants."""

    consumed: bytes
    taps: tuple[Transaction, ...]

    @property
    def took_minor(self) -> int:
        """The branch's net debit."""
        return net_debit(self.taps)


def net_debit(taps: Iterable[Transaction]) -> int:
    """Return debits minus credits in minor units, or 0 if that is negative."""
    return max(0, -sum(tap.delta_minor for tap in taps))


def spend_branches(account: WristbandAccount) -> list[SpendBranch]:
    """Return the branches of all the account's double spends, except reissues, which spend nothing."""
    children = index_by_record_read(account.counted)
    return [
        SpendBranch(branches.consumed, tuple(walk_branch(first, children)))
        for branches in account.conflicts
        for first in branches.facts
        if first.operation != MOVED_AWAY
    ]


def apply_reimbursements(account: WristbandAccount, claims: Iterable[ReimbursementClaim]) -> WristbandAccount:
    """Return the account credited with the valid claims. The caller must exclude untrusted and aborted claims."""
    branches = {(branch.consumed, branch.taps[0].tap_id): branch for branch in reversed(spend_branches(account))}
    credited: dict[bytes, Reimbursement] = {}
    covered: set[Transaction] = set()
    for claim in sorted(claims, key=lambda claim: claim.entry_id):
        branch = branches.get((claim.consumed, claim.tap_id))
        if branch is None or claim.consumed in credited:
            continue
        debit_minor = net_debit(tap for tap in branch.taps if tap not in covered)
        covered.update(branch.taps)
        amount_minor = min(claim.amount_minor, debit_minor)
        credited[claim.consumed] = Reimbursement(claim.entry_id, claim.log, claim.seq, claim.tap_id, amount_minor)
    total_minor = sum(credit.amount_minor for credit in credited.values())
    return replace(account, balance_minor=account.balance_minor + total_minor, borne=tuple(credited.values()))
