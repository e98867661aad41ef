"""What each shop's newest list proves, and the refunds that it does not cover (spec/tickets.md, "Refunds").

Credit stays published when a list merely lacks it. A refund needs more, because the shop may have moved that credit to
another ticket, where it was imported again.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping

from mesh.office.tickets.listed_credit import ListedCredit
from mesh.office.tickets.orders import Reduction, ShopOrders
from mesh.office.tickets.shop_list import Place
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.tickets.duplicates import find_duplicates
from mesh.payments.views.tickets.view import TicketsView
from mesh.values import replace


def record_evidence(
    orders: ShopOrders,
    published: Mapping[bytes, TicketCredit],
    listed: Mapping[bytes, ListedCredit],
    layout: str,
    raised: Mapping[bytes, int],
    lowered: Collection[bytes],
) -> ShopOrders:
    """Return a copy in which this list supersedes those with its layout, or with a ticket that it lists or lowers."""
    superseded = {layout, None, *map(orders.shops.get, listed), *map(orders.shops.get, lowered)}
    shops = orders.shops | dict.fromkeys(listed, layout)
    reductions = dict(orders.reductions)
    for ticket, credit in published.items():
        if shops.get(ticket) not in superseded:
            continue
        shops[ticket] = layout
        rows = listed.get(ticket) or ListedCredit(Place("", ""))
        reductions.pop(ticket, None)
        if rows.paid_minor < max(credit.imported_minor, raised.get(ticket, 0)) or ticket in orders.corrected:
            reductions[ticket] = Reduction(rows.paid_minor, rows.paid_minor + rows.refundable_minor)
    return replace(orders, shops=shops, reductions=reductions)


def find_uncovered_loads(tickets: TicketsView, orders: ShopOrders) -> Iterator[tuple[bytes, int]]:
    """Yield each ticket whose guests may have more than its shop's newest list covers, and that excess."""
    for ticket, reduction in orders.reductions.items():
        kept_minor = _kept_minor(tickets, ticket)
        if kept_minor > reduction.covered_minor:
            yield ticket, kept_minor - reduction.covered_minor


def _kept_minor(tickets: TicketsView, ticket: bytes) -> int:
    credit = tickets.credit(ticket)
    charges = (charge for duplicate in find_duplicates(tickets, ticket) for charge in duplicate.charges)
    # A charge has recovered nothing of what the wristband turns out to have spent.
    deducted_minor = sum(
        min(0, tickets.cards.account(charge.card).balance_minor) - charge.wristband_minor for charge in charges
    )
    kept_minor = credit.loaded_minor - max(0, deducted_minor - credit.duplicate_minor)
    return kept_minor + sum(load.body.amount_minor for load in credit.interrupted)


def find_possible_rebookings(tickets: TicketsView, orders: ShopOrders, cancelled: Collection[bytes]) -> Iterator[bytes]:
    """Yield the cancelled tickets whose money the shop may have used for another ticket.

    A guest pays 50.00, and the shop rebooks the ticket: it cancels the order, and marks a new one as paid. The guest
    loads that, so refunding the old order would pay the 50.00 twice. In a list, this looks exactly like a cancellation
    and someone else's purchase. The new order may be for another amount, and may appear before or after the
    cancellation. So a rebooking is ruled out only if no other ticket has gained credit since this one was imported.
    """
    if not cancelled:
        return
    gained_in = defaultdict[str | None, defaultdict[int, set[bytes]]](lambda: defaultdict(set))
    for ticket in orders.places:
        for number in tickets.raised_in(ticket):
            gained_in[orders.shops.get(ticket)][number].add(ticket)
    for ticket in cancelled:
        first_import = min(tickets.raised_in(ticket), default=0)
        later = (gainers for number, gainers in gained_in[orders.shops.get(ticket)].items() if number > first_import)
        if any(gainers != {ticket} for gainers in later):
            yield ticket
