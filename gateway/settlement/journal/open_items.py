"""What no account of the journal shows: the possible cost of doubts, and the claims that await an answer."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

from gateway.settlement.accounting.takings import PlacedAdjustment
from gateway.settlement.reports.sellers import Sellers
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import entry_reader, plan_run
from mesh.office.payouts.selection import StoredClaim
from mesh.payments.entries.takings import TillNight
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import LostDevice
from mesh.payments.views.wristbands.answers import unreimbursed_clones


class Risk(StrEnum):
    CLONES = "clones"
    REPLACEMENTS = "replacements"
    REJECTED = "rejected"
    RESERVATIONS = "reservations"


def find_risks(
    holdings: Holdings, placed: Iterable[PlacedAdjustment], sellers: Sellers, lost: Iterable[LostDevice]
) -> dict[Risk, int]:
    """Return what the organiser may yet bear, beyond the losses."""
    released = holdings.views.approvals.released_unused({key_id(device.log_key) for device, _ in lost})
    return {
        Risk.CLONES: sum(unreimbursed_clones(HeldCases(holdings)).values()),
        Risk.REPLACEMENTS: _possible_replacements_minor(holdings, placed, sellers),
        Risk.REJECTED: _rejected_minor(holdings),
        Risk.RESERVATIONS: sum(approval.amount_minor for approval in released),
    }


def _possible_replacements_minor(holdings: Holdings, placed: Iterable[PlacedAdjustment], sellers: Sellers) -> int:
    """Once the treasurer has stated what arrived, a replacement is a shortage instead."""
    total_minor = 0
    for adjustment in placed:
        body = adjustment.body
        if not body.may_be_replacement:
            continue
        till = None
        if body.serial and sellers.holder(body.serial, adjustment.night, adjustment.bar) != ORGANISER:
            till = TillNight(body.serial, adjustment.night)
        if holdings.views.takings.latest(till) is None:
            total_minor += body.top_ups_minor
    return total_minor


def _rejected_minor(holdings: Holdings) -> int:
    """A rejection stores no amounts, so draft its taps again."""
    bodies = (signed.body for signed in holdings.views.cards.adjustments())
    decided = {(body.card, body.subject): body for body in bodies if body.posts_taps}
    search = TapSearch(holdings.views, entry_reader(holdings))
    total_minor = 0
    for taps in search.find((card for card, _ in decided), with_posted=True):
        draft = taps.draft
        posted = decided.get((draft.card, draft.subject))
        if posted is None:
            continue
        if draft.gap is None:
            total_minor += max(0, draft.wristband_minor - posted.wristband_minor)  # A rejected debit is a loss already.
        elif posted.wristband_minor != draft.wristband_minor or not any(posted.amounts):
            total_minor += abs(draft.sales_minor - posted.sales_minor) + abs(draft.top_ups_minor - posted.top_ups_minor)
    return total_minor


def count_unanswered(holdings: Holdings, claims: Iterable[StoredClaim]) -> int:
    """Count the claimed wristbands that may be due something, also if their balance has expired."""
    plan = plan_run(holdings, claims)
    payable = {payment.claim.wristband for payment in plan.payments}
    waiting = {held.wristband for held in plan.held if held.amount_minor or ClaimHold.UNKNOWN_WRISTBAND in held.reasons}
    return len(payable | waiting)
