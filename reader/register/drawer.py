"""The register's drawer and its reports, over the device's own signed log.

What is counted and signed is what the log holds at that moment: taps go on meanwhile, and one that comes in between is
read before the close is signed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

from mesh.core.chain import KnownHead
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Lane
from mesh.entries.sale import LineKind, PaymentMethod, SaleBody, decode_sale
from mesh.entries.tap_body import TapBody, decode_tap
from mesh.entries.till import TillAction, TillBody, decode_till
from mesh.errors import LocalError
from mesh.shell.devices.device import Device
from mesh.shell.storage.own_logs import LogWriter
from mesh.views.register.day import BusinessDay, add_entry, day_after
from reader.orders.order import OrderPayment
from reader.orders.saved_order import REGISTER_KEY, RegisterState, read_register_state
from reader.register.own_sales import newest_first, payment_of

_Result = TypeVar("_Result")


class RegisterError(LocalError):
    """The drawer is not in the state for this; nothing was written."""


class Drawer:
    """One device's. Make it with :func:`load_drawer`."""

    def __init__(self, device: Device, state: RegisterState) -> None:
        self._device, self.state = device, state

    async def sign_in(self, cashier: int) -> None:
        """This cashier sells from now on; 0: nobody."""
        await self._append(TillBody(TillAction.SIGN_IN, cashier), replace(self.state, cashier=cashier))

    async def open(self, amount_minor: int) -> None:
        """Take cash from now on; so much is in the drawer."""
        if self.state.is_open:
            raise RegisterError(
                "the drawer is open already: what is put in is said with 'put in 20'. Nothing was changed"
            )
        await self._append(self._body(TillAction.FLOAT, amount_minor), replace(self.state, is_open=True))

    async def move(self, what: TillAction, amount_minor: int, note: str) -> None:
        """Cash goes in or out, and was no sale."""
        if not self.state.is_open:
            raise RegisterError(
                "the drawer is not open: count what is in it first, like 'float 100'. Nothing was changed"
            )
        await self._append(self._body(what, amount_minor, note), self.state)

    def _body(self, what: TillAction, amount_minor: int, note: str = "") -> TillBody:
        return TillBody(what, self.state.cashier, amount_minor, note)

    async def _append(self, body: TillBody, state: RegisterState) -> None:
        await self._device.append(
            Lane.MONEY, Kind.TILL, body.encode(), also=lambda store: store.put_intent(REGISTER_KEY, state.encode())
        )
        self.state = state

    # -- Reports ---------------------------------------------------------------------------------------------------

    async def day(self) -> BusinessDay:
        """What happened since the drawer was closed last."""
        return (await self._read_day())[0]

    async def close(self, counted_minor: int) -> BusinessDay:
        """Sign the day with what was counted; returns its Z report."""
        while True:
            day, head = await self._read_day()
            if day.is_empty and not self.state.is_open:
                raise RegisterError("nothing happened since the drawer was closed last. Nothing was changed")
            body = TillBody(TillAction.CLOSE, self.state.cashier, counted_minor, closing=day.closing)
            state = replace(self.state, is_open=False)
            if await self._device.with_pen(_close_if_unchanged(head, body, state)):
                self.state = state
                day.drawer.counted_minor, day.closed_by = counted_minor, body.cashier
                day.closed_ms = self._device.surroundings.unix_ms()
                return day

    async def _read_day(self) -> tuple[BusinessDay, KnownHead | None]:
        """The day so far, up to this place in the money log."""
        head = await self._device.with_pen(lambda pen: pen.head(Lane.MONEY))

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

        return await self._scan(since_close), head

    async def sale(self, number: int) -> tuple[Entry, SaleBody] | None:
        """The sale with this receipt number, or the last one for 0; None where there is none."""

        def found(entries: Iterator[Entry]) -> tuple[Entry, SaleBody] | None:
            for entry in entries:
                if entry.kind == Kind.SALE:
                    sale = decode_sale(entry.body)
                    if number in {0, sale.number}:
                        return entry, sale
                    if sale.number < number:
                        break
            return None

        return await self._scan(found)

    async def sale_by_nonce(self, nonce: bytes) -> SaleBody | None:
        """The sale with this nonce: one that another one takes back."""

        def found(entries: Iterator[Entry]) -> SaleBody | None:
            sales = (decode_sale(entry.body) for entry in entries if entry.kind == Kind.SALE)
            return next((sale for sale in sales if sale.nonce == nonce), None)

        return await self._scan(found)

    async def refundable(self, sale: SaleBody) -> tuple[tuple[OrderPayment, ...], Counter[tuple[LineKind, int, int]]]:
        """What paid a sale, less what went back on it since; and how many came back, by kind, product and price."""

        def read(entries: Iterator[Entry]) -> tuple[tuple[OrderPayment, ...], Counter[tuple[LineKind, int, int]]]:
            backs, taps, voids = list[SaleBody](), dict[bytes, TapBody](), dict[bytes, bytes]()
            missing, seen = {one.reference for one in sale.tenders if one.kind is PaymentMethod.WRISTBAND}, False
            for entry in entries:
                if entry.kind == Kind.TAP:
                    tap = decode_tap(entry.body)
                    voids[tap.tap_id] = tap.about
                    if tap.tap_id in missing:
                        taps[tap.tap_id] = tap
                elif entry.kind == Kind.SALE:
                    one = decode_sale(entry.body)
                    seen = seen or one.nonce == sale.nonce
                    if one.about == sale.nonce:
                        backs.append(one)
                if seen and missing <= taps.keys():
                    break
            given_back = Counter[tuple[LineKind, int, int]]()
            for back in backs:
                for line in back.order.lines:
                    given_back[line.kind, line.product, line.unit_minor] -= line.quantity
            return tuple(_unrefunded_payments(sale, backs, taps, voids)), given_back

        return await self._scan(read)

    async def _scan(self, work: Callable[[Iterator[Entry]], _Result]) -> _Result:
        """Run `work` in a thread on this device's own money entries, newest first."""
        logs = [self._device.node.frontier.logs[log_id] for log_id in self._device.own_logs]
        if not logs:
            return work(iter(()))
        return await self._device.read_store(logs[0].log_id, lambda store: work(newest_first(logs, store.read_entries)))


def _unrefunded_payments(
    sale: SaleBody, backs: Sequence[SaleBody], taps: Mapping[bytes, TapBody], voids: Mapping[bytes, bytes]
) -> Iterator[OrderPayment]:
    """Each part that paid the sale, less what went back on it."""
    returned = [tender for back in backs for tender in back.tenders]
    others = Counter[PaymentMethod]()
    for tender in returned:
        others[tender.kind] -= tender.amount_minor
    for tender in sale.tenders:
        if tender.kind is PaymentMethod.WRISTBAND:
            # On the wristband, by a void of its tap; or in the ledger, which names that tap itself.
            about = {one: {one.reference, voids.get(one.reference)} for one in returned}
            gone = -sum(one.amount_minor for one in returned if tender.reference in about[one])
            yield replace(payment_of(taps[tender.reference]), amount_minor=tender.amount_minor - gone)
        elif tender.kind is PaymentMethod.VOUCHER:
            gone = -sum(one.amount_minor for one in returned if one.reference == tender.reference)
            yield OrderPayment(tender.kind, tender.amount_minor - gone, tender.reference)
        else:
            gone = min(tender.amount_minor, others[tender.kind])
            others[tender.kind] -= gone
            yield OrderPayment(tender.kind, tender.amount_minor - gone, tender.reference)


def _close_if_unchanged(head: KnownHead | None, body: TillBody, state: RegisterState) -> Callable[[LogWriter], bool]:
    """Sign the close if the log still ends where the day was read."""

    def write(pen: LogWriter) -> bool:
        if pen.head(Lane.MONEY) != head:
            return False
        keep = state.encode()
        pen.append(Lane.MONEY, Kind.TILL, body.encode(), also=lambda store: store.put_intent(REGISTER_KEY, keep))
        return True

    return write


async def load_drawer(device: Device) -> Drawer:
    """As earlier runs of this device left it."""
    return Drawer(device, read_register_state(await device.read_own(lambda store: store.intents())))
