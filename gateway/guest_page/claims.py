"""The rules for the claims on one wristband (docs/spec/claims.md). No I/O.

A photo of the access code is enough to claim, so the page cannot tell the guest from a thief. It therefore never lets
one browser remove or block another's claim unnoticed: the office learns of the competition, and decides.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from gateway.guest_page.claim_store import StoredClaim
from gateway.guest_page.statement import Statement
from mesh.limits import CLAIM_VERSIONS_MAX, CLAIMS_PER_WRISTBAND_MAX
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.page_holds import PageHold
from mesh.office.payouts.payee import Payee
from mesh.payments.views.wristbands.payouts import PayoutState


@dataclass(frozen=True, slots=True)
class WristbandClaims:
    """A wristband's claims as one browser sees them."""

    statement: Statement
    stored: Sequence[StoredClaim]
    browser: bytes
    holds: Sequence[PageHold] = ()
    """What the office's latest plan for a run held back."""

    @property
    def open(self) -> list[StoredClaim]:
        """The latest version of each claim, oldest first. A returned transfer ends all that were made before it."""
        latest = {claim.original: claim for claim in self.stored}
        returned = [payout for payout in self.statement.payouts if payout.state is PayoutState.RETURNED]
        return [
            claim
            for claim in self.stored
            if latest[claim.original] is claim
            and all(claim.time_ms > payout.time_ms and claim.id != payout.body.claim for payout in returned)
        ]

    @property
    def own(self) -> StoredClaim | None:
        return next((claim for claim in self.open if claim.browser == self.browser), None)

    @property
    def are_competing(self) -> bool:
        return len(self.open) > 1 or any(claim.is_contested for claim in self.open)

    @property
    def can_claim(self) -> bool:
        """False for a replaced wristband, even after a late credit: whoever found it can get its code."""
        return self.statement.may_be_owed and not self.statement.is_replaced

    def add(self, claim_id: bytes, now_ms: int, payee: Payee | None) -> tuple[Claim, list[bytes]]:
        """Return this browser's new claim, and the ids of the stored ones that must make room for it.

        A claim that a payout names is never dropped, because a restored office needs it to export the run again.
        """
        # Order must not depend on the agreement of the page's clock with itself or with the office's.
        earlier = [claim.time_ms for claim in self.stored] + [payout.time_ms for payout in self.statement.payouts]
        time_ms, wristband = max(now_ms, max(earlier, default=0) + 1), self.statement.wristband
        named = {payout.body.claim for payout in self.statement.payouts}
        unnamed = [claim for claim in self.stored if claim.id not in named]
        if (own := self.own) is not None:
            versions = [claim.id for claim in unnamed if claim.original == own.original]
            oldest = versions[: 1 - CLAIM_VERSIONS_MAX]
            return Claim(claim_id, wristband, time_ms, payee, own.original, own.is_contested), oldest
        others = [claim for claim in self.open if claim.id not in named]
        if len(others) < CLAIMS_PER_WRISTBAND_MAX:
            return Claim(claim_id, wristband, time_ms, payee), []
        newest = [claim.id for claim in unnamed if claim.original == others[-1].original]
        return Claim(claim_id, wristband, time_ms, payee, contested=True), newest
