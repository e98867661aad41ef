"""An independent record of a register's cash and served orders, shared by both simulators.

The record is derived from what guests hand over and what screens show, never from logs. :func:`reconcile_register`
compares the register's log with it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import SaleBody, decode_sale
from mesh.payments.entries.tap_body import decode_abort, decode_tap
from mesh.payments.views.register.day import BusinessDay, add_entry
from mesh.payments.views.sales.postings import CASH_IN_OPERATIONS
from reader.orders.intent import Intent
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder
from reader.tap.events import Amber, Green, OrderSettled, Screen, TapNotice
from reader.tap.machine import TapState

COIN_MINOR: Final = 5
"""The smallest coin of a simulated venue, to which it rounds cash."""


@dataclass(slots=True)
class SimCashDrawer:
    """The cash and orders that one bar's staff handled. Amounts are in minor currency units."""

    coin_minor: int = COIN_MINOR
    cash_minor: int = 0
    """Net cash added since opening."""
    on_counter_minor: int = 0
    """Cash that a guest has put down and that no screen has confirmed yet."""
    cash_by_order: dict[bytes, int] = field(default_factory=dict)
    """Cash in the drawer, by order nonce."""
    served: dict[bytes, int] = field(default_factory=dict)
    """Totals of the orders shown as fully paid or refunded, by nonce."""
    approved_taps: set[bytes] = field(default_factory=set)
    refunded_orders: set[bytes] = field(default_factory=set)
    """Nonces of orders that were cancelled after a partial payment."""

    def on_screen(self, screen: Screen) -> int:
        """Move cash as the screen instructs. Return the amount that staff must refund on the bank card terminal."""
        match screen:
            case OrderSettled(order=order):
                self._record_payments(order)
            case Green(intent=intent):
                self._record_approval(intent.operation, intent)
                if intent.order_after is not None:
                    self._record_payments(intent.order_after)
            case Amber(notice=TapNotice.PAID_BEFORE_RESTART, operation=Operation() as operation):
                self._record_approval(operation, screen)
            case Amber(notice=TapNotice.CANCELLED | TapNotice.PART_CREDITED, order=CheckoutOrder() as order):
                return self._refund(order)
            case Amber(order=CheckoutOrder() as order) if order.nonce not in self.refunded_orders:
                self._record_payments(order)
            case _:
                pass
        return 0

    def in_coins(self, amount_minor: int) -> int:
        """Return the nearest amount that a guest can put down."""
        return round(amount_minor / self.coin_minor) * self.coin_minor

    def _record_approval(self, operation: Operation, tap: Intent | Amber) -> None:
        if tap.tap_id not in self.approved_taps and not tap.is_paid_by_card:
            cash_minor = tap.amount_minor if tap.cash_minor is None else tap.cash_minor
            if operation in CASH_IN_OPERATIONS:
                self.cash_minor += cash_minor
            elif operation is Operation.PAYOUT:
                self.cash_minor -= cash_minor
        self.approved_taps.add(tap.tap_id)

    def _record_payments(self, order: CheckoutOrder) -> None:
        """Move confirmed cash from the counter to the drawer, and refunded cash from the drawer to the guest."""
        delta = _total_by_method(order.payments, PaymentMethod.CASH) - self.cash_by_order.get(order.nonce, 0)
        if delta > 0:
            delta = min(delta, self.on_counter_minor)
            self.on_counter_minor -= delta
        if delta:
            self.cash_by_order[order.nonce] = self.cash_by_order.get(order.nonce, 0) + delta
            self.cash_minor += delta
        if order.is_settled:
            self.served[order.nonce] = order.total_minor

    def _refund(self, order: CheckoutOrder) -> int:
        """Refund a cancelled order's cash and return its bank card total. Idempotent: a restart repeats the screen."""
        if order.nonce in self.refunded_orders:
            return 0
        self.refunded_orders.add(order.nonce)
        self.cash_minor -= self.cash_by_order.pop(order.nonce, 0)
        return _total_by_method(order.payments, PaymentMethod.CARD)


def awaits_serving(machine: TapState) -> bool:
    """Return True if an order is fully paid and staff has yet to confirm that it was served."""
    is_paid = machine.partial is not None and machine.partial.order.is_settled
    return is_paid or any(intent.committed for intent in machine.open_intents)


def reconcile_register(
    drawer: SimCashDrawer, cards_minor: int, entries: Sequence[Entry], saved: SavedOrder | None
) -> Iterator[str]:
    """Yield each discrepancy in a register's log, as a phrase to follow the register's name.

    `entries` are its own money entries, oldest first. `cards_minor` is the bank card terminal's total, excluding
    charges that the register could not have learned about. `saved` is its partially paid order, if any.
    """
    sales = [decode_sale(entry.body) for entry in entries if entry.kind == Kind.SALE]
    payments = () if saved is None or saved.order.is_settled or saved.is_aborted else saved.order.payments
    if [sale.number for sale in sales] != list(range(1, len(sales) + 1)):
        yield f"has non-consecutive receipt numbers {[sale.number for sale in sales]}"
    for sale in sales:
        lines, tenders = sum(item.gross_minor for item in sale.order.lines), _total_paid(sale)
        if lines != tenders:
            yield f"has receipt {sale.number} with lines of {lines} and payments of {tenders}"
    day = BusinessDay()
    for entry in entries:
        add_entry(day, entry)
    expected = day.expected_minor + _total_by_method(payments, PaymentMethod.CASH)
    if drawer.cash_minor != expected:
        yield f"expects {expected} in its drawer, which contains {drawer.cash_minor}"
    if drawer.cash_minor % drawer.coin_minor:
        yield f"asked for cash that no coins can make up: its drawer contains {drawer.cash_minor}"
    cards = day.tenders[PaymentMethod.CARD]
    charged = (
        cards.in_minor - cards.back_minor + day.card_top_ups_minor + _total_by_method(payments, PaymentMethod.CARD)
    )
    if cards_minor != charged:
        yield f"logged bank card payments of {charged}, but the terminal charged {cards_minor}"
    yield from _check_served_orders(drawer, sales)
    yield from _check_wristband_debits(entries, sales, payments)


def _total_by_method(payments: Sequence[OrderPayment], kind: PaymentMethod) -> int:
    return sum(payment.rounded_minor for payment in payments if payment.kind is kind)


def _total_paid(sale: SaleBody) -> int:
    return sum(item.amount_minor for item in sale.tenders)


def _check_served_orders(drawer: SimCashDrawer, sales: Sequence[SaleBody]) -> Iterator[str]:
    """Check that orders shown as paid correspond one to one to SALE entries."""
    sold = {sale.nonce: _total_paid(sale) for sale in sales}
    if len(sold) != len(sales):
        yield "sold one order twice"
    approved = {
        sale.nonce: _total_paid(sale)
        for sale in sales
        if any(item.reference in drawer.approved_taps for item in sale.tenders)
    }
    served = approved | drawer.served
    for nonce in sorted(sold.keys() | served.keys()):
        if sold.get(nonce) != served.get(nonce):
            yield f"served an order for {served.get(nonce)}, but its log has {sold.get(nonce)}"


def _check_wristband_debits(
    entries: Sequence[Entry], sales: Sequence[SaleBody], payments: Sequence[OrderPayment]
) -> Iterator[str]:
    """Check that every wristband debit belongs to a sale or the open order, or was voided or aborted."""
    taps = [decode_tap(entry.body) for entry in entries if entry.kind == Kind.TAP]
    accounted_for = {tender.reference for sale in sales for tender in sale.tenders}
    accounted_for |= {payment.reference for payment in payments}
    accounted_for |= {decode_abort(entry.body).tap_id for entry in entries if entry.kind == Kind.ABORT}
    accounted_for |= {tap.about for tap in taps if tap.operation is Operation.VOID}
    for tap in taps:
        if tap.operation is Operation.SALE and tap.tap_id not in accounted_for:
            yield f"debited {tap.amount_minor} from a wristband without a sale or a refund"
