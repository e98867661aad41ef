"""The office's record of the shop order of each hashed ticket. It stays out of the logs, and has no codes or names."""

import json
import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import starmap
from pathlib import Path
from sys import intern
from typing import Final, NamedTuple

from mesh.errors import LocalError
from mesh.office.tickets.shop_list import Place, ShopChoices
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.shell.system.files import make_new_directory, replace_file
from mesh.values import replace

TICKETS_DIRECTORY: Final = "tickets"
_FILE: Final = "orders.json"
_VERSION: Final = 1
_IDENTITY: Final = struct.Struct("16s16s")
"""A ticket and its identity. As JSON objects, 80,000 of them would take 20 MB more to read."""

type CreditedRows = Mapping[str, int]
"""The amounts that make up a ticket's published credit, by the names of their rows."""


class Reduction(NamedTuple):
    """What a shop's newest list shows for a ticket, if less is paid than was once imported."""

    paid_minor: int
    covered_minor: int
    """The credit that is paid, or cancelled and still to be refunded."""


@dataclass(frozen=True, slots=True)
class ShopOrders:
    places: dict[bytes, Place] = field(default_factory=dict)
    corrected: dict[bytes, int] = field(default_factory=dict)
    """What counts as imported for the tickets that had credit from a wrong product."""
    products: frozenset[str] = frozenset()
    """The products that count as credit."""
    identities: dict[bytes, bytes] = field(default_factory=dict)
    """The keyed hash of each ticket's pseudonymization id, if a list had one."""
    layouts: dict[str, ShopChoices] = field(default_factory=dict)
    shops: dict[bytes, str] = field(default_factory=dict)
    """Each ticket's shop, which is named by the layout of its newest list."""
    reductions: dict[bytes, Reduction] = field(default_factory=dict)
    rows: dict[bytes, CreditedRows] = field(default_factory=dict)
    last_import: int = 0
    """The number of the newest import that `rows` reflects."""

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
        places = {
            bytes.fromhex(ticket): Place(order=intern(order), position=intern(position))
            for ticket, (order, position) in stored.pop("places").items()
        }
        corrected = {bytes.fromhex(ticket): int(minor) for ticket, minor in stored["corrected"].items()}
        identities = dict(_IDENTITY.iter_unpack(bytes.fromhex(stored.get("identities", ""))))
        layouts = {
            layout: ShopChoices(columns=dict(columns), is_paid=dict(is_paid))
            for layout, (columns, is_paid) in stored.get("layouts", {}).items()
        }
        shops = {ticket: intern(shop) for ticket, shop in zip(places, stored.get("shops", ()), strict=False) if shop}
        reductions = {
            bytes.fromhex(ticket): Reduction(paid_minor=int(paid), covered_minor=int(covered))
            for ticket, (paid, covered, *_) in stored.get("reductions", {}).items()
        }
        rows: dict[bytes, CreditedRows] = {
            ticket: {name: int(minor) for name, minor in credited.items()}
            for ticket, credited in zip(places, stored.get("rows", ()), strict=False)
            if credited is not None
        }
        products, last_import = frozenset(stored["products"]), int(stored.get("last_import", 0))
        return ShopOrders(places, corrected, products, identities, layouts, shops, reductions, rows, last_import)
    except FileNotFoundError:
        return ShopOrders()
    except (OSError, ValueError, LookupError, TypeError, AttributeError, struct.error) as error:
        remedy = "Restore it from a backup, or delete it and import a full export again"
        raise LocalError(f"{path} cannot be read ({error}). {remedy}") from error


def save_orders(venue: Path, orders: ShopOrders) -> None:
    directory = venue / TICKETS_DIRECTORY
    stored = {
        "version": _VERSION,
        "places": {ticket.hex(): (place.order, place.position) for ticket, place in orders.places.items()},
        "corrected": {ticket.hex(): minor for ticket, minor in orders.corrected.items()},
        "products": sorted(orders.products),
        "identities": b"".join(starmap(_IDENTITY.pack, orders.identities.items())).hex(),
        "layouts": {layout: (choices.columns, choices.is_paid) for layout, choices in orders.layouts.items()},
        "shops": [orders.shops.get(ticket) for ticket in orders.places],
        "reductions": {
            ticket.hex(): (reduction.paid_minor, reduction.covered_minor)
            for ticket, reduction in orders.reductions.items()
        },
        "rows": [orders.rows.get(ticket) for ticket in orders.places],
        "last_import": orders.last_import,
    }
    if not directory.exists():
        make_new_directory(directory)
    try:
        replace_file(directory / _FILE, json.dumps(stored).encode())
    except OSError as error:
        raise LocalError(f"{directory / _FILE} cannot be written ({error.strerror}). Nothing was imported") from error
