"""What a register did since it was closed last: the figures of its X and Z reports. Pure.

Made from the register's own signed entries, in their order, so it comes out the same without a network, on the register
itself, and on whatever device its log was merged into. These hold always:

* turnover, deposits and tips together are the sum of the receipts, and that is the sum of what paid them;
* VAT is the sum of what the lines say, never worked out again;
* what the drawer should have is its float and all cash that went in or out since.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from graphlib import TopologicalSorter
from typing import Protocol, TypeVar

from mesh.core.chain import Genesis
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Lane, Operation
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import DiscountReason, LineKind, SaleBody, decode_sale
from mesh.entries.tap_body import decode_tap
from mesh.entries.till import ClosingTotals, TillAction, TillBody, decode_till

CASH_IN_OPERATIONS = frozenset({Operation.ISSUE, Operation.TOP_UP})


class RegisterLog(Protocol):
    """A log, as far as its place among those of its device goes."""

    @property
    def log_id(self) -> bytes: ...

    @property
    def genesis(self) -> Genesis: ...


_Log = TypeVar("_Log", bound=RegisterLog)


def money_logs(logs: Iterable[_Log]) -> list[_Log]:
    """One device's money logs, the oldest first: there is one for each start of its program that sold something.

    Each names the logs that were there when it began, the latest last. A device that was started some hundred times
    names only the latest ones (`KNOWN_HEADS_MAX`), so how many it names does not say which log is newer: the last one
    that it names is the one right before it.
    """
    money = {log.log_id: log for log in logs if log.genesis.lane is Lane.MONEY}
    before = {
        log_id: [next((head.log_id for head in reversed(log.genesis.known_heads) if head.log_id in money), log_id)]
        for log_id, log in sorted(money.items())
    }
    order = TopologicalSorter({log_id: set(found) - {log_id} for log_id, found in before.items()}).static_order()
    # Sorted by their number too: where the one before is missing, that still says which of two is older.
    return sorted((money[log_id] for log_id in order), key=lambda log: len(log.genesis.known_heads))


@dataclass(slots=True)
class VatTotal:
    """Of one VAT rate. `net_minor` is None where the venue states no VAT."""

    gross_minor: int = 0
    net_minor: int | None = None


@dataclass(slots=True)
class PaymentTotal:
    """Of one way to pay: what came in, and what was given back, both positive."""

    in_minor: int = 0
    back_minor: int = 0


@dataclass(slots=True)
class DiscountTotal:
    """What was not paid in full, for one reason."""

    quantity: int = 0
    minor: int = 0


@dataclass(slots=True)
class CashierTotal:
    """What one cashier sold."""

    receipts: int = 0
    minor: int = 0


@dataclass(slots=True)
class DrawerTotals:
    """Cash, in the minor unit, all positive."""

    float_minor: int = 0
    top_ups_minor: int = 0
    """Cash that guests put on wristbands here."""
    paid_out_minor: int = 0
    """What wristbands had, handed out."""
    put_in_minor: int = 0
    taken_out: list[tuple[int, str]] = field(default_factory=list)
    """Amounts, each with what it was for."""
    counted_minor: int | None = None


@dataclass(slots=True)
class BusinessDay:
    """From one count of the drawer to the next; an X report while it is not over."""

    z: int = 1
    opened_ms: int = 0
    opened_by: int = 0
    closed_ms: int = 0
    closed_by: int = 0
    receipts: int = 0
    first_receipt: int = 0
    last_receipt: int = 0
    rates: defaultdict[int | None, VatTotal] = field(default_factory=lambda: defaultdict(VatTotal))
    deposits_minor: int = 0
    out: int = 0
    back: int = 0
    """Cups and bottles."""
    tips_minor: int = 0
    tenders: defaultdict[PaymentMethod, PaymentTotal] = field(default_factory=lambda: defaultdict(PaymentTotal))
    reduced: defaultdict[DiscountReason, DiscountTotal] = field(default_factory=lambda: defaultdict(DiscountTotal))
    cashiers: defaultdict[int, CashierTotal] = field(default_factory=lambda: defaultdict(CashierTotal))
    drawer: DrawerTotals = field(default_factory=DrawerTotals)
    total_before_minor: int = 0
    absolute_before_minor: int = 0
    absolute_minor: int = 0

    @property
    def sold_minor(self) -> int:
        """The sum of all receipts."""
        return sum(one.in_minor - one.back_minor for one in self.tenders.values())

    @property
    def expected_minor(self) -> int:
        """What the drawer should have."""
        drawer, cash = self.drawer, self.tenders[PaymentMethod.CASH]
        given_out = cash.back_minor + drawer.paid_out_minor + sum(amount for amount, _ in drawer.taken_out)
        return drawer.float_minor + cash.in_minor + drawer.top_ups_minor + drawer.put_in_minor - given_out

    @property
    def closing(self) -> ClosingTotals:
        """What its close signs."""
        total, absolute = self.total_before_minor + self.sold_minor, self.absolute_before_minor + self.absolute_minor
        return ClosingTotals(self.z, self.first_receipt, self.last_receipt, self.expected_minor, total, absolute)

    @property
    def is_empty(self) -> bool:
        """Whether nothing happened that a report could show."""
        drawer = self.drawer
        cash = (drawer.float_minor, drawer.top_ups_minor, drawer.paid_out_minor, drawer.put_in_minor)
        return not (self.receipts or any(cash) or drawer.taken_out)


def business_days(entries: Iterable[Entry]) -> Iterator[tuple[BusinessDay, ClosingTotals | None]]:
    """Each day of a register's own money entries, oldest first, with what its close signed; the last may be open.

    Begin with the first entry, or right behind a close and with :func:`day_after` it.
    """
    day = BusinessDay()
    for entry in entries:
        closing = add_entry(day, entry)
        if closing is not None:
            yield day, closing
            day = day_after(closing, day.drawer.counted_minor or 0)
    yield day, None


def day_after(closing: ClosingTotals, counted_minor: int) -> BusinessDay:
    """What was counted stays in the drawer until somebody says otherwise."""
    day = BusinessDay(
        closing.z + 1, total_before_minor=closing.total_minor, absolute_before_minor=closing.absolute_minor
    )
    day.drawer.float_minor = counted_minor
    return day


def add_entry(day: BusinessDay, entry: Entry) -> ClosingTotals | None:
    """Take in the next entry; returns what was signed where it closes the day."""
    match entry.kind:
        case Kind.SALE:
            _add_sale(day, decode_sale(entry.body))
        case Kind.TAP:
            tap = decode_tap(entry.body)
            if tap.operation in CASH_IN_OPERATIONS:
                day.drawer.top_ups_minor += tap.amount_minor
            elif tap.operation is Operation.PAYOUT:
                day.drawer.paid_out_minor += tap.amount_minor
        case Kind.TILL:
            till = decode_till(entry.body)
            _add_till(day, till, entry.time_ms)
            return till.closing
        case _:
            return None
    day.opened_ms = day.opened_ms or entry.time_ms
    return None


def _add_sale(day: BusinessDay, sale: SaleBody) -> None:
    day.receipts += 1
    day.first_receipt = day.first_receipt or sale.number
    day.last_receipt = sale.number
    for line in sale.order.lines:
        match line.kind:
            case LineKind.GOODS:
                rate = day.rates[line.rate]
                rate.gross_minor += line.gross_minor
                if line.net_minor is not None:
                    rate.net_minor = (rate.net_minor or 0) + line.net_minor
            case LineKind.TIP:
                day.tips_minor += line.gross_minor
            case LineKind.CUP_OUT:
                day.out += line.quantity
                day.deposits_minor += line.gross_minor
            case LineKind.CUP_BACK:
                day.back -= line.quantity
                day.deposits_minor += line.gross_minor
        if line.discount_minor and line.reason in DiscountReason.__members__.values():
            reduced, sign = day.reduced[DiscountReason(line.reason)], 1 if line.quantity > 0 else -1
            reduced.quantity += line.quantity
            reduced.minor += sign * line.discount_minor
    for tender in sale.tenders:
        tendered = day.tenders[tender.kind]
        tendered.in_minor += max(0, tender.amount_minor)
        tendered.back_minor += max(0, -tender.amount_minor)
    total = sum(tender.amount_minor for tender in sale.tenders)
    day.absolute_minor += abs(total)
    served = day.cashiers[sale.order.cashier]
    served.receipts += 1
    served.minor += total


def _add_till(day: BusinessDay, till: TillBody, time_ms: int) -> None:
    drawer = day.drawer
    match till.what:
        case TillAction.SIGN_IN:
            return
        case TillAction.FLOAT:
            # Whatever guests put on wristbands before is in what was counted.
            drawer.float_minor, drawer.top_ups_minor, drawer.paid_out_minor = till.amount_minor, 0, 0
        case TillAction.PUT_IN:
            drawer.put_in_minor += till.amount_minor
        case TillAction.TAKE_OUT:
            drawer.taken_out.append((till.amount_minor, till.note))
        case TillAction.CLOSE:
            drawer.counted_minor = till.amount_minor
            day.closed_ms, day.closed_by = time_ms, till.cashier
    day.opened_ms = day.opened_ms or time_ms
    day.opened_by = day.opened_by or till.cashier
