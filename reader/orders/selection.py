"""Resolution of an order's items against a price list: which products, amounts and options were chosen. No I/O."""

from collections import Counter
from typing import Final, NamedTuple

from mesh.errors import LocalError
from mesh.messages import _, message_of
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.entries.sale import DiscountReason
from mesh.payments.formats.currency import BadAmount, Currency
from reader.orders.item_list import AMOUNT, AWAY, REASONS, TIP, Item, amount_of
from reader.orders.name_index import NameIndex

_CANDIDATES_SHOWN: Final = 5


class OpenAmount(NamedTuple):
    minor: int
    label: str


class Selection:
    """The sum of an order's items. Without a currency, tips and open amounts are not recognised."""

    def __init__(self, catalogue: Catalogue, currency: Currency | None) -> None:
        self.catalogue, self._currency = catalogue, currency
        self.names = NameIndex(product.name for product in catalogue.products)
        self.ordered, self.returns = Counter[int](), Counter[int]()
        """Quantities by product number."""
        self.amounts = Counter[OpenAmount]()
        self.is_away, self.reason, self.tip_minor = False, DiscountReason.NONE, 0

    def add(self, item: Item) -> None:
        """Add an item, or raise `LocalError`."""
        if item.quantity == 0:
            raise LocalError(_("the quantity of {text} must be more than zero").format(text=repr(item.text)))
        if self._add_amount(item) or self._add_option(item):
            return
        product = self._find_product(item)
        if item.is_return and product not in self.catalogue.deposits:
            text = _("{name} has no deposit: void or refund the sale instead")
            raise LocalError(text.format(name=product.name))
        (self.returns if item.is_return else self.ordered)[product.number] += item.quantity or 1

    def _add_amount(self, item: Item) -> bool:
        if self._currency is None or (minor := amount_of(item, AMOUNT, self.names, self._currency)) is None:
            return False
        if not minor:
            raise LocalError(_("the amount must be more than zero"))
        self.amounts[OpenAmount(minor, self._currency.format(minor))] += item.quantity or 1
        return True

    def _add_option(self, item: Item) -> bool:
        if item.is_whole_name or item.is_return or item.quantity is not None:
            return False
        if item.text in REASONS:
            self.reason = REASONS[item.text]
        elif item.text == AWAY:
            self.is_away = True
        elif (tip_minor := self._tip_of(item)) is not None:
            self.tip_minor = tip_minor
        else:
            return False
        return True

    def _tip_of(self, item: Item) -> int | None:
        try:
            return None if self._currency is None else amount_of(item, TIP, self.names, self._currency)
        except BadAmount as error:
            raise LocalError(_("invalid tip: {reason}").format(reason=message_of(error))) from error

    def _find_product(self, item: Item) -> Product:
        if not self.catalogue.products:
            raise LocalError(_("there is no price list here: enter an amount, like 'sale 6.50'"))
        if item.product_number is not None and not item.is_whole_name:
            if (product := self.catalogue.product(item.product_number)) is None:
                raise LocalError(_("{text} is no longer on the price list").format(text=item.text))
            return product
        found = [self.catalogue.products[position] for position in self.names.find(item.text)]
        if not found:
            raise LocalError(_("{text} is not on the price list").format(text=repr(item.text)))
        if len(found) > 1:
            names = ", ".join(product.name for product in found[:_CANDIDATES_SHOWN])
            text = _("{text} matches {names}: type more of the name")
            raise LocalError(text.format(text=repr(item.text), names=names))
        return found[0]
