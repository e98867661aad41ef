"""Stock at each bar: counts and deliveries, less sales and online shop orders.

The first two come from managers' entries. Sales are stored as stock movements in the transaction that ingests them. A
signed sale reduces stock even if its log is untrusted, because the goods were handed out. Shop orders have no entries,
so rebuilds and backups preserve their rows.

`mesh.payments.views.lists.stock` determines which sales are oversold, independently of arrival order.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from functools import cache

from gateway.settlement.accounting.log_contents import classify_entries
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.rows import LedgerRows, OrderRow
from mesh.core.device_name import folded_name
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import SHOP_ORDERS_MAX
from mesh.payments.entries.sale import decode_sale
from mesh.payments.entries.stock import StockKey
from mesh.payments.views.lists.catalogue import product_name
from mesh.payments.views.lists.stock import StockLevel, StockMovement, StockPlaces, kept_by_receipt, shortfalls
from mesh.payments.views.lists.stock_counts import HeldLog, SalesSinceCounts


class InvalidShopOrder(PeerError):
    """An order was rejected without reserving stock or using up its id."""


class OrderIdReused(InvalidShopOrder):
    """The id belongs to an order with different contents."""


class ShopOrderState(IntEnum):
    """Reserved (TAKEN), refused for lack of stock, or cancelled (GIVEN_BACK). The values are stored on disk."""

    TAKEN = 1
    REFUSED = 2
    GIVEN_BACK = 3


@dataclass(frozen=True, slots=True)
class ShopOrderRequest:
    """A request with the id `order`. Bar and product are named as in deliveries and the price list."""

    order: str
    bar: str
    product: str
    quantity: int


@dataclass(frozen=True, slots=True)
class ProductStock:
    """The stock of one product at one bar."""

    bar: str
    product: str
    delivered: int
    """With the differences that counts found."""
    line: tuple[tuple[int | str, int], ...]
    """Withdrawals in priority order: (receipt number, quantity net of returns), then (shop order id, quantity)."""
    registers: tuple[str, ...] = ()
    """The register of each receipt in `line`; empty if all have the bar's own name."""

    @property
    def sold(self) -> int:
        """The quantity sold at the bar, less returned deposit items."""
        return sum(quantity for buyer, quantity in self.line if isinstance(buyer, int))

    @property
    def ordered(self) -> int:
        """The quantity reserved by the online shop."""
        return sum(quantity for buyer, quantity in self.line if isinstance(buyer, str))

    @property
    def left(self) -> int:
        return StockLevel(self.delivered, self.sold + self.ordered).left

    @property
    def lacked(self) -> list[int]:
        """The shortfall of each withdrawal in `line`."""
        return shortfalls(self.delivered, [quantity for _, quantity in self.line])

    @property
    def oversold(self) -> list[tuple[int | str, int]]:
        """(receipt number or order id, shortfall) for each withdrawal that exceeded the stock."""
        return [(buyer, quantity) for (buyer, _), quantity in zip(self.line, self.lacked, strict=True) if quantity]


type MovementLookup = Callable[[str, int], Iterable[StockMovement]]
"""Returns the movements of a product at a register."""
type _Receipt = tuple[str, int, int]
"""(register, receipt number, quantity net of returns)."""


def read_movements(rows: LedgerRows, logs: LedgerLogs) -> dict[StockKey, list[StockMovement]]:
    """Derive the movements from the entries, for a read-only ledger that stored them under earlier rules."""
    unique: dict[tuple[str, int, bytes], StockMovement] = {}
    for log in (log for log in logs.by_id.values() if log.lane is Lane.MONEY):
        entries = (decode_entry(data) for _, data in rows.entries(log.number))
        sales = ((entry.seq, entry.id, entry.kind, entry.body) for entry in entries if entry.kind == Kind.SALE)
        for movement in classify_entries(log, sales, logs.root).stock_withdrawals:
            unique[movement[:3]] = min(movement, unique.get(movement[:3], movement))
    movements: defaultdict[StockKey, list[StockMovement]] = defaultdict(list)
    for movement in unique.values():
        movements[movement.bar, movement.product].append(movement)
    return movements


def _delivered(places: StockPlaces, key: StockKey, sold: Sequence[_Receipt], sold_since: Counter[StockKey]) -> int:
    return places.level(key, sum(kept for _, _, kept in sold), sold_since[key]).delivered


class LedgerStock:
    """The stock levels and shop orders of one ledger."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._rows = rows
        self._logs = logs
        self._since_counts = SalesSinceCounts(logs.root)
        self._orders: dict[str, OrderRow] = {}
        self._active_orders: defaultdict[StockKey, dict[str, OrderRow]] = defaultdict(dict)
        """Orders that reserve stock, by (bar, product), in arrival order."""
        for order in rows.held(OrderRow):
            self._cache(order)

    # -- The online shop -------------------------------------------------------------------------------------------

    def plan_order(self, request: ShopOrderRequest) -> OrderRow:
        """Return the row for an order without storing it. Raises :class:`InvalidShopOrder`."""
        existing = self._orders.get(request.order)
        if existing is not None:
            requested = (request.bar, request.product, request.quantity)
            if existing.product and (existing.bar, existing.name, existing.quantity) != requested:
                raise OrderIdReused(
                    f"order {request.order} already exists, for {existing.quantity} {existing.name} at {existing.bar}"
                )
            return existing
        key = folded_name(request.bar), self._product_number(request.product)
        places = self._places()
        if key not in places.delivered:
            raise InvalidShopOrder(f"no delivery of {request.product} to {request.bar!r} is recorded")
        sold = self._receipts(places, places.sources(key), self._rows.taken)[key]
        delivered = _delivered(places, key, sold, self._sold_since_counts(places, [key]))
        level = StockLevel(delivered, sum(count for _, count in self._withdrawals(places, key, sold)))
        left = 0 if self._is_sold_out(request) else level.left
        state = ShopOrderState.TAKEN if left >= request.quantity else ShopOrderState.REFUSED
        remaining = left - request.quantity if state is ShopOrderState.TAKEN else left
        return self._new_order(request.order, state, request.bar, key[1], request.product, request.quantity, remaining)

    def plan_cancellation(self, order: str) -> OrderRow:
        """Return the row for a cancelled order without storing it."""
        existing = self._orders.get(order)
        if existing is None:
            # Leave a tombstone, because the order itself may still be in transit.
            return self._new_order(order, ShopOrderState.GIVEN_BACK, "", 0, "", 0, 0)
        return (
            existing._replace(state=ShopOrderState.GIVEN_BACK) if existing.state == ShopOrderState.TAKEN else existing
        )

    def is_stored(self, order: OrderRow) -> bool:
        return self._orders.get(order.id) == order

    def store(self, order: OrderRow) -> None:
        """Write an order, in the open transaction."""
        self._rows.keep(order)
        self._cache(order)

    def _new_order(
        self, order: str, state: ShopOrderState, bar: str, product: int, name: str, quantity: int, remaining: int
    ) -> OrderRow:
        if len(self._orders) >= SHOP_ORDERS_MAX:
            raise InvalidShopOrder(f"this service has reached its limit of {SHOP_ORDERS_MAX} orders")
        return OrderRow(len(self._orders), order, state, bar, product, name, quantity, remaining)

    def _cache(self, order: OrderRow) -> None:
        self._orders[order.id] = order
        active = self._active_orders[folded_name(order.bar), order.product]
        if order.state == ShopOrderState.TAKEN:
            active[order.id] = order
        else:
            active.pop(order.id, None)

    def _is_sold_out(self, request: ShopOrderRequest) -> bool:
        config, catalogue = self._logs.document.document(), self._logs.catalogue.current()
        if config is None or catalogue is None:
            return False
        rows = catalogue.priced_at(config.bars.names_of(request.bar)).products
        sold_out = self._logs.sold_out.products()
        return any(row.number in sold_out for row in rows if row.name.casefold() == request.product.casefold())

    def _product_number(self, name: str) -> int:
        catalogue = self._logs.catalogue.current()
        for product in () if catalogue is None else catalogue.products:
            if product.name.casefold() == name.casefold():
                return product.number
        raise InvalidShopOrder(f"{name!r} is not on the price list")

    # -- Stock levels ----------------------------------------------------------------------------------------------

    def levels(self, taken: MovementLookup) -> list[ProductStock]:
        """Return the stock of every delivered product, sorted by bar and product."""
        places, devices = self._places(), (log.certificate.name for log in self._logs.by_id.values())
        names = self._logs.stock.bar_names([*devices, *(bar.name for bar in places.bars)])
        sources = dict.fromkeys(source for key in places.delivered for source in places.sources(key))
        sold = self._receipts(places, self._rows.prefetch_taken(sources), taken)
        sold_since = self._sold_since_counts(places, places.delivered)
        stocks = [
            ProductStock(
                names[key[0]],
                product_name(self._logs.catalogue, key[1]),
                _delivered(places, key, sold[key], sold_since),
                tuple(self._withdrawals(places, key, sold[key])),
                tuple(names[name] for name, _, _ in sold[key]) if any(one[0] != key[0] for one in sold[key]) else (),
            )
            for key in places.delivered
        ]
        return sorted(stocks, key=lambda stock: (stock.bar, stock.product))

    def incomplete_bars(self) -> list[str]:
        """Return the bars with missing entries from before their last start. They may have sold more."""
        last_seqs = {log.log_id: max(head.position.seq for head in log.heads) for log in self._logs.by_id.values()}
        return sorted(
            {
                log.certificate.name
                for log in self._logs.by_id.values()
                if log.certificate.roles & SELLING
                and any(last_seqs.get(head.log_id, -1) < head.seq for head in log.genesis.known_heads)
            }
        )

    def _places(self) -> StockPlaces:
        return StockPlaces(self._logs.stock, self._logs.document.bars(), self._logs.catalogue)

    def _sold_since_counts(self, places: StockPlaces, keys: Iterable[StockKey]) -> Counter[StockKey]:
        def read(log: HeldLog, first_seq: int) -> Iterable[Entry]:
            rows = self._rows.entries(self._logs.by_id[log.log_id].number, first_seq)
            return (decode_entry(data) for _, data in rows)

        counted = [key for key in keys if key in places.counts]
        logs = (log for log in self._logs.by_id.values() if counted and log.lane is Lane.MONEY)
        held = (
            HeldLog(log.log_id, log.genesis, max(head.position.seq for head in log.heads), log.is_forked)
            for log in logs
        )
        return self._since_counts.sold(places, counted, held, read)

    def _receipts(
        self, places: StockPlaces, sources: Iterable[StockKey], taken: MovementLookup
    ) -> defaultdict[StockKey, list[_Receipt]]:
        """Group the sales of these registers and products by the stock that they reduce."""
        sold, bars_of_sales = defaultdict[StockKey, list[_Receipt]](list), cache(self._bars_of_sales)
        for register, product in sources:
            by_bar, now = defaultdict[str, list[StockMovement]](list), places.bars.group_of(register)
            earlier = bars_of_sales(register) if places.bars.history(register) else {}
            for movement in taken(register, product):
                bar = earlier.get(movement.nonce, now)
                # After a move, refunded goods come back to the new bar, as a receipt of their own.
                is_with_sale = earlier.get(movement.about, now) == bar
                by_bar[bar].append(movement if is_with_sale else movement._replace(about=b""))
            for bar, movements in by_bar.items():
                sold[places.key(register, bar, product)] += ((register, *one) for one in kept_by_receipt(movements))
        return sold

    def _bars_of_sales(self, register: str) -> dict[bytes, str]:
        """Read the bar of each sale that a register made elsewhere, by nonce. Stored movements name no log."""
        bars, found = self._logs.document.bars(), dict[bytes, str]()
        for log in self._logs.by_id.values():
            if log.lane is Lane.MONEY and folded_name(log.certificate.name) == register:
                bar = bars.stated(log.genesis)
                entries = () if bar == bars.group_of(register) else self._rows.entries(log.number)
                for entry in (one for _, data in entries if (one := decode_entry(data)).kind == Kind.SALE):
                    with suppress(PeerError):
                        found[decode_sale(entry.body).nonce] = bar
        return found

    def _withdrawals(self, places: StockPlaces, key: StockKey, sold: Iterable[_Receipt]) -> list[tuple[int | str, int]]:
        """Return each register's sales by receipt number, then the shop's orders in arrival order."""
        covered = (own for own in places.sources(key) if places.taken_over.get(own) == key[0])
        orders = sorted(order for one in (key, *covered) for order in self._active_orders.get(one, {}).values())
        return [*((receipt, kept) for _, receipt, kept in sold), *((order.id, order.quantity) for order in orders)]
