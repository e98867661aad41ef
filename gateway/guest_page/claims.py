"""The rules for the claims on one wristband (docs/spec/claims.md). No I/O.

A photo of the access code is enough to claim, so the page cannot tell the guest from a thief. It therefore never lets
one browser remove or block another's claim unnoticed: the office learns of the competition, and decides.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations

from gateway.guest_page.claim_store import StoredClaim
from gateway.guest_page.statement import Statement
from mesh.limits import CLAIM_VERSIONS_MAX, CLAIMS_PER_WRISTBAND_MAX
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.page_holds import OfficeClaim, PageHold
from mesh.office.payouts.payee import Payee
from mesh.office.payouts.selection import Decision
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout


@dataclass(frozen=True, slots=True)
class WristbandClaims:
    """A wristband's claims as one browser sees them."""

    statement: Statement
    stored: Sequence[StoredClaim]
    browser: bytes
    holds: Sequence[PageHold] = ()
    """What the office's latest plan for a run held back."""
    from_office: Sequence[OfficeClaim] = ()

    @property
    def known(self) -> list[StoredClaim]:
        """The page's claims and the office's, oldest first. Those that only the office has belong to no browser."""
        claims = {claim.id: claim for claim in self.stored}
        for claim_id, original, time_ms, ending, *_ in self.from_office:
            if ending is None:
                continue
            wristband = self.statement.wristband
            listed = StoredClaim(claim_id, wristband, time_ms, original, not ending, False, b"", b"", ending)
            claims.setdefault(claim_id, listed)
        return sorted(claims.values(), key=lambda claim: claim.time_ms)

    def find(self, claim_id: bytes) -> StoredClaim | None:
        return next((claim for claim in self.known if claim.id == claim_id), None)

    def decision(self, claim_id: bytes) -> Decision | None:
        return next((claim.decision for claim in self.from_office if claim.id == claim_id), None)

    def have_same_account(self, one: StoredClaim, other: StoredClaim) -> bool:
        """The office compares whole numbers. Until it has seen both claims, the page has only their endings."""
        accounts = {claim.id: claim.account_id for claim in self.from_office}
        if one.id in accounts and other.id in accounts:
            return accounts[one.id] == accounts[other.id]
        return _apparent_account(one) == _apparent_account(other)

    @property
    def returned(self) -> list[SignedPayout]:
        return [payout for payout in self.statement.payouts if payout.state is PayoutState.RETURNED]

    @property
    def standing(self) -> list[SignedPayout]:
        """The payouts that were neither cancelled nor returned."""
        return [payout for payout in self.statement.payouts if not payout.is_reversed]

    @property
    def _latest_versions(self) -> list[StoredClaim]:
        latest = {claim.original: claim for claim in self.known}
        return sorted(latest.values(), key=lambda claim: claim.time_ms)

    @property
    def open(self) -> list[StoredClaim]:
        """The claims in force, oldest first, by the rules of :mod:`mesh.office.payouts.selection`."""
        return [claim for claim in self._latest_versions if self._is_in_force(claim)]

    def _is_in_force(self, claim: StoredClaim) -> bool:
        decision = self.decision(claim.id)
        if decision is Decision.REJECTED or any(payout.body.claim == claim.id for payout in self.returned):
            return False
        return decision is Decision.CHOSEN or not self.predates_return(claim)

    def predates_return(self, claim: StoredClaim) -> bool:
        return any(claim.time_ms <= payout.time_ms for payout in self.returned)

    @property
    def own(self) -> StoredClaim | None:
        """This browser's newest claim in force. It has two if a return was corrected after it had claimed again."""
        return next((claim for claim in reversed(self.open) if claim.browser == self.browser), None)

    @property
    def rejected(self) -> list[StoredClaim]:
        """The rejected claims whose accounts are not paid anyway. Empty if this browser has a claim in force."""
        if self.own is not None:
            return []
        sent = (self.find(payout.body.claim) for payout in self.standing if payout.was_released)
        accepted = [*self.open, *filter(None, sent)]
        return [
            claim
            for claim in self._latest_versions
            if self.decision(claim.id) is Decision.REJECTED
            if not any(self.have_same_account(claim, other) for other in accepted)
        ]

    def resembles_rejected(self, claim: StoredClaim) -> bool:
        """Return True if the sender of a rejected claim would take this claim's ending for their own account's."""
        others = (one for one in self.rejected if not self.have_same_account(one, claim))
        return any(one.account_ending == claim.account_ending for one in others)

    @property
    def are_competing(self) -> bool:
        claims = self.open
        has_unseen_competitor = any(claim.is_contested and self.decision(claim.id) is None for claim in claims)
        return has_unseen_competitor or not all(self.have_same_account(*pair) for pair in combinations(claims, 2))

    def is_stopped(self, payout: SignedPayout) -> bool:
        """Return True if the export will leave this payout out, because the claims have changed since it was signed."""
        claim = self.find(payout.body.claim)
        has_ended = claim is not None and claim not in self.open
        return payout.state is PayoutState.PENDING and (has_ended or self.are_competing)

    def visible_ending(self, claim_id: bytes) -> str:
        """Return the end of a claim's account, unless the visitor may have found the wristband, or it is unknown."""
        claim, statement = self.find(claim_id), self.statement
        may_be_finder = statement.is_replaced or statement.is_blocked or statement.was_reported_lost
        if claim is None or (may_be_finder and claim.browser != self.browser):
            return ""
        return claim.account_ending

    @property
    def can_claim(self) -> bool:
        """False for a replaced wristband, even after a late credit: whoever found it can get its code."""
        return self.statement.may_be_owed and not self.statement.is_replaced

    @property
    def accepts_claim(self) -> bool:
        """True also for a form that was opened in time, if it can keep money from going to the wrong account."""
        return self.can_claim or self.own is not None or (bool(self.standing) and not self.statement.is_replaced)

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
        others = [claim for claim in self.open if claim in unnamed]
        if len(others) < CLAIMS_PER_WRISTBAND_MAX:
            return Claim(claim_id, wristband, time_ms, payee), []
        newest = [claim.id for claim in unnamed if claim.original == others[-1].original]
        return Claim(claim_id, wristband, time_ms, payee, contested=True), newest


def _apparent_account(claim: StoredClaim) -> str | bytes | None:
    return None if claim.is_donation else claim.account_ending or claim.id
