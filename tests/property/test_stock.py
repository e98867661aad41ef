"""Stock levels and oversold orders are independent of arrival order.

The oracle lists the buyer of every unit in order. Units beyond the delivered quantity are oversold.
"""

from __future__ import annotations

import random
from collections import Counter
from typing import Final

import pytest

from gateway.settlement.stock import ShopOrderRequest, ShopOrderState
from gateway.settlement.venue_ledger import VenueLedger
from mesh.entries.sale import SaleBody
from mesh.entries.stock import Delivery
from mesh.views.lists.stock import stock_levels_at
from tests.factory import LogWriter, Venue
from tests.stocked import PRODUCTS, Office, Register, offered

SEEDS: Final = range(60)
NAMES: Final = {product.number: product.name for product in PRODUCTS}


class Evening:
    """A random history of two bars, two managers and an online shop."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.venue = Venue("Stock")
        self.bars = [Register(self.venue, name) for name in ("Bar A", "Bar B")]
        self.offices = [Office(self.venue, name) for name in ("Ann", "Bob")]
        self.rivals: list[LogWriter] = []
        self.delivered = Counter[tuple[str, int]]()
        self.sales: dict[str, list[SaleBody]] = {"Bar A": [], "Bar B": []}
        self.back = Counter[tuple[bytes, int]]()
        """Refunded quantities, by sale and product."""
        self.orders: dict[str, ShopOrderRequest] = {}
        """Accepted shop orders, oldest first."""
        for again in range(self.rng.randint(1, 3)):
            self.deliver(again)
        for _ in range(self.rng.randint(3, 14)):
            getattr(self, self.rng.choice(("sell", "sell", "sell", "take_back", "restart", "fork")))(
                self.rng.choice(self.bars)
            )

    def deliver(self, again: int) -> None:
        """Record a fixed delivery, sometimes by both managers."""
        numbers = {("Bar A", 1): 3, ("Bar A", 2): 1, ("Bar B", 1): 2}
        for office in self.rng.choice((self.offices, self.offices[:1])):
            office.deliver(numbers, again)
        self.delivered.update(numbers)

    def sell(self, bar: Register) -> None:
        goods = {product: self.rng.randint(1, 3) for product in self.rng.choice(((1,), (2,), (2, 1)))}
        self.sales[bar.name].append(bar.sell(goods))

    def take_back(self, bar: Register) -> None:
        """Refund part or all of an earlier sale."""
        if sales := self.sales[bar.name]:
            sale = self.rng.choice(sales)
            line = self.rng.choice(sale.order.lines)
            if many := self.rng.randint(0, line.quantity - self.back[sale.nonce, line.product]):
                bar.sell({line.product: -many}, about=sale.nonce)
                self.back[sale.nonce, line.product] += many

    def restart(self, bar: Register) -> None:
        bar.restart()

    def fork(self, bar: Register) -> None:
        """Simulate a restored disk: sign an existing sale again on a fork."""
        if sales := self.sales[bar.name]:
            rival = bar.logs[0].fork(1)
            rival.append(999, len(self.rivals).to_bytes(2, "big"))
            rival.append(23, self.rng.choice(sales).encode())
            self.rivals.append(rival)

    @property
    def logs(self) -> list[LogWriter]:
        return [*(log for bar in self.bars for log in bar.logs), *(office.log for office in self.offices), *self.rivals]

    def things(self, bar: str, product: int) -> list[int | str]:
        """Return the buyer of each unit, in allocation order."""
        found: list[int | str] = []
        for sale in sorted(self.sales[bar], key=lambda sale: sale.number):
            sold = sum(line.quantity for line in sale.order.lines if line.product == product)
            found += [sale.number] * (sold - self.back[sale.nonce, product])
        for order in self.orders.values():
            found += [order.order] * order.quantity * ((order.bar, order.product) == (bar, NAMES[product]))
        return found


def ask(evening: Evening, ledger: VenueLedger) -> None:
    """Place or cancel a shop order, then retry as if the response was lost."""
    rng, number = evening.rng, len(evening.orders)
    if evening.orders and rng.random() < 0.3:
        order = rng.choice(list(evening.orders))
        del evening.orders[order]
        assert ledger.give_back(order) == ledger.give_back(order)
        return
    place = rng.choice(("Bar A", "Bar B")), "Beer"
    shelf = next((one for one in ledger.stock() if (one.bar, one.product) == place), None)
    if shelf is None:
        return  # The delivery has not arrived yet.
    wanted = ShopOrderRequest(f"order {rng.random()} {number}", *place, rng.randint(1, 2))
    answer = ledger.order(wanted)
    assert (answer.state == ShopOrderState.TAKEN) == (shelf.left >= wanted.quantity)
    assert ledger.order(wanted) == answer
    if answer.state == ShopOrderState.TAKEN:
        evening.orders[wanted.order] = wanted


@pytest.mark.proves("S3.9", "S3.10")
@pytest.mark.parametrize("seed", SEEDS)
def test_stock_is_that_of_single_things_taken_one_by_one_in_whatever_order_sales_arrive(new_ledger, seed):
    evening = Evening(seed)
    with new_ledger(evening.venue.root) as ledger:
        pieces = offered(evening.logs, entries_max=evening.rng.randint(1, 4))
        for piece in evening.rng.sample([*pieces, *pieces], 2 * len(pieces)):
            ledger.accept([piece])
            if evening.rng.random() < 0.2:
                ask(evening, ledger)
            assert all(shelf.left >= 0 for shelf in ledger.stock())
        logs = evening.rng.sample(evening.logs, len(evening.logs))
        ledger.accept(offered(logs))
        assert not ledger.bars_behind()
        found = {(shelf.bar, shelf.product): (shelf.left, Counter(dict(shelf.oversold))) for shelf in ledger.stock()}
        expected = {}
        for (bar, product), delivered in evening.delivered.items():
            things = evening.things(bar, product)
            expected[bar, NAMES[product]] = max(0, delivered - len(things)), Counter(things[delivered:])
        assert found == expected
        before = ledger.stock()
        ledger.book_anew()
        assert ledger.stock() == before, "what follows from entries is made anew, and the shop keeps what it took"


def test_the_evenings_have_in_them_what_makes_order_matter() -> None:
    evenings = [Evening(seed) for seed in SEEDS]
    assert any(evening.back.total() for evening in evenings)
    assert any(evening.rivals for evening in evenings)
    assert any(len(bar.logs) > 2 for evening in evenings for bar in evening.bars)
    assert any(len(evening.things("Bar A", 1)) > evening.delivered["Bar A", 1] for evening in evenings)


@pytest.mark.parametrize("seed", range(0, 60, 6))
def test_register_knows_the_same_of_its_own_bar_as_long_as_the_shop_took_nothing(new_ledger, seed):
    evening = Evening(seed)
    with new_ledger(evening.venue.root) as ledger:
        ledger.accept(offered(evening.logs))
        stock = ledger.stock()
    signed = [sale for bar in evening.bars if bar.name == "Bar A" for sale in bar.sales]
    delivered = Delivery(evening.delivered).places
    known = stock_levels_at("Bar A", delivered, [*signed, *signed[:2]])
    told = {shelf.product: (shelf.left, sum(shelf.lacked)) for shelf in stock if shelf.bar == "Bar A"}
    assert {NAMES[product]: (level.left, level.oversold) for product, level in known.items()} == told
