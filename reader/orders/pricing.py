"""Parsing and pricing of the `order` command.

Staff type ``order 2 beer, fries, 3 cup back``. The list may also contain open amounts (``amount 3.50``), ``away``
(takeaway), ``tip 1.00`` and a discount reason: ``staff``, ``gift``, ``artist`` or ``spilled``.

The page sends ``order @1f0c~1079 2 #1, 3 #9 back``: the id of its price list, the minute of the day at which the order
was started, and product numbers. The guest therefore pays the prices that the screen showed.
"""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.errors import LocalError
from mesh.limits import AMOUNT_MINOR_MAX, SALE_LINES_MAX
from mesh.messages import _
from mesh.payments.entries.catalogue import DAY_MINUTES, Catalogue, Product
from mesh.payments.entries.sale import ON_SITE, TAKEAWAY, DiscountReason, LineKind, Order, OrderLine
from mesh.payments.formats.currency import Currency
from mesh.payments.views.lists.catalogue import CatalogueView
from mesh.payments.views.register.open_product import OPEN_PRODUCT, open_product
from mesh.payments.views.register.vat import net_amounts
from mesh.values import replace
from reader.orders.item_list import split_items
from reader.orders.name_index import NameIndex
from reader.orders.order import summarise
from reader.orders.selection import Selection

QUANTITY_MAX: Final = 999
_PAGE_HEADER: Final = re.compile(
    r"@(?=[0-9a-f]{8}|[0-9a-f]*~| [0-9])(?P<list>[0-9a-f]*)(?:~(?P<minute>[0-9]*))?(?: |$)"
)
"""Either part may be missing. The lookahead excludes product names such as "@cafe" and "@ home"."""
_NO_PRODUCT: Final = Product(0, "", "", 0, None)


@dataclass(frozen=True, slots=True)
class PricedOrder:
    """Products with quantities, priced by one price list at one minute of the day."""

    catalogue: bytes
    items: tuple[tuple[Product, int], ...]
    cups: tuple[tuple[Product, int], ...] = ()
    """Deposit items that are handed out with the products."""
    returned_cups: tuple[tuple[Product, int], ...] = ()
    is_away: bool = False
    reason: DiscountReason = DiscountReason.NONE
    tip_minor: int = 0
    minute: int | None = 0
    """None for the usual prices, whatever the time."""
    amounts: tuple[tuple[Product, int], ...] = ()
    """Open amounts, each as a product that costs the amount and is named after it."""

    @property
    def total_minor(self) -> int:
        """The total; negative if the guest gets money back."""
        return sum(line.gross_minor for line in self._lines())

    @property
    def largest_minor(self) -> int:
        """An upper bound on each amount in the SALE entry, and in those of its partial refunds."""
        amounts = [line.gross_minor + line.discount_minor for line in self._lines()]
        return max(sum(max(0, amount) for amount in amounts), -sum(min(0, amount) for amount in amounts))

    @property
    def summary(self) -> str:
        served = [f"{quantity} {product.name}" for product, quantity in self.items]
        if self.items or self.returned_cups:
            served += [f"{quantity} x {product.name}" for product, quantity in self.amounts]
        return summarise(served, [(quantity, product.name) for product, quantity in self.returned_cups])

    def to_order(self, begun_ms: int, cashier: int = 0) -> Order:
        return Order(self.catalogue, cashier, TAKEAWAY if self.is_away else ON_SITE, begun_ms, self._lines())

    def _lines(self) -> tuple[OrderLine, ...]:
        units = Counter[OrderLine]()  # Equal units share a line, because a refund could not tell them apart.
        for product, quantity in (*self.items, *self.amounts):
            units[self._unit(product)] += quantity
        lines = [_multiply(unit, quantity) for unit, quantity in units.items()]
        lines += [_deposit(LineKind.CUP_OUT, product, quantity) for product, quantity in self.cups]
        lines += [_deposit(LineKind.CUP_BACK, product, -quantity) for product, quantity in self.returned_cups]
        if self.tip_minor:
            lines.append(OrderLine(LineKind.TIP, 0, 1, self.tip_minor, 0, 0, None, self.tip_minor, None))
        nets = net_amounts([(line.gross_minor, line.rate) for line in lines])
        return tuple(replace(line, net_minor=net) for line, net in zip(lines, nets, strict=True))

    def _unit(self, product: Product) -> OrderLine:
        price = product.price_minor if self.minute is None else product.price_at(self.minute)
        charged = price
        if self.reason is DiscountReason.STAFF:
            charged = price if product.staff_minor is None else min(price, product.staff_minor)
        elif self.reason:
            charged = 0
        rate = product.away_rate if self.is_away and product.away_rate is not None else product.rate
        reason = self.reason if charged < price else DiscountReason.NONE
        return OrderLine(LineKind.GOODS, product.number, 1, price, price - charged, reason, rate, charged, None)


def _multiply(unit: OrderLine, quantity: int) -> OrderLine:
    discount, gross = unit.discount_minor * quantity, unit.gross_minor * quantity
    return replace(unit, quantity=quantity, discount_minor=discount, gross_minor=gross)


def _deposit(kind: LineKind, product: Product, quantity: int) -> OrderLine:
    price = product.price_minor
    return OrderLine(kind, product.number, quantity, price, 0, 0, product.rate, price * quantity, None)


def parse_order(
    typed: str,
    catalogues: CatalogueView,
    currency: Currency | None = None,
    minute: int | None = 0,
    *,
    is_fiscal: bool = False,
    names: Sequence[str] = (),
    sold_out: Collection[int] = (),
) -> PricedOrder:
    """Price the arguments of `order` at this minute of the day. Raise `LocalError` if they are invalid.

    A `minute` of None gives the usual prices, unless a page's order states its own minute. A fiscal venue sells open
    amounts as the open product, which gives them VAT. `names` are those of the register and its bar. The products
    in `sold_out` are refused, unless the order names its price list: a page lets nobody add them, so that order was
    open before they sold out.
    """
    header = _PAGE_HEADER.match(typed)
    if header and header["minute"] and int(header["minute"]) < DAY_MINUTES:
        minute = int(header["minute"])
    catalogue = catalogues.named(header["list"]) if header and header["list"] else catalogues.current()
    catalogue = (catalogue or Catalogue(())).priced_at(names)
    if len(names) > 1:  # Another bar's product would be paid to this bar's seller.
        catalogue = catalogue.at(*names)
    selection = Selection(catalogue, currency)
    # The page sends only numbers and keywords, which must not be taken for a product called "Gift" or "#1".
    for item in split_items(typed[header.end() :], NameIndex()) if header else split_items(typed, selection.names):
        selection.add(item)
    priced = _price(selection, minute, is_fiscal=is_fiscal)
    unavailable = [product.name for product, _quantity in priced.items if product.number in sold_out]
    if unavailable and not (header and header["list"]):
        raise LocalError(_("{name} is sold out").format(name=unavailable[0]))
    return priced


def at_current_prices(command: str) -> str:
    """Remove the price list and the minute from an `order` command that the page sent."""
    verb, _space, arguments = command.partition(" ")
    header = _PAGE_HEADER.match(arguments)
    return command if header is None else f"{verb} @~ {arguments[header.end() :]}"


def price_open_amount(amount_minor: int, catalogue: Catalogue | None) -> PricedOrder | None:
    """Price a typed amount as one unit of the open product, which gives it VAT. Return None if there is none."""
    if catalogue is None or (product := open_product(catalogue)) is None:
        return None
    return PricedOrder(catalogue.digest, ((_at_price(product, amount_minor, product.name), 1),))


def _at_price(product: Product, amount_minor: int, name: str) -> Product:
    return replace(product, name=name, price_minor=amount_minor, staff_minor=None, hours=())


def _price(selection: Selection, minute: int | None, *, is_fiscal: bool) -> PricedOrder:
    catalogue, ordered, returns, amounts = selection.catalogue, selection.ordered, selection.returns, selection.amounts
    if not (ordered or returns or amounts):
        raise LocalError(_("enter the items, like: order 2 beer, fries"))
    deposits = {product.number for product in catalogue.deposits}
    cups = Counter({number: quantity for number, quantity in ordered.items() if number in deposits})
    for product in catalogue.products:
        if product.added_deposit:
            cups[product.added_deposit] += ordered[product.number]
    goods = Counter({number: quantity for number, quantity in ordered.items() if number not in deposits})
    items, issued, returned = (_in_catalogue_order(catalogue, counts) for counts in (goods, cups, returns))
    options = selection.is_away, selection.reason, selection.tip_minor
    priced = PricedOrder(catalogue.digest, items, issued, returned, *options, minute)
    if amounts:
        priced = _with_amounts(priced, selection, is_fiscal=is_fiscal)
    largest = max((*ordered.values(), *returns.values(), *amounts.values()))
    if len(items) + len(issued) + len(returned) + len(amounts) >= SALE_LINES_MAX or largest > QUANTITY_MAX:
        raise LocalError(_("this order is too large: split it into two"))
    if priced.largest_minor > AMOUNT_MINOR_MAX:
        raise LocalError(_("the total is too high for one order: split it into two"))
    return priced


def _with_amounts(order: PricedOrder, selection: Selection, *, is_fiscal: bool) -> PricedOrder:
    product = open_product(selection.catalogue) if is_fiscal else None
    if product is None and not (selection.ordered or selection.returns or selection.tip_minor):
        order = replace(order, catalogue=b"")  # As for `sale`: the fiscal agent takes the VAT from any suitable list.
    elif product is None and is_fiscal:
        text = _("enter the amount as a separate sale: the price list has no product {name} to set its VAT rate")
        raise LocalError(text.format(name=repr(OPEN_PRODUCT)))
    amounts = (
        (_at_price(product or _NO_PRODUCT, amount.minor, amount.label), quantity)
        for amount, quantity in selection.amounts.items()
    )
    return replace(order, amounts=tuple(amounts))


def _in_catalogue_order(catalogue: Catalogue, counts: Counter[int]) -> tuple[tuple[Product, int], ...]:
    return tuple((product, counts[product.number]) for product in catalogue.products if counts[product.number])
