"""The checks on a ticket's credit, when it is scanned and again at the tap."""

from collections.abc import Callable

from mesh.messages import _, sentences
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.wristbands.number import wristband_number
from reader.wristbands.refusal import DeclineReason, TapRefusal


def explain_empty(credit: TicketCredit, currency: Currency, name_of: Callable[[bytes], str]) -> str:
    """Say why a ticket has nothing to load."""
    if not credit.loads:
        return _("This ticket's credit was cancelled in the ticket shop.")
    template = _("{amount} was loaded at {till}, {time}, onto wristband {number}.")
    uses = (
        template.format(
            amount=currency.format(load.body.amount_minor),
            till=name_of(load.log_id),
            time=format_local_minute(load.time_ms),
            number=wristband_number(load.body.card),
        )
        for load in credit.loads[-2:]
    )
    return sentences(_("This ticket's credit is used."), *uses)


def explain_interruption(credit: TicketCredit, name_of: Callable[[bytes], str]) -> str:
    load = credit.interrupted[0]
    text = _("Loading this ticket was interrupted at {till}, {time}. Tap wristband {number}, or send the guest there.")
    time = format_local_minute(load.time_ms)
    return text.format(till=name_of(load.log_id), time=time, number=wristband_number(load.body.card))


def check_load(
    credit: TicketCredit, part: range, card: bytes, write_seq: int, currency: Currency, name_of: Callable[[bytes], str]
) -> TapRefusal | None:
    """Return the reason not to write this part of a credit, as the record with this counter.

    An interrupted load is repeated only on its own wristband, and only if that proves not to have it: no tap has
    used the load's counter yet (spec/tickets.md, "Loads").
    """
    free = credit.next_part()
    if not free:
        text = explain_empty(credit, currency, name_of)
    elif part.start != free.start or len(part) > len(free):
        text = _("Scan the ticket again: its credit has just changed.")
    elif any(load.body.card != card for load in credit.interrupted):
        text = explain_interruption(credit, name_of)
    elif any(load.body.write_seq < write_seq for load in credit.interrupted):
        text = _("This wristband may already have the ticket's credit. Check its balance, or send the guest to {till}.")
        text = text.format(till=name_of(credit.interrupted[0].log_id))
    else:
        return None
    attendee = _("No credit was loaded.")
    return TapRefusal(DeclineReason.TICKET_USED, text, attendee, charge_status=_("Nothing was changed."))
