"""The cash drawer and business day of a register, derived from the device's own signed log.

Taps continue while the day is being closed, so closing is optimistic: it retries if the log grew after it was read.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from mesh.core.chain import KnownHead
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Lane
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import LineKind, SaleBody, decode_sale
from mesh.entries.tap_body import TapBody, decode_tap
from mesh.entries.till import TillAction, TillBody, decode_till
from mesh.errors import LocalError
from mesh.messages import _
from mesh.shell.devices.device import Device
from mesh.shell.storage.own_logs import LogWriter
from mesh.views.register.day import BusinessDay, add_entry, day_after
from reader.orders.order import OrderPayment
from reader.orders.saved_order import REGISTER_KEY, RegisterState, read_register_state
from reader.payments.table import HANDLERS
from reader.register.own_sales import payment_of, scan_own_entries


class RegisterError(LocalError):
    """A register command was refused, and nothing was written."""


class Drawer:
    def __init__(self, device: Device, state: RegisterState) -> None:
        self._device, self.state = device, state

    async def sign_in(self, cashier: int) -> None:
        """Sign a cashier in, or sign out with 0."""
        await self._append(TillBody(TillAction.SIGN_IN, cashier), replace(self.state, cashier=cashier))

    async def open(self, amount_minor: int) -> None:
        """Record the opening float and start accepting cash."""
        if self.state.is_open:
            raise RegisterError(_("the drawer is open already: add cash with 'put in 20'. Nothing was changed"))
        await self._append(self._body(TillAction.FLOAT, amount_minor), replace(self.state, is_open=True))

    async def move(self, action: TillAction, amount_minor: int, note: str) -> None:
        """Record cash that is put in or taken out other than by a sale."""
        if not self.state.is_open:
            raise RegisterError(
                _("the drawer is not open: count what is in it first, like 'float 100'. Nothing was changed")
            )
        await self._append(self._body(action, amount_minor, note), self.state)

    def _body(self, action: TillAction, amount_minor: int, note: str = "") -> TillBody:
        return TillBody(action, self.state.cashier, amount_minor, note)

    async def _append(self, body: TillBody, state: RegisterState) -> None:
        await self._device.append(
            Lane.MONEY, Kind.TILL, body.encode(), also=lambda store: store.put_intent(REGISTER_KEY, state.encode())
        )
        self.state = state

    async def day(self) -> BusinessDay:
        """Return the totals since the last close (the X report)."""
        return (await self._read_day())[0]

    async def close(self, counted_minor: int) -> BusinessDay:
        """Close the day with the counted cash and return its totals (the Z report)."""
        while True:
            day, head = await self._read_day()
            if day.is_empty and not self.state.is_open:
                raise RegisterError(_("nothing happened since the drawer was closed last. Nothing was changed"))
            body = TillBody(TillAction.CLOSE, self.state.cashier, counted_minor, closing=day.closing)
            state = replace(self.state, is_open=False)
            if await self._device.with_pen(_close_if_unchanged(head, body, state)):
                self.state = state
                day.drawer.counted_minor, day.closed_by = counted_minor, body.cashier
                day.closed_ms = self._device.surroundings.unix_ms()
                return day

    async def _read_day(self) -> tuple[BusinessDay, KnownHead | None]:
        """Return the current day and the head of the money log before it was read."""
        head = await self._device.with_pen(lambda writer: writer.head(Lane.MONEY))

        def since_close(entries: Iterator[Entry]) -> BusinessDay:
            since: list[Entry] = []
            for entry in entries:
                if entry.kind == Kind.TILL and (till := decode_till(entry.body)).closing is not None:
                    day = day_after(till.closing, till.amount_minor)
                    break
                since.append(entry)
            else:
                day = BusinessDay()
            for entry in reversed(since):
                add_entry(day, entry)
            return day

        return await scan_own_entries(self._device, since_close), head

    async def sale(self, number: int) -> tuple[Entry, SaleBody] | None:
        """Find the sale with this receipt number, or the latest sale for 0."""

        def find(entries: Iterator[Entry]) -> tuple[Entry, SaleBody] | None:
            for entry in entries:
                if entry.kind == Kind.SALE:
                    sale = decode_sale(entry.body)
                    if number in {0, sale.number}:
                        return entry, sale
                    if sale.number < number:
                        break
            return None

        return await scan_own_entries(self._device, find)

    async def sale_by_nonce(self, nonce: bytes) -> SaleBody | None:

        def find(entries: Iterator[Entry]) -> SaleBody | None:
            sales = (decode_sale(entry.body) for entry in entries if entry.kind == Kind.SALE)
            return next((sale for sale in sales if sale.nonce == nonce), None)

        return await scan_own_entries(self._device, find)

    async def refundable(self, sale: SaleBody) -> tuple[tuple[OrderPayment, ...], Counter[tuple[LineKind, int, int]]]:
        """Return a sale's unrefunded payments, and its refunded quantities by line kind, product and unit price."""

        def read(entries: Iterator[Entry]) -> tuple[tuple[OrderPayment, ...], Counter[tuple[LineKind, int, int]]]:
            refunds, taps, voids = list[SaleBody](), dict[bytes, TapBody](), dict[bytes, bytes]()
            missing, seen = {paid.reference for paid in sale.tenders if paid.kind is PaymentMethod.WRISTBAND}, False
            for entry in entries:
                if entry.kind == Kind.TAP:
                    tap = decode_tap(entry.body)
                    voids[tap.tap_id] = tap.about
                    if tap.tap_id in missing:
                        taps[tap.tap_id] = tap
                elif entry.kind == Kind.SALE:
                    other = decode_sale(entry.body)
                    seen = seen or other.nonce == sale.nonce
                    if other.about == sale.nonce:
                        refunds.append(other)
                if seen and missing <= taps.keys():
                    break
            refunded = Counter[tuple[LineKind, int, int]]()
            for refund in refunds:
                for line in refund.order.lines:
                    refunded[line.kind, line.product, line.unit_minor] -= line.quantity
            return tuple(_unrefunded_payments(sale, refunds, taps, voids)), refunded

        return await scan_own_entries(self._device, read)


def _unrefunded_payments(
    sale: SaleBody, refunds: Sequence[SaleBody], taps: Mapping[bytes, TapBody], voids: Mapping[bytes, bytes]
) -> Iterator[OrderPayment]:
    """Yield each payment of the sale, less its refunds. `voids` maps a tap id to the tap that it reverses."""
    returned = [tender for refund in refunds for tender in refund.tenders]
    by_method = Counter[PaymentMethod]()
    for tender in returned:
        by_method[tender.kind] -= tender.amount_minor
    for tender in sale.tenders:
        if tender.kind is PaymentMethod.WRISTBAND:
            # A refund refers either to a void of this tap or, if made in the ledger, to the tap itself.
            tap_ids = {credit: {credit.reference, voids.get(credit.reference)} for credit in returned}
            refunded = -sum(credit.amount_minor for credit in returned if tender.reference in tap_ids[credit])
            yield replace(payment_of(taps[tender.reference]), amount_minor=tender.amount_minor - refunded)
        elif HANDLERS[tender.kind].is_token:
            refunded = -sum(credit.amount_minor for credit in returned if credit.reference == tender.reference)
            yield OrderPayment(tender.kind, tender.amount_minor - refunded, tender.reference)
        else:
            refunded = min(tender.amount_minor, by_method[tender.kind])
            by_method[tender.kind] -= refunded
            yield OrderPayment(tender.kind, tender.amount_minor - refunded, tender.reference)


def _close_if_unchanged(head: KnownHead | None, body: TillBody, state: RegisterState) -> Callable[[LogWriter], bool]:

    def write(writer: LogWriter) -> bool:
        if writer.head(Lane.MONEY) != head:
            return False
        encoded = state.encode()
        writer.append(Lane.MONEY, Kind.TILL, body.encode(), also=lambda store: store.put_intent(REGISTER_KEY, encoded))
        return True

    return write


async def load_drawer(device: Device) -> Drawer:
    return Drawer(device, read_register_state(await device.read_own(lambda store: store.intents())))
