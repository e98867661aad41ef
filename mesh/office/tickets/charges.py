"""Draft the adjustments that deduct duplicate credit. What a wristband no longer has is the venue's loss."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from mesh.office.adjustments.plan import AdjustmentPlan, CannotAdjust, make_plan
from mesh.office.payouts.planning import entry_reader, event_config
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.tickets.duplicates import Duplicate, all_duplicates, holders_of
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.replacements import with_predecessors


def plan_charges(holdings: Holdings, keep: str = "") -> AdjustmentPlan:
    """Charge every open duplicate. The wristband `keep` keeps its credit, even if it was charged before."""
    views, kept = holdings.views, b""
    if keep:
        kept = find_wristband(keep, views.cards.known_cards())
        if not any(map(views.tickets.doubtful_tickets_of, with_predecessors(views.cards, kept))):
            raise CannotAdjust(f"wristband {wristband_number(kept)} has no credit that was loaded twice or cancelled")
    drafts, notes, charged = list[ManagerAdjustment](), list[str](), Counter[bytes]()
    for duplicate in (one for one in all_duplicates(views.tickets, kept) if one.open_minor):
        charge = _draft(holdings, duplicate, charged)
        drafts += [charge, *(one.cancelled() for one in duplicate.charges if one.card != charge.card)]
        notes.append(" ".join(_describe(holdings, duplicate, charge)))
    return make_plan(views, drafts, notes=notes or ["No duplicate credit is open."])


def _draft(holdings: Holdings, duplicate: Duplicate, charged: Counter[bytes]) -> ManagerAdjustment:
    """`charged` has the plan's earlier charges by wristband, and gains this one."""
    views, available = holdings.views, Counter[bytes]()
    for card in holders_of(views.cards, duplicate.load.body.card):
        earlier_minor = -sum(one.wristband_minor for one in duplicate.charges if one.card == card)
        charged[card] -= earlier_minor
        available[card] = assess_payable(views, card, entry_reader(holdings)).amount_minor - charged[card]
    card = max(reversed(available), key=available.__getitem__)
    debit_minor = max(0, min(duplicate.amount_minor, available[card]))
    charged[card] += debit_minor
    return ManagerAdjustment(
        reason=Reason.DUPLICATE_CREDIT,
        subject=duplicate.load.entry_id,
        card=card,
        wristband_minor=-debit_minor,
        top_ups_minor=-duplicate.amount_minor,
        night=current_night(find_nights(views)).number,
    )


def _describe(holdings: Holdings, duplicate: Duplicate, charge: ManagerAdjustment) -> Iterator[str]:
    money, number = event_config(holdings.views).currency.format, wristband_number(charge.card)
    yield f"Ticket {ticket_number(duplicate.load.body.ticket)}:"
    if not duplicate.amount_minor:
        yield f"the charge of wristband {number} is cancelled, which restores {money(duplicate.refundable_minor)}."
        return
    yield f"wristband {number} gives back {money(-charge.wristband_minor)}."
    if charge.venue_cost_minor:
        yield f"The venue loses the other {money(charge.venue_cost_minor)}, which was spent or paid out."
