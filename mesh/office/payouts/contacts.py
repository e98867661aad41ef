"""The guests whom the organiser should write to, because their claims will not be paid as they are."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from mesh.office.payouts.claim import Claim
from mesh.office.payouts.holds import REASON_TEXTS
from mesh.office.payouts.planning import plan_run
from mesh.office.payouts.selection import ClaimStatus, StoredClaim, by_wristband, classify_claims
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.payable import assess_payable


class Contact(NamedTuple):
    claim: Claim
    amount_minor: int
    reason: str


def find_contacts(holdings: Holdings, claims: Sequence[StoredClaim]) -> Iterator[Contact]:
    """Yield the claims that a run would hold back, then those that have ended while money is still owed."""
    views, groups = holdings.views, by_wristband(claims)
    statuses = {card: classify_claims(group, views.cards.payouts.of(card)) for card, group in groups.items()}

    def having(card: bytes, *wanted: ClaimStatus) -> list[Claim]:
        return [one.claim for one in groups[card] if statuses[card][one.claim.id] in wanted]

    for held in plan_run(holdings, claims).held:
        for claim in having(held.wristband, ClaimStatus.ACTIVE, ClaimStatus.COMPETING):
            yield Contact(claim, held.amount_minor, "; ".join(REASON_TEXTS[reason] for reason in held.reasons))
    for card in (card for card in groups if not having(card, ClaimStatus.ACTIVE, ClaimStatus.COMPETING)):
        if amount_minor := assess_payable(views, card, entry_reader(holdings)).amount_minor:
            ended = having(card, ClaimStatus.RETURNED, ClaimStatus.REJECTED) or having(card, *ClaimStatus)
            claim = max(ended, key=lambda one: one.time_ms)
            is_rejected = statuses[card][claim.id] is ClaimStatus.REJECTED
            cause = "the claim was rejected" if is_rejected else "the transfer was returned"
            yield Contact(claim, amount_minor, f"{cause}, so the guest must claim again")
