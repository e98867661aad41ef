"""The stock of every bar: what was delivered, less what landed of its sales, less what the online shop took.

What receipts took is a row for each, written in the transaction that books their entries; deliveries are read from the
entries of managers. A signed sale takes from the stock whatever becomes of its log: what was handed out is gone, as the
bar is paid. The orders of the shop follow from no entry: they are kept when the books are made anew, and in backups.

Who is oversold, and why the order of arrival cannot matter, is said in :mod:`mesh.views.lists.stock`.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from enum import IntEnum

from gateway.settlement.logs import LedgerLogs
from gateway.settlement.rows import LedgerRows, OrderRow
from mesh.core.device_name import folded_name
from mesh.core.kinds import SELLING
from mesh.entries.stock import StockKey
from mesh.errors import PeerError
from mesh.limits import SHOP_ORDERS_MAX
from mesh.views.lists.catalogue import product_name
from mesh.views.lists.stock import StockLevel, kept_by_receipt, shortfalls


class InvalidShopOrder(PeerError):
    """An order of the shop cannot be understood: nothing was taken, and its id is still free."""


class OrderIdReused(InvalidShopOrder):
    """The id is that of an order for something else."""


class ShopOrderState(IntEnum):
    """What became of an order; the numbers are on disk."""

    TAKEN = 1
    REFUSED = 2
    """There was not enough."""
    GIVEN_BACK = 3


@dataclass(frozen=True, slots=True)
class ShopOrderRequest:
    """What the shop asks for. Bar and product are named as on the price list and in deliveries."""

    order: str
    bar: str
    product: str
    quantity: int


@dataclass(frozen=True, slots=True)
class ProductStock:
    """One product at one bar."""

    bar: str
    product: str
    delivered: int
    line: tuple[tuple[int | str, int], ...]
    """Who took how many: receipts by their numbers, without what came back, then orders of the online shop by id."""

    @property
    def sold(self) -> int:
        """By the bar."""
        return sum(number for who, number in self.line if isinstance(who, int))

    @property
    def ordered(self) -> int:
        """By the online shop."""
        return sum(number for who, number in self.line if isinstance(who, str))

    @property
    def left(self) -> int:
        return StockLevel(self.delivered, self.sold + self.ordered).left

    @property
    def lacked(self) -> list[int]:
        """How much of what each of them took was not there."""
        return shortfalls(self.delivered, [number for _, number in self.line])

    @property
    def oversold(self) -> list[tuple[int | str, int]]:
        """Who took something that was not there, and how much of it."""
        return [(who, number) for (who, _), number in zip(self.line, self.lacked, strict=True) if number]


class LedgerStock:
    """Answers from the rows of one ledger."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._rows = rows
        self._logs = logs
        self._orders: dict[str, OrderRow] = {}
        self._taken: defaultdict[StockKey, dict[str, OrderRow]] = defaultdict(dict)
        """Orders that hold something, by bar and product, as they came."""
        for order in rows.held(OrderRow):
            self._cache(order)

    # -- The online shop -------------------------------------------------------------------------------------------

    def plan_order(self, wanted: ShopOrderRequest) -> OrderRow:
        """What the shop is answered; nothing is written yet. Raises :class:`InvalidShopOrder`."""
        known = self._orders.get(wanted.order)
        if known is not None:
            if known.product and (known.bar, known.name, known.quantity) != (
                wanted.bar,
                wanted.product,
                wanted.quantity,
            ):
                raise OrderIdReused(f"order {wanted.order} was for {known.quantity} {known.name} at {known.bar}")
            return known
        place = folded_name(wanted.bar), self._product_number(wanted.product)
        delivered = self._logs.stock.delivered()
        if place not in delivered:
            raise InvalidShopOrder(f"no {wanted.product} was ever delivered to a bar {wanted.bar!r}")
        level = StockLevel(delivered[place], sum(kept for _, kept in self._withdrawals(place)))
        state = ShopOrderState.TAKEN if level.left >= wanted.quantity else ShopOrderState.REFUSED
        still = level.left - wanted.quantity if state is ShopOrderState.TAKEN else level.left
        return self._new_order(wanted.order, state, wanted.bar, place[1], wanted.product, wanted.quantity, still)

    def plan_cancellation(self, order: str) -> OrderRow:
        """An order as it is once it holds nothing; nothing is written yet."""
        known = self._orders.get(order)
        if known is None:
            # Its request may still be on the way: it must not take anything when it comes.
            return self._new_order(order, ShopOrderState.GIVEN_BACK, "", 0, "", 0, 0)
        return known._replace(state=ShopOrderState.GIVEN_BACK) if known.state == ShopOrderState.TAKEN else known

    def is_stored(self, order: OrderRow) -> bool:
        """Whether exactly this is written already."""
        return self._orders.get(order.id) == order

    def store(self, order: OrderRow) -> None:
        """Write an order, in the open transaction."""
        self._rows.keep(order)
        self._cache(order)

    def _new_order(
        self, order: str, state: ShopOrderState, bar: str, product: int, name: str, quantity: int, still: int
    ) -> OrderRow:
        if len(self._orders) >= SHOP_ORDERS_MAX:
            raise InvalidShopOrder(f"this service remembers {SHOP_ORDERS_MAX} orders, and takes no more")
        return OrderRow(len(self._orders), order, state, bar, product, name, quantity, still)

    def _cache(self, order: OrderRow) -> None:
        self._orders[order.id] = order
        held = self._taken[folded_name(order.bar), order.product]
        if order.state == ShopOrderState.TAKEN:
            held[order.id] = order
        else:
            held.pop(order.id, None)

    def _product_number(self, name: str) -> int:
        catalogue = self._logs.catalogue.current()
        for product in () if catalogue is None else catalogue.products:
            if product.name.casefold() == name.casefold():
                return product.number
        raise InvalidShopOrder(f"{name!r} is not on the price list")

    # -- What is left ----------------------------------------------------------------------------------------------

    def levels(self) -> list[ProductStock]:
        """Everything that was ever delivered, by bar and product."""
        names = self._logs.stock.bar_names(log.certificate.name for log in self._logs.by_id.values())
        found = [
            ProductStock(
                names[place[0]],
                product_name(self._logs.catalogue, place[1]),
                delivered,
                tuple(self._withdrawals(place)),
            )
            for place, delivered in self._logs.stock.delivered().items()
        ]
        return sorted(found, key=lambda shelf: (shelf.bar, shelf.product))

    def incomplete_bars(self) -> list[str]:
        """Bars of which something from before their last start has not come here: they may have sold more."""
        held = {log.log_id: max(head.position.seq for head in log.heads) for log in self._logs.by_id.values()}
        return sorted(
            {
                log.certificate.name
                for log in self._logs.by_id.values()
                if log.certificate.roles & SELLING
                and any(held.get(head.log_id, -1) < head.seq for head in log.genesis.known_heads)
            }
        )

    def _withdrawals(self, place: StockKey) -> list[tuple[int | str, int]]:
        """All who took something: receipts of the bar by their numbers, then orders of the shop as they came."""
        orders = self._taken.get(place, {}).values()
        return [*kept_by_receipt(self._rows.taken(*place)), *((order.id, order.quantity) for order in orders)]
