"""What the ledger has of one register at one moment, and what is wrong with it. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from gateway.settlement.ledger import Account
from gateway.settlement.posted_amounts import posted_amounts
from gateway.settlement.stock import ProductStock
from gateway.settlement.venue_ledger import VenueLedger
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.core.kinds import Kind, Lane
from mesh.entries.end import decode_end
from mesh.entries.sale import PaymentMethod, SaleBody, decode_sale
from mesh.errors import PeerError


@dataclass(frozen=True, slots=True)
class ReceivedSale:
    """One SALE entry that has arrived."""

    log_id: bytes
    sale: SaleBody
    discrepancy_minor: int
    """What wristbands paid of it by its receipt, less what the ledger books for that."""

    @property
    def total_minor(self) -> int:
        return sum(tender.amount_minor for tender in self.sale.tenders)

    def is_paid_by(self, way: PaymentMethod) -> bool:
        """Whether some of it was paid like this."""
        return any(tender.kind is way for tender in self.sale.tenders)


@dataclass(frozen=True, slots=True)
class RegisterSnapshot:
    """What has arrived of one register."""

    sales: tuple[ReceivedSale, ...]
    """By their receipts' numbers."""
    closed: frozenset[bytes]
    """Its money logs that ended because its program was stopped in good order, not by a power cut."""
    shelves: tuple[ProductStock, ...]
    """What it has a stock of."""

    @property
    def last_receipt(self) -> int:
        """The highest number of a receipt; 0 where nothing was sold."""
        return max((one.sale.number for one in self.sales), default=0)

    def sales_after(self, number: int) -> list[ReceivedSale]:
        """The sales with later receipts."""
        return [one for one in self.sales if one.sale.number > number]

    def problems(self, after: int, money: Callable[[int], str]) -> Iterator[str]:
        """What is wrong with the receipts after this one, and what it means for the money.

        A register numbers its receipts without a gap, over restarts too: so a number that is missing is a sale that is.
        """
        found: dict[int, list[ReceivedSale]] = {number: [] for number in range(after + 1, self.last_receipt + 1)}
        for one in self.sales_after(after):
            found[one.sale.number].append(one)
        for number, sales in found.items():
            if not sales:
                yield f"receipt {number} has not arrived: what it sold is not in the ledger, and the bar is not paid it"
            elif len(sales) > 1:
                more = money(sum(one.total_minor for one in sales[1:]))
                yield f"receipt {number} is there {len(sales)} times: {more} more than was sold"
            elif sales[0].discrepancy_minor:
                wrong = money(abs(sales[0].discrepancy_minor))
                yield f"receipt {number}: the ledger is {wrong} away from what the wristband paid"


def take_snapshot(ledger: VenueLedger, register: DeviceCertificate) -> RegisterSnapshot:
    """What this ledger has of this register."""
    booked = _posted_sales(ledger)
    sales = []
    for device, entry in ledger.entries_of(Lane.MONEY, Kind.SALE):
        with suppress(PeerError):
            if device.serial == register.serial:
                sale = decode_sale(entry.body)
                bands = [tender for tender in sale.tenders if tender.kind is PaymentMethod.WRISTBAND]
                wrong = sum(tender.amount_minor - booked[tender.reference] for tender in bands)
                sales.append(ReceivedSale(entry.log_id, sale, wrong))
    closed = set()
    for device, entry in ledger.entries_of(Lane.CONTROL, Kind.END):
        with suppress(PeerError):
            if device.serial == register.serial and (money := decode_end(entry.body).money) is not None:
                closed.add(money.log_id)
    shelves = tuple(shelf for shelf in ledger.stock() if same_device_name(shelf.bar, register.name))
    return RegisterSnapshot(tuple(sorted(sales, key=lambda one: one.sale.number)), frozenset(closed), shelves)


def _posted_sales(ledger: VenueLedger) -> Counter[bytes]:
    """What the ledger has as sold, by the id of the tap."""
    found = Counter[bytes]()
    for card in ledger.cards():
        taps = {fact.entry_id: fact.tap_id for fact in card.facts}
        for worth in posted_amounts(card):
            if worth.account is Account.VENUE_SALES and worth.entry_id in taps:
                found[taps[worth.entry_id]] -= worth.debit_minor
    return found
