"""Which ticket a listed code belongs to (spec/tickets.md, "Identity").

A ticket is named by the hash of its first code. The shop may replace that code, or split the ticket off into another
order. If the result were taken for a new ticket, its credit would load twice.
"""

from collections.abc import Collection, Mapping

from mesh.core.text import format_list
from mesh.office.spreadsheets.sheet import PROBLEMS_SHOWN_MAX
from mesh.office.tickets.listed_credit import ListedCredit
from mesh.office.tickets.orders import ShopOrders
from mesh.office.tickets.shop_list import BadShopList
from mesh.payments.views.tickets.view import TicketsView


def identify_tickets(
    tickets: TicketsView, listed: Mapping[bytes, ListedCredit], published: Collection[bytes], orders: ShopOrders
) -> dict[bytes, bytes]:
    """Return the listed codes by ticket. Raises :class:`BadShopList` if a ticket has two of them.

    Suppose that ticket T was published at position 2 of order A, with the identity P, and the list lacks its code.

    * An unknown code with the identity P is T's, in any order: T has a new code, or was split off.
    * An unknown code at A-2 without an identity is T's too.
    * An unknown code at A-2 with a new identity Q is a new ticket, which has taken the position that T left.
    """
    by_code = {code: tickets.ticket_of(code) for code in listed}  # An unknown code names a new ticket.
    unlisted = set(published).difference(by_code.values())
    unlisted_by_place = {
        place: ticket for ticket, place in orders.places.items() if ticket in unlisted and place.is_known
    }
    by_identity = {identity: ticket for ticket, identity in orders.identities.items() if ticket in published}

    def owner_of(code: bytes, row: ListedCredit) -> bytes:
        if by_code[code] in published:
            return by_code[code]
        if row.identity in by_identity:
            return by_identity[row.identity]
        at_same_place = unlisted_by_place.get(row.place)
        if at_same_place is not None and not _has_other_identity(orders, at_same_place, row.identity):
            return at_same_place
        return by_code[code]  # A new ticket.

    codes = dict[bytes, bytes]()
    for code, row in listed.items():
        ticket = owner_of(code, row)
        is_identity_taken = False
        if row.identity:
            first_owner = by_identity.setdefault(row.identity, ticket)
            is_identity_taken = first_owner != ticket
        if ticket in codes or is_identity_taken:
            raise BadShopList("the list has both the old and the new code of a ticket. Use only the newest export")
        codes[ticket] = code
    return codes


def _has_other_identity(orders: ShopOrders, ticket: bytes, identity: bytes) -> bool:
    """Return True only if both identities are known, and differ."""
    if not identity or ticket not in orders.identities:
        return False
    return orders.identities[ticket] != identity


def refuse_untraced_splits(orders: ShopOrders, absent: set[bytes], new: set[bytes]) -> None:
    """Stop if a ticket of unknown identity is absent, and a new one has its number, as after a split."""
    new_positions = {orders.place_of(ticket).position for ticket in new & orders.identities.keys()}
    untraced = map(orders.place_of, absent - orders.identities.keys())
    suspects = [place for place in untraced if place.is_known and place.position in new_positions]
    if suspects:
        left = sorted(f"{place.order}-{place.position}" for place in suspects)
        raise BadShopList(
            f"{format_list(left, PROBLEMS_SHOWN_MAX)} may have been split off into another order, whose credit would "
            "then load again. First import an export that has the position, even as cancelled, with its "
            "pseudonymization ID. Without one, give its rows their old order code for one import"
        )
