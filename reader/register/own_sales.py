"""Read this register's own sales back from its history (:mod:`mesh.payments.device.history`)."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, pairwise
from typing import Final

from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.device.history import main_branches, returned_branches
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.receipt_print import decode_print
from mesh.payments.entries.sale import Order, SaleBody, decode_sale, open_amount_line
from mesh.payments.entries.supplement import SUPPLEMENT_KINDS, decode_supplement
from mesh.payments.entries.table import validation_error
from mesh.payments.entries.tap_body import TapBody, decode_abort, decode_tap
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.running.device import Device
from mesh.payments.views.register.predecessors import PerpetualTotals, carried_totals, latest_totals, predecessor_logs
from mesh.payments.views.sales.log_order import money_logs
from mesh.replication.frontier import Branch, LogState, Segment
from mesh.shell.storage.store import BatchStore
from mesh.values import replace
from reader.orders.intent import SalesState
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder

_SALE_OR_VOID: Final = frozenset({Operation.SALE, Operation.VOID})
READ_BATCH_ENTRIES: Final = 200


async def scan_own_entries[Result](
    device: Device, work: Callable[[Iterator[Entry]], Result], *, after_gaps: bool = True
) -> Result:
    """Run `work` in a thread on the money entries of the device's history, newest first.

    `after_gaps` includes returned entries whose predecessors are still missing.
    """
    parts = [part for log in device.history.money_logs() for part in _parts(device, log, after_gaps=after_gaps)]

    def entries(store_of: Callable[[bytes], BatchStore]) -> Iterator[Entry]:
        for log, segment, is_returned in reversed(parts):
            found = _read_backwards(log.log_id, segment, store_of(log.log_id).read_entries)
            yield from filter(partial(_is_readable, device, log), found) if is_returned else found

    return await device.read_history(lambda store_of: work(entries(store_of)))


def _parts(device: Device, log: LogState, *, after_gaps: bool) -> Iterator[tuple[LogState, Segment, bool]]:
    """Yield a log's segments in order, each with whether peers returned it. Those end where the log is untrusted."""
    returned = returned_branches(log, is_in_own_store=log.log_id in device.own_logs)
    if log.log_id in device.own_logs:
        yield log, _segment(log.branches[0]), False
    last_seq = device.node.untrusted_from.get(log.log_id, ENTRY_SEQ_MAX) - 1
    for branch in sorted(returned, key=lambda branch: branch.from_seq):
        if branch.attached or after_gaps:
            yield log, Segment(branch.number, branch.from_seq, min(branch.head.seq, last_seq)), True


def _is_readable(device: Device, log: LogState, entry: Entry) -> bool:
    """Check a returned entry, which a copy of the key may have signed. Verifying a tap's records would be slow."""
    if entry.kind != Kind.TAP:
        return validation_error(entry, log.genesis, device.root) is None
    try:
        payment_of(decode_tap(entry.body))
    except PeerError:
        return False
    return True


async def read_carried_totals(device: Device) -> PerpetualTotals | None:
    """Return the totals of the earlier registers with this device's name, from their logs that are stored here."""

    def read(logs: Sequence[LogState], store: BatchStore) -> PerpetualTotals:
        geneses = {log.log_id: log.genesis for log in logs}
        return latest_totals(newest_first(logs, store.read_entries), geneses, device.root)

    totals = [await device.read_store(logs[0].log_id, partial(read, logs)) for logs in stored_predecessors(device)]
    return carried_totals(device.certificate, totals)


def stored_predecessors(device: Device) -> list[list[LogState]]:
    """Return the stored logs of each earlier register with this device's name."""
    stored = (log for log in device.node.frontier.logs.values() if log.height is not None)
    return predecessor_logs(device.certificate, stored)


async def read_log_sales(device: Device, log: LogState) -> list[Entry]:
    """Return the SALE entries in another register's money log, newest first. They are not validated."""

    def read(store: BatchStore) -> list[Entry]:
        return [entry for entry in newest_first([log], store.read_entries) if entry.kind == Kind.SALE]

    return await device.read_store(log.log_id, read)


def newest_first(logs: Iterable[LogState], read: Callable[[bytes, Segment], list[bytes]]) -> Iterator[Entry]:
    """Yield the entries of the money logs among `logs`, backwards."""
    for log in reversed(money_logs(logs)):
        for branch in reversed(main_branches(log)):
            yield from _read_backwards(log.log_id, _segment(branch), read)


def _segment(branch: Branch) -> Segment:
    return Segment(branch.number, branch.from_seq, branch.head.seq)


def _read_backwards(log_id: bytes, segment: Segment, read: Callable[[bytes, Segment], list[bytes]]) -> Iterator[Entry]:
    for last_seq in range(segment.last_seq, segment.first_seq - 1, -READ_BATCH_ENTRIES):
        first_seq = max(segment.first_seq, last_seq - READ_BATCH_ENTRIES + 1)
        yield from map(decode_entry, reversed(read(log_id, Segment(segment.branch, first_seq, last_seq))))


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


def find_sales(number: int, entries: Iterator[Entry], *, is_ascending: bool) -> list[RecordedSale]:
    """Find the sales with this receipt number, or the latest sale for 0, in money entries given newest first.

    Unless the numbers are known to ascend, there may be several: a restored register may sell before it has synced.
    """
    prints, found = Counter[bytes](), dict[bytes, RecordedSale]()
    for entry, previous in pairwise(chain(entries, [None])):
        assert entry is not None
        if entry.kind == Kind.PRINT:
            printed = decode_print(entry.body)
            prints[printed.sale] = max(prints[printed.sale], printed.copy + 1)
        elif entry.kind == Kind.SALE:
            sale = decode_sale(entry.body)
            if number in {0, sale.number}:
                supplement = take_supplement(entry, iter([previous] if previous else []))
                rounding_minor = 0 if supplement is None else decode_supplement(supplement.body).rounding_minor
                found[sale.nonce] = RecordedSale(entry, sale, rounding_minor, prints[sale.nonce])
            if not number or (is_ascending and sale.number <= number):
                break
    return list(found.values())


def take_supplement(entry: Entry, earlier: Iterator[Entry]) -> Entry | None:
    """Consume the next of the `earlier` entries, and return it if it is the SUPPLEMENT of `entry`."""
    previous = next(earlier, None)
    return (
        previous if previous is not None and previous.kind in SUPPLEMENT_KINDS and previous.id == entry.prev else None
    )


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
