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
from gateway.settlement.posted_amounts import LOSS, worths
from gateway.settlement.products import Products, Receipt, Receipts
from gateway.settlement.venue_ledger import VenueLedger
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Operation
from mesh.entries.sale import TenderKind
from mesh.views.wristbands.number import number_of

BACK = frozenset({Operation.VOID, Operation.REFUND})


@dataclass(slots=True)
class Takings:
    """Amounts in the minor unit, all positive. `sold_minor` is what was sold, before anything was given back."""

    sales: int = 0
    sold_minor: int = 0
    back_minor: int = 0
    put_on_minor: int = 0
    """Cash that guests put on wristbands."""
    paid_out_minor: int = 0
    other_ways: Counter[TenderKind] = field(default_factory=Counter)
    """What was sold for cash and cards, less what was given back: the bar has that already."""

    @property
    def owed_minor(self) -> int:
        """What its trader is paid."""
        return self.sold_minor - self.back_minor


@dataclass(frozen=True, slots=True)
class Report:
    """`hours` are by device and the hour's beginning, in milliseconds since 1970."""

    devices: dict[int, DeviceCertificate] = field(default_factory=dict)
    hours: defaultdict[tuple[int, int], Takings] = field(default_factory=lambda: defaultdict(Takings))
    left_minor: dict[bytes, int] = field(default_factory=dict)
    """What is left on each wristband; below nothing where the entries of a top-up are missing."""
    products: Products = field(default_factory=Products)
    cashiers: Counter[tuple[int, int]] = field(default_factory=Counter)
    """What was sold by whom, however it was paid: by device and the cashier's number."""

    def by_device(self) -> Iterator[tuple[DeviceCertificate, Takings]]:
        """By name."""
        for serial, device in sorted(self.devices.items(), key=lambda one: (one[1].name, one[0])):
            yield device, total(takings for (author, _), takings in self.hours.items() if author == serial)


def total(parts: Iterable[Takings]) -> Takings:
    """All of these together."""
    found = Takings()
    for one in parts:
        found.sales += one.sales
        found.sold_minor += one.sold_minor
        found.back_minor += one.back_minor
        found.put_on_minor += one.put_on_minor
        found.paid_out_minor += one.paid_out_minor
        found.other_ways.update(one.other_ways)
    return found


def takings(ledger: VenueLedger, hour_of: Callable[[int], int]) -> Report:
    """Read every wristband once. `hour_of` gives the beginning of the hour in which a moment lies."""
    receipts, times = Receipts(ledger), ledger.tap_times()
    report = Report()
    authors: dict[int, DeviceCertificate] = {}
    for card in ledger.cards():
        report.left_minor[card.card] = card.books.account.balance_minor
        found = tuple(worths(card))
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
                case Account.VENUE_SALES if worth.operation in BACK:
                    hour.back_minor += worth.debit_minor
                case Account.VENUE_SALES:
                    hour.sales += 1
                    hour.sold_minor -= worth.debit_minor
                case Account.TOP_UP_CASH if worth.debit_minor > 0:
                    hour.put_on_minor += worth.debit_minor
                case Account.TOP_UP_CASH:
                    hour.paid_out_minor -= worth.debit_minor
                case _:
                    pass
    products, sold = receipts.sold()
    for receipt in sold:
        _add(report, receipt, hour_of)
    return replace(report, products=products)


def _add(report: Report, receipt: Receipt, hour_of: Callable[[int], int]) -> None:
    """What no wristband paid, and who sold it."""
    device, sale = receipt.device, receipt.sale
    total_minor = sum(line.gross_minor for line in sale.order.lines)
    report.cashiers[device.serial, sale.order.cashier] += total_minor
    others = [tender for tender in sale.tenders if tender.kind is not TenderKind.WRISTBAND]
    if others:
        report.devices[device.serial] = device
        hour = report.hours[device.serial, hour_of(receipt.time_ms)]
        hour.sales += len(others) == len(sale.tenders) and total_minor > 0
        for tender in others:
            hour.other_ways[tender.kind] += tender.amount_minor


def wristbands(report: Report) -> list[tuple[str, int]]:
    """Number and amount of those that have something left, most first."""
    left = sorted(report.left_minor.items(), key=lambda one: (-one[1], one[0]))
    return [(number_of(card), amount) for card, amount in left if amount]
