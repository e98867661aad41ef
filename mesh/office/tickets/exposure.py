"""The most that duplicate loads of ticket credit can cost."""

from pathlib import Path
from typing import NamedTuple

from mesh.core.text import format_count
from mesh.office.manager import manager_holdings
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import advise, option
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.ticket_tills import loading_tills, lost_tills


class TicketExposure(NamedTuple):
    """Each till can load a ticket once before it hears of the others, so only the first load is paid for."""

    tills: int
    largest_minor: int
    imported_minor: int
    are_all_lost: bool = False

    @property
    def repeats(self) -> int:
        """If no load reaches the office, the shop refunds the ticket too, so that not even the first is paid for."""
        return self.tills if self.are_all_lost else max(0, self.tills - 1)

    @property
    def per_ticket_minor(self) -> int:
        return self.repeats * self.largest_minor

    @property
    def total_minor(self) -> int:
        return self.repeats * self.imported_minor

    def fields(self) -> dict[str, int]:
        return {
            "tills": self.tills,
            "largest_minor": self.largest_minor,
            "imported_minor": self.imported_minor,
            "per_ticket_minor": self.per_ticket_minor,
            "total_minor": self.total_minor,
        }

    def explain(self, currency: Currency) -> list[str]:
        if not self.imported_minor:
            return []
        tills = format_count(self.tills, "till")
        if not self.repeats:
            risk = "a ticket can be paid twice only if that till is lost before it has synced its load"
            return [f"Ticket credit: {tills} may load it. Once every till knows that, {risk}."]
        factor = str(self.tills) if self.are_all_lost else f"({self.tills} - 1)"
        text = (
            f"Ticket credit: {tills} may load it, counting lost ones. While they are disconnected, one "
            f"ticket can cost {factor} x {currency.format(self.largest_minor)} = "
            f"{currency.format(self.per_ticket_minor)}, and all tickets {currency.format(self.total_minor)}. "
            "To lower that, allow fewer tills"
        )
        return [advise(text, option(" with 'tapmesh venue edit --ticket-tills'", " to load it"), ".")]


def ticket_exposure(views: DeviceViews) -> TicketExposure:
    amounts = [credit.imported_minor for credit in views.tickets.imported()]
    tills = {till.log_key for till in (*loading_tills(views), *lost_tills(views))}
    are_all_lost = tills == {till.log_key for till in lost_tills(views)}
    return TicketExposure(len(tills), max(amounts, default=0), sum(amounts), are_all_lost)


def read_ticket_exposure(venue: Path) -> TicketExposure:
    with manager_holdings(venue) as holdings:
        return ticket_exposure(holdings.views)
