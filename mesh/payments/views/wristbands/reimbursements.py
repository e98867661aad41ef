"""Reimburse the owner of a cloned wristband at the venue's expense. This is the only credit without a tap.

The owner tells a till which branch of a double spend was not theirs. The till signs a claim
(:mod:`mesh.payments.entries.reimbursement`) and then moves the account to a new wristband. A claim is credited if

* a till signed it in a money log, it is trusted, and the till did not abort it (an ABORT with the claim's entry id);
* at least two valid taps consumed the record, including the disputed one; and
* it has the smallest entry id among the claims for that record.

The credit is at most the branch's net debit, and no tap is reimbursed twice. The configured cap (`copy_cap_minor`) is
enforced by the till and not here, because a configuration change must not alter existing balances.

A manager's effective decision (:mod:`.views.wristbands.decisions`) is a claim on all branches except the guest's.
Decisions are applied after the tills' claims, and credit only the difference, so a till and a manager who act at the
same time pay once. A decision states the cap under which it was signed, which also counts the tills' credits.

From rules version 4 a claim follows the taps that it disputes, even if the double spend dissolves
(:mod:`mesh.payments.views.wristbands.disputes`).
"""

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec import Struct

from mesh.core.kinds import Kind
from mesh.payments.entries.case_decision import CaseDecision
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.formats.rules_history import Rules, rules_of
from mesh.payments.views.wristbands import disputes
from mesh.payments.views.wristbands.account import (
    Basis,
    Reimbursement,
    ReimbursementClaim,
    SignedDecision,
    WristbandAccount,
    index_by_record_read,
    walk_branch,
)
from mesh.payments.views.wristbands.adjustments import forgive_disputed
from mesh.payments.views.wristbands.claims import (
    decision_claim,
    has_adjustment,
    signed_decisions,
    signed_top_up_credits,
)
from mesh.payments.views.wristbands.decisions import effective_decisions
from mesh.payments.views.wristbands.missing_top_ups import credit_missing_top_ups, effective_top_up_credits
from mesh.payments.views.wristbands.refunds import refunded_minor
from mesh.values import replace


def claims_under(rules: int, claims: Iterable[ReimbursementClaim]) -> list[ReimbursementClaim]:
    """Return the claims that this version of the accounting rules recognises."""
    return [claim for claim in claims if not claim.decision or _is_recognised(claim, rules_of(rules))]


def _is_recognised(claim: ReimbursementClaim, rules: Rules) -> bool:
    if has_adjustment([claim], (Reason.REFUND,)):
        return rules.has_manager_refunds
    return {
        Kind.CASE_DECISION: rules.has_decisions,
        Kind.CASE_RULING: rules.disputes_single_taps,
        Kind.TOP_UP_CREDIT: rules.credits_missing_top_ups,
        Kind.MANAGER_ADJUSTMENT: rules.has_adjustments,
        Kind.KEPT_TOP_UP: rules.completes_top_ups,
        Kind.COMPLETED_TOP_UP: rules.completes_top_ups,
    }[Kind(claim.kind)]


class SpendBranch(Struct, frozen=True):
    """A branch of a double spend: its first tap, followed by all descendants."""

    consumed: bytes
    taps: tuple[Transaction, ...]


def net_debit(taps: Iterable[Transaction]) -> int:
    """Return debits minus credits in minor units, or 0 if that is negative."""
    return max(0, -sum(tap.delta_minor for tap in taps))


def reimbursable_minor(account: WristbandAccount, taps: Sequence[Transaction]) -> int:
    """Return the net debit of these taps, less what managers have refunded of them."""
    return max(0, net_debit(taps) - refunded_minor(account, taps))


def spend_branches(account: WristbandAccount) -> list[SpendBranch]:
    """Return the branches of all the account's double spends, except those without a valid tap, and reissues."""
    children = index_by_record_read(account.history)
    branches = (
        SpendBranch(conflict.consumed, tuple(walk_branch(first, children)))
        for conflict in account.conflicts
        for first in conflict.facts
        if first.operation != MOVED_AWAY
    )
    return [branch for branch in branches if any(tap.is_posted for tap in branch.taps)]


def apply_reimbursements(account: WristbandAccount, claims: Iterable[ReimbursementClaim]) -> WristbandAccount:
    """Return the account credited with the valid claims of tills and managers, under `account.rules`.

    The caller must exclude untrusted and aborted claims, and decisions if the event's rules predate them.
    """
    claims = sorted(claims, key=lambda claim: claim.entry_id)
    account = replace(
        account,
        claims=tuple(claims),
        decisions=effective_decisions(signed_decisions(claims)),
        top_up_credits=effective_top_up_credits(signed_top_up_credits(claims)),
    )
    paid = _Credits(account)
    till_disputes: list[disputes.Dispute] = []
    till_claims = (claim for claim in claims if not claim.decision)
    for claim in till_claims:
        if claim.consumed in paid.by_record:
            continue  # Only the first claim for each double spend counts.
        if taps := _claimed_taps(account, claim):
            paid.grant(claim, claim.consumed, taps, claimed_minor=claim.amount_minor)
            till_disputes.append(disputes.Dispute.of_claim(claim, taps))
    for signed in sorted(account.decisions, key=_order_of_credits):
        body = signed.body
        if not body.amount_minor:
            continue
        if taps := _decided_taps(account, body):
            paid.grant(signed, body.consumed, taps, claimed_minor=body.amount_minor, cap_minor=body.cap_minor)
    reimbursements = (*paid.granted, *credit_missing_top_ups(account))
    credited_minor = sum(credit.amount_minor for credit in reimbursements)
    account = replace(account, balance_minor=account.balance_minor + credited_minor, borne=reimbursements)
    if not rules_of(account.rules).disputes_single_taps:
        return account
    account = disputes.record_disputes(account, till_disputes)
    return forgive_disputed(account, disputes_all_gaps=disputes.disputes_missing_writes(account))


def _order_of_credits(signed: SignedDecision) -> tuple[int, int, bytes]:
    """A lower cap goes first, so that raising the cap adds to it. An enclosing case goes after those within it."""
    return signed.body.cap_minor, len(signed.body.seen), signed.entry_id


def _claimed_taps(account: WristbandAccount, claim: ReimbursementClaim) -> Sequence[Transaction]:
    if rules_of(account.rules).disputes_single_taps:
        return disputes.claimed_taps(account, claim)
    branches = (branch for branch in spend_branches(account) if branch.consumed == claim.consumed)
    return next((branch.taps for branch in branches if branch.taps[0].tap_id == claim.tap_id), ())


def _decided_taps(account: WristbandAccount, decision: CaseDecision) -> Sequence[Transaction]:
    if rules_of(account.rules).disputes_single_taps:
        return disputes.decided_taps(account, decision)
    branches = (branch for branch in spend_branches(account) if branch.consumed == decision.consumed)
    return [tap for branch in branches if branch.taps[0].written != decision.kept for tap in branch.taps]


def preview_decision(
    account: WristbandAccount, decision: CaseDecision | TopUpCredit, rules: int | None = None
) -> WristbandAccount:
    """Return the account as it would be with a further entry of a manager. `rules` defaults to `account.rules`."""
    uncredited = replace(
        account,
        balance_minor=account.balance_minor - sum(credit.amount_minor for credit in account.borne),
        conflicts=tuple(conflict for conflict in account.conflicts if conflict.basis is Basis.TAPS),
        rules=account.rules if rules is None else rules,
    )
    return apply_reimbursements(
        uncredited, [*account.claims, decision_claim(decision, b"\xff" * HASH_PREFIX_BYTES, 0, 0)]
    )


def credits_for(account: WristbandAccount, consumed: bytes) -> list[Reimbursement]:
    """Return the credits of tills and managers for the double spend of the record `consumed`."""
    return [credit for credit in account.borne if credit.consumed == consumed and not credit.is_top_up]


def reimbursed_minor(account: WristbandAccount) -> int:
    """Return what tills and managers have credited for other people's spending."""
    return sum(credit.amount_minor for credit in account.borne if not credit.is_top_up)


def gross_debit(taps: Iterable[Transaction]) -> int:
    """Return the sum of the debits in minor units, without any credits."""
    return sum(max(0, -tap.delta_minor) for tap in taps)


def cap_left_minor(account: WristbandAccount, consumed: bytes, cap_minor: int) -> int:
    """Return the part of a wristband's cap that its other double spends leave for the one of the record `consumed`."""
    capped = (credit for credit in account.borne if not credit.is_top_up)
    return cap_minor - sum(credit.amount_minor for credit in capped if credit.consumed != consumed)


class _Credits:
    """The reimbursements of one wristband. Each tap is attributed to the first double spend that is credited for it."""

    def __init__(self, account: WristbandAccount) -> None:
        self._account = account
        self.granted: list[Reimbursement] = []
        self.by_record = Counter[bytes]()
        self._case_by_tap: dict[Transaction, bytes] = {}

    def grant(
        self,
        entry: ReimbursementClaim | SignedDecision,
        consumed: bytes,
        taps: Sequence[Transaction],
        claimed_minor: int,
        cap_minor: int | None = None,
    ) -> None:
        """Raise a double spend's credit to the net debit of `taps`, as far as the claim and the cap allow.

        The cap is for the whole wristband (spec/money.md, "Reimbursements"). If a clone spent 40.00 and a till has
        credited 25.00, a decision for 40.00 adds 15.00, or only 5.00 under a cap of 30.00.
        """
        for tap in taps:
            self._case_by_tap.setdefault(tap, consumed)
        debit_minor = reimbursable_minor(self._account, [tap for tap in taps if self._case_by_tap[tap] == consumed])
        due_minor = min(claimed_minor, debit_minor)
        amount_minor = due_minor - self.by_record[consumed]
        if cap_minor is not None:
            left_of_cap_minor = cap_minor - self.by_record.total()
            amount_minor = min(amount_minor, left_of_cap_minor)
            if amount_minor <= 0:
                return
        self.by_record[consumed] += amount_minor
        self.granted.append(Reimbursement(entry.entry_id, entry.log, entry.seq, taps[0].tap_id, amount_minor, consumed))
