"""CATALOGUE: a complete price list, published by a manager.

::

    body = [1, [digest(32), ...], [[number, name, category, price_minor, rate], ...]]
         = [2, [digest(32), ...], [[number, name, category, price_minor, rate, away_rate, deposit,
                                    staff_minor, [[from, to, minor], ...], [bar, ...]], ...]]

The digests name the lists that this one replaces (:mod:`.views.lists.published`). Version 2 is written only if a
product needs it, because older devices read only version 1.
"""

import hashlib
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import folded_name
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import (
    AMOUNT_MINOR_MAX,
    ENTRY_BODY_BYTES_MAX,
    NAME_CHARS_MAX,
    PRICE_HOURS_MAX,
    PRODUCT_NAME_CHARS_MAX,
    PRODUCTS_MAX,
)
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_digest_list, is_int_in
from mesh.values import replace

VAT_RATE_SCALE: Final = 10_000
"""VAT rates are in hundredths of a percent: 2000 is 20 %."""
DAY_MINUTES: Final = 24 * 60


class BadCatalogue(PeerError):
    """Malformed CATALOGUE entry body. Ledgers store the message, so its wording must not change."""


class Product(Struct, frozen=True):
    """An item of a price list. Its number stays the same in all later lists."""

    number: int
    name: str
    category: str
    price_minor: int
    rate: int | None
    """VAT in hundredths of a percent; None if the venue does not state VAT."""
    away_rate: int | None = None
    """The VAT rate for takeaway orders; None if it is the same."""
    deposit: int = 0
    """The product number of its returnable cup or bottle; 0 for none. A deposit that nothing comes in has its own."""
    staff_minor: int | None = None
    hours: tuple[tuple[int, int, int], ...] = ()
    """Time-of-day prices as (from, until, price), in minutes since midnight. A range may span midnight."""
    bars: tuple[str, ...] = ()
    """The bars and registers that sell the product; empty for all. Products may share a name if these differ."""

    @property
    def added_deposit(self) -> int:
        """The number of the deposit that is charged on top of the product; 0 for none."""
        return 0 if self.deposit == self.number else self.deposit

    def price_at(self, minute: int) -> int:
        """Return the price at this minute of the day.

        >>> Product(1, "Beer", "", 650, 2000, hours=((1380, 60, 500),)).price_at(30)
        500
        """
        for start, end, price in self.hours:
            if start <= minute < end or (end < start and not end <= minute < start):
                return price
        return self.price_minor

    def is_sold_at(self, bar: str) -> bool:
        """Return True if the register with this name offers the product. Letter case is ignored."""
        return not self.bars or folded_name(bar) in map(folded_name, self.bars)

    @property
    def is_simple(self) -> bool:
        """True if version 1 of the format can represent the product."""
        return (self.away_rate, self.deposit, self.staff_minor, self.hours, self.bars) == (None, 0, None, (), ())


class Catalogue(Struct, frozen=True):
    """A price list. `digest` is the SHA-256 of its entry body, and is empty until the list is published."""

    products: tuple[Product, ...]
    replaces: tuple[bytes, ...] = ()
    digest: bytes = b""

    def encode(self) -> bytes:
        version = 1 if all(product.is_simple for product in self.products) else 2
        products: list[Value] = [_product_value(product, version) for product in self.products]
        return encode([version, sorted(self.replaces), products])

    @property
    def deposits(self) -> tuple[Product, ...]:
        """The returnable products, such as cups and bottles."""
        numbers = {product.deposit for product in self.products}
        return tuple(product for product in self.products if product.number in numbers)

    @property
    def bars(self) -> list[str]:
        """The bars and registers that any product names."""
        return sorted({bar for product in self.products for bar in product.bars})

    def at(self, bar: str, *others: str) -> Catalogue:
        """Return the list restricted to one register's products and all deposit items. The digest is unchanged.

        A register may have several names, most specific first. Of products that share a name, the best match remains.
        """
        names, deposits = (bar, *others), self.deposits
        products = self.priced_at(names).products
        sold = (product for product in products if any(map(product.is_sold_at, names)) or product in deposits)
        return replace(self, products=tuple(sold))

    def priced_at(self, names: Sequence[str]) -> Catalogue:
        """Return the list without the prices that apply only at other bars. `names` are as for :meth:`at`."""
        namesakes = defaultdict[str, list[Product]](list)
        for product in self.products:
            namesakes[product.name.casefold()].append(product)
        others = set[int]()
        for rows in (rows for rows in namesakes.values() if len(rows) > 1):
            own = [row for name in names for row in rows if row.bars and row.is_sold_at(name)]
            best = (own or [row for row in rows if not row.bars])[:1]
            others.update(row.number for row in rows if row not in best)
        return replace(self, products=tuple(one for one in self.products if one.number not in others))

    def product(self, number: int) -> Product | None:
        return next((product for product in self.products if product.number == number), None)


def decode_catalogue(body: bytes) -> Catalogue:
    """Decode and validate a CATALOGUE body, or raise :class:`BadCatalogue` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [1 | 2 as version, list(replaces), list(products)] if (
            is_digest_list(replaces) and 1 <= len(products) <= PRODUCTS_MAX
        ):
            parsed = tuple(map(_parse_product_v1 if version == 1 else _parse_product_v2, products))
        case _:
            raise BadCatalogue("a price list is [1, the lists that it replaces, products]")
    if len({product.number for product in parsed}) < len(parsed):
        raise BadCatalogue("two products of a price list have one number")
    if not {product.deposit for product in parsed} <= {0, *(product.number for product in parsed)}:
        raise BadCatalogue("a product has a deposit that is not in the price list")
    return Catalogue(products=parsed, replaces=tuple(replaces), digest=hashlib.sha256(body).digest())


def _parse_product_v1(value: Value) -> Product:
    match value:
        case [number, str(name), str(category), price, rate] if (
            is_int_in(number, 1, UINT32_MAX)
            and is_int_in(price, 0, AMOUNT_MINOR_MAX)
            and (rate is None or is_int_in(rate, 0, VAT_RATE_SCALE))
            and 1 <= len(name) <= PRODUCT_NAME_CHARS_MAX
            and len(category) <= PRODUCT_NAME_CHARS_MAX
            and name.isprintable()
            and (not category or category.isprintable())
        ):
            return Product(number=number, name=name, category=category, price_minor=price, rate=rate)
        case _:
            raise BadCatalogue("a product is [number, name, category, price, rate]")


def _parse_product_v2(value: Value) -> Product:
    match value:
        case [*simple, away, deposit, staff, list(hours), list(bars)] if (
            (away is None or is_int_in(away, 0, VAT_RATE_SCALE))
            and is_int_in(deposit, 0, UINT32_MAX)
            and (staff is None or is_int_in(staff, 0, AMOUNT_MINOR_MAX))
            and len(hours) <= PRICE_HOURS_MAX
            and all(isinstance(bar, str) and 1 <= len(bar) <= NAME_CHARS_MAX for bar in bars)
        ):
            product = _parse_product_v1(simple)
            bar_names = tuple(str(bar) for bar in bars)
            spans = tuple(map(_parse_timed_price, hours))
            return replace(product, away_rate=away, deposit=deposit, staff_minor=staff, hours=spans, bars=bar_names)
        case _:
            raise BadCatalogue("a product is [number, name, category, price, rate, away, deposit, staff, hours, bars]")


def minutes_in(start: int, end: int) -> set[int]:
    """Return the minutes of the day in a time range, which may span midnight."""
    return set(range(start, end)) if start <= end else {*range(start, 24 * 60), *range(end)}


def time_heading(span: tuple[int, int]) -> str:
    return "-".join(f"{minutes // 60:02}:{minutes % 60:02}" for minutes in span)


def _parse_timed_price(value: Value) -> tuple[int, int, int]:
    match value:
        case [start, end, price] if (
            is_int_in(start, 0, DAY_MINUTES - 1)
            and is_int_in(end, 0, DAY_MINUTES)
            and is_int_in(price, 0, AMOUNT_MINOR_MAX)
        ):
            return start, end, price
        case _:
            raise BadCatalogue("a price by the hour is [from, until, price], in minutes since midnight")


def _product_value(product: Product, version: int) -> list[Value]:
    simple: list[Value] = [product.number, product.name, product.category, product.price_minor, product.rate]
    if version == 1:
        return simple
    hours: list[Value] = [[start, end, price] for start, end, price in product.hours]
    return [*simple, product.away_rate, product.deposit, product.staff_minor, hours, list(product.bars)]


def _show_product(product: Product) -> dict[str, DisplayValue]:
    return {
        "number": product.number,
        "name": product.name,
        "category": product.category,
        "price_minor": product.price_minor,
        "rate": product.rate,
        "away_rate": product.away_rate,
        "deposit": product.deposit,
        "staff_minor": product.staff_minor,
        "hours": product.hours,
        "bars": product.bars,
    }


def _show(catalogue: Catalogue) -> dict[str, DisplayValue]:
    products: list[DisplayValue] = [_show_product(product) for product in catalogue.products]
    return {"replaces": [digest.hex() for digest in catalogue.replaces], "products": products}


CATALOGUE: Final = EntryDefinition(Kind.CATALOGUE, Lane.CONTROL, decode_catalogue, _show, MANAGERS)
