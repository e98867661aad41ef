"""A register's totals for each business day, as shown in its X (interim) and Z (end-of-day) reports.

The totals come from the register's own entries in log order, so the register and any replica agree. Invariants:

* Turnover, deposits and tips add up to the sum of the receipts, which equals the sum of the payments.
* VAT is the sum of the amounts stored in the lines, and is never recomputed.
* The expected cash is the opening float plus all cash movements since.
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
    """The attributes needed to order a device's logs."""

    @property
    def log_id(self) -> bytes: ...

    @property
    def genesis(self) -> Genesis: ...


_Log = TypeVar("_Log", bound=RegisterLog)


def money_logs(logs: Iterable[_Log]) -> list[_Log]:
    """Return one device's money logs, oldest first. Each process start that sold something has its own log.

    A genesis lists the device's earlier logs, newest last, but at most `KNOWN_HEADS_MAX` of them. The length of that
    list is therefore not enough, and the logs are first sorted topologically by their immediate predecessors.
    """
    money = {log.log_id: log for log in logs if log.genesis.lane is Lane.MONEY}
    predecessors = {
        log_id: [next((head.log_id for head in reversed(log.genesis.known_heads) if head.log_id in money), log_id)]
        for log_id, log in sorted(money.items())
    }
    order = TopologicalSorter(
        {log_id: set(previous) - {log_id} for log_id, previous in predecessors.items()}
    ).static_order()
    # If a predecessor is missing, the number of earlier logs still shows which of two logs is older.
    return sorted((money[log_id] for log_id in order), key=lambda log: len(log.genesis.known_heads))


@dataclass(slots=True)
class VatTotal:
    """The turnover at one VAT rate. `net_minor` is None if the venue does not state VAT."""

    gross_minor: int = 0
    net_minor: int | None = None


@dataclass(slots=True)
class PaymentTotal:
    """The amounts received and refunded with one payment method, both positive."""

    in_minor: int = 0
    back_minor: int = 0


@dataclass(slots=True)
class DiscountTotal:
    """The number of items discounted for one reason, and the sum of the discounts."""

    quantity: int = 0
    minor: int = 0


@dataclass(slots=True)
class CashierTotal:
    receipts: int = 0
    minor: int = 0


@dataclass(slots=True)
class DrawerTotals:
    """Cash movements other than sales, all positive."""

    float_minor: int = 0
    top_ups_minor: int = 0
    """Cash that guests put on wristbands here."""
    paid_out_minor: int = 0
    """Wristband balances paid out in cash."""
    put_in_minor: int = 0
    taken_out: list[tuple[int, str]] = field(default_factory=list)
    """Withdrawals as (amount, note)."""
    counted_minor: int | None = None


@dataclass(slots=True)
class BusinessDay:
    """The totals between two counts of the cash drawer. `z` is the number of the day's Z report."""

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
    """The numbers of deposit items handed `out` and taken `back`."""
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
        return sum(total.in_minor - total.back_minor for total in self.tenders.values())

    @property
    def expected_minor(self) -> int:
        """The cash that should be in the drawer."""
        drawer, cash = self.drawer, self.tenders[PaymentMethod.CASH]
        given_out = cash.back_minor + drawer.paid_out_minor + sum(amount for amount, _ in drawer.taken_out)
        return drawer.float_minor + cash.in_minor + drawer.top_ups_minor + drawer.put_in_minor - given_out

    @property
    def closing(self) -> ClosingTotals:
        """The totals to sign when the day is closed."""
        total, absolute = self.total_before_minor + self.sold_minor, self.absolute_before_minor + self.absolute_minor
        return ClosingTotals(self.z, self.first_receipt, self.last_receipt, self.expected_minor, total, absolute)

    @property
    def is_empty(self) -> bool:
        """True if there are no receipts and no cash to report."""
        drawer = self.drawer
        cash = (drawer.float_minor, drawer.top_ups_minor, drawer.paid_out_minor, drawer.put_in_minor)
        return not (self.receipts or any(cash) or drawer.taken_out)


def business_days(entries: Iterable[Entry]) -> Iterator[tuple[BusinessDay, ClosingTotals | None]]:
    """Yield each day with its signed totals, from all of a register's money entries. The last day is open (None).

    To start after a close instead, use :func:`day_after` and :func:`add_entry`.
    """
    day = BusinessDay()
    for entry in entries:
        closing = add_entry(day, entry)
        if closing is not None:
            yield day, closing
            day = day_after(closing, day.drawer.counted_minor or 0)
    yield day, None


def day_after(closing: ClosingTotals, counted_minor: int) -> BusinessDay:
    """Start the day that follows a close, with the counted cash as its float."""
    day = BusinessDay(
        closing.z + 1, total_before_minor=closing.total_minor, absolute_before_minor=closing.absolute_minor
    )
    day.drawer.float_minor = counted_minor
    return day


def add_entry(day: BusinessDay, entry: Entry) -> ClosingTotals | None:
    """Add the next entry to `day`. Return the signed totals if the entry closes the day."""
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
            discounts, sign = day.reduced[DiscountReason(line.reason)], 1 if line.quantity > 0 else -1
            discounts.quantity += line.quantity
            discounts.minor += sign * line.discount_minor
    for tender in sale.tenders:
        payments = day.tenders[tender.kind]
        payments.in_minor += max(0, tender.amount_minor)
        payments.back_minor += max(0, -tender.amount_minor)
    total = sum(tender.amount_minor for tender in sale.tenders)
    day.absolute_minor += abs(total)
    cashier = day.cashiers[sale.order.cashier]
    cashier.receipts += 1
    cashier.minor += total


def _add_till(day: BusinessDay, till: TillBody, time_ms: int) -> None:
    drawer = day.drawer
    match till.what:
        case TillAction.SIGN_IN:
            return
        case TillAction.FLOAT:
            # The counted float already includes earlier top-ups and payouts.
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
