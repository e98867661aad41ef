"""Reimburse the owner of a cloned wristband at the venue's expense. This is the only credit without a tap.

The owner tells a till which branch of a double spend was not theirs. The till signs a claim
(:mod:`mesh.entries.reimbursement`) and then moves the account to a new wristband. A claim is credited if

* a till signed it in a money log, it is trusted, and the till did not abort it (an ABORT with the claim's entry id);
* at least two valid taps consumed the record, including the disputed one; and
* it has the smallest entry id among the claims for that record.

The credit is at most the branch's net debit, and no tap is reimbursed twice. The configured cap (`copy_cap_minor`) is
enforced by the till and not here, because a configuration change must not alter existing balances.

A manager's effective decision (:mod:`mesh.views.wristbands.decisions`) is a claim on all branches except the guest's.
Decisions are applied after the tills' claims, and credit only the difference, so a till and a manager who act at the
same time pay once. A decision states the cap under which it was signed, which also counts the tills' credits.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from mesh.entries.case_decision import CaseDecision, decode_case_decision
from mesh.entries.rules import RULES_DECISIONS
from mesh.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.views.wristbands.account import (
    Reimbursement,
    SignedDecision,
    WristbandAccount,
    index_by_record_read,
    walk_branch,
)
from mesh.views.wristbands.decisions import effective_decisions


class ReimbursementClaim(NamedTuple):
    """A till's reimbursement or a manager's decision, and its position. `entry_id` is a 16-byte prefix."""

    consumed: bytes
    tap_id: bytes
    amount_minor: int
    entry_id: bytes
    log: int
    seq: int
    decision: bytes = b""
    """The valid body of a CASE_DECISION entry, in which case `tap_id` is empty."""


def decision_claim(decision: CaseDecision, entry_id: bytes, log: int, seq: int) -> ReimbursementClaim:
    return ReimbursementClaim(decision.consumed, b"", decision.amount_minor, entry_id, log, seq, decision.encode())


def claims_under(rules: int, claims: Iterable[ReimbursementClaim]) -> list[ReimbursementClaim]:
    """Return the claims that this version of the accounting rules recognises."""
    return [claim for claim in claims if not claim.decision or rules >= RULES_DECISIONS]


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
    """Return the account credited with the valid claims of tills and managers.

    The caller must exclude untrusted and aborted claims, and decisions if the event's rules predate them.
    """
    branches = spend_branches(account)
    named = {(branch.consumed, branch.taps[0].tap_id): branch for branch in reversed(branches)}
    paid, decisions = _Credits(), []
    for claim in sorted(claims, key=lambda claim: claim.entry_id):
        if claim.decision:
            decisions.append(SignedDecision(decode_case_decision(claim.decision), claim.entry_id, claim.log, claim.seq))
        elif (branch := named.get((claim.consumed, claim.tap_id))) and claim.consumed not in paid.by_record:
            paid.grant(claim, claim.consumed, branch.taps, claim.amount_minor)
    effective = effective_decisions(decisions)
    # A lower cap goes first, so that raising the cap adds to it. An enclosing case goes after those within it.
    for signed in sorted(effective, key=lambda signed: (signed.body.cap_minor, len(signed.body.seen), signed.entry_id)):
        body = signed.body
        others = (one for one in branches if one.consumed == body.consumed and one.taps[0].written != body.kept)
        if body.amount_minor and (taps := [tap for branch in others for tap in branch.taps]):
            paid.grant(signed, body.consumed, taps, body.amount_minor, body.cap_minor)
    balance_minor = account.balance_minor + paid.by_record.total()
    return replace(account, balance_minor=balance_minor, borne=tuple(paid.granted), decisions=effective)


def preview_decision(account: WristbandAccount, decision: CaseDecision) -> WristbandAccount:
    """Return the account as it would be with a further decision."""
    decided = {signed.entry_id for signed in account.decisions}
    claims = [
        ReimbursementClaim(one.consumed, one.tap_id, one.amount_minor, one.entry_id, one.log, one.seq)
        for one in account.borne
        if one.entry_id not in decided
    ]
    claims += [
        decision_claim(*signed) for signed in (*account.decisions, (decision, b"\xff" * HASH_PREFIX_BYTES, 0, 0))
    ]
    uncredited_minor = account.balance_minor - sum(credit.amount_minor for credit in account.borne)
    return apply_reimbursements(replace(account, balance_minor=uncredited_minor), claims)


def cap_left_minor(account: WristbandAccount, consumed: bytes, cap_minor: int) -> int:
    """Return the part of a wristband's cap that its other double spends leave for the one of the record `consumed`."""
    return cap_minor - sum(credit.amount_minor for credit in account.borne if credit.consumed != consumed)


class _Credits:
    """The reimbursements of one wristband. Each tap is attributed to the first double spend that is credited for it."""

    def __init__(self) -> None:
        self.granted: list[Reimbursement] = []
        self.by_record = Counter[bytes]()
        self._owners: dict[Transaction, bytes] = {}

    def grant(
        self,
        entry: ReimbursementClaim | SignedDecision,
        consumed: bytes,
        taps: Sequence[Transaction],
        claimed_minor: int,
        cap_minor: int | None = None,
    ) -> None:
        """Raise a double spend's credit to the net debit of `taps`, as far as the claim and the cap allow."""
        debit_minor = net_debit([tap for tap in taps if self._owners.setdefault(tap, consumed) == consumed])
        amount_minor = min(claimed_minor, debit_minor) - self.by_record[consumed]
        if cap_minor is not None:
            amount_minor = min(amount_minor, cap_minor - self.by_record.total())
            if amount_minor <= 0:
                return
        self.by_record[consumed] += amount_minor
        self.granted.append(Reimbursement(entry.entry_id, entry.log, entry.seq, taps[0].tap_id, amount_minor, consumed))
