"""The office's side of the price list: a new one takes the place of all that its manager knows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from mesh.core.currency import Currency
from mesh.core.kinds import Kind, Lane
from mesh.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.errors import LocalError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.shell.devices.device import open_device
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.shell.office.venue import NoDocument
from mesh.spreadsheets.prices import PriceRow
from mesh.views.config.automerge_document import FiscalCountry


class PriceListTooLarge(LocalError):
    """A price list does not fit one entry; nothing was published."""


@dataclass(frozen=True, slots=True)
class KnownPrices:
    """What the office knows: the currency, and the price lists that none takes the place of, usually one or none."""

    currency: Currency
    lists: tuple[Catalogue, ...]
    fiscal: FiscalCountry | None = None
    """Whose tax office hears of each sale."""


async def known_prices(venue: Path) -> KnownPrices:
    """As the office's manager has it."""
    async with open_device(venue / MANAGER_DIRECTORY) as device:
        document = device.venue.document()
        if document is None:
            raise NoDocument(f"{venue} has no readable venue document: {device.venue.problem()}")
        return KnownPrices(document.currency, tuple(device.views.catalogue.rivals()), document.fiscal)


async def record_prices(venue: Path, priced: Sequence[PriceRow]) -> Catalogue:
    """Put a price list into the manager's log, and return it as bars sell by it. The same list changes nothing."""
    async with open_device(venue / MANAGER_DIRECTORY) as device:
        before = device.views.catalogue.rivals()
        products = assign_numbers(priced, before)
        if len(before) == 1 and before[0].products == products:
            return before[0]
        body = Catalogue(products, tuple(one.digest for one in before)).encode()
        if len(body) > ENTRY_BODY_BYTES_MAX:
            raise PriceListTooLarge(
                "the names and categories are too long together: nothing was published. Shorten them"
            )
        await device.append(Lane.CONTROL, Kind.CATALOGUE, body)
    return decode_catalogue(body)


def assign_numbers(priced: Sequence[PriceRow], before: Sequence[Catalogue]) -> tuple[Product, ...]:
    """Products with their numbers: what was sold under a name keeps its number, whatever it costs now."""
    numbers = {product.name.casefold(): product.number for one in reversed(before) for product in one.products}
    taken = {product.number for one in before for product in one.products}
    given, fresh = dict[str, int](), max(taken, default=0)
    for one in priced:
        name = one.name.casefold()
        number = numbers.get(name, 0)
        if number == 0 or number in given.values():
            number = fresh = fresh + 1
        given[name] = number
    return tuple(_product(one, given) for one in priced)


def _product(one: PriceRow, numbers: Mapping[str, int]) -> Product:
    number, deposit = numbers[one.name.casefold()], numbers[one.deposit.casefold()] if one.deposit else 0
    simple = Product(number, one.name, one.category, one.price_minor, one.rate)
    return replace(
        simple, away_rate=one.away_rate, deposit=deposit, staff_minor=one.staff_minor, hours=one.hours, bars=one.bars
    )
