"""A snapshot of one register's sales and stock in the ledger, with consistency checks."""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.posted_amounts import posted_amounts
from gateway.settlement.accounting.stock import ProductStock
from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.payments.entries.end import decode_end
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import SaleBody, decode_sale


@dataclass(frozen=True, slots=True)
class ReceivedSale:
    """A SALE entry that has reached the ledger."""

    log_id: bytes
    sale: SaleBody
    discrepancy_minor: int
    """The receipt's wristband payments minus the amounts posted for them."""

    @property
    def total_minor(self) -> int:
        return sum(tender.amount_minor for tender in self.sale.tenders)

    def is_paid_by(self, method: PaymentMethod) -> bool:
        """True if any tender used `method`."""
        return any(tender.kind is method for tender in self.sale.tenders)


@dataclass(frozen=True, slots=True)
class RegisterSnapshot:
    """The ledger's view of a register at one moment."""

    sales: tuple[ReceivedSale, ...]
    """Sorted by receipt number."""
    closed: frozenset[bytes]
    """Ids of the money logs that ended with a clean shutdown."""
    shelves: tuple[ProductStock, ...]
    """Stock levels, one per product."""

    @property
    def last_receipt(self) -> int:
        """The highest receipt number, or 0."""
        return max((received.sale.number for received in self.sales), default=0)

    def sales_after(self, number: int) -> list[ReceivedSale]:
        return [received for received in self.sales if received.sale.number > number]

    def problems(self, after: int, format_money: Callable[[int], str]) -> Iterator[str]:
        """Describe each missing, duplicated or wrongly posted receipt with a number above `after`.

        Receipt numbers are consecutive across restarts, so a missing number is a missing sale.
        """
        by_number: dict[int, list[ReceivedSale]] = {number: [] for number in range(after + 1, self.last_receipt + 1)}
        for received in self.sales_after(after):
            by_number[received.sale.number].append(received)
        for number, sales in by_number.items():
            if not sales:
                yield f"receipt {number} has not arrived: the sale is not in the ledger, so the bar is not paid for it"
            elif len(sales) > 1:
                excess = format_money(sum(received.total_minor for received in sales[1:]))
                yield f"receipt {number} is recorded {len(sales)} times: {excess} more than was sold"
            elif sales[0].discrepancy_minor:
                discrepancy = format_money(abs(sales[0].discrepancy_minor))
                yield f"receipt {number}: the ledger differs by {discrepancy} from the amount that the wristband paid"


def take_snapshot(ledger: VenueLedger, register: DeviceCertificate) -> RegisterSnapshot:
    posted = _posted_sales(ledger)
    sales = []
    for device, entry in ledger.reports.entries_of(Lane.MONEY, Kind.SALE):
        with suppress(PeerError):
            if device.serial == register.serial:
                sale = decode_sale(entry.body)
                wristband_tenders = [tender for tender in sale.tenders if tender.kind is PaymentMethod.WRISTBAND]
                discrepancy = sum(tender.amount_minor - posted[tender.reference] for tender in wristband_tenders)
                sales.append(ReceivedSale(entry.log_id, sale, discrepancy))
    closed = set()
    for device, entry in ledger.reports.entries_of(Lane.CONTROL, Kind.END):
        with suppress(PeerError):
            if device.serial == register.serial and (money := decode_end(entry.body).money) is not None:
                closed.add(money.log_id)
    shelves = tuple(shelf for shelf in ledger.reports.stock() if same_device_name(shelf.bar, register.name))
    return RegisterSnapshot(tuple(sorted(sales, key=lambda received: received.sale.number)), frozenset(closed), shelves)


def _posted_sales(ledger: VenueLedger) -> Counter[bytes]:
    """Return the posted sale amounts by tap id."""
    amounts = Counter[bytes]()
    for account in ledger.reports.cards():
        taps = {transaction.entry_id: transaction.tap_id for transaction in account.facts}
        for posting in posted_amounts(account):
            if posting.account is Account.VENUE_SALES and posting.entry_id in taps:
                amounts[taps[posting.entry_id]] -= posting.debit_minor
    return amounts
