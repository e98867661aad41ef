"""Stock levels at each bar, and overselling.

The remaining stock is the last count, plus the deliveries and less the net sales since (:mod:`.stock_counts`), so the
order of arrival does not matter. Stock is allocated in this order, and any demand beyond it is oversold:

1. the bar's receipts, by number, because those goods were actually handed over;
2. the online shop's orders, as they were accepted, because those have not been collected yet.

A refund reduces the quantity of its original sale, and has no effect until that sale has arrived. Deposit
items leave the stock when they are handed out, and join that of the bar to which they are returned.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import folded_name
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.sale import SaleBody
from mesh.payments.entries.stock import Delivery, StockKey, decode_delivery
from mesh.payments.entries.stock_count import StockCount, decode_count
from mesh.payments.views.config.bars import Bars
from mesh.payments.views.lists.catalogue import CatalogueView, product_name
from mesh.payments.views.lists.published import ManagerRecords
from mesh.replication.trust import TrustView
from mesh.values import replace

type SalesCounter = Callable[[Callable[[str, str, int], StockKey]], Mapping[StockKey, int]]
"""Returns the net quantities sold, grouped by a function like :meth:`StockPlaces.key`."""


class Supply(Struct, frozen=True):
    """What a stock's last count found, if it has one, plus the deliveries since."""

    quantity: int = 0
    count: StockCount | None = None
    bar: str = ""
    """The case-folded name of the bar whose count took this register's stock over."""


class StockView(ManagerRecords[bytes, Delivery]):
    """The deliveries in STOCK entries, by digest, and the counts in STOCK_COUNT entries."""

    def __init__(self, trust: TrustView) -> None:
        super().__init__(decode_delivery, lambda delivery: delivery.digest, trust)
        self.counts = ManagerRecords(decode_count, StockCount.encode, trust)
        self._signed: dict[bytes, tuple[int, int]] = {}
        """The author's serial and the time of each STOCK entry, by its id."""

    def fold_delivery(
        self, log_id: bytes, seq: int, entry_id: bytes, author: DeviceCertificate, time_ms: int, body: bytes
    ) -> None:
        self._signed[entry_id] = author.serial, time_ms
        self.fold(log_id, seq, entry_id, author.roles, body)

    def deliveries(self) -> list[Delivery]:
        """Return the distinct deliveries that are not cut off by a revocation."""
        return self.trusted()

    def supplies(self) -> dict[StockKey, Supply]:
        """Return each stock that has a delivery or a count, sorted by bar and product."""
        supplies: dict[StockKey, Supply] = {}
        for count in sorted(self.counts.trusted(), key=lambda count: (count.time_ms, count.encode())):
            found = {(folded_name(bar), product): quantity for (bar, product), quantity in count.numbers.items()}
            for register, bar in count.members.items():
                covered = Supply(0, count, folded_name(bar))
                supplies |= {(folded_name(register), product): covered for at, product in found if at == covered.bar}
            supplies |= {key: Supply(quantity, count) for key, quantity in found.items()}
        for digest, (delivery, entries) in self._records.items():
            signed = [self._signed[entry[2]] for entry in entries if not self._trust.is_cut_off(*entry)]
            for key, quantity in delivery.places.items() if signed else ():
                supply = supplies.get(key, Supply())
                if supply.count is None or not _is_counted(digest, signed, supply.count):
                    supplies[key] = replace(supply, quantity=supply.quantity + quantity)
        return dict(sorted(supplies.items()))

    def delivered(self) -> dict[StockKey, int]:
        """Return the quantities of :meth:`supplies`, without the stocks that a bar took over."""
        return _quantities(self.supplies())

    def bar_names(self, devices: Iterable[str]) -> dict[str, str]:
        """Map case-folded bar names to display names, preferring the spelling in `devices` to that in deliveries."""
        records: list[StockCount | Delivery] = [
            *self.counts.trusted(),
            *(delivery for delivery, _ in self._records.values()),
        ]
        spellings = {bar for record in records for bar, _ in record.numbers}
        return {folded_name(bar): bar for bar in (*sorted(spellings, reverse=True), *devices)}


def _is_counted(digest: bytes, signed: Iterable[tuple[int, int]], count: StockCount) -> bool:
    """Return True if the counting office knew of a delivery, or another office had recorded it by then."""
    return digest in count.deliveries or any(
        time_ms < (count.marks[serial].now_ms if serial in count.marks else count.time_ms) for serial, time_ms in signed
    )


def _quantities(supplies: Mapping[StockKey, Supply]) -> dict[StockKey, int]:
    """Deliveries alone add up to at least 0. After a count, returned cups can make up for a negative quantity."""
    return {
        key: supply.quantity if supply.count else max(0, supply.quantity)
        for key, supply in supplies.items()
        if not supply.bar or supply.quantity > 0
    }


def stocked_products(stock: StockView, lists: CatalogueView) -> dict[str, int]:
    """Map names to numbers: of each product's first row on the price list, and then of removed products with stock."""
    rows = [(one.name, one.number) for one in (lists.current() or Catalogue(())).products]
    removed = {product for _, product in stock.delivered()}.difference(number for _, number in rows)
    products: dict[str, tuple[str, int]] = {}
    for name, number in (*rows, *((product_name(lists, number), number) for number in sorted(removed))):
        products.setdefault(name.casefold(), (name, number))
    return dict(products.values())


class StockPlaces:
    """Finds the stock that a sale reduces: the register's own if it has any of that product, or else its bar's."""

    def __init__(self, stock: StockView, bars: Bars, lists: CatalogueView) -> None:
        supplies = stock.supplies()
        self.delivered, self.bars = _quantities(supplies), bars
        self.counts = {key: count for key in self.delivered if (count := supplies[key].count)}
        """The last count of each stock that has one."""
        self.taken_over = {key: supply.bar for key, supply in supplies.items() if key not in self.delivered}
        """The bar whose count has absorbed a register's stock."""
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
        if not bar and self.taken_over.get(own) == folded_name(self.bars.group_of(register)):
            bar = self.taken_over[own]  # A register that is offline has not followed its move yet.
        has_own = (own in self.counts or self.delivered.get(own)) and not self.bars.get(register)
        shared = folded_name(bar), own[1]
        if has_own and shared in self.counts and own[0] in self.counts[shared].covered(*shared):
            return shared  # Otherwise a later stock of its own would hand its sales since that count back to the bar.
        return own if not bar or has_own else shared

    def shared_bar(self, register: str, product: int) -> str:
        """Return the register's bar if it has been selling this product from a bar's stock, or an empty string."""
        bar = self.bars.group_of(register)
        if self.key(register, bar, product)[0] == folded_name(register):
            return ""
        has_stock = any((folded_name(one), product) in self.delivered for one in self.bars.history(register))
        return bar if has_stock else ""

    def level(self, key: StockKey, sold: int, sold_since: int) -> StockLevel:
        """Combine a stock with all its sales and those since its count. `delivered` absorbs what the count found."""
        return StockLevel(self.delivered[key] + (sold - sold_since if key in self.counts else 0), sold)

    def rows_of(self, product: int) -> list[int]:
        return [product, *(number for number, first in self.first_rows.items() if first == product)]

    def sources(self, key: StockKey) -> list[StockKey]:
        """Return the registers and product numbers whose sales may reduce this stock."""
        return [
            (name, number) for name in sorted({key[0], *self._registers[key[0]]}) for number in self.rows_of(key[1])
        ]

    def reduced_only_by(self, register: str, sold_at: Iterable[str] = ()) -> list[StockKey]:
        """Return the stocks that only this register's sales reduce. It cannot count any other."""
        name, bar = folded_name(register), self.bars.group_of(register)
        is_sole = self._registers[folded_name(bar)] <= {name} and set(sold_at) <= {bar}
        return [
            (place, product)
            for place, product in self.delivered
            if self.key(register, bar, product) == (place, product) and (is_sole or place != folded_name(bar))
        ]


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


class StockLevel(Struct, frozen=True):
    """The locally known stock of one product at one bar."""

    delivered: int
    taken: int

    @property
    def left(self) -> int:
        return max(0, self.delivered - self.taken)

    @property
    def oversold(self) -> int:
        return max(0, self.taken - self.delivered)
