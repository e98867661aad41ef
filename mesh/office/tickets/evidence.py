"""What each shop's newest list proves, and the refunds that it does not cover (spec/tickets.md, "Refunds").

Credit stays published when a list merely lacks it. A refund needs more, because the shop may have moved that credit to
another ticket, where it was imported again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from mesh.office.tickets.listed_credit import ListedCredit
from mesh.office.tickets.orders import Reduction, ShopOrders
from mesh.office.tickets.shop_list import Place
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.tickets.duplicates import find_duplicates
from mesh.payments.views.tickets.view import TicketsView


def record_evidence(
    orders: ShopOrders,
    published: Mapping[bytes, TicketCredit],
    listed: Mapping[bytes, ListedCredit],
    layout: str,
    number: int,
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
        earlier = reductions.pop(ticket, None)
        if rows.paid_minor < credit.imported_minor or ticket in orders.corrected:
            covered_minor = rows.paid_minor + rows.refundable_minor
            since = earlier.since if earlier and earlier.covered_minor <= covered_minor else number
            reductions[ticket] = Reduction(rows.paid_minor, covered_minor, since)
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


def choose_rebooked(
    tickets: TicketsView, orders: ShopOrders, unloaded: Mapping[bytes, int], withheld: Collection[bytes]
) -> Iterator[bytes]:
    """Yield enough unloaded tickets to pay for the loads that are no longer paid: withheld ones, then the newest.

    A shop may move a ticket by cancelling and booking it again, so "cancelled" does not prove that it has the money.
    """
    shortfalls_minor = Counter[str | None]()
    for ticket, reduction in orders.reductions.items():
        shortfalls_minor[orders.shops.get(ticket)] += max(0, _kept_minor(tickets, ticket) - reduction.paid_minor)
    candidates = (ticket for ticket in unloaded if shortfalls_minor[orders.shops.get(ticket)])
    ranked = ((ticket in withheld, max(tickets.raised_in(ticket), default=0), ticket) for ticket in candidates)
    for *_, ticket in sorted(ranked, reverse=True):
        shop = orders.shops.get(ticket)
        if shortfalls_minor[shop] > 0:
            shortfalls_minor[shop] -= unloaded[ticket]
            yield ticket


def choose_withheld(
    tickets: TicketsView, orders: ShopOrders, uncovered: Mapping[bytes, int], refunds: Mapping[bytes, int]
) -> Iterator[bytes]:
    """Yield the tickets whose refunds must stay in the shop, to pay for the uncovered loads.

    No list says where credit has moved. So take every ticket that gained credit in the import that lost it, and then
    the most recent gains until the amount is reached.
    """
    for shop in set(map(orders.shops.get, uncovered)):
        sources = [ticket for ticket in uncovered if orders.shops.get(ticket) == shop]
        shortfall_minor = sum(uncovered[ticket] for ticket in sources)
        losses = {orders.reductions[ticket].since for ticket in sources}
        gains = ((tickets.raised_in(ticket), ticket) for ticket in refunds if orders.shops.get(ticket) == shop)
        ranked = ((bool(numbers & losses), max(numbers, default=0), ticket) for numbers, ticket in gains)
        for is_suspect, _, ticket in sorted(ranked, reverse=True):
            if is_suspect or shortfall_minor > 0:
                shortfall_minor -= refunds[ticket]
                yield ticket
