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

from gateway.settlement.logs import HeldLogs
from gateway.settlement.rows import OrderRow, Rows
from mesh.core.device_name import folded_name
from mesh.core.kinds import SELLING
from mesh.entries.stock import Place
from mesh.errors import PeerError
from mesh.limits import SHOP_ORDERS_MAX
from mesh.views.lists.catalogue import product_name
from mesh.views.lists.stock import Level, lined_up, not_there


class CannotOrder(PeerError):
    """An order of the shop cannot be understood: nothing was taken, and its id is still free."""


class AnotherOrder(CannotOrder):
    """The id is that of an order for something else."""


class OrderState(IntEnum):
    """What became of an order; the numbers are on disk."""

    TAKEN = 1
    REFUSED = 2
    """There was not enough."""
    GIVEN_BACK = 3


@dataclass(frozen=True, slots=True)
class Wanted:
    """What the shop asks for. Bar and product are named as on the price list and in deliveries."""

    order: str
    bar: str
    product: str
    quantity: int


@dataclass(frozen=True, slots=True)
class Shelf:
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
        return Level(self.delivered, self.sold + self.ordered).left

    @property
    def lacked(self) -> list[int]:
        """How much of what each of them took was not there."""
        return not_there(self.delivered, [number for _, number in self.line])

    @property
    def oversold(self) -> list[tuple[int | str, int]]:
        """Who took something that was not there, and how much of it."""
        return [(who, number) for (who, _), number in zip(self.line, self.lacked, strict=True) if number]


class Stock:
    """Answers from the rows of one ledger."""

    def __init__(self, rows: Rows, logs: HeldLogs) -> None:
        self._rows = rows
        self._logs = logs
        self._orders: dict[str, OrderRow] = {}
        self._taken: defaultdict[Place, dict[str, OrderRow]] = defaultdict(dict)
        """Orders that hold something, by bar and product, as they came."""
        for order in rows.held(OrderRow):
            self._remember(order)

    # -- The online shop -------------------------------------------------------------------------------------------

    def order(self, wanted: Wanted) -> OrderRow:
        """What the shop is answered; nothing is written yet. Raises :class:`CannotOrder`."""
        known = self._orders.get(wanted.order)
        if known is not None:
            if known.product and (known.bar, known.name, known.quantity) != (
                wanted.bar,
                wanted.product,
                wanted.quantity,
            ):
                raise AnotherOrder(f"order {wanted.order} was for {known.quantity} {known.name} at {known.bar}")
            return known
        place = folded_name(wanted.bar), self._number_of(wanted.product)
        delivered = self._logs.stock.delivered()
        if place not in delivered:
            raise CannotOrder(f"no {wanted.product} was ever delivered to a bar {wanted.bar!r}")
        level = Level(delivered[place], sum(kept for _, kept in self._line(place)))
        state = OrderState.TAKEN if level.left >= wanted.quantity else OrderState.REFUSED
        still = level.left - wanted.quantity if state is OrderState.TAKEN else level.left
        return self._new(wanted.order, state, wanted.bar, place[1], wanted.product, wanted.quantity, still)

    def given_back(self, order: str) -> OrderRow:
        """An order as it is once it holds nothing; nothing is written yet."""
        known = self._orders.get(order)
        if known is None:
            # Its request may still be on the way: it must not take anything when it comes.
            return self._new(order, OrderState.GIVEN_BACK, "", 0, "", 0, 0)
        return known._replace(state=OrderState.GIVEN_BACK) if known.state == OrderState.TAKEN else known

    def knows(self, order: OrderRow) -> bool:
        """Whether exactly this is written already."""
        return self._orders.get(order.id) == order

    def keep(self, order: OrderRow) -> None:
        """Write an order, in the open transaction."""
        self._rows.keep(order)
        self._remember(order)

    def _new(
        self, order: str, state: OrderState, bar: str, product: int, name: str, quantity: int, still: int
    ) -> OrderRow:
        if len(self._orders) >= SHOP_ORDERS_MAX:
            raise CannotOrder(f"this service remembers {SHOP_ORDERS_MAX} orders, and takes no more")
        return OrderRow(len(self._orders), order, state, bar, product, name, quantity, still)

    def _remember(self, order: OrderRow) -> None:
        self._orders[order.id] = order
        held = self._taken[folded_name(order.bar), order.product]
        if order.state == OrderState.TAKEN:
            held[order.id] = order
        else:
            held.pop(order.id, None)

    def _number_of(self, name: str) -> int:
        catalogue = self._logs.catalogue.current()
        for product in () if catalogue is None else catalogue.products:
            if product.name.casefold() == name.casefold():
                return product.number
        raise CannotOrder(f"{name!r} is not on the price list")

    # -- What is left ----------------------------------------------------------------------------------------------

    def shelves(self) -> list[Shelf]:
        """Everything that was ever delivered, by bar and product."""
        names = self._logs.stock.bar_names(log.certificate.name for log in self._logs.by_id.values())
        found = [
            Shelf(names[place[0]], product_name(self._logs.catalogue, place[1]), delivered, tuple(self._line(place)))
            for place, delivered in self._logs.stock.delivered().items()
        ]
        return sorted(found, key=lambda shelf: (shelf.bar, shelf.product))

    def behind(self) -> list[str]:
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

    def _line(self, place: Place) -> list[tuple[int | str, int]]:
        """All who took something: receipts of the bar by their numbers, then orders of the shop as they came."""
        orders = self._taken.get(place, {}).values()
        return [*lined_up(self._rows.taken(*place)), *((order.id, order.quantity) for order in orders)]
