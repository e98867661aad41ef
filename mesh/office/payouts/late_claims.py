"""Claims that arrive after their wristband's payout was signed (spec/payout-runs.md, "Late claims")."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from mesh.office.payouts.claim import Claim
from mesh.office.payouts.payee import Payee
from mesh.office.payouts.selection import ClaimStatus, StoredClaim, by_wristband, classify_claims
from mesh.payments.views.wristbands.payouts import SignedPayout
from mesh.payments.views.wristbands.view import WristbandsView


class LateClaim(NamedTuple):
    claim: Claim
    payout: SignedPayout


def find_late_claims(claims: Iterable[StoredClaim], cards: WristbandsView) -> Iterator[LateClaim]:
    """Yield the claims in force that name another holder or account than their wristband's latest payout."""
    for wristband, group in by_wristband(claims).items():
        payouts = cards.payouts.of(wristband) if len(group) > 1 else ()
        standing = [payout for payout in payouts if not payout.is_reversed]
        by_id = {stored.claim.id: stored.claim for stored in group}
        if not standing or (paid := by_id.get(standing[-1].body.claim)) is None:
            continue
        for claim_id, status in classify_claims(group, payouts).items():
            if status in {ClaimStatus.ACTIVE, ClaimStatus.COMPETING} and _payee(by_id[claim_id]) != _payee(paid):
                yield LateClaim(by_id[claim_id], standing[-1])


def _payee(claim: Claim) -> Payee | None:
    return claim.payee and claim.payee.canonical()
