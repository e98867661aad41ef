"""The tap journal over a device's own store: every step of a tap is one durable transaction."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import Final

from mesh.core.entry import Entry, decode_entry
from mesh.core.frontier import LogState, Segment
from mesh.core.kinds import Kind, Operation, Role
from mesh.entries.sale import Order, TenderKind, decode_sale, open_line
from mesh.shell.device import Device
from mesh.views.card_account import CREDITS
from mesh.views.card_record import RECORD_BYTES, decode_record, record_hash
from mesh.views.tap_entry import TapBody, decode_abort, decode_tap
from mesh.views.till_day import money_logs
from reader.counter import Keep
from reader.intent import OpenIntent, Sold, decode_open_intents
from reader.open_order import OpenOrder, split
from reader.quota import SalesQuota
from reader.rung import Part, Rung
from reader.storage import Storage
from reader.tap_events import IntentDurable

_SELLS: Final = frozenset({Operation.SALE, Operation.VOID})
READ_AT_ONCE: Final = 200
"""Entries, while the last sale and its receipt are looked for."""


class OwnJournal:
    """Implements `TapJournal`; made by :func:`open_journal`."""

    def __init__(self, device: Device, open_intents: Sequence[OpenIntent], sold: Sold) -> None:
        self._device, self.open_intents, self.sold = device, open_intents, sold
        self.storage = Storage(device.surroundings.monotonic_us)
        self.quota = SalesQuota(device)
        self.receipt = sold.receipt
        """The number of this register's last sale."""

    def cannot_save(self) -> str | None:
        return self.storage.obstacle() or self.quota.payment_obstacle()

    def keep(self, work: Keep) -> None:
        timed = self.storage.timed() if isinstance(work.then, IntentDurable) else nullcontext()
        with timed, self._device.pen() as pen:
            if work.entries:
                pen.append_all(work.entries, also=work.also)
                self.receipt += sum(draft.kind == Kind.SALE for draft in work.entries)
            else:
                pen.write(work.also)

    def tell(self) -> None:
        self._device.tell_of_own()


async def open_journal(device: Device) -> OwnJournal:
    """Read what earlier taps left open, or raise :class:`BadIntent`."""
    bodies, half = split(await device.read_own(lambda store: store.intents()))
    logs, sold = [device.node.frontier.logs[log_id] for log_id in device.own_logs], Sold(half=half)
    # A till alone sells nothing: it would look through all that it wrote.
    if logs and Role.READER in device.certificate.roles:
        sold = await device.read_store(
            logs[0].log_id, lambda store: last_sold(newest_first(logs, store.read_entries), half)
        )
    return OwnJournal(device, decode_open_intents(bodies), sold)


def newest_first(logs: Iterable[LogState], read: Callable[[bytes, Segment], list[bytes]]) -> Iterator[Entry]:
    """A device's own money entries, backwards."""
    for log in reversed(money_logs(logs)):
        branch = log.branches[0]
        for last_seq in range(branch.head.seq, branch.from_seq - 1, -READ_AT_ONCE):
            first_seq = max(branch.from_seq, last_seq - READ_AT_ONCE + 1)
            yield from map(decode_entry, reversed(read(log.log_id, Segment(branch.number, first_seq, last_seq))))


def last_sold(entries: Iterable[Entry], half: OpenOrder | None = None) -> Sold:
    """From a device's own money entries, newest first: the last receipt's number, and the sale that 'void' takes back.

    A sale from before there were SALE entries is known by its tap alone. So are the taps that paid a part of `half`, or
    of an order that was given up: these are none.
    """
    no_sale = set() if half is None else {part.reference for part in half.rung.paid}
    last, receipt, is_known = None, 0, False
    taken_back, parts = set[bytes](), list[Part]()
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
                    last = Rung(sale.nonce, sale.order)
                    parts = [Part(one.kind, one.amount_minor, one.reference) for one in sale.tenders]
        elif entry.kind == Kind.TAP:
            tap = decode_tap(entry.body)
            if any(tap.tap_id == part.reference for part in parts):
                parts = [part_of(tap) if tap.tap_id == part.reference else part for part in parts]
            elif not receipt and not is_known and tap.tap_id not in no_sale and tap.operation in _SELLS:
                is_known = True
                if tap.operation is Operation.SALE:
                    last = Rung(tap.tap_id, Order(b"", 0, 0, 0, (open_line(tap.amount_minor),)))
                    parts = [part_of(tap)]
        if receipt and is_known and all(part.card or part.kind is not TenderKind.WRISTBAND for part in parts):
            break
    return Sold(receipt, None if last is None else replace(last, paid=tuple(parts)), half)


def part_of(tap: TapBody) -> Part:
    """What a tap paid of its order, or gave back."""
    card = decode_record(tap.written[:RECORD_BYTES]).card
    amount = -tap.amount_minor if tap.operation in CREDITS else tap.amount_minor
    return Part(TenderKind.WRISTBAND, amount, tap.tap_id, card, record_hash(tap.written))
