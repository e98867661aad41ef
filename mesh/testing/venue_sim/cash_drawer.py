"""What staff of one bar has in their hands: the drawer, the cash on the counter, and what was handed out.

It follows from what guests gave and what screens said, and from no log. Both simulators hold each register's log
against it (:func:`reconcile_register`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Operation
from mesh.entries.sale import PaymentMethod, SaleBody, decode_sale
from mesh.entries.tap_body import decode_abort, decode_tap
from mesh.views.register.day import CASH_IN_OPERATIONS, BusinessDay, add_entry
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder
from reader.tap.events import Amber, Green, OrderSettled, Screen, TapNotice


@dataclass(slots=True)
class SimCashDrawer:
    """Amounts in the minor unit."""

    cash_minor: int = 0
    """What the drawer has more than when the doors opened."""
    on_counter_minor: int = 0
    """Cash that a guest put down, and that no screen has named."""
    cash_by_order: dict[bytes, int] = field(default_factory=dict)
    """By order: what of the drawer's cash is from it."""
    served: dict[bytes, int] = field(default_factory=dict)
    """By order: what it came to, once a screen said that it was paid, or given back."""
    approved_taps: set[bytes] = field(default_factory=set)
    """Taps that a screen called paid."""
    refunded_orders: set[bytes] = field(default_factory=set)
    """Orders that were cancelled after a part was paid."""

    def on_screen(self, screen: Screen) -> int:
        """Staff does with cash what the screen says; returns what they give back to cards on the terminal."""
        match screen:
            case OrderSettled(order=rung):
                self._record_payments(rung)
            case Green(intent=intent):
                self._record_approval(intent.tap_id, intent.operation, intent.amount_minor)
                if intent.order_after is not None:
                    self._record_payments(intent.order_after)
            case Amber(notice=TapNotice.PAID_BEFORE_RESTART, tap_id=tap_id, operation=Operation() as operation):
                self._record_approval(tap_id, operation, screen.amount_minor)
            case Amber(notice=TapNotice.CANCELLED | TapNotice.PART_CREDITED, order=CheckoutOrder() as rung):
                return self._refund(rung)
            case Amber(order=CheckoutOrder() as rung) if rung.nonce not in self.refunded_orders:
                self._record_payments(rung)
            case _:
                pass
        return 0

    def _record_approval(self, tap_id: bytes, operation: Operation, amount_minor: int) -> None:
        if tap_id not in self.approved_taps:
            self.approved_taps.add(tap_id)
            self.cash_minor += amount_minor * ((operation in CASH_IN_OPERATIONS) - (operation is Operation.PAYOUT))

    def _record_payments(self, rung: CheckoutOrder) -> None:
        """What a screen calls paid in cash lies on the counter, and goes into the drawer; what it calls given back goes
        to the guest."""
        moves = _total_by_method(rung.payments, PaymentMethod.CASH) - self.cash_by_order.get(rung.nonce, 0)
        if moves > 0:
            moves = min(moves, self.on_counter_minor)
            self.on_counter_minor -= moves
        if moves:
            self.cash_by_order[rung.nonce] = self.cash_by_order.get(rung.nonce, 0) + moves
            self.cash_minor += moves
        if rung.is_settled:
            self.served[rung.nonce] = rung.total_minor

    def _refund(self, rung: CheckoutOrder) -> int:
        """Once, also where the screen says so again after a power cut."""
        if rung.nonce in self.refunded_orders:
            return 0
        self.refunded_orders.add(rung.nonce)
        self.cash_minor -= self.cash_by_order.pop(rung.nonce, 0)
        return _total_by_method(rung.payments, PaymentMethod.CARD)


def reconcile_register(
    till: SimCashDrawer, cards_minor: int, entries: Sequence[Entry], half: SavedOrder | None
) -> Iterator[str]:
    """What is wrong with a register's own money entries, oldest first, in words that follow its name.

    `cards_minor` is what its card terminal took and the register could hear of; `half` is the order that it has open.
    """
    sales = [decode_sale(entry.body) for entry in entries if entry.kind == Kind.SALE]
    parts = () if half is None or half.order.is_settled or half.is_aborted else half.order.payments
    if [sale.number for sale in sales] != list(range(1, len(sales) + 1)):
        yield f"numbers its receipts {[sale.number for sale in sales]}"
    for sale in sales:
        lines, tenders = sum(one.gross_minor for one in sale.order.lines), _total_paid(sale)
        if lines != tenders:
            yield f"has receipt {sale.number} with lines of {lines} and tenders of {tenders}"
    day = BusinessDay()
    for entry in entries:
        add_entry(day, entry)
    expected = day.expected_minor + _total_by_method(parts, PaymentMethod.CASH)
    if till.cash_minor != expected:
        yield f"reckons {expected} in its drawer, and {till.cash_minor} is there"
    cards = day.tenders[PaymentMethod.CARD]
    charged = cards.in_minor - cards.back_minor + _total_by_method(parts, PaymentMethod.CARD)
    if cards_minor != charged:
        yield f"says that cards paid {charged}, and they paid {cards_minor}"
    yield from _check_served_orders(till, sales)
    yield from _check_wristband_debits(entries, sales, parts)


def _total_by_method(parts: Sequence[OrderPayment], kind: PaymentMethod) -> int:
    return sum(part.amount_minor for part in parts if part.kind is kind)


def _total_paid(sale: SaleBody) -> int:
    return sum(one.amount_minor for one in sale.tenders)


def _check_served_orders(till: SimCashDrawer, sales: Sequence[SaleBody]) -> Iterator[str]:
    """Each order that a screen called paid has one SALE entry, and there is none besides."""
    sold = {sale.nonce: _total_paid(sale) for sale in sales}
    if len(sold) != len(sales):
        yield "sold one order twice"
    lit = {
        sale.nonce: _total_paid(sale)
        for sale in sales
        if any(one.reference in till.approved_taps for one in sale.tenders)
    }
    served = lit | till.served
    for nonce in sorted(sold.keys() | served.keys()):
        if sold.get(nonce) != served.get(nonce):
            yield f"served an order for {served.get(nonce)}, and its log has {sold.get(nonce)}"


def _check_wristband_debits(
    entries: Sequence[Entry], sales: Sequence[SaleBody], parts: Sequence[OrderPayment]
) -> Iterator[str]:
    """What a wristband paid was sold, waits to be sold, or was given back: to the wristband, or in the ledger."""
    taps = [decode_tap(entry.body) for entry in entries if entry.kind == Kind.TAP]
    ended = {tender.reference for sale in sales for tender in sale.tenders} | {part.reference for part in parts}
    ended |= {decode_abort(entry.body).tap_id for entry in entries if entry.kind == Kind.ABORT}
    ended |= {tap.about for tap in taps if tap.operation is Operation.VOID}
    for tap in taps:
        if tap.operation is Operation.SALE and tap.tap_id not in ended:
            yield f"took {tap.amount_minor} from a wristband, sold nothing for it, and did not give it back"
