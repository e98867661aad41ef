"""The standard outcomes of what else holds a balance back (spec/closing.md, "Held balances").

* Ticket credit that was loaded twice, or cancelled, is taken back as far as the balance goes. Nobody paid for it.
* A manager's correction is cancelled once the tap that it stood for has arrived, so that the money counts once.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from mesh.messages import _
from mesh.office.closing.outcome import Answers, Outcome, Scope, as_entries
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import event_config
from mesh.office.tickets.charges import draft_ticket_charge
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.stale_adjustments import stale_adjustments
from mesh.payments.views.payable import Hold
from mesh.payments.views.stand_ins import as_stand_in, find_arrivals, is_stand_in
from mesh.payments.views.tickets.duplicates import all_duplicates, duplicates_on
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding
from mesh.values import replace

_IN_DOUBT: Final = _("Adjustments that later entries put in doubt")


def ticket_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views = holdings.views
    money = event_config(views).currency.format
    for duplicate in list(all_duplicates(views.tickets) if only is None else duplicates_on(views.tickets, only)):
        if not duplicate.open_minor:
            continue
        row_id = duplicate.load.entry_id.hex()[:12]
        chosen = answers.changes.get(row_id, "charge")
        charge, *cancellations = draft_ticket_charge(holdings, duplicate, Counter())
        if chosen == "waive":
            charge = replace(charge, wristband_minor=0)
        if duplicate.open_minor < 0:
            detail = _("{amount} of ticket {ticket} was charged, but is valid again.")
            options: dict[str, str] = {"charge": _("Give it back")}
        else:
            cancelled = _("{amount} of ticket {ticket} was cancelled after it was loaded.")
            detail = cancelled if duplicate.cancelled_minor else _("{amount} of ticket {ticket} was loaded twice.")
            options = {"charge": _("Take it back"), "waive": "Let the guest keep it"}
        yield Outcome(
            id=row_id,
            topic=_("Ticket credit"),
            card=charge.card,
            detail=detail.format(
                amount=money(abs(duplicate.open_minor)), ticket=ticket_number(duplicate.load.body.ticket)
            ),
            options=options,
            chosen=chosen,
            entries=as_entries(superseding(views.cards.account(body.card), body) for body in (charge, *cancellations)),
            guest_minor=charge.wristband_minor - sum(earlier.wristband_minor for earlier in duplicate.charges),
            explains=[Hold.DUPLICATE_CREDIT, ClaimHold.TICKET_OVERCHARGED],
        )


def stale_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views = holdings.views
    # A correction between two wristbands has two adjustments with one subject, which are decided together.
    by_subject = {
        stale.body.subject: stale
        for stale in stale_adjustments(views, holdings.batches, views.tickets, only)
        if not is_stand_in(stale.body)
    }
    for body, text, _remedy in by_subject.values():
        row_id = adjustment_id(body)
        if body.reason is Reason.CORRECTION:
            options: dict[str, str] = {"cancel": _("Cancel it")}
        else:
            options = {"keep": _("Keep it"), "cancel": "Cancel it"}
        chosen = answers.changes.get(row_id, next(iter(options)))
        similar = views.cards.adjustments(body.reason, only=only)
        parts = [signed.body for signed in similar if signed.body.subject == body.subject]
        if chosen == "cancel":
            parts = [part.cancelled() for part in parts]
        yield Outcome(
            id=row_id,
            topic=_IN_DOUBT,
            card=body.card,
            other_cards={part.card for part in parts},
            detail=text,
            options=options,
            chosen=chosen,
            entries=as_entries(superseding(views.cards.account(part.card), part) for part in parts),
            guest_minor=-body.wristband_minor if chosen == "cancel" else 0,
            explains=[ClaimHold.STALE_ADJUSTMENT],
        )


def stand_in_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    """Cancel each stand-in whose register has further taps. A new one stands in for whatever is still missing."""
    cards = holdings.views.cards
    money = event_config(holdings.views).currency.format
    corrections = (signed.body for signed in cards.adjustments(Reason.CORRECTION, only=only))
    arrivals = (arrival for body in filter(is_stand_in, corrections) for arrival in find_arrivals(cards, body.card))
    for body, arrived_minor in dict.fromkeys(arrivals):
        row_id = adjustment_id(body)
        chosen = answers.changes.get(row_id, "cancel")
        rest = as_stand_in(cards, body, arrived_minor if chosen == "cancel" else 0)
        parts = [body.cancelled(), rest] if rest.wristband_minor else [body.cancelled()]
        detail = _("A correction of {amount} stands in for taps of which {arrived} has arrived.")
        yield Outcome(
            id=row_id,
            topic=_IN_DOUBT,
            card=body.card,
            detail=detail.format(amount=money(abs(body.wristband_minor)), arrived=money(arrived_minor)),
            options={"cancel": _("Cancel that part"), "keep": "Keep it, for another tap"},
            chosen=chosen,
            entries=as_entries(superseding(cards.account(body.card), part) for part in parts),
            guest_minor=rest.wristband_minor - body.wristband_minor,
            explains=[ClaimHold.STALE_ADJUSTMENT],
        )
