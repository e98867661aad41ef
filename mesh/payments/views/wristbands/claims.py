"""Convert managers' entries to and from the claims that devices and the ledger store beside a wristband's taps."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Final

from mesh.core.kinds import Kind
from mesh.payments.entries.case_decision import CaseDecision, decode_case_decision, decode_case_ruling
from mesh.payments.entries.completed_top_up import CompletedTopUp, decode_completed_top_up
from mesh.payments.entries.kept_top_up import decode_kept_top_up
from mesh.payments.entries.manager_adjustment import (
    ADJUSTMENT_KINDS,
    ManagerAdjustment,
    Reason,
    decode_manager_adjustment,
)
from mesh.payments.entries.top_up_credit import TopUpCredit, decode_top_up_credit
from mesh.payments.views.wristbands.account import (
    ReimbursementClaim,
    SignedAdjustment,
    SignedDecision,
    SignedTopUpCredit,
)

_DECISIONS: Final[Mapping[int, Callable[[bytes], CaseDecision]]] = {
    Kind.CASE_DECISION: decode_case_decision,
    Kind.CASE_RULING: decode_case_ruling,
}
MANAGER_CLAIM_KINDS: Final = (Kind.CASE_DECISION, Kind.CASE_RULING, Kind.TOP_UP_CREDIT, *ADJUSTMENT_KINDS)
TOP_UP_CLAIM_KINDS: Final = (Kind.KEPT_TOP_UP, Kind.COMPLETED_TOP_UP)
"""The two entries of tills that together stand in for a manager's adjustment."""

type ManagerClaim = CaseDecision | TopUpCredit | ManagerAdjustment


def decode_manager_claim(kind: int, body: bytes) -> ManagerClaim:
    """Decode a body of one of :data:`MANAGER_CLAIM_KINDS`, or raise `PeerError`."""
    if kind in ADJUSTMENT_KINDS:
        return decode_manager_adjustment(body, kind)
    return _DECISIONS.get(kind, decode_top_up_credit)(body)


def decision_claim(decision: ManagerClaim, entry_id: bytes, log: int, seq: int) -> ReimbursementClaim:
    claim = partial(ReimbursementClaim, tap_id=b"", entry_id=entry_id, log=log, seq=seq, decision=decision.encode())
    if isinstance(decision, CaseDecision):
        return claim(consumed=decision.consumed, amount_minor=decision.amount_minor, kind=int(decision.kind))
    if isinstance(decision, TopUpCredit):
        return claim(consumed=b"", amount_minor=decision.amount_minor, kind=int(Kind.TOP_UP_CREDIT))
    return claim(consumed=b"", amount_minor=0, kind=int(Kind.MANAGER_ADJUSTMENT))  # Also for a refund.


def top_up_claim(
    kind: int, body: bytes, author: int, position: tuple[bytes, int, int]
) -> tuple[bytes, ReimbursementClaim]:
    """Return the wristband and the claim for one of :data:`TOP_UP_CLAIM_KINDS`, or raise `PeerError`.

    `author` is the till's serial, and `position` has the entry's id prefix, log number and seq.
    """
    if kind == Kind.KEPT_TOP_UP:
        tap = decode_kept_top_up(body).tap
        card, body = tap.card, CompletedTopUp(tap.tap_id, tap.card, tap.amount_minor, author).payment
    else:
        card = decode_completed_top_up(body).card
    return card, ReimbursementClaim(b"", b"", 0, *position, body, int(kind))


def may_open_case(claim: ReimbursementClaim) -> bool:
    """Return False for a claim that can change only the balance."""
    return claim.kind != Kind.MANAGER_ADJUSTMENT and claim.kind not in TOP_UP_CLAIM_KINDS


def signed_decisions(claims: Iterable[ReimbursementClaim]) -> Iterator[SignedDecision]:
    for claim in claims:
        if claim.decision and claim.kind in _DECISIONS:
            yield SignedDecision(_DECISIONS[claim.kind](claim.decision), claim.entry_id, claim.log, claim.seq)


def signed_top_up_credits(claims: Iterable[ReimbursementClaim]) -> Iterator[SignedTopUpCredit]:
    for claim in claims:
        if claim.kind == Kind.TOP_UP_CREDIT:
            yield SignedTopUpCredit(decode_top_up_credit(claim.decision), claim.entry_id, claim.log, claim.seq)


def signed_adjustments(claims: Iterable[ReimbursementClaim]) -> Iterator[SignedAdjustment]:
    """Yield the managers' adjustments, and the completions whose payment is among these claims."""
    claims = list(claims)
    kept = {claim.decision for claim in claims if claim.kind == Kind.KEPT_TOP_UP}
    for claim in claims:
        if claim.kind == Kind.MANAGER_ADJUSTMENT:
            yield SignedAdjustment(decode_manager_adjustment(claim.decision), claim.entry_id, claim.log, claim.seq)
        elif claim.kind == Kind.COMPLETED_TOP_UP:
            completed = decode_completed_top_up(claim.decision)
            if completed.payment in kept:
                yield SignedAdjustment(completed.as_adjustment(), claim.entry_id, claim.log, claim.seq)


def has_adjustment(claims: Iterable[ReimbursementClaim], reasons: tuple[int, ...]) -> bool:
    return any(_reason_of(claim) in reasons for claim in claims)


def _reason_of(claim: ReimbursementClaim) -> int | None:
    """Every wristband may have an expiry, so decode nothing: the reason is the byte after the array's header."""
    if claim.kind == Kind.MANAGER_ADJUSTMENT:
        return claim.decision[1]
    return Reason.MISSING_TAPS if claim.kind == Kind.COMPLETED_TOP_UP else None
