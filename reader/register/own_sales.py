"""Read this register's own sales back from its money logs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.entries.sale import Order, PaymentMethod, decode_sale, open_amount_line
from mesh.entries.tap_body import TapBody, decode_abort, decode_tap
from mesh.entries.transaction import CREDITS
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.replication.frontier import LogState, Segment
from mesh.views.register.day import money_logs
from reader.orders.intent import SalesState
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder

_SELLS: Final = frozenset({Operation.SALE, Operation.VOID})
READ_BATCH_ENTRIES: Final = 200
"""Entries, while the last sale and its receipt are looked for."""


def newest_first(logs: Iterable[LogState], read: Callable[[bytes, Segment], list[bytes]]) -> Iterator[Entry]:
    """A device's own money entries, backwards."""
    for log in reversed(money_logs(logs)):
        branch = log.branches[0]
        for last_seq in range(branch.head.seq, branch.from_seq - 1, -READ_BATCH_ENTRIES):
            first_seq = max(branch.from_seq, last_seq - READ_BATCH_ENTRIES + 1)
            yield from map(decode_entry, reversed(read(log.log_id, Segment(branch.number, first_seq, last_seq))))


def restore_sales_state(entries: Iterable[Entry], half: SavedOrder | None = None) -> SalesState:
    """From a device's own money entries, newest first: the last receipt's number, and the sale that 'void' takes back.

    A sale from before there were SALE entries is known by its tap alone. So are the taps that paid a part of `half`, or
    of an order that was given up: these are none.
    """
    no_sale = set() if half is None else {part.reference for part in half.order.payments}
    last, receipt, is_known = None, 0, False
    taken_back, parts = set[bytes](), list[OrderPayment]()
    for entry in entries:
        if entry.kind == Kind.ABORT:
            no_sale.add(decode_abort(entry.body).tap_id)
        elif entry.kind == Kind.SALE:
            sale = decode_sale(entry.body)
            receipt = receipt or sale.number
            taken_back.add(sale.about)
            if not is_known and not sale.about:
                is_known = True
                if sale.nonce not in taken_back:
                    last = CheckoutOrder(sale.nonce, sale.order)
                    parts = [OrderPayment(one.kind, one.amount_minor, one.reference) for one in sale.tenders]
        elif entry.kind == Kind.TAP:
            tap = decode_tap(entry.body)
            if any(tap.tap_id == part.reference for part in parts):
                parts = [payment_of(tap) if tap.tap_id == part.reference else part for part in parts]
            elif not receipt and not is_known and tap.tap_id not in no_sale and tap.operation in _SELLS:
                is_known = True
                if tap.operation is Operation.SALE:
                    last = CheckoutOrder(tap.tap_id, Order(b"", 0, 0, 0, (open_amount_line(tap.amount_minor),)))
                    parts = [payment_of(tap)]
        if receipt and is_known and all(part.card or part.kind is not PaymentMethod.WRISTBAND for part in parts):
            break
    return SalesState(receipt, None if last is None else replace(last, payments=tuple(parts)), half)


def payment_of(tap: TapBody) -> OrderPayment:
    """What a tap paid of its order, or gave back."""
    card = decode_record(tap.written[:RECORD_BYTES]).card
    amount = -tap.amount_minor if tap.operation in CREDITS else tap.amount_minor
    return OrderPayment(PaymentMethod.WRISTBAND, amount, tap.tap_id, card, record_hash(tap.written))
