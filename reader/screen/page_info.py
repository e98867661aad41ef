"""Data that the page polls for: the status line, best sellers, low stock and recent receipts.

A poll is answered from cached values and triggers a refresh, which runs only while no tap is in progress.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice, tee
from typing import Final

import trio

from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Role
from mesh.payments.device.connection import Connection
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.sale import LineKind, SaleBody, decode_sale
from mesh.payments.formatting.labels import format_local_time
from mesh.payments.running.device import Device
from mesh.payments.service.status import StatusReporter
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.wristbands.refunds import refunded_minor
from mesh.replication.backlog import Backlog
from reader.display.panel_parts import order_choices
from reader.orders.item_list import AMOUNT
from reader.orders.order_id import id_in_nonce
from reader.payments.abilities import Abilities
from reader.payments.table import offered_payments
from reader.register.bar import own_names, own_trader, sold_out_products
from reader.register.commands import Register
from reader.register.own_sales import (
    SaleHistory,
    payment_of,
    read_history,
    scan_own_entries,
)
from reader.register.refund_selection import refunds_of
from reader.screen.low_stock import LowStock
from reader.screen.outcomes import PAID_ORDERS_MAX
from reader.screen.page_protocol import ReceiptSummary, ReceiptSummaryLine, RegisterInfo, catalogue_id

REFRESH_S: Final = 3.0
RANKING_SALES: Final = 500
"""Number of recent sales that determine the best sellers: about one busy evening."""
RECEIPTS_SHOWN: Final = 20


class PageInfo:
    def __init__(
        self,
        device: Device,
        register: Register,
        abilities: Callable[[], Abilities],
        *,
        prints: bool = False,
        courier_by: Callable[[], str] = str,
        backlog: Callable[[], Backlog | None] = lambda: None,
    ) -> None:
        self._courier_by, self._backlog = courier_by, backlog
        self._device, self._register = device, register
        self._abilities, self._prints, self._reporter = abilities, prints, StatusReporter(device)
        self._here_only_minor = 0
        self._best_sellers: tuple[int, ...] = ()
        self._low_stock = LowStock(device)
        self._polled = trio.Event()

    def prices(self) -> tuple[Catalogue | None, tuple[int, ...], tuple[str, ...], bool]:
        """Return the price list, this bar's best sellers in order, its names, and whether it is a trader's."""
        device = self._device
        return device.views.catalogue.current(), self._best_sellers, own_names(device), bool(own_trader(device))

    def about(self, screen: str) -> RegisterInfo:
        self._polled.set()
        backlog, abilities, config = self._backlog(), self._abilities(), self._device.venue.document()
        connection = self._device.site.connection
        return RegisterInfo(
            name=self._device.certificate.name,
            minute=self._register.clock.minute(),
            has_network=connection is not Connection.NO_NETWORK,
            lacks_ledger=connection is Connection.NO_LEDGER,
            here_only_minor=self._here_only_minor,
            cashier=self._register.cashiers.name_at(screen),
            needs_sign_in=self._register.cashiers.needs_sign_in(screen),
            may=order_choices(abilities),
            takes=offered_payments(abilities),
            has_staff=self._device.views.staff.requires_sign_in(),
            prints=self._prints,
            courier_by=self._courier_by(),
            list=catalogue_id(self._device.views.catalogue.current()),
            is_test=self._device.identity.root.is_test,
            has_antenna=abilities.has_antenna,
            left=self._low_stock.left,
            catch_up_percent=None if backlog is None else backlog.percent,
            clock_is_wrong=self._register.clock.fault() is not None,
            scans_tickets=Role.TILL in abilities.roles or self._device.views.tickets.is_used,
            large_top_up_minor=None if config is None else config.large_top_up_minor,
            bar=own_names(self._device)[-1],
            is_trader=bool(own_trader(self._device)),
            takes_cash=abilities.takes_cash,
            has_open_drawer=abilities.has_open_drawer,
            sold_out=tuple(sorted(sold_out_products(self._device))),
        )

    async def run(self) -> None:
        """Refresh the cached values after polls, until cancelled."""
        while True:
            await self._polled.wait()
            self._polled = trio.Event()
            await self._device.precedence.yield_to_tap()
            at_risk = await self._reporter.money_at_risk()
            self._here_only_minor = at_risk.amount_minor
            await self._device.precedence.yield_to_tap()
            await self._low_stock.refresh()
            await trio.sleep(REFRESH_S)

    def tablet_manager(self, screen: str) -> str | None:
        """Return who is signed in at a screen that may pair tablets, or None if it may not."""
        return self._register.cashiers.name_at(screen) if self._register.permissions.may_pair_tablets(screen) else None

    async def expected_cash(self) -> tuple[int | None, int | None]:
        """Return it with the float. Both are None for a shift without a float."""
        day = await self._register.drawer.day()
        return (day.expected_minor, day.drawer.float_minor) if day.drawer.has_float else (None, None)

    async def receipts(self) -> list[ReceiptSummary]:
        """The last sales of this register, newest first."""

        def read(entries: Iterator[Entry]) -> list[tuple[Entry, SaleHistory]]:
            newest, *copies = tee(entries, 1 + RECEIPTS_SHOWN)
            sales = islice((entry for entry in newest if entry.kind == Kind.SALE), RECEIPTS_SHOWN)
            pairs = zip(sales, copies, strict=False)
            return [(entry, read_history(decode_sale(entry.body), copy)) for entry, copy in pairs]

        return [self._summarise(entry, history) for entry, history in await scan_own_entries(self._device, read)]

    async def find_receipt(self, receipt_id: str) -> ReceiptSummary:
        """Search all of this register's sales, in a thread. Raises `LocalError`."""
        await self._device.precedence.yield_to_tap()
        recorded = await self._register.find_receipt(receipt_id)
        history = await scan_own_entries(self._device, partial(read_history, recorded.sale))
        return self._summarise(recorded.entry, history)

    def _summarise(self, entry: Entry, history: SaleHistory) -> ReceiptSummary:
        sale = history.sale
        refunds = () if sale.about else history.refunds
        lines, goods = [], Counter(line.product for line in sale.order.lines if line.kind is LineKind.GOODS)
        for line in sale.order.lines:
            name = self._register.issuer.product_name(sale, line)
            item = f"#{line.product}" if line.product else ""
            if line.kind is LineKind.GOODS and (not line.product or goods[line.product] > 1):
                item = f"{AMOUNT} {format_plain_amount(line.unit_minor, self._register.currency())}"
            kinds = line.kind is LineKind.CUP_BACK, line.kind is LineKind.TIP
            units = sum(abs(other.quantity) for other in refunds_of(line, refunds))
            lines.append(ReceiptSummaryLine(line.product, line.quantity, name, line.gross_minor, item, *kinds, units))
        total = sum(line.gross_minor for line in sale.order.lines)
        clock, receipt_id = format_local_time(entry.time_ms)[11:16], self._device.certificate.receipt_id(sale.number)
        here_minor = -sum(line.gross_minor for refund in refunds for line in refund.order.lines)
        refundability = here_minor, self._refunded_by_managers(history), len(sale.tenders) > 1
        return ReceiptSummary(sale.number, clock, total, bool(sale.about), tuple(lines), receipt_id, *refundability)

    def _refunded_by_managers(self, history: SaleHistory) -> int:
        views, total_minor = self._device.views, 0
        tap_ids = {tender.reference for tender in history.sale.tenders}
        for card in {payment_of(tap).card for tap in history.taps.values()}:
            with views.changing:
                account = views.cards.account(card)
            total_minor += refunded_minor(account, (tap for tap in account.counted if tap.tap_id in tap_ids))
        return total_minor

    async def load_recent_sales(self) -> list[bytes]:
        """Rank the best sellers, and return the order ids of the last sales, oldest first.

        Call this once before serving the page, so that buttons never move during a shift.
        """

        def read(sales: Iterator[tuple[Entry, SaleBody]]) -> tuple[tuple[int, ...], list[bytes]]:
            recent, sold = [sale for _, sale in islice(sales, max(RANKING_SALES, PAID_ORDERS_MAX))], Counter[int]()
            for sale in recent[:RANKING_SALES]:
                sold.update({line.product: line.quantity for line in sale.order.lines if line.kind is LineKind.GOODS})
            best_sellers = tuple(number for number, quantity in sold.most_common() if number and quantity > 0)
            return best_sellers, [id_in_nonce(sale.nonce) for sale in reversed(recent)]

        self._best_sellers, order_ids = await self._scan_sales(read)
        return order_ids

    async def _scan_sales[Result](self, work: Callable[[Iterator[tuple[Entry, SaleBody]]], Result]) -> Result:
        """Run `work` in a thread on this register's sales, newest first."""

        def sales(entries: Iterator[Entry]) -> Iterator[tuple[Entry, SaleBody]]:
            return ((entry, decode_sale(entry.body)) for entry in entries if entry.kind == Kind.SALE)

        return await scan_own_entries(self._device, lambda entries: work(sales(entries)))
