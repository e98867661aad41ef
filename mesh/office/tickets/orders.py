"""The office's record of the shop order of each hashed ticket. It stays out of the logs, and has no codes or names."""

from __future__ import annotations

import json
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from mesh.errors import LocalError
from mesh.office.tickets.shop_list import Place
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.shell.system.files import make_new_directory, replace_file

TICKETS_DIRECTORY: Final = "tickets"
_FILE: Final = "orders.json"
_VERSION: Final = 1


@dataclass(frozen=True, slots=True)
class ShopOrders:
    places: dict[bytes, Place] = field(default_factory=dict)
    corrected: dict[bytes, int] = field(default_factory=dict)
    """What counts as imported for the tickets that had credit from a wrong product."""
    products: frozenset[str] = frozenset()
    """The products that count as credit."""

    def place_of(self, ticket: bytes) -> Place:
        """Return an empty place if the ticket's is unknown."""
        return self.places.get(ticket, Place("", ""))

    def correct(self, credit: TicketCredit) -> TicketCredit:
        """Return a ticket's state without the part of its withdrawals that the shop has no reason to refund."""
        if (corrected_minor := self.corrected.get(credit.ticket)) is None:
            return credit
        used_minor = min(credit.loaded_minor, credit.imported_minor)
        return replace(credit, imported_minor=max(corrected_minor, credit.amount_minor, used_minor))


def load_orders(venue: Path) -> ShopOrders:
    path = venue / TICKETS_DIRECTORY / _FILE
    try:
        stored = json.loads(path.read_bytes())
        places = {bytes.fromhex(ticket): Place(*place) for ticket, place in stored["places"].items()}
        corrected = {bytes.fromhex(ticket): int(minor) for ticket, minor in stored["corrected"].items()}
        return ShopOrders(places, corrected, frozenset(stored["products"]))
    except FileNotFoundError:
        return ShopOrders()
    except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
        remedy = "Restore it from a backup, or delete it and import a full export again"
        raise LocalError(f"{path} cannot be read ({error}). {remedy}") from error


def save_orders(venue: Path, orders: ShopOrders) -> None:
    directory = venue / TICKETS_DIRECTORY
    stored = {
        "version": _VERSION,
        "places": {ticket.hex(): place for ticket, place in orders.places.items()},
        "corrected": {ticket.hex(): minor for ticket, minor in orders.corrected.items()},
        "products": sorted(orders.products),
    }
    if not directory.exists():
        make_new_directory(directory)
    try:
        replace_file(directory / _FILE, json.dumps(stored).encode())
    except OSError as error:
        raise LocalError(f"{directory / _FILE} cannot be written ({error.strerror}). Nothing was imported") from error
