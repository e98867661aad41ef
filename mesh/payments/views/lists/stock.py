"""Stock levels at each bar, and overselling.

The remaining stock is deliveries minus net sales, both sums over sets, so the order of arrival does not matter. Stock
is allocated in this order, and any demand beyond the delivered quantity is oversold:

1. the bar's receipts, by number, because those goods were actually handed over;
2. the online shop's orders, as they were accepted, because those have not been collected yet.

A refund reduces the quantity of its original sale, and has no effect until that sale has arrived. Deposit
items leave the stock when they are handed out, and join that of the bar to which they are returned.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from mesh.core.device_name import folded_name
from mesh.payments.entries.sale import SaleBody
from mesh.payments.entries.stock import Delivery, StockKey, decode_delivery
from mesh.payments.views.config.bars import Bars
from mesh.payments.views.lists.catalogue import CatalogueView
from mesh.payments.views.lists.published import ManagerRecords
from mesh.replication.trust import TrustView

type SalesCounter = Callable[[Callable[[str, str, int], StockKey]], Mapping[StockKey, int]]
"""Returns the net quantities sold, grouped by a function like :meth:`StockPlaces.key`."""


class StockView(ManagerRecords[Hashable, Delivery]):
    """The deliveries recorded in STOCK entries."""

    def __init__(self, trust: TrustView) -> None:
        super().__init__(decode_delivery, lambda delivery: (delivery.again, frozenset(delivery.places.items())), trust)

    def deliveries(self) -> list[Delivery]:
        """Return the distinct deliveries that are not cut off by a revocation."""
        return self.trusted()

    def delivered(self) -> dict[StockKey, int]:
        """Return the net quantities delivered, sorted by bar and product. Negative totals become 0."""
        totals = Counter[StockKey]()
        for delivery in self.deliveries():
            totals.update(delivery.places)
        return {key: max(0, quantity) for key, quantity in sorted(totals.items())}

    def bar_names(self, devices: Iterable[str]) -> dict[str, str]:
        """Map case-folded bar names to display names, preferring the spelling in `devices` to that in deliveries."""
        spellings = {bar for delivery, _ in self._records.values() for bar, _ in delivery.numbers}
        return {folded_name(bar): bar for bar in (*sorted(spellings, reverse=True), *devices)}


class StockPlaces:
    """Finds the stock that a sale reduces: the register's own if it was delivered that product, or else its bar's."""

    def __init__(self, stock: StockView, bars: Bars, lists: CatalogueView, expected: Iterable[StockKey] = ()) -> None:
        """`expected` are about to get stock, which changes where their registers' sales count."""
        self.delivered, self.bars = stock.delivered() | dict.fromkeys(expected, 1), bars
        self.first_rows: dict[int, int] = {}
        """For each further row of a product, the number of its first row, under which its stock is recorded."""
        for catalogue in lists.known() if self.delivered else ():
            numbers: dict[str, int] = {}
            for one in catalogue.products:
                if (first := numbers.setdefault(one.name.casefold(), one.number)) != one.number:
                    self.first_rows.setdefault(one.number, first)
        self._registers = defaultdict[str, set[str]](set)
        for _, register, bar in bars.placements:
            self._registers[folded_name(bar)].add(folded_name(register))

    def key(self, register: str, bar: str, product: int) -> StockKey:
        """`bar` is the result of :meth:`Bars.stated` for the sale."""
        own = folded_name(register), self.first_rows.get(product, product)
        return (
            own if not bar or (self.delivered.get(own) and not self.bars.get(register)) else (folded_name(bar), own[1])
        )

    def rows_of(self, product: int) -> list[int]:
        return [product, *(number for number, first in self.first_rows.items() if first == product)]

    def sources(self, key: StockKey) -> list[StockKey]:
        """Return the registers and product numbers whose sales may reduce this stock."""
        return [
            (name, number) for name in sorted({key[0], *self._registers[key[0]]}) for number in self.rows_of(key[1])
        ]

    def delivered_only_to(self, register: str, sold_at: Iterable[str] = ()) -> dict[StockKey, int]:
        """Return, under a register's name, the stock that only its sales reduce. It cannot count any other."""
        name, bar = folded_name(register), self.bars.group_of(register)
        is_sole = self._registers[folded_name(bar)] <= {name} and set(sold_at) <= {bar}
        return {
            (name, product): quantity
            for (place, product), quantity in self.delivered.items()
            if place in {name, folded_name(bar)}
            and self.key(register, bar, product) == (place, product)
            and (is_sole or place != folded_name(bar))
        }


class StockMovement(NamedTuple):
    """The quantity of one product that a receipt removed from a bar's stock; negative if it came back."""

    bar: str
    """The case-folded device name."""
    product: int
    nonce: bytes
    """The sale's nonce, which deduplicates a sale that was signed more than once."""
    receipt: int
    quantity: int
    about: bytes = b""
    """Refunds only: the nonce of the original sale."""


def stock_movements(bar: str, sale: SaleBody) -> list[StockMovement]:
    """Return a sale's movements at the device named `bar`. Tips and manually entered amounts have no stock."""
    quantities = Counter[int]()
    for line in sale.order.lines:
        if line.product:
            quantities[line.product] += line.quantity
    bar = folded_name(bar)
    return [
        StockMovement(bar, product, sale.nonce, sale.number, quantity, sale.about)
        for product, quantity in quantities.items()
    ]


def kept_by_receipt(taken: Iterable[StockMovement]) -> list[tuple[int, int]]:
    """Return (receipt number, quantity after refunds) for one product at one bar, in receipt order.

    The quantity is negative for a receipt that took back more deposit items than it handed out.
    """
    kept, receipts = defaultdict[bytes, int](int), dict[bytes, int]()
    for movement in taken:
        kept[movement.about or movement.nonce] += movement.quantity
        if not movement.about:
            receipts[movement.nonce] = movement.receipt
    in_order = sorted((receipts[sale], sale) for sale, quantity in kept.items() if quantity and sale in receipts)
    return [(receipt, kept[sale]) for receipt, sale in in_order]


def shortfalls(delivered: int, quantities: Sequence[int]) -> list[int]:
    """Allocate the stock to the quantities in order, and return the shortfall of each. Returns count as deliveries.

    >>> shortfalls(4, [2, 1, 3, -1])
    [0, 0, 1, 0]
    """
    missing, available = [], delivered - sum(quantity for quantity in quantities if quantity < 0)
    for quantity in quantities:
        missing.append(max(0, quantity - available))
        available = max(0, available - max(0, quantity))
    return missing


@dataclass(frozen=True, slots=True)
class StockLevel:
    """The locally known stock of one product at one bar."""

    delivered: int
    taken: int

    @property
    def left(self) -> int:
        return max(0, self.delivered - self.taken)

    @property
    def oversold(self) -> int:
        return max(0, self.taken - self.delivered)


def stock_levels_at(
    bar: str, delivered: Mapping[StockKey, int], sales: Iterable[SaleBody], first_rows: Mapping[int, int] | None = None
) -> dict[int, StockLevel]:
    """Return a bar's stock levels by product number, from :meth:`StockView.delivered` and its registers' sales.

    Products that were never delivered to the bar are omitted. `first_rows` is that of :class:`StockPlaces`.
    """
    taken = defaultdict[int, set[StockMovement]](set)
    for sale in sales:
        for movement in stock_movements(bar, sale):
            taken[(first_rows or {}).get(movement.product, movement.product)].add(movement)
    return {
        product: StockLevel(quantity, sum(kept for _, kept in kept_by_receipt(taken[product])))
        for (stocked_bar, product), quantity in delivered.items()
        if stocked_bar == folded_name(bar)
    }
