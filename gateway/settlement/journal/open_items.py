"""What no account of the journal shows: the possible cost of doubts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from enum import StrEnum

from gateway.settlement.accounting.takings import PlacedAdjustment
from gateway.settlement.reports.sellers import Sellers
from mesh.office.closing.cases import unreimbursed_after_blocks
from mesh.office.closing.untrusted_sales import withheld_sales_minor
from mesh.office.traders.lost_tills import LostTill
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.entries.takings import TillNight
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.lost_devices import LostDevice
from mesh.payments.views.night.stale_adjustments import cancelled_as_repeats_minor
from mesh.payments.views.wristbands.answers import unreimbursed_clones
from mesh.payments.views.wristbands.late_cash import charged_cash_minor


class Risk(StrEnum):
    CLONES = "clones"
    REPLACEMENTS = "replacements"
    ALLOWANCES = "allowances"
    CASH_PAYOUTS = "cash_payouts"
    BLOCKS = "blocks"
    REJECTED = "rejected"
    GUESSED = "guessed"
    CORRECTIONS = "corrections"
    RESERVATIONS = "reservations"
    REFUNDS = "refunds"


def find_risks(
    holdings: Holdings,
    placed: Iterable[PlacedAdjustment],
    sellers: Sellers,
    lost: Iterable[LostDevice],
    at_traders: Mapping[TillNight, LostTill],
) -> dict[Risk, int]:
    """Return what the organiser may yet bear, beyond the losses."""
    released = holdings.views.approvals.released_unused({key_id(device.log_key) for device, _ in lost})
    decided = list(find_decided(holdings.views, entry_reader(holdings)))
    cards = holdings.views.cards
    unpaid = _possibly_unpaid_credits(holdings, placed, sellers, at_traders)
    return {
        Risk.CLONES: sum(unreimbursed_clones(HeldCases(holdings)).values()),
        Risk.REPLACEMENTS: unpaid[Risk.REPLACEMENTS],
        Risk.ALLOWANCES: unpaid[Risk.ALLOWANCES],
        Risk.CASH_PAYOUTS: sum(charged_cash_minor(cards, card) for card in cards.case_candidates()),
        Risk.BLOCKS: sum(unreimbursed_after_blocks(holdings).values()),
        Risk.REJECTED: sum(taps.rejected_minor(posted) for taps, posted in decided) + withheld_sales_minor(holdings),
        Risk.GUESSED: sum(abs(posted.sales_minor) for taps, posted in decided if taps.is_party_guessed),
        Risk.CORRECTIONS: cancelled_as_repeats_minor(holdings.views),
        Risk.RESERVATIONS: sum(approval.amount_minor for approval in released),
        Risk.REFUNDS: _possibly_voided_refunds_minor(holdings, (posted for _, posted in decided)),
    }


def _possibly_voided_refunds_minor(holdings: Holdings, posted: Iterable[ManagerAdjustment]) -> int:
    """A lost till's void looks like a top-up, and then does not cancel a manager's refund of the same sale."""
    credits_minor = Counter[tuple[bytes, int | None]]()
    for body in posted:
        if body.is_unverified and body.top_ups_minor > 0:
            credits_minor[body.card, body.serial] += body.top_ups_minor
    total_minor = 0
    for (card, serial), credit_minor in credits_minor.items():
        adjustments = (signed.body for signed in holdings.views.cards.account(card).adjustments)
        refunded_minor = sum(body.wristband_minor for body in adjustments if body.purchase and body.serial == serial)
        total_minor += min(credit_minor, refunded_minor)
    return total_minor


def _possibly_unpaid_credits(
    holdings: Holdings, placed: Iterable[PlacedAdjustment], sellers: Sellers, at_traders: Mapping[TillNight, LostTill]
) -> Counter[Risk]:
    """Once the treasurer has stated what arrived, a replacement or an allowance is a shortage instead."""
    unpaid = Counter[Risk]()
    for adjustment in placed:
        body = adjustment.body
        if not body.is_unverified or body.top_ups_minor < 0:
            continue
        risk = Risk.REPLACEMENTS if body.may_be_replacement else None
        if body.serial and sellers.holder(body.serial, adjustment.night, adjustment.bar) != ORGANISER:
            till = at_traders.get(TillNight(body.serial, adjustment.night))
            is_open = till is not None and till.credits.awaits_takings
        else:
            is_open = holdings.views.takings.latest() is None
            if holdings.views.has_allowances():
                risk = Risk.ALLOWANCES
        if is_open and risk is not None:
            unpaid[risk] += body.top_ups_minor
    return unpaid
