"""The office's record of the shop order of each hashed ticket. It stays out of the logs, and has no codes or names."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from mesh.errors import LocalError
from mesh.office.tickets.shop_list import Place
from mesh.shell.system.files import make_new_directory, replace_file

TICKETS_DIRECTORY: Final = "tickets"
_FILE: Final = "orders.json"
_VERSION: Final = 1


@dataclass(frozen=True, slots=True)
class ShopOrders:
    places: dict[bytes, Place] = field(default_factory=dict)
    replaced: frozenset[bytes] = frozenset()
    """The tickets whose position has another code now."""
    products: frozenset[str] = frozenset()
    """The products that were last chosen as credit."""


def load_orders(venue: Path) -> ShopOrders:
    path = venue / TICKETS_DIRECTORY / _FILE
    try:
        stored = json.loads(path.read_bytes())
        places = {bytes.fromhex(ticket): Place(*place) for ticket, place in stored["places"].items()}
        return ShopOrders(places, frozenset(map(bytes.fromhex, stored["replaced"])), frozenset(stored["products"]))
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
        "replaced": sorted(map(bytes.hex, orders.replaced)),
        "products": sorted(orders.products),
    }
    if not directory.exists():
        make_new_directory(directory)
    try:
        replace_file(directory / _FILE, json.dumps(stored).encode())
    except OSError as error:
        raise LocalError(f"{directory / _FILE} cannot be written ({error.strerror}). Nothing was imported") from error
