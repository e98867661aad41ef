"""An order of products: what staff typed or touched, priced by the venue's list. Pure.

Typed: ``order 2 beer, fries, 3 cup back``. These may stand among the products: ``away``, ``tip 1.00``, and why somebody
pays less: ``staff``, ``gift``, ``artist``, ``spilled``.

The page names the list that it shows, the minute of the day when the order was begun, and products by number:
``order @1f0c~1079 2 #1, 3 #9 back``. So a guest pays what the screen said.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from mesh.core.currency import BadAmount, Currency
from mesh.entries.catalogue import DAY_MINUTES, Catalogue, Product
from mesh.entries.sale import ON_SITE, TAKEAWAY, DiscountReason, LineKind, Order, OrderLine
from mesh.errors import LocalError
from mesh.limits import AMOUNT_MINOR_MAX, SALE_LINES_MAX
from mesh.views.lists.catalogue import CatalogueView
from mesh.views.register.vat import net_amounts

QUANTITY_MAX: Final = 999
_ITEM: Final = re.compile(r"(?:([0-9]{1,3})\s*[x*]?\s+)?(.+?)( back)?")
_TIP: Final = re.compile(r"tip\s+(.+)")
_REASONS: Final[Mapping[str, DiscountReason]] = {reason.name.lower(): reason for reason in DiscountReason if reason}


@dataclass(frozen=True, slots=True)
class PricedOrder:
    """Products and how many of each, by one price list, at one minute of the day."""

    catalogue: bytes
    items: tuple[tuple[Product, int], ...]
    cups: tuple[tuple[Product, int], ...] = ()
    """What is handed out with them against a deposit; less than none of it where more comes back."""
    returned_cups: tuple[tuple[Product, int], ...] = ()
    """What comes back."""
    is_away: bool = False
    reason: DiscountReason = DiscountReason.NONE
    tip_minor: int = 0
    minute: int = 0

    @property
    def total_minor(self) -> int:
        """Less than nothing where the guest gets money back."""
        return sum(line.gross_minor for line in self._lines())

    @property
    def summary(self) -> str:
        """For staff: what to serve, and what to take."""
        served = [f"{quantity} {product.name}" for product, quantity in self.items]
        return ", ".join([*served, *(f"{quantity} {product.name} back" for product, quantity in self.returned_cups)])

    def to_order(self, begun_ms: int, cashier: int = 0) -> Order:
        """Its lines, each with its VAT."""
        return Order(self.catalogue, cashier, TAKEAWAY if self.is_away else ON_SITE, begun_ms, self._lines())

    def _lines(self) -> tuple[OrderLine, ...]:
        bare = [self._goods(product, quantity) for product, quantity in self.items]
        bare += [_deposit(LineKind.CUP_OUT, product, quantity) for product, quantity in self.cups]
        bare += [_deposit(LineKind.CUP_BACK, product, -quantity) for product, quantity in self.returned_cups]
        if self.tip_minor:
            bare.append(OrderLine(LineKind.TIP, 0, 1, self.tip_minor, 0, 0, None, self.tip_minor, None))
        net = net_amounts([(line.gross_minor, line.rate) for line in bare])
        return tuple(_with_net(line, without) for line, without in zip(bare, net, strict=True))

    def _goods(self, product: Product, quantity: int) -> OrderLine:
        price = product.price_at(self.minute)
        pays = price
        if self.reason is DiscountReason.STAFF:
            pays = price if product.staff_minor is None else min(price, product.staff_minor)
        elif self.reason:
            pays = 0
        rate = product.away_rate if self.is_away and product.away_rate is not None else product.rate
        discount, reason = (price - pays) * quantity, self.reason if pays < price else DiscountReason.NONE
        return OrderLine(LineKind.GOODS, product.number, quantity, price, discount, reason, rate, pays * quantity, None)


def _deposit(kind: LineKind, product: Product, quantity: int) -> OrderLine:
    price = product.price_minor
    return OrderLine(kind, product.number, quantity, price, 0, 0, product.rate, price * quantity, None)


def _with_net(line: OrderLine, net_minor: int | None) -> OrderLine:
    return OrderLine(
        line.kind,
        line.product,
        line.quantity,
        line.unit_minor,
        line.discount_minor,
        line.reason,
        line.rate,
        line.gross_minor,
        net_minor,
    )


def parse_order(typed: str, lists: CatalogueView, currency: Currency | None = None, minute: int = 0) -> PricedOrder:
    """What stands behind `order`, or `LocalError` where it cannot be meant. `minute` is that of the day, now."""
    named, _, rest = typed.partition(" ") if typed.startswith("@") else ("", "", typed)
    listed, _, begun = named.removeprefix("@").partition("~")
    if begun.isdecimal() and int(begun) < DAY_MINUTES:
        minute = int(begun)
    catalogue = lists.named(listed) if named else lists.current()
    if catalogue is None:
        raise LocalError("there is no price list here: type sale and an amount")
    return _price_items([part.strip() for part in rest.split(",") if part.strip()], catalogue, currency, minute)


def _price_items(parts: list[str], catalogue: Catalogue, currency: Currency | None, minute: int) -> PricedOrder:
    found, back, tip, reason, is_away = Counter[int](), Counter[int](), 0, DiscountReason.NONE, False
    deposits = {product.number for product in catalogue.deposits}
    for text in parts:
        if text in _REASONS and not _is_product_name(text, catalogue):
            reason = _REASONS[text]
        elif text == "away" and not _is_product_name(text, catalogue):
            is_away = True
        elif currency is not None and (match := _TIP.fullmatch(text)) is not None:
            tip = _parse_tip(match[1], currency)
        else:
            match = _ITEM.fullmatch(text)
            assert match is not None, "anything is a name"
            product, quantity = _find_product(match[2], catalogue), int(match[1] or 1)
            if match[3] and product.number not in deposits:
                raise LocalError(f"{product.name} has no deposit: what was sold is taken back with 'void' or 'back'")
            (back if match[3] else found)[product.number] += quantity
    cups = Counter({number: quantity for number, quantity in found.items() if number in deposits})
    for product in catalogue.products:
        if product.deposit:
            cups[product.deposit] += found[product.number]
    goods = Counter({number: quantity for number, quantity in found.items() if number not in deposits})
    items, out, returned = (_in_catalogue_order(catalogue, some) for some in (goods, cups, back))
    made = PricedOrder(catalogue.digest, items, out, returned, is_away, reason, tip, minute)
    if not (items or out or returned):
        raise LocalError("say what is ordered, like: order 2 beer, fries")
    largest = max((found | back).values())
    if len(items) + len(out) + len(returned) >= SALE_LINES_MAX or largest > QUANTITY_MAX:
        raise LocalError("that is too much for one order: ring it up in two")
    if abs(made.total_minor) > AMOUNT_MINOR_MAX:
        raise LocalError("that is too much money for one order: ring it up in two")
    return made


def _in_catalogue_order(catalogue: Catalogue, numbers: Counter[int]) -> tuple[tuple[Product, int], ...]:
    """In the order of the list."""
    return tuple((one, numbers[one.number]) for one in catalogue.products if numbers[one.number])


def _parse_tip(text: str, currency: Currency) -> int:
    try:
        return currency.parse(text)
    except BadAmount as error:
        raise LocalError(f"the tip is not clear: {error}") from error


def _is_product_name(text: str, catalogue: Catalogue) -> bool:
    return any(product.name.casefold() == text for product in catalogue.products)


def _find_product(typed: str, catalogue: Catalogue) -> Product:
    text = typed.casefold()
    if text.startswith("#"):
        product = catalogue.product(int(text[1:])) if text[1:].isdecimal() else None
        if product is None:
            raise LocalError(f"{text} is not sold any more: look at the price list again")
        return product
    matches: tuple[Callable[[str], bool], ...] = (
        lambda name: name == text,
        lambda name: name.startswith(text),
        lambda name: text in name,
    )
    for fits in matches:
        found = [product for product in catalogue.products if fits(product.name.casefold())]
        if len(found) == 1:
            return found[0]
        if found:
            names = ", ".join(product.name for product in found[:5])
            raise LocalError(f"{text!r} may be {names}: type a little more of the name")
    raise LocalError(f"{text!r} is not on the price list")
