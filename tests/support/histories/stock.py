"""Random histories of deliveries, counts and sales of stock."""

import random
from collections import Counter
from typing import Final

from gateway.settlement.accounting.stock import ShopOrderRequest
from mesh.payments.entries.sale import SaleBody
from tests.support.choices import SCRIPTED
from tests.support.factory import LogWriter, Venue
from tests.support.register.stock import PRODUCTS, Office, Register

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
        if seed == SCRIPTED:
            self._play_script()
            return
        for again in range(self.rng.randint(1, 3)):
            self.deliver(again)
        for _ in range(self.rng.randint(3, 14)):
            getattr(self, self.rng.choice(("sell", "sell", "sell", "take_back", "restart", "fork")))(
                self.rng.choice(self.bars)
            )

    def _play_script(self) -> None:
        """Oversell a product across restarts, refund a part of the first sale, and fork the log."""
        bar = self.bars[0]
        sales = self.sales[bar.name]
        self.deliver(0)
        for _ in range(3):
            sales.append(bar.sell({1: 2}))
            bar.restart()
        bar.sell({1: -1}, about=sales[0].nonce)
        self.back[sales[0].nonce, 1] += 1
        self.fork(bar)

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
