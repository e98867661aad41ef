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

    @property
    def per_ticket_minor(self) -> int:
        return max(0, self.tills - 1) * self.largest_minor

    @property
    def total_minor(self) -> int:
        return max(0, self.tills - 1) * self.imported_minor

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
        if self.tills < 2:
            tills = format_count(self.tills, "till")
            risk = "a ticket can be loaded twice only if that till is lost before it has synced its load"
            return [f"Ticket credit: {tills} may load it. Once every till knows that, {risk}."]
        text = (
            f"Ticket credit: {self.tills} tills may load it, counting lost ones. While they are disconnected, one "
            f"ticket can cost ({self.tills} - 1) x {currency.format(self.largest_minor)} = "
            f"{currency.format(self.per_ticket_minor)}, and all tickets {currency.format(self.total_minor)}. "
            "To lower that, allow fewer tills"
        )
        return [advise(text, option(" with 'tapmesh venue edit --ticket-tills'", " to load it"), ".")]


def ticket_exposure(views: DeviceViews) -> TicketExposure:
    amounts = [credit.imported_minor for credit in views.tickets.imported()]
    tills = {till.log_key for till in (*loading_tills(views), *lost_tills(views))}
    return TicketExposure(len(tills), max(amounts, default=0), sum(amounts))


def read_ticket_exposure(venue: Path) -> TicketExposure:
    with manager_holdings(venue) as holdings:
        return ticket_exposure(holdings.views)
