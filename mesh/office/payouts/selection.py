"""Which of a wristband's claims is paid.

* A correction replaces the claim that it corrects.
* A returned transfer ends its claim for good. It also ends the claims that were made before the transfer, unless the
  organiser chooses one of them.
* Claims for the same account, or several donations, count as one. The newest is paid.
* Claims for different accounts compete, and none is paid until the organiser has rejected the others.
* A claim stays in force after it is paid, so a late credit goes to the same account.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from mesh.office.payouts.claim import Claim, without_corrected
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout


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


def classify_claims(claims: Sequence[StoredClaim], payouts: Sequence[SignedPayout]) -> dict[bytes, ClaimStatus]:
    """Return the status of one wristband's claims, by id. At most one is active."""
    decisions = {stored.claim.id: stored.decision for stored in claims}
    returns = [payout for payout in payouts if payout.state is PayoutState.RETURNED]
    returned_ids = {payout.body.claim for payout in returns}
    ended_ms = max((payout.time_ms for payout in returns), default=-1)
    statuses = dict.fromkeys(decisions, ClaimStatus.REPLACED)
    statuses |= {one: ClaimStatus.REJECTED for one, decision in decisions.items() if decision is Decision.REJECTED}
    statuses |= dict.fromkeys(returned_ids & decisions.keys(), ClaimStatus.RETURNED)
    live = [
        claim
        for claim in without_corrected(stored.claim for stored in claims)
        if statuses[claim.id] is ClaimStatus.REPLACED
        and (claim.time_ms > ended_ms or decisions[claim.id] is Decision.CHOSEN)
    ]
    newest = {destination(claim): claim for claim in live}
    is_contested = any(claim.contested and decisions[claim.id] is None for claim in live)
    status = ClaimStatus.COMPETING if len(newest) > 1 or is_contested else ClaimStatus.ACTIVE
    return statuses | {claim.id: status for claim in newest.values()}
