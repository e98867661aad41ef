"""Convert managers' entries to and from the claims that devices and the ledger store beside a wristband's taps."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from mesh.core.kinds import Kind
from mesh.entries.case_decision import CaseDecision, decode_case_decision, decode_case_ruling
from mesh.entries.top_up_credit import TopUpCredit, decode_top_up_credit
from mesh.views.wristbands.account import ReimbursementClaim, SignedDecision, SignedTopUpCredit

_DECISIONS: Final[Mapping[int, Callable[[bytes], CaseDecision]]] = {
    Kind.CASE_DECISION: decode_case_decision,
    Kind.CASE_RULING: decode_case_ruling,
}
MANAGER_CLAIM_KINDS: Final = (Kind.CASE_DECISION, Kind.CASE_RULING, Kind.TOP_UP_CREDIT)


def decode_manager_claim(kind: int, body: bytes) -> CaseDecision | TopUpCredit:
    """Decode a body of one of :data:`MANAGER_CLAIM_KINDS`, or raise `PeerError`."""
    return _DECISIONS.get(kind, decode_top_up_credit)(body)


def decision_claim(decision: CaseDecision | TopUpCredit, entry_id: bytes, log: int, seq: int) -> ReimbursementClaim:
    consumed, kind = (
        (decision.consumed, decision.kind) if isinstance(decision, CaseDecision) else (b"", Kind.TOP_UP_CREDIT)
    )
    return ReimbursementClaim(consumed, b"", decision.amount_minor, entry_id, log, seq, decision.encode(), int(kind))


def signed_decisions(claims: Iterable[ReimbursementClaim]) -> Iterator[SignedDecision]:
    for claim in claims:
        if claim.decision and claim.kind in _DECISIONS:
            yield SignedDecision(_DECISIONS[claim.kind](claim.decision), claim.entry_id, claim.log, claim.seq)


def signed_top_up_credits(claims: Iterable[ReimbursementClaim]) -> Iterator[SignedTopUpCredit]:
    for claim in claims:
        if claim.kind == Kind.TOP_UP_CREDIT:
            yield SignedTopUpCredit(decode_top_up_credit(claim.decision), claim.entry_id, claim.log, claim.seq)
