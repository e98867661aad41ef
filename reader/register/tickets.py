"""Turn a scanned ticket into the order that loads its credit."""

from collections.abc import Callable

from mesh.core.kinds import Operation
from mesh.messages import _, sentences
from mesh.payments.device.closing import reader_night
from mesh.payments.entries.ticket import CreditPart
from mesh.payments.running.device import Device
from mesh.payments.views.ticket_tills import may_load
from reader.register.drawer import RegisterError
from reader.tap.commands import NewOrder
from reader.wristbands.ticket_credit import explain_empty, explain_interruption


def build_load(device: Device, code: bytes | None, name_of: Callable[[bytes], str]) -> NewOrder:
    """Return the top-up for a code's hash, which is None if it is unknown. Raise `RegisterError`."""
    views, config = device.views, device.venue.document()
    if config is None or not views.tickets.is_used:
        raise RegisterError(_("this till has no list of ticket credit yet. Let it sync, or ask the office"))
    if not may_load(views, device.certificate):
        raise RegisterError(_("ticket credit is loaded only at: {tills}").format(tills=config.ticket_tills))
    if views.closes.last_night() is not None:
        raise RegisterError(_("the event has ended. The ticket shop refunds credit that was not loaded"))
    if device.history.is_incomplete:
        raise RegisterError(_("this register was restored and still lacks entries. Connect it, then try again"))
    if reader_night(views, device.certificate).is_closed:  # The office and other tills count on that.
        raise RegisterError(_("this register is closed. Open the next night to load ticket credit"))
    if code is None:
        raise RegisterError(_("this ticket has no credit. If it was just bought, the office must import it first"))
    if views.tickets.code_of(ticket := views.tickets.ticket_of(code)) != code:
        raise RegisterError(_("the ticket shop has replaced this ticket. Ask the guest for the newest one"))
    credit = views.tickets.credit(ticket)
    if not (free := credit.next_part()):
        raise RegisterError(explain_empty(credit, config.currency, name_of))
    amount_minor = min(len(free), config.caps.top_up_minor or len(free))
    notes = [explain_interruption(credit, name_of)] if credit.interrupted else []
    if rest_minor := credit.unloaded_minor - amount_minor:
        notes.append(
            _("Then scan the ticket again for the other {amount}.").format(amount=config.currency.format(rest_minor))
        )
    return NewOrder(Operation.TOP_UP, amount_minor, note=sentences(*notes), credit=CreditPart(ticket, free.start))
