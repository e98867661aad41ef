"""Which of a wristband's claims is paid (spec/claims.md, "Several claims on one wristband").

* A correction replaces the claim that it corrects.
* A returned transfer ends its claim for good. It also ends the claims that were made before the transfer, unless the
  organiser chooses one of them.
* Claims for the same account, or several donations, count as one. The newest is paid.
* Claims for different accounts compete, and none is paid until the organiser has rejected the others.
* A claim stays in force after it is paid, so a late credit goes to the same account.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import product

from mesh.office.payouts.claim import Claim, without_corrected
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout
from mesh.payments.views.wristbands.view import WristbandsView


class Decision(StrEnum):
    CHOSEN = "chosen"
    REJECTED = "rejected"


class ClaimStatus(StrEnum):
    ACTIVE = "active"
    COMPETING = "competing"
    REPLACED = "replaced"
    REJECTED = "rejected"
    RETURNED = "returned"


@dataclass(frozen=True, slots=True)
class StoredClaim:
    claim: Claim
    from_page: bool = False
    decision: Decision | None = None


def destination(claim: Claim) -> str | None:
    """Return the account to pay, or None for a donation."""
    if claim.payee is None:
        return None
    payee = claim.payee.canonical()
    return payee.bic + payee.account


def by_wristband(claims: Iterable[StoredClaim]) -> dict[bytes, list[StoredClaim]]:
    """Group claims, in order of wristband id."""
    groups = defaultdict[bytes, list[StoredClaim]](list)
    for stored in claims:
        groups[stored.claim.wristband].append(stored)
    return dict(sorted(groups.items()))


def current_claims(
    claims: Iterable[StoredClaim], cards: WristbandsView
) -> dict[bytes, tuple[StoredClaim, ClaimStatus]]:
    """Return the claim that keeps each balance owed: one in force, or else one whose transfer was returned."""
    current: dict[bytes, tuple[StoredClaim, ClaimStatus]] = {}
    for wristband, group in by_wristband(claims).items():
        statuses = classify_claims(group, cards.payouts.of(wristband))
        for status, stored in product((ClaimStatus.ACTIVE, ClaimStatus.COMPETING, ClaimStatus.RETURNED), group):
            if statuses[stored.claim.id] is status:
                current.setdefault(wristband, (stored, status))
    return current


def classify_claims(claims: Sequence[StoredClaim], payouts: Sequence[SignedPayout]) -> dict[bytes, ClaimStatus]:
    """Return the status of one wristband's claims, by id. At most one is active."""
    decisions = {stored.claim.id: stored.decision for stored in claims}
    returns = [payout for payout in payouts if payout.state is PayoutState.RETURNED]
    returned_ids = {payout.body.claim for payout in returns}
    last_returned_payout_ms = max((payout.time_ms for payout in returns), default=-1)

    ended: dict[bytes, ClaimStatus] = {}
    for claim_id, decision in decisions.items():
        if decision is Decision.REJECTED:
            ended[claim_id] = ClaimStatus.REJECTED
        elif claim_id in returned_ids:
            ended[claim_id] = ClaimStatus.RETURNED

    candidates: list[Claim] = []  # Oldest first.
    for claim in without_corrected(stored.claim for stored in claims):
        if claim.id in ended:
            continue
        is_newer_than_returned_payouts = claim.time_ms > last_returned_payout_ms
        if is_newer_than_returned_payouts or decisions[claim.id] is Decision.CHOSEN:
            candidates.append(claim)

    newest_by_account = {destination(claim): claim for claim in candidates}
    # The guest page dropped a claim to make room for a contested one, and that may have named another account.
    has_unseen_competitor = any(claim.contested and decisions[claim.id] is None for claim in candidates)
    are_competing = len(newest_by_account) > 1 or has_unseen_competitor

    statuses = dict.fromkeys(decisions, ClaimStatus.REPLACED) | ended
    for claim in newest_by_account.values():
        statuses[claim.id] = ClaimStatus.COMPETING if are_competing else ClaimStatus.ACTIVE
    return statuses
