"""The night report's warnings about ticket credit that was loaded twice or cancelled, and about stale adjustments."""

from collections.abc import Iterator

from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.remedies import SETTLE_LATER
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.stale_adjustments import stale_adjustments
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.tickets.duplicates import all_duplicates, left_with_holders
from mesh.payments.views.wristbands.number import wristband_number


def ticket_problems(holdings: Holdings, wording: Wording) -> Iterator[Problem]:
    tickets = holdings.views.tickets
    for duplicate in all_duplicates(tickets):
        if not duplicate.open_minor:
            continue
        body, amount = duplicate.load.body, wording.money(abs(duplicate.open_minor))
        number, ticket = wristband_number(body.card), ticket_number(body.ticket)
        is_left = left_with_holders(tickets.cards, body.card) >= duplicate.open_minor
        fate = f"{amount} on wristband {number} is {'held back' if is_left else 'not paid for'}"
        if duplicate.open_minor > 0 and duplicate.cancelled_minor:
            text = f"Ticket {ticket} was cancelled after it was loaded. {fate}."
        elif duplicate.open_minor > 0:
            places = " and ".join(
                f"{holdings.geneses[load.log_id].certificate.name} ({wording.clock(load.time_ms)})"
                for load in tickets.credit(body.ticket).loads
            )
            text = f"Ticket {ticket} was loaded at {places}. The duplicate {fate}."
        else:
            amount = wording.money(duplicate.refundable_minor)
            text = f"Wristband {number} was charged {amount} for ticket {ticket}, whose credit is now valid."
        occurrence = duplicate.load.entry_id.hex()
        yield Problem(
            "duplicate_credit", Severity.WARNING, number, text, SETTLE_LATER, abs(duplicate.open_minor), occurrence
        )
    for stale, text, remedy in stale_adjustments(holdings.views, holdings.batches, tickets):
        number, amount_minor = wristband_number(stale.card), abs(stale.top_ups_minor or stale.wristband_minor)
        yield Problem("stale_adjustment", Severity.WARNING, number, text, remedy, amount_minor, stale.subject.hex())
