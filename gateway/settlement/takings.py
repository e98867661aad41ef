"""What each device took: by hour for the whole venue, and what is left on each wristband. Pure.

Each tap counts as what it is worth now (gateway.settlement.posted_amounts), so the sums are the ledger's. Hours are
those of the
device's own clock: they inform people, and decide about no money.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace

from gateway.settlement.ledger import Account
from gateway.settlement.posted_amounts import LOSS, posted_amounts
from gateway.settlement.products import ProductTotals, SaleMatcher, SignedSale
from gateway.settlement.venue_ledger import VenueLedger
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Operation
from mesh.entries.sale import PaymentMethod
from mesh.views.wristbands.number import wristband_number

REFUND_OPERATIONS = frozenset({Operation.VOID, Operation.REFUND})


@dataclass(slots=True)
class Takings:
    """Amounts in the minor unit, all positive. `sold_minor` is what was sold, before anything was given back."""

    sales: int = 0
    sold_minor: int = 0
    refunded_minor: int = 0
    topped_up_minor: int = 0
    """Cash that guests put on wristbands."""
    paid_out_minor: int = 0
    by_method: Counter[PaymentMethod] = field(default_factory=Counter)
    """What was sold for cash and cards, less what was given back: the bar has that already."""

    @property
    def owed_minor(self) -> int:
        """What its trader is paid."""
        return self.sold_minor - self.refunded_minor


@dataclass(frozen=True, slots=True)
class TakingsReport:
    """`hours` are by device and the hour's beginning, in milliseconds since 1970."""

    devices: dict[int, DeviceCertificate] = field(default_factory=dict)
    hours: defaultdict[tuple[int, int], Takings] = field(default_factory=lambda: defaultdict(Takings))
    left_minor: dict[bytes, int] = field(default_factory=dict)
    """What is left on each wristband; below nothing where the entries of a top-up are missing."""
    products: ProductTotals = field(default_factory=ProductTotals)
    cashiers: Counter[tuple[int, int]] = field(default_factory=Counter)
    """What was sold by whom, however it was paid: by device and the cashier's number."""

    def by_device(self) -> Iterator[tuple[DeviceCertificate, Takings]]:
        """By name."""
        for serial, device in sorted(self.devices.items(), key=lambda one: (one[1].name, one[0])):
            yield device, sum_takings(takings for (author, _), takings in self.hours.items() if author == serial)


def sum_takings(parts: Iterable[Takings]) -> Takings:
    """All of these together."""
    found = Takings()
    for one in parts:
        found.sales += one.sales
        found.sold_minor += one.sold_minor
        found.refunded_minor += one.refunded_minor
        found.topped_up_minor += one.topped_up_minor
        found.paid_out_minor += one.paid_out_minor
        found.by_method.update(one.by_method)
    return found


def compute_takings(ledger: VenueLedger, hour_of: Callable[[int], int]) -> TakingsReport:
    """Read every wristband once. `hour_of` gives the beginning of the hour in which a moment lies."""
    receipts, times = SaleMatcher(ledger), ledger.tap_times()
    report = TakingsReport()
    authors: dict[int, DeviceCertificate] = {}
    for card in ledger.cards():
        report.left_minor[card.card] = card.books.account.balance_minor
        found = tuple(posted_amounts(card))
        receipts.add(card.facts, found)
        for worth in found:
            if worth.operation == LOSS or not worth.debit_minor:
                continue
            if worth.log not in authors:
                authors[worth.log] = ledger.author(worth.log)
            author = authors[worth.log]
            report.devices[author.serial] = author
            hour = report.hours[author.serial, hour_of(times[worth.log, worth.seq])]
            match worth.account:
                case Account.VENUE_SALES if worth.operation in REFUND_OPERATIONS:
                    hour.refunded_minor += worth.debit_minor
                case Account.VENUE_SALES:
                    hour.sales += 1
                    hour.sold_minor -= worth.debit_minor
                case Account.TOP_UP_CASH if worth.debit_minor > 0:
                    hour.topped_up_minor += worth.debit_minor
                case Account.TOP_UP_CASH:
                    hour.paid_out_minor -= worth.debit_minor
                case _:
                    pass
    products, sold = receipts.summarise()
    for receipt in sold:
        _add_sale(report, receipt, hour_of)
    return replace(report, products=products)


def _add_sale(report: TakingsReport, receipt: SignedSale, hour_of: Callable[[int], int]) -> None:
    """What no wristband paid, and who sold it."""
    device, sale = receipt.device, receipt.sale
    total_minor = sum(line.gross_minor for line in sale.order.lines)
    report.cashiers[device.serial, sale.order.cashier] += total_minor
    others = [tender for tender in sale.tenders if tender.kind is not PaymentMethod.WRISTBAND]
    if others:
        report.devices[device.serial] = device
        hour = report.hours[device.serial, hour_of(receipt.time_ms)]
        hour.sales += len(others) == len(sale.tenders) and total_minor > 0
        for tender in others:
            hour.by_method[tender.kind] += tender.amount_minor


def wristband_balances(report: TakingsReport) -> list[tuple[str, int]]:
    """Number and amount of those that have something left, most first."""
    left = sorted(report.left_minor.items(), key=lambda one: (-one[1], one[0]))
    return [(wristband_number(card), amount) for card, amount in left if amount]
