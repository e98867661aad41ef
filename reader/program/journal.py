"""The tap journal over a device's own store: every step of a tap is one durable transaction."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext

from mesh.core.kinds import Kind, Role
from mesh.shell.devices.device import Device
from reader.orders.intent import OpenIntent, SalesState, decode_open_intents
from reader.orders.saved_order import split_intent_rows
from reader.program.disk_check import DiskHealth
from reader.register.own_sales import newest_first, restore_sales_state
from reader.register.quota import SalesQuota
from reader.tap.events import IntentDurable
from reader.tap.ports import JournalTransaction


class DeviceJournal:
    """Implements `TapJournal`; made by :func:`open_journal`."""

    def __init__(self, device: Device, open_intents: Sequence[OpenIntent], sold: SalesState) -> None:
        self._device, self.open_intents, self.sales_state = device, open_intents, sold
        self.storage = DiskHealth(device.surroundings.monotonic_us)
        self.quota = SalesQuota(device)
        self.receipt = sold.receipt
        """The number of this register's last sale."""

    def storage_obstacle(self) -> str | None:
        return self.storage.obstacle() or self.quota.payment_obstacle()

    def commit(self, work: JournalTransaction) -> None:
        timed = self.storage.timed() if isinstance(work.on_durable, IntentDurable) else nullcontext()
        with timed, self._device.pen() as pen:
            if work.entries:
                pen.append_all(work.entries, also=work.write_intents)
                self.receipt += sum(draft.kind == Kind.SALE for draft in work.entries)
            else:
                pen.write(work.write_intents)

    def publish(self) -> None:
        self._device.tell_of_own()


async def open_journal(device: Device) -> DeviceJournal:
    """Read what earlier taps left open, or raise :class:`BadIntent`."""
    bodies, half = split_intent_rows(await device.read_own(lambda store: store.intents()))
    logs, sold = [device.node.frontier.logs[log_id] for log_id in device.own_logs], SalesState(partial=half)
    # A till alone sells nothing: it would look through all that it wrote.
    if logs and Role.READER in device.certificate.roles:
        sold = await device.read_store(
            logs[0].log_id, lambda store: restore_sales_state(newest_first(logs, store.read_entries), half)
        )
    return DeviceJournal(device, decode_open_intents(bodies), sold)
