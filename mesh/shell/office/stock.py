"""The office's side of the stock: what its manager's device knows of deliveries, and one more of them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from mesh.core.device_name import folded_name
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.stock import Delivery
from mesh.errors import LocalError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.shell.devices.device import open_device
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.views.lists.catalogue import product_name


class DeliveryRejected(LocalError):
    """A delivery cannot be recorded like this; nothing was changed."""


@dataclass(frozen=True, slots=True)
class KnownStock:
    """As the office's manager has it."""

    products: Mapping[str, int]
    """On the price list: numbers by name."""
    bars: tuple[str, ...]
    """Names of devices that sell."""
    delivered: Mapping[tuple[str, str], int]
    """By bar and name of the product."""


async def known_stock(venue: Path) -> KnownStock:
    """What was delivered, and what a list may name."""
    async with open_device(venue / MANAGER_DIRECTORY) as device:
        views = device.views
        catalogue = views.catalogue.current()
        products = {} if catalogue is None else {one.name: one.number for one in catalogue.products}
        bars = dict.fromkeys(one.name for one in views.devices.all() if one.roles & SELLING)
        names = views.stock.bar_names(bars)
        delivered = {
            (names[bar], product_name(views.catalogue, product)): number
            for (bar, product), number in views.stock.delivered().items()
        }
        return KnownStock(products, tuple(bars), delivered)


async def record_delivery(venue: Path, numbers: Mapping[tuple[str, int], int], *, again: bool) -> bool:
    """Put a delivery into the manager's log. False where one just like it is there, and `again` does not say that
    this is another one."""
    async with open_device(venue / MANAGER_DIRECTORY) as device:
        stock, catalogue = device.views.stock, device.views.catalogue
        places = Delivery(numbers).places
        alike = [one.again for one in stock.deliveries() if one.places == places]
        if alike and not again:
            return False
        delivered = stock.delivered()
        for (bar, product), number in numbers.items():
            there = delivered.get((folded_name(bar), product), 0)
            if there + number < 0:
                name = product_name(catalogue, product)
                raise DeliveryRejected(
                    f"{-number} {name} cannot be moved away from {bar}: {there} were delivered there. Nothing was "
                    f"recorded: correct the list and give it again"
                )
        body = Delivery(numbers, max(alike, default=-1) + 1).encode()
        if len(body) > ENTRY_BODY_BYTES_MAX:
            raise DeliveryRejected(
                "the names of the bars are too long together: nothing was recorded. Make two lists of it"
            )
        await device.append(Lane.CONTROL, Kind.STOCK, body)
        return True
