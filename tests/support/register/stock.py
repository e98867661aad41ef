"""Stock test helpers: a price list, registers with cash sales, and an office that records deliveries."""

from collections.abc import Mapping, Sequence

from gateway.settlement_api import OfferedBatch
from mesh.core.chain import parse_genesis
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.entries.stock import Delivery, StockKey
from mesh.payments.views.config.bars import NO_BARS
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.stock import StockPlaces
from mesh.payments.views.lists.stock_counts import HeldLog, SalesSinceCounts
from tests.support.factory import LogWriter, Venue

PRODUCTS = (Product(1, "Beer", "", 650, None), Product(2, "Fries", "", 400, None))


def cash_sale(bar: str, number: int, goods: Mapping[int, int], about: bytes = b"") -> SaleBody:
    """Build a sale from quantities by product number. Negative quantities are refunds."""
    lines = tuple(
        OrderLine(LineKind.GOODS, product, quantity, 100, 0, 0, None, 100 * quantity, None)
        for product, quantity in goods.items()
    )
    paid = Tender(PaymentMethod.CASH, sum(line.gross_minor for line in lines), b"")
    return SaleBody(number, f"{bar} {number}".encode().ljust(16)[:16], Order(b"", 0, 0, 0, lines), (paid,), about)


class Register:
    """One bar. Its receipts are numbered across restarts, each of which begins another log."""

    def __init__(self, venue: Venue, name: str) -> None:
        self.name = name
        self.device = venue.device(name, Role.READER)
        self.logs = [LogWriter(self.device)]
        self.sales: list[SaleBody] = []

    def restart(self, **options) -> None:
        self.logs.append(LogWriter(self.device, number=len(self.logs), known=self.logs, **options))

    def sell(self, goods: Mapping[int, int], about: bytes = b"") -> SaleBody:
        """As :func:`cash_sale`, with the next number."""
        sale = cash_sale(self.name, len(self.sales) + 1, goods, about)
        self.sales.append(sale)
        self.logs[-1].append(Kind.SALE, sale.encode())
        return sale


class Office:
    """A manager's control log that contains the price list."""

    def __init__(self, venue: Venue, name: str = "Office") -> None:
        self.log = LogWriter(venue.device(name, Role.MANAGER), Lane.CONTROL)
        self.prices = decode_catalogue(Catalogue(PRODUCTS).encode())
        self.log.append(Kind.CATALOGUE, self.prices.encode())

    def deliver(self, numbers: Mapping[tuple[str, int], int], again: int = 0) -> None:
        self.log.append(Kind.STOCK, Delivery(numbers, again).encode())


def sold_at_register(venue: Venue, logs: Sequence[LogWriter], key: StockKey) -> int:
    """Return what has left a stock that was never counted, as a register works it out."""
    views, entries = DeviceViews(venue.root), {log.log_id: log.entries for log in logs}
    held = [HeldLog(log.log_id, parse_genesis(log.entries[0], venue.root), log.head_seq) for log in logs]
    places = StockPlaces(views.stock, NO_BARS, views.catalogue)
    return SalesSinceCounts(venue.root).sold(
        places, [key], held, lambda log, first_seq: map(decode_entry, entries[log.log_id][first_seq:])
    )[key]


def offered(logs: Sequence[LogWriter], entries_max: int = 512) -> list[OfferedBatch]:
    """Split logs into batches, as a gateway uploads them."""
    return [OfferedBatch(*batch) for log in logs for batch in log.runs(entries_max=entries_max)]
