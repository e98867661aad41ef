"""CATALOGUE: the price list, from a manager."""

from __future__ import annotations

import hashlib
from dataclasses import asdict, astuple, dataclass, replace
from typing import Final, TypeGuard

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.definition import DIGEST_BYTES, REPLACED_LISTS_MAX, DisplayValue, EntryDefinition
from mesh.errors import PeerError
from mesh.limits import (
    AMOUNT_MINOR_MAX,
    ENTRY_BODY_BYTES_MAX,
    NAME_CHARS_MAX,
    PRICE_HOURS_MAX,
    PRODUCT_NAME_CHARS_MAX,
    PRODUCTS_MAX,
)

VAT_RATE_SCALE: Final = 10_000
"""A rate is in hundredths of a percent: 2000 is 20 %."""


DAY_MINUTES = 24 * 60
_V1_FIELDS = 5
"""Fields of a product in the first version of the format."""


class BadCatalogue(PeerError):
    """The body of a CATALOGUE entry does not have its shape; the entry counts for nothing."""


@dataclass(frozen=True, slots=True)
class Product:
    """Something that is sold. Its number is the same in every later list."""

    number: int
    name: str
    category: str
    price_minor: int
    rate: int | None
    """VAT in hundredths of a percent; None where the venue states none."""
    away_rate: int | None = None
    """The same for what a guest takes away; None: no other one."""
    deposit: int = 0
    """The number of the product that is handed out with it and comes back: a cup, a bottle. 0: none."""
    staff_minor: int | None = None
    """What staff pays."""
    hours: tuple[tuple[int, int, int], ...] = ()
    """Other prices by the time of day: minutes since midnight, from and until, and the price."""
    bars: tuple[str, ...] = ()
    """The names of the registers that sell it; none: all of them."""

    def price_at(self, minute: int) -> int:
        """Its price at this minute of the day.

        >>> Product(1, "Beer", "", 650, 2000, hours=((1380, 60, 500),)).price_at(30)
        500
        """
        for start, end, price in self.hours:
            if start <= minute < end or (end < start and not end <= minute < start):
                return price
        return self.price_minor

    @property
    def is_simple(self) -> bool:
        """Whether the first version of the format has room for it."""
        return (self.away_rate, self.deposit, self.staff_minor, self.hours, self.bars) == (None, 0, None, (), ())


@dataclass(frozen=True, slots=True)
class Catalogue:
    """One price list. `digest` names it; it is empty until the list is published."""

    products: tuple[Product, ...]
    replaces: tuple[bytes, ...] = ()
    digest: bytes = b""

    def encode(self) -> bytes:
        """The body of its entry."""
        version = 1 if all(product.is_simple for product in self.products) else 2
        products: list[Value] = [
            _product_value(product)[: _V1_FIELDS if version == 1 else None] for product in self.products
        ]
        return encode([version, sorted(self.replaces), products])

    @property
    def deposits(self) -> tuple[Product, ...]:
        """What comes back: cups, bottles."""
        numbers = {product.deposit for product in self.products}
        return tuple(product for product in self.products if product.number in numbers)

    def at(self, bar: str) -> Catalogue:
        """What the register with this name sells; deposits come back everywhere. The list is still the same one."""
        deposits = self.deposits
        sold = (one for one in self.products if not one.bars or bar in one.bars or one in deposits)
        return replace(self, products=tuple(sold))

    def product(self, number: int) -> Product | None:
        """The product with this number."""
        return next((product for product in self.products if product.number == number), None)


def decode_catalogue(body: bytes) -> Catalogue:
    """Parse a CATALOGUE body strictly, or raise :class:`BadCatalogue` or a codec error (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [1 | 2 as version, list(replaces), list(products)] if (
            len(replaces) <= REPLACED_LISTS_MAX
            and all(isinstance(one, bytes) and len(one) == DIGEST_BYTES for one in replaces)
            and 1 <= len(products) <= PRODUCTS_MAX
        ):
            found = tuple(map(_parse_product_v1 if version == 1 else _parse_product_v2, products))
        case _:
            raise BadCatalogue("a price list is [1, the lists that it replaces, products]")
    if len({product.number for product in found}) < len(found):
        raise BadCatalogue("two products of a price list have one number")
    if not {product.deposit for product in found} <= {0, *(product.number for product in found)}:
        raise BadCatalogue("a product has a deposit that is not in the price list")
    return Catalogue(found, tuple(one for one in replaces if isinstance(one, bytes)), hashlib.sha256(body).digest())


def _parse_product_v1(value: Value) -> Product:
    match value:
        case [number, str(name), str(category), price, rate] if (
            type(number) is type(price) is int
            and 1 <= number < 2**32
            and 0 <= price <= AMOUNT_MINOR_MAX
            and (rate is None or (type(rate) is int and 0 <= rate <= VAT_RATE_SCALE))
            and 1 <= len(name) <= PRODUCT_NAME_CHARS_MAX
            and len(category) <= PRODUCT_NAME_CHARS_MAX
            and name.isprintable()
            and (not category or category.isprintable())
        ):
            return Product(number, name, category, price, rate)
        case _:
            raise BadCatalogue("a product is [number, name, category, price, rate]")


def _parse_product_v2(value: Value) -> Product:
    match value:
        case [*simple, away, deposit, staff, list(hours), list(bars)] if (
            (away is None or _is_within(away, VAT_RATE_SCALE))
            and _is_within(deposit, 2**32 - 1)
            and (staff is None or _is_within(staff, AMOUNT_MINOR_MAX))
            and len(hours) <= PRICE_HOURS_MAX
            and all(isinstance(bar, str) and 1 <= len(bar) <= NAME_CHARS_MAX for bar in bars)
        ):
            product = _parse_product_v1(simple)
            named = tuple(str(bar) for bar in bars)
            spans = tuple(map(_parse_timed_price, hours))
            return replace(product, away_rate=away, deposit=deposit, staff_minor=staff, hours=spans, bars=named)
        case _:
            raise BadCatalogue("a product is [number, name, category, price, rate, away, deposit, staff, hours, bars]")


def _parse_timed_price(value: Value) -> tuple[int, int, int]:
    match value:
        case [start, end, price] if (
            _is_within(start, DAY_MINUTES - 1) and _is_within(end, DAY_MINUTES) and _is_within(price, AMOUNT_MINOR_MAX)
        ):
            return start, end, price
        case _:
            raise BadCatalogue("a price by the hour is [from, until, price], in minutes since midnight")


def _is_within(value: Value, most: int) -> TypeGuard[int]:
    return type(value) is int and 0 <= value <= most


def _product_value(product: Product) -> list[Value]:
    hours: list[Value] = [list(hour) for hour in product.hours]
    return [*astuple(product)[:-2], hours, list(product.bars)]


def _show(catalogue: Catalogue) -> dict[str, DisplayValue]:
    products: list[DisplayValue] = [asdict(product) for product in catalogue.products]
    return {"replaces": [digest.hex() for digest in catalogue.replaces], "products": products}


CATALOGUE: Final = EntryDefinition(
    Kind.CATALOGUE, Lane.CONTROL, lambda body, root: decode_catalogue(body), _show, frozenset({Role.MANAGER})
)
