"""Read the journal's inputs from stored logs and the office's claims."""

from collections.abc import Sequence
from pathlib import Path

from gateway.settlement.checkpoint import ServiceHoldings
from gateway.settlement.journal.entries import EventJournal, build_journal
from gateway.settlement.reports.sellers import Sellers
from gateway.settlement.reports.takings_report import stored_takings
from mesh.errors import StorageError
from mesh.office.payouts.claim_store import CLAIMS_FILE
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.selection import StoredClaim
from mesh.office.payouts.unpaid import find_unpaid
from mesh.payments.views.night.assemble import NightReporter
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.scope import WHOLE_EVENT, with_nights
from mesh.payments.views.wristbands.payout_totals import PayoutTotals
from mesh.shell.system.clock import unix_ms
from mesh.values import replace


def read_journal(holdings: Holdings, claims: Sequence[StoredClaim] | None = None) -> EventJournal:
    """Read every sale. The ledger does that faster, because it has validated them already."""
    scope = with_nights(WHOLE_EVENT, holdings.views)
    takings = (
        holdings.takings(scope=scope) if isinstance(holdings, ServiceHoldings) else stored_takings(holdings, scope)
    )
    reporter = NightReporter(holdings, unix_ms(), None, None)
    journal = build_journal(holdings, reporter, reporter.report(), takings, Sellers(holdings))
    return add_claims(journal, holdings, claims)


def add_claims(journal: EventJournal, holdings: Holdings, claims: Sequence[StoredClaim] | None) -> EventJournal:
    """Count the claimed wristbands that may be due something, also if their balance has expired."""
    if claims is None:
        return journal
    return replace(journal, unanswered_claims=len(find_unpaid(holdings, claims)))


def read_unpaid_claims(venue: Path, payouts: PayoutTotals, index: dict[bytes, bytes]) -> list[StoredClaim] | None:
    """Return all claims of the wristbands that have an unpaid one. `index` caches each claim's wristband."""
    if not (venue / CLAIMS_FILE).exists():
        return []
    try:
        with open_claims(venue) as claims:
            unpaid = claims.store.unrejected_ids() - payouts.paid_claims
            if not unpaid:
                return []  # Building the index decrypts every claim.
            claims.store.load_of((), index)
            return claims.store.load_of({index[claim] for claim in unpaid & index.keys()}, index)
    except StorageError:
        return None  # The books need no claims, and the verdict says that it lacks them.
