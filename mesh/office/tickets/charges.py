"""Draft the adjustments that deduct duplicate credit. What a wristband no longer has is the venue's loss."""

from collections import Counter
from collections.abc import Iterator

from mesh.office.adjustments.plan import AdjustmentPlan, CannotAdjust, make_plan
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.tickets.duplicates import Duplicate, all_duplicates, holders_of
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.replacements import with_predecessors


def plan_charges(holdings: Holdings, keep: str = "") -> AdjustmentPlan:
    """Charge every open duplicate. The wristband `keep` keeps its credit, even if it was charged before."""
    views = holdings.views
    kept = b""
    if keep:
        kept = find_wristband(keep, views.cards.known_cards())
        if not any(map(views.tickets.doubtful_tickets_of, with_predecessors(views.cards, kept))):
            raise CannotAdjust(f"wristband {wristband_number(kept)} has no credit that was loaded twice or cancelled")
    drafts = list[ManagerAdjustment]()
    notes = list[str]()
    charged = Counter[bytes]()
    for duplicate in all_duplicates(views.tickets, kept):
        if not duplicate.open_minor:
            continue
        adjustments = draft_ticket_charge(holdings, duplicate, charged)
        drafts += adjustments
        notes.append(" ".join(_describe(holdings, duplicate, adjustments[0])))
    return make_plan(views, drafts, notes=notes or ["No duplicate credit is open."])


def draft_ticket_charge(holdings: Holdings, duplicate: Duplicate, charged: Counter[bytes]) -> list[ManagerAdjustment]:
    """Charge the loaded wristband or one of its replacements, whichever has most (spec/money.md, "Ticket credit").

    A charge takes at most what is payable, and the venue bears the rest of the duplicate. `charged` has what the plan
    takes from each wristband so far, and is updated, so that two duplicates do not take the same money.
    """
    views = holdings.views
    available = dict[bytes, int]()
    for holder in holders_of(views.cards, duplicate.load.body.card):
        # The new charge replaces the earlier ones for this duplicate, so their money is available again.
        released_minor = -sum(earlier.wristband_minor for earlier in duplicate.charges if earlier.card == holder)
        charged[holder] -= released_minor
        payable_minor = assess_payable(views, holder, entry_reader(holdings)).amount_minor
        available[holder] = payable_minor - charged[holder]
    card = max(reversed(available), key=available.__getitem__)  # In a tie, the newest.
    debit_minor = max(0, min(duplicate.amount_minor, available[card]))
    charged[card] += debit_minor
    charge = ManagerAdjustment(
        reason=Reason.DUPLICATE_CREDIT,
        subject=duplicate.load.entry_id,
        card=card,
        wristband_minor=-debit_minor,
        top_ups_minor=-duplicate.amount_minor,
        night=current_night(find_nights(views)).number,
    )
    # It supersedes an earlier charge only on the same wristband (spec/money.md, "Adjustments").
    return [charge, *(earlier.cancelled() for earlier in duplicate.charges if earlier.card != card)]


def _describe(holdings: Holdings, duplicate: Duplicate, charge: ManagerAdjustment) -> Iterator[str]:
    money = event_config(holdings.views).currency.format
    number = wristband_number(charge.card)
    yield f"Ticket {ticket_number(duplicate.load.body.ticket)}:"
    if not duplicate.amount_minor:
        yield f"the charge of wristband {number} is cancelled, which restores {money(duplicate.refundable_minor)}."
        return
    yield f"wristband {number} gives back {money(-charge.wristband_minor)}."
    if charge.venue_cost_minor:
        yield f"The venue loses the other {money(charge.venue_cost_minor)}, which was spent or paid out."
