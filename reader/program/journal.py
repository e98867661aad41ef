"""The write-ahead journal for taps, in the device's own store. Each step of a tap is one durable transaction."""

from collections.abc import Sequence
from contextlib import nullcontext

from mesh.core.kinds import Kind
from mesh.payments.entries.sale import decode_sale
from mesh.payments.running.device import Device
from mesh.values import replace
from reader.orders.intent import OpenIntent, SalesState, decode_open_intents
from reader.orders.saved_order import split_intent_rows
from reader.program.disk_check import DiskHealth
from reader.register.own_sales import restore_sales_state, scan_own_entries
from reader.register.quota import SalesQuota
from reader.tap.events import IntentDurable
from reader.tap.ports import JournalTransaction


class DeviceJournal:
    """Implements `TapJournal`. Create it with :func:`open_journal`."""

    def __init__(self, device: Device, open_intents: Sequence[OpenIntent], sales_state: SalesState) -> None:
        self._device, self.open_intents, self.sales_state = device, open_intents, sales_state
        self.storage = DiskHealth(device.surroundings.monotonic_us)
        self.quota = SalesQuota(device)
        self.receipt = sales_state.receipt
        """The number of this register's last sale."""

    def storage_obstacle(self) -> str | None:
        return self.storage.obstacle() or self.quota.payment_obstacle()

    def commit(self, transaction: JournalTransaction) -> None:
        timed = self.storage.timed() if isinstance(transaction.on_durable, IntentDurable) else nullcontext()
        is_guest_waiting = transaction.on_durable is not None
        with timed, self._device.pen() as writer, writer.hurry() if is_guest_waiting else nullcontext():
            if transaction.entries:
                writer.append_all(transaction.entries, also=transaction.write_intents)
                sales = (decode_sale(draft.body) for draft in transaction.entries if draft.kind == Kind.SALE)
                self.receipt = next((sale.number for sale in sales), self.receipt)
            else:
                writer.write(transaction.write_intents)

    def publish(self) -> None:
        self._device.tell_of_own()


async def open_journal(device: Device) -> DeviceJournal:
    """Restore unfinished taps and the last sale from disk. Raises `StorageError` if a stored intent is corrupt."""
    device.expect_taps()
    bodies, partial_order = split_intent_rows(await device.read_own(lambda store: store.intents()))
    sales_state = await scan_own_entries(device, lambda entries: restore_sales_state(entries, partial_order))
    sales_state = replace(sales_state, approvals=device.views.approvals.own_outstanding())
    return DeviceJournal(device, decode_open_intents(bodies), sales_state)
