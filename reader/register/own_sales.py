"""Read this register's own sales back from its money logs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, TypeVar

from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.receipt_print import decode_print
from mesh.entries.sale import Order, SaleBody, decode_sale, open_amount_line
from mesh.entries.supplement import decode_supplement
from mesh.entries.tap_body import TapBody, decode_abort, decode_tap
from mesh.entries.transaction import CREDITS
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.replication.frontier import LogState, Segment
from mesh.shell.devices.device import Device
from mesh.shell.storage.store import BatchStore
from mesh.views.register.predecessors import PerpetualTotals, carried_totals, latest_totals, predecessor_logs
from mesh.views.sales.log_order import money_logs
from reader.orders.intent import SalesState
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder

_SALE_OR_VOID: Final = frozenset({Operation.SALE, Operation.VOID})
READ_BATCH_ENTRIES: Final = 200
_Result = TypeVar("_Result")


async def scan_own_entries(device: Device, work: Callable[[Iterator[Entry]], _Result]) -> _Result:
    """Run `work` in a thread on the device's own money entries, newest first."""
    logs = [device.node.frontier.logs[log_id] for log_id in device.own_logs]
    if not logs:
        return work(iter(()))
    return await device.read_store(logs[0].log_id, lambda store: work(newest_first(logs, store.read_entries)))


async def read_carried_totals(device: Device) -> PerpetualTotals | None:
    """Return the totals of the earlier registers with this device's name, from their logs that are stored here."""

    def read(logs: Sequence[LogState], store: BatchStore) -> PerpetualTotals:
        geneses = {log.log_id: log.genesis for log in logs}
        return latest_totals(newest_first(logs, store.read_entries), geneses, device.root)

    stored = (log for log in device.node.frontier.logs.values() if log.height is not None)
    predecessors = predecessor_logs(device.certificate, stored)
    totals = [await device.read_store(logs[0].log_id, partial(read, logs)) for logs in predecessors]
    return carried_totals(device.certificate, totals)


def newest_first(logs: Iterable[LogState], read: Callable[[bytes, Segment], list[bytes]]) -> Iterator[Entry]:
    """Yield the entries of the money logs among `logs`, backwards."""
    for log in reversed(money_logs(logs)):
        branch = log.branches[0]
        for last_seq in range(branch.head.seq, branch.from_seq - 1, -READ_BATCH_ENTRIES):
            first_seq = max(branch.from_seq, last_seq - READ_BATCH_ENTRIES + 1)
            yield from map(decode_entry, reversed(read(log.log_id, Segment(branch.number, first_seq, last_seq))))


@dataclass(frozen=True, slots=True)
class RecordedSale:
    entry: Entry
    sale: SaleBody
    rounding_minor: int
    """The cash that the drawer gained by rounding."""
    prints: int
    """The number of its last recorded print plus one; 0 if there is none."""


@dataclass(frozen=True, slots=True)
class SaleHistory:
    """A sale with its refunds, oldest first, and the taps that their tenders name, by tap id."""

    sale: SaleBody
    refunds: Sequence[SaleBody]
    taps: Mapping[bytes, TapBody]


def find_sale(number: int, entries: Iterator[Entry]) -> RecordedSale | None:
    """Find the sale with this receipt number, or the latest sale for 0, in money entries given newest first."""
    prints: dict[bytes, int] = {}
    for entry in entries:
        if entry.kind == Kind.PRINT:
            printed = decode_print(entry.body)
            prints.setdefault(printed.sale, printed.copy + 1)
        elif entry.kind == Kind.SALE:
            sale = decode_sale(entry.body)
            if number in {0, sale.number}:
                supplement = take_supplement(entry, entries)
                rounding_minor = 0 if supplement is None else decode_supplement(supplement.body).rounding_minor
                return RecordedSale(entry, sale, rounding_minor, prints.get(sale.nonce, 0))
            if sale.number < number:
                break
    return None


def take_supplement(entry: Entry, earlier: Iterator[Entry]) -> Entry | None:
    """Consume the next of the `earlier` entries, and return it if it is the SUPPLEMENT of `entry`."""
    previous = next(earlier, None)
    return previous if previous is not None and previous.kind == Kind.SUPPLEMENT and previous.id == entry.prev else None


def find_receipt_number(nonce: bytes, entries: Iterable[Entry]) -> int:
    """Return the number of the sale with this nonce, or 0."""
    sales = (decode_sale(entry.body) for entry in entries if entry.kind == Kind.SALE)
    return next((sale.number for sale in sales if sale.nonce == nonce), 0)


def read_history(sale: SaleBody, entries: Iterable[Entry]) -> SaleHistory:
    """Collect a sale's refunds and taps from money entries given newest first."""
    refunds, taps, wanted, is_reached = list[SaleBody](), dict[bytes, TapBody](), set[bytes](), False
    for entry in entries:
        if entry.kind == Kind.TAP and (tap := decode_tap(entry.body)).tap_id in wanted:
            taps[tap.tap_id] = tap
        elif entry.kind == Kind.SALE and sale.nonce in {(other := decode_sale(entry.body)).nonce, other.about}:
            wanted |= {tender.reference for tender in other.tenders if tender.kind is PaymentMethod.WRISTBAND}
            if other.about:
                refunds.append(other)
            is_reached = is_reached or other.nonce == sale.nonce
        if is_reached and wanted <= taps.keys():
            break
    return SaleHistory(sale, refunds[::-1], taps)


def restore_sales_state(entries: Iterable[Entry], saved: SavedOrder | None = None) -> SalesState:
    """Find the last receipt number and the sale that `void` would refund, in money entries given newest first.

    Early versions wrote no SALE entries, so a bare tap counts as a sale, unless it was aborted or is part of `saved`.
    """
    ignored_taps = set() if saved is None else {paid.reference for paid in saved.order.payments}
    last, receipt, found_last = None, 0, False
    refunded, payments = set[bytes](), list[OrderPayment]()
    for entry in entries:
        if entry.kind == Kind.ABORT:
            ignored_taps.add(decode_abort(entry.body).tap_id)
        elif entry.kind == Kind.SALE:
            sale = decode_sale(entry.body)
            receipt = receipt or sale.number
            refunded.add(sale.about)
            if not found_last and not sale.about:
                found_last = True
                if sale.nonce not in refunded:
                    last = CheckoutOrder(sale.nonce, sale.order)
                    payments = [
                        OrderPayment(tender.kind, tender.amount_minor, tender.reference) for tender in sale.tenders
                    ]
        elif entry.kind == Kind.TAP:
            tap = decode_tap(entry.body)
            if any(tap.tap_id == paid.reference for paid in payments):
                payments = [payment_of(tap) if tap.tap_id == paid.reference else paid for paid in payments]
            elif not receipt and not found_last and tap.tap_id not in ignored_taps and tap.operation in _SALE_OR_VOID:
                found_last = True
                if tap.operation is Operation.SALE:
                    last = CheckoutOrder(tap.tap_id, Order(b"", 0, 0, 0, (open_amount_line(tap.amount_minor),)))
                    payments = [payment_of(tap)]
        if receipt and found_last and all(paid.card or paid.kind is not PaymentMethod.WRISTBAND for paid in payments):
            break
    return SalesState(receipt, None if last is None else replace(last, payments=tuple(payments)), saved)


def payment_of(tap: TapBody) -> OrderPayment:
    card = decode_record(tap.written[:RECORD_BYTES]).card
    amount = -tap.amount_minor if tap.operation in CREDITS else tap.amount_minor
    return OrderPayment(PaymentMethod.WRISTBAND, amount, tap.tap_id, card, record_hash(tap.written))
