"""The night report's problems about ticket credit that was loaded twice or cancelled, and about stale adjustments."""

from __future__ import annotations

from collections.abc import Iterator

from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.remedies import at_office
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.stale_adjustments import stale_adjustments
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.tickets.duplicates import all_duplicates, holders_of
from mesh.payments.views.wristbands.number import wristband_number
from mesh.remedies import ChargeDuplicates, advise


def ticket_problems(holdings: Holdings, wording: Wording) -> Iterator[Problem]:
    tickets = holdings.views.tickets
    for duplicate in (one for one in all_duplicates(tickets) if one.open_minor):
        body, amount = duplicate.load.body, wording.money(abs(duplicate.open_minor))
        number, ticket = wristband_number(body.card), ticket_number(body.ticket)
        left_minor = sum(tickets.cards.account(one).balance_minor for one in holders_of(tickets.cards, body.card))
        fate = (
            f"{amount} on wristband {number} is {'held back' if left_minor >= duplicate.open_minor else 'not paid for'}"
        )
        if duplicate.open_minor > 0 and duplicate.cancelled_minor:
            text = f"Ticket {ticket} was cancelled after it was loaded. {fate}."
        elif duplicate.open_minor > 0:
            places = " and ".join(
                f"{holdings.geneses[load.log_id].certificate.name} ({wording.clock(load.time_ms)})"
                for load in tickets.credit(body.ticket).loads
            )
            text = f"Ticket {ticket} was loaded at {places}. The duplicate {fate}."
        else:
            text = f"Wristband {number} was charged {amount} for ticket {ticket}, whose credit is now valid."
        remedy = advise("To settle it, ", at_office(ChargeDuplicates()))
        occurrence = duplicate.load.entry_id.hex()
        yield Problem("duplicate_credit", Severity.WARNING, number, text, remedy, abs(duplicate.open_minor), occurrence)
    for stale, text, remedy in stale_adjustments(holdings.views, holdings.batches, tickets):
        number, amount_minor = wristband_number(stale.card), abs(stale.top_ups_minor)
        yield Problem("stale_adjustment", Severity.WARNING, number, text, remedy, amount_minor, stale.subject.hex())
