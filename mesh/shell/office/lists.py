"""The office's lists: prices, staff, stock deliveries and vouchers.

Each `known_*` function reads a list from the manager device, and each `record_*` function appends one to its control
log, from where it replicates. A new price or staff list supersedes all that the manager knows, while deliveries add up.
Vouchers need no entry, because registers verify their numbers with a shared key.
"""

from __future__ import annotations

import secrets
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from mesh.core.currency import Currency
from mesh.core.device_name import folded_name
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.entries.staff import SALT_BYTES, Cashier, StaffList, decode_staff, hash_pin
from mesh.entries.stock import Delivery
from mesh.errors import LocalError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.shell.devices.device import Device
from mesh.shell.office.authority import open_manager
from mesh.shell.office.venue import NoDocument
from mesh.spreadsheets.prices import PriceRow
from mesh.spreadsheets.staff import StaffRow
from mesh.views.config.automerge_document import FiscalCountry
from mesh.views.lists.catalogue import product_name
from mesh.views.lists.numbering import stable_numbers
from mesh.views.register.voucher_number import SERIAL_DIGITS, make_voucher_number

_PIN_MIN: Final = 1000
_PINS: Final = 9000
"""The number of four-digit PINs without a leading zero."""
_PRICES_TOO_LARGE: Final = (
    "the product names and categories exceed the total size limit; nothing was published. Shorten them"
)
_STAFF_TOO_LARGE: Final = "the names exceed the total size limit; nothing was published. Shorten them"
_DELIVERY_TOO_LARGE: Final = "the bar names exceed the total size limit; nothing was recorded. Split the list in two"


class ListRejected(LocalError):
    """A list is too large or inconsistent; nothing was changed."""


async def _publish(device: Device, kind: Kind, body: bytes, too_large_message: str) -> None:
    if len(body) > ENTRY_BODY_BYTES_MAX:
        raise ListRejected(too_large_message)
    await device.append(Lane.CONTROL, kind, body)


# -- Prices ------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class KnownPrices:
    """The current price lists. There are several only if managers published concurrently."""

    currency: Currency
    lists: tuple[Catalogue, ...]
    fiscal: FiscalCountry | None = None
    """The country whose tax authority receives each sale."""


async def known_prices(venue: Path) -> KnownPrices:
    async with open_manager(venue) as device:
        document = device.venue.document()
        if document is None:
            raise NoDocument(f"{venue} has no readable venue configuration: {device.venue.problem()}")
        return KnownPrices(document.currency, tuple(device.views.catalogue.rivals()), document.fiscal)


async def record_prices(venue: Path, rows: Sequence[PriceRow]) -> Catalogue:
    """Publish a price list and return it. Idempotent."""
    async with open_manager(venue) as device:
        before = device.views.catalogue.rivals()
        products = assign_numbers(rows, device.views.catalogue.known())
        if len(before) == 1 and before[0].products == products:
            return before[0]
        body = Catalogue(products, tuple(catalogue.digest for catalogue in before)).encode()
        await _publish(device, Kind.CATALOGUE, body, _PRICES_TOO_LARGE)
    return decode_catalogue(body)


def assign_numbers(rows: Sequence[PriceRow], before: Sequence[Catalogue]) -> tuple[Product, ...]:
    """Turn rows into numbered products. `before` has every earlier list, newest first."""
    published = ((product.number, product.name) for catalogue in before for product in catalogue.products)
    numbers = stable_numbers((row.name for row in rows), published)
    return tuple(_product(row, numbers) for row in rows)


def _product(row: PriceRow, numbers: Mapping[str, int]) -> Product:
    number, deposit = numbers[row.name.casefold()], numbers[row.deposit.casefold()] if row.deposit else 0
    simple = Product(number, row.name, row.category, row.price_minor, row.rate)
    return replace(
        simple, away_rate=row.away_rate, deposit=deposit, staff_minor=row.staff_minor, hours=row.hours, bars=row.bars
    )


# -- Staff -------------------------------------------------------------------------------------------------------------


async def known_staff(venue: Path) -> StaffList | None:
    async with open_manager(venue) as device:
        return device.views.staff.current()


async def record_staff(venue: Path, people: Sequence[StaffRow]) -> tuple[StaffList, dict[str, str]]:
    """Publish a staff list, and return it with the supplied and generated PINs by name.

    Cashiers keep their PINs unless the list has new ones. One who returns gets the old number and a new PIN.
    """
    async with open_manager(venue) as device:
        current_lists = device.views.staff.rivals()
        before = current_lists[0] if current_lists else StaffList(secrets.token_bytes(SALT_BYTES), ())
        published = ((one.number, one.name) for staff in device.views.staff.known() for one in staff.cashiers)
        numbers = stable_numbers((person.name for person in people), published)
        hashes, pins = _assign_pins(people, before)
        cashiers = tuple(Cashier(numbers[one.name.casefold()], one.name, hashes[one.name]) for one in people)
        if len(current_lists) == 1 and before.cashiers == cashiers:
            return before, {}
        body = StaffList(before.salt, cashiers, tuple(staff.digest for staff in current_lists)).encode()
        await _publish(device, Kind.STAFF, body, _STAFF_TOO_LARGE)
    return decode_staff(body), pins


def _assign_pins(people: Sequence[StaffRow], before: StaffList) -> tuple[dict[str, bytes], dict[str, str]]:
    """Return everyone's PIN hash, and the supplied and generated PINs, by name. Raise if two people would share one."""
    retained = {cashier.name.casefold(): cashier.hash for cashier in before.cashiers}
    pins = {person.name: person.pin for person in people if person.pin}
    owners = dict[bytes, str]()
    for person in people:
        hashed = hash_pin(person.pin, before.salt) if person.pin else retained.get(person.name.casefold())
        if hashed is not None and owners.setdefault(hashed, person.name) != person.name:
            raise ListRejected(
                f"{owners[hashed]} and {person.name} would have the same PIN, because an empty cell keeps the current "
                "one. Nothing was published: give one of them another PIN and try again"
            )
    for person in people:
        while person.name not in owners.values():
            pins[person.name] = str(_PIN_MIN + secrets.randbelow(_PINS))
            owners.setdefault(hash_pin(pins[person.name], before.salt), person.name)
    return {name: hashed for hashed, name in owners.items()}, pins


# -- Stock -------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class KnownStock:
    """Delivery totals, and the products and bars that a delivery may name."""

    products: Mapping[str, int]
    """Product name -> number in the current price list."""
    bars: tuple[str, ...]
    """Names of devices that sell."""
    delivered: Mapping[tuple[str, str], int]
    """(bar, product name) -> quantity."""


async def known_stock(venue: Path) -> KnownStock:
    async with open_manager(venue) as device:
        views = device.views
        catalogue = views.catalogue.current()
        products = {} if catalogue is None else {product.name: product.number for product in catalogue.products}
        bars = dict.fromkeys(seller.name for seller in views.devices.all() if seller.roles & SELLING)
        names = views.stock.bar_names(bars)
        delivered = {
            (names[bar], product_name(views.catalogue, product)): number
            for (bar, product), number in views.stock.delivered().items()
        }
        return KnownStock(products, tuple(bars), delivered)


async def stranded_stock_warnings(venue: Path, before: Iterable[Catalogue], after: Catalogue) -> list[str]:
    """Return a warning for each delivered product that `after` has dropped or renamed since the lists `before`."""
    names = {product.number: product.name for catalogue in before for product in catalogue.products}
    deliveries = defaultdict[int, list[str]](list)
    async with open_manager(venue) as device:
        bars = device.views.stock.bar_names(())
        for (bar, product), quantity in device.views.stock.delivered().items():
            if quantity and product in names and after.product(product) is None:
                deliveries[product].append(f"{quantity} to {bars[bar]}")
    return [
        f"WARNING: {names[product]} is no longer on the price list, but has stock (delivered: {', '.join(places)}). "
        "Stock does not follow a new name, and the online shop can no longer order the old one. If you renamed it, "
        "publish the old name again, or record what is left under the new name with 'tapmesh stock deliver'."
        for product, places in deliveries.items()
    ]


async def record_delivery(venue: Path, quantities: Mapping[tuple[str, int], int], *, again: bool) -> bool:
    """Publish quantities by (bar, product number). Return False for a duplicate delivery, unless `again` is set."""
    async with open_manager(venue) as device:
        stock, catalogue = device.views.stock, device.views.catalogue
        places = Delivery(quantities).places
        repeats = [delivery.again for delivery in stock.deliveries() if delivery.places == places]
        if repeats and not again:
            return False
        delivered = stock.delivered()
        for (bar, product), quantity in quantities.items():
            available = delivered.get((folded_name(bar), product), 0)
            if available + quantity < 0:
                name = product_name(catalogue, product)
                raise ListRejected(
                    f"cannot remove {-quantity} {name} from {bar}: only {available} were delivered there. Nothing was "
                    "recorded: correct the list and try again"
                )
        body = Delivery(quantities, max(repeats, default=-1) + 1).encode()
        await _publish(device, Kind.STOCK, body, _DELIVERY_TOO_LARGE)
        return True


# -- Vouchers ----------------------------------------------------------------------------------------------------------


class NoVoucherKey(LocalError):
    """The venue has no shared key with which registers could verify vouchers."""


@dataclass(frozen=True, slots=True)
class VoucherBatch:
    numbers: tuple[str, ...]
    worth_minor: int
    currency: Currency


async def make_vouchers(venue: Path, count: int, face_value: str) -> VoucherBatch:
    """Generate vouchers with consecutive serials from a random start, so that offices need not coordinate."""
    async with open_manager(venue) as device:
        document = device.venue.document()
        key = None if document is None else device.views.card_mac_key(document)
    if document is None or key is None:
        raise NoVoucherKey(
            "this event predates voucher support, so its registers have no voucher key; no file was written. See "
            "'tapmesh venue edit --allow-ntag', which creates the key"
        )
    value_minor = document.currency.parse(face_value)
    first = secrets.randbelow(10**SERIAL_DIGITS - count + 1)
    numbers = tuple(make_voucher_number(key, value_minor, first + offset) for offset in range(count))
    return VoucherBatch(numbers, value_minor, document.currency)
