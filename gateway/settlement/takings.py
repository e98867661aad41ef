"""Computes takings by device and hour, and wristband balances. No I/O.

Taps contribute their current posted amounts, so the totals match the ledger. Hours come from each device's own clock
and are informational only.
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
from mesh.entries.payment_methods import PaymentMethod
from mesh.views.wristbands.number import wristband_number

REFUND_OPERATIONS = frozenset({Operation.VOID, Operation.REFUND})


@dataclass(slots=True)
class Takings:
    """The number of sales, and positive amounts in minor units. `sold_minor` is wristband sales before refunds."""

    sales: int = 0
    sold_minor: int = 0
    refunded_minor: int = 0
    topped_up_minor: int = 0
    paid_out_minor: int = 0
    by_method: Counter[PaymentMethod] = field(default_factory=Counter)
    """Net sales by other payment methods, which the bar has already collected."""

    @property
    def owed_minor(self) -> int:
        """The amount that the venue owes the trader."""
        return self.sold_minor - self.refunded_minor


@dataclass(frozen=True, slots=True)
class TakingsReport:
    """The venue's takings. `hours` is keyed by (device serial, start of the hour in Unix milliseconds)."""

    devices: dict[int, DeviceCertificate] = field(default_factory=dict)
    hours: defaultdict[tuple[int, int], Takings] = field(default_factory=lambda: defaultdict(Takings))
    left_minor: dict[bytes, int] = field(default_factory=dict)
    """Balances by wristband id. A balance can be negative if a top-up's entry is missing."""
    products: ProductTotals = field(default_factory=ProductTotals)
    cashiers: Counter[tuple[int, int]] = field(default_factory=Counter)
    """Sales across all payment methods, by (device serial, cashier number)."""

    def by_device(self) -> Iterator[tuple[DeviceCertificate, Takings]]:
        """Yield each device's total takings, sorted by name."""
        for serial, device in sorted(self.devices.items(), key=lambda item: (item[1].name, item[0])):
            yield device, sum_takings(takings for (author, _), takings in self.hours.items() if author == serial)


def sum_takings(parts: Iterable[Takings]) -> Takings:
    total = Takings()
    for part in parts:
        total.sales += part.sales
        total.sold_minor += part.sold_minor
        total.refunded_minor += part.refunded_minor
        total.topped_up_minor += part.topped_up_minor
        total.paid_out_minor += part.paid_out_minor
        total.by_method.update(part.by_method)
    return total


def compute_takings(ledger: VenueLedger, hour_of: Callable[[int], int]) -> TakingsReport:
    """Build the report in one pass over the wristbands. `hour_of` rounds Unix milliseconds down to the hour."""
    matcher, times = SaleMatcher(ledger), ledger.tap_times()
    report = TakingsReport()
    authors: dict[int, DeviceCertificate] = {}
    for history in ledger.cards():
        report.left_minor[history.card] = history.books.account.balance_minor
        amounts = tuple(posted_amounts(history))
        matcher.add(history.facts, amounts)
        for posted in amounts:
            if posted.operation == LOSS or not posted.debit_minor:
                continue
            if posted.log not in authors:
                authors[posted.log] = ledger.author(posted.log)
            author = authors[posted.log]
            report.devices[author.serial] = author
            hour = report.hours[author.serial, hour_of(times[posted.log, posted.seq])]
            match posted.account:
                case Account.VENUE_SALES if posted.operation in REFUND_OPERATIONS:
                    hour.refunded_minor += posted.debit_minor
                case Account.VENUE_SALES:
                    hour.sales += 1
                    hour.sold_minor -= posted.debit_minor
                case Account.TOP_UP_CASH if posted.debit_minor > 0:
                    hour.topped_up_minor += posted.debit_minor
                case Account.TOP_UP_CASH:
                    hour.paid_out_minor -= posted.debit_minor
                case _:
                    pass
    products, sales = matcher.summarise()
    for sale in sales:
        _add_sale(report, sale, hour_of)
    return replace(report, products=products)


def _add_sale(report: TakingsReport, signed: SignedSale, hour_of: Callable[[int], int]) -> None:
    """Add a sale's cashier total and its non-wristband payments."""
    device, sale = signed.device, signed.sale
    total_minor = sum(line.gross_minor for line in sale.order.lines)
    report.cashiers[device.serial, sale.order.cashier] += total_minor
    others = [tender for tender in sale.tenders if tender.kind is not PaymentMethod.WRISTBAND]
    if others:
        report.devices[device.serial] = device
        hour = report.hours[device.serial, hour_of(signed.time_ms)]
        hour.sales += len(others) == len(sale.tenders) and total_minor > 0
        for tender in others:
            hour.by_method[tender.kind] += tender.amount_minor


def wristband_balances(report: TakingsReport) -> list[tuple[str, int]]:
    """Return (printed number, balance) for each nonzero balance, largest first."""
    balances = sorted(report.left_minor.items(), key=lambda item: (-item[1], item[0]))
    return [(wristband_number(wristband), amount) for wristband, amount in balances if amount]
