"""Stock: what was delivered to each bar, what is left of it, and who was sold what was not there. Pure.

::

    STOCK body = [1, again, [[bar, product, number], ...]]

`bar` is the name of its device, so a spare that takes over the name goes on with the stock; as no two devices have
names that differ in case only, case does not matter here either. `number` is less than nothing for what is moved away.
Entries that say the same are one delivery, whoever recorded it; `again` tells apart deliveries that are alike.

What is left is what was delivered, less what guests have: a sum over sets, so the order of arrival cannot matter. Who
is oversold is decided by a line in which all stand who took something:

1. the receipts of the bar, by their numbers: what they say was handed out, so it was there;
2. the orders of the online shop, as they were taken: their guests have not come for it yet.

Whoever stands behind what was delivered is oversold. What came back with a receipt leaves the line with the sale that
it belongs to; where that sale has not arrived yet, both together change nothing.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from mesh.core.device_name import folded_name
from mesh.core.kinds import Role
from mesh.entries.sale import LineKind, SaleBody
from mesh.entries.stock import Delivery, StockKey, decode_delivery
from mesh.errors import PeerError
from mesh.views.membership.trust import TrustView


class StockView:
    """The fold of STOCK entries, in any order."""

    def __init__(self, trust: TrustView) -> None:
        self._trust = trust
        self._deliveries: dict[Hashable, tuple[Delivery, set[tuple[bytes, int, bytes]]]] = {}
        """By what they say, with the places of the entries that say so."""

    def fold(self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes) -> None:
        """Take up one entry; one that breaks a rule counts for nothing."""
        if Role.MANAGER not in roles:
            return
        try:
            found = decode_delivery(body)
        except PeerError:
            return
        said = found.again, frozenset(found.places.items())
        self._deliveries.setdefault(said, (found, set()))[1].add((log_id, seq, entry_id))

    def deliveries(self) -> list[Delivery]:
        """Those that count: each once, however many managers recorded it."""
        return [
            one
            for one, places in self._deliveries.values()
            if not all(self._trust.is_cut_off(*place) for place in places)
        ]

    def delivered(self) -> dict[StockKey, int]:
        """By bar and product, in this order. Never less than nothing, also where more was moved away than came."""
        numbers = Counter[StockKey]()
        for one in self.deliveries():
            numbers.update(one.places)
        return {place: max(0, number) for place, number in sorted(numbers.items())}

    def bar_names(self, devices: Iterable[str]) -> dict[str, str]:
        """What the bars in :meth:`delivered` are called: as `devices` are, or else as people wrote it."""
        written = {bar for one, _ in self._deliveries.values() for bar, _ in one.numbers}
        return {folded_name(bar): bar for bar in (*sorted(written, reverse=True), *devices)}


# -- What was taken ------------------------------------------------------------------------------------------------


class StockMovement(NamedTuple):
    """Goods of one product that a receipt took from a bar's stock; less than nothing is what came back with it."""

    bar: str
    """As in :data:`StockKey`."""
    product: int
    nonce: bytes
    """Of the SALE entry: it counts once, however often its device signed it."""
    receipt: int
    quantity: int
    about: bytes = b""
    """The nonce of the sale whose goods came back; empty otherwise."""


def stock_movements(bar: str, sale: SaleBody) -> list[StockMovement]:
    """What a sale of the device with this name took: goods of the price list, no cups and no typed amounts."""
    goods = Counter[int]()
    for line in sale.order.lines:
        if line.kind is LineKind.GOODS and line.product:
            goods[line.product] += line.quantity
    bar = folded_name(bar)
    return [
        StockMovement(bar, product, sale.nonce, sale.number, number, sale.about) for product, number in goods.items()
    ]


def kept_by_receipt(taken: Iterable[StockMovement]) -> list[tuple[int, int]]:
    """(receipt, how many its guest kept) of one product at one bar, by the register's numbers."""
    kept, receipts = defaultdict[bytes, int](int), dict[bytes, int]()
    for one in taken:
        kept[one.about or one.nonce] += one.quantity
        if not one.about:
            receipts[one.nonce] = one.receipt
    found = sorted((receipts[sale], sale) for sale, number in kept.items() if number > 0 and sale in receipts)
    return [(receipt, kept[sale]) for receipt, sale in found]


def shortfalls(delivered: int, quantities: Iterable[int]) -> list[int]:
    """How much of what each one in a line took was not there.

    >>> not_there(4, [2, 1, 3])
    [0, 0, 2]
    """
    lacked, there = [], delivered
    for quantity in quantities:
        lacked.append(max(0, quantity - there))
        there = max(0, there - quantity)
    return lacked


@dataclass(frozen=True, slots=True)
class StockLevel:
    """One product at one bar, as far as is known here."""

    delivered: int
    taken: int

    @property
    def left(self) -> int:
        return max(0, self.delivered - self.taken)

    @property
    def oversold(self) -> int:
        return max(0, self.taken - self.delivered)


def stock_levels_at(bar: str, delivered: Mapping[StockKey, int], sales: Iterable[SaleBody]) -> dict[int, StockLevel]:
    """By product: what is left at a bar as its own register knows it, from its own sales; for its screen.

    `delivered` is :meth:`StockView.delivered`. Products that were never delivered here have no stock, and are left out.
    """
    taken = defaultdict[int, set[StockMovement]](set)
    for sale in sales:
        for one in stock_movements(bar, sale):
            taken[one.product].add(one)
    return {
        product: StockLevel(number, sum(kept for _, kept in kept_by_receipt(taken[product])))
        for (where, product), number in delivered.items()
        if where == folded_name(bar)
    }
