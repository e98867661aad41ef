"""The tap journal over a device's own store: every step of a tap is one durable transaction."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext

from mesh.core.kinds import Kind, Role
from mesh.shell.devices.device import Device
from reader.orders.intent import OpenIntent, Sold, decode_open_intents
from reader.orders.saved_order import split
from reader.program.disk_check import Storage
from reader.register.own_sales import last_sold, newest_first
from reader.register.quota import SalesQuota
from reader.tap.events import IntentDurable
from reader.tap.ports import Keep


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
