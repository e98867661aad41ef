"""What the page knows besides the taps: the line on top of it, what is sold here often, and the last receipts.

The page asks every few seconds, and gets what is known already. What takes time to find out is found out afterwards,
and only while no wristband is at the reader.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final, TypeVar

import trio

from mesh.core.device_name import folded_name
from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.entries.catalogue import Catalogue
from mesh.entries.sale import LineKind, SaleBody, decode_sale
from mesh.shell.devices.device import Device
from mesh.shell.service.status import StatusReporter
from mesh.views.lists.stock import stock_levels_at
from reader.display.panel_parts import Choice
from reader.orders.local_time import format_local_time
from reader.register.commands import Register, minute_now
from reader.register.own_sales import newest_first
from reader.screen.page_protocol import ReceiptSummary, ReceiptSummaryLine, RegisterInfo, catalogue_id

REFRESH_S: Final = 3.0
RANKING_SALES: Final = 500
"""So many sales say what a bar sells often: a busy evening's."""
RECEIPTS_SHOWN: Final = 20
LOW_STOCK: Final = 10
"""A key says how many are left from here on."""
_Result = TypeVar("_Result")


class PageInfo:
    """One register's. :meth:`run` keeps it up to date while somebody asks."""

    def __init__(
        self,
        device: Device,
        register: Register,
        has_network: Callable[[], bool],
        may: tuple[Choice, ...],
        takes: Callable[[], tuple[Choice, ...]],
        *,
        prints: bool = False,
        courier_by: Callable[[], str] = str,
    ) -> None:
        """`may` is what this device may ring up; `takes` what may pay besides wristbands, now."""
        self._courier_by = courier_by
        self._device, self._register, self._has_network = device, register, has_network
        self._may, self._takes, self._prints, self._reporter = may, takes, prints, StatusReporter(device)
        self._here_only_minor = 0
        self._best_sellers: tuple[int, ...] = ()
        self._low_stock: dict[int, int] = {}
        self._sold_here: list[SaleBody] = []
        """Newest first; kept only where deliveries were recorded."""
        self._newest = b""
        self._polled = trio.Event()

    def prices(self) -> tuple[Catalogue | None, tuple[int, ...]]:
        """What is sold, and the numbers of what is sold here often, the most first."""
        catalogue = self._device.views.catalogue.current()
        return None if catalogue is None else catalogue.at(self._device.certificate.name), self._best_sellers

    def about(self) -> RegisterInfo:
        """The line on top of the page."""
        self._polled.set()
        return RegisterInfo(
            name=self._device.certificate.name,
            minute=minute_now(),
            has_network=self._has_network(),
            here_only_minor=self._here_only_minor,
            cashier=self._register.cashier_name,
            needs_sign_in=self._register.needs_sign_in,
            may=self._may,
            takes=self._takes(),
            has_staff=self._device.views.staff.current() is not None,
            prints=self._prints,
            courier_by=self._courier_by(),
            list=catalogue_id(self._device.views.catalogue.current()),
            is_test=self._device.identity.root.is_test,
            left=self._low_stock,
        )

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            await self._polled.wait()
            self._polled = trio.Event()
            await self._device.precedence.yield_to_tap()
            alone = await self._reporter.money_at_risk()
            self._here_only_minor = alone.amount_minor
            await self._device.precedence.yield_to_tap()
            await self._refresh_stock()
            await trio.sleep(REFRESH_S)

    async def _refresh_stock(self) -> None:
        """Find out of what there are few. Only sales that are new since are read."""
        name, delivered = self._device.certificate.name, self._device.views.stock.delivered()
        if not any(bar == folded_name(name) for bar, _ in delivered):
            self._low_stock = {}
            return

        def few(sales: Iterator[tuple[Entry, SaleBody]]) -> tuple[bytes, list[SaleBody], dict[int, int]]:
            newest, new = self._newest, list[SaleBody]()
            for entry, sale in sales:
                if entry.id == self._newest:
                    break
                newest = entry.id if not new else newest
                new.append(sale)
            sold = [*new, *self._sold_here]
            levels = stock_levels_at(name, delivered, sold)
            return newest, sold, {number: one.left for number, one in levels.items() if one.left <= LOW_STOCK}

        self._newest, self._sold_here, self._low_stock = await self._read(few)

    async def receipts(self) -> list[ReceiptSummary]:
        """The last sales of this register, newest first."""

        def last(sales: Iterator[tuple[Entry, SaleBody]]) -> list[ReceiptSummary]:
            found = []
            for entry, sale in sales:
                found.append(self._summarise(entry, sale))
                if len(found) == RECEIPTS_SHOWN:
                    break
            return found

        return await self._read(last)

    def _summarise(self, entry: Entry, sale: SaleBody) -> ReceiptSummary:
        listed = self._device.views.catalogue.named(sale.order.catalogue.hex()) if sale.order.catalogue else None
        lines = []
        for line in sale.order.lines:
            product = None if listed is None else listed.product(line.product)
            name = "" if product is None else product.name
            lines.append(ReceiptSummaryLine(line.product, line.quantity, name, line.gross_minor))
        total = sum(line.gross_minor for line in sale.order.lines)
        return ReceiptSummary(
            sale.number, format_local_time(entry.time_ms)[11:16], total, bool(sale.about), tuple(lines)
        )

    async def rank_products(self) -> None:
        """Find out what is sold often: once, before the page opens, because no key may change its place while a bar
        sells."""

        def count(sales: Iterator[tuple[Entry, SaleBody]]) -> tuple[int, ...]:
            sold = Counter[int]()
            for _, (_, sale) in zip(range(RANKING_SALES), sales, strict=False):
                sold.update({line.product: line.quantity for line in sale.order.lines if line.kind is LineKind.GOODS})
            return tuple(number for number, many in sold.most_common() if number and many > 0)

        self._best_sellers = await self._read(count)

    async def _read(self, work: Callable[[Iterator[tuple[Entry, SaleBody]]], _Result]) -> _Result:
        """Run `work` in a thread on this register's sales, newest first."""
        logs = [self._device.node.frontier.logs[log_id] for log_id in self._device.own_logs]
        if not logs:
            return work(iter(()))

        def sales(entries: Iterator[Entry]) -> Iterator[tuple[Entry, SaleBody]]:
            return ((entry, decode_sale(entry.body)) for entry in entries if entry.kind == Kind.SALE)

        return await self._device.read_store(
            logs[0].log_id, lambda store: work(sales(newest_first(logs, store.read_entries)))
        )
