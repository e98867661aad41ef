"""The quantities that a register's buttons count down: of the stock that it shares with no other register."""

from collections.abc import Iterator
from itertools import chain, takewhile
from typing import Final

from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.payments.running.device import Device
from mesh.payments.views.lists.stock import StockPlaces
from mesh.payments.views.lists.stock_counts import HeldLog, SalesSinceCounts
from mesh.payments.views.sales.log_order import money_logs
from mesh.payments.views.workplaces import bars_with_sales
from reader.register.own_sales import read_log_sales, scan_own_entries, stored_predecessors

LOW_STOCK: Final = 10
"""Stock level at which a product's button starts to show the remaining quantity."""


class LowStock:
    def __init__(self, device: Device) -> None:
        self.left: dict[int, int] = {}
        """By product number."""
        self._device, self._history_version = device, 0
        self._forget()

    def _forget(self) -> None:
        self._sales: dict[bytes, list[Entry]] = {}
        """By log id, oldest first. Those of the registers that this one replaces came from the same stock."""
        self._heights_read: dict[bytes, int | None] = {}
        self._newest: Entry | None = None
        self._since_counts = SalesSinceCounts(self._device.root)

    async def refresh(self) -> None:
        """Recompute `left`, reading only the sales since the last refresh."""
        device, views = self._device, self._device.views
        places = StockPlaces(views.stock, views.venue.bars(), views.catalogue)
        if not (keys := places.reduced_only_by(device.certificate.name, bars_with_sales(views, device.certificate))):
            self.left = {}
            return
        if self._history_version != device.history.version:  # Earlier sales have returned.
            self._history_version = device.history.version
            self._forget()
        earlier = money_logs(chain(*stored_predecessors(device)))
        for log in earlier:
            if self._heights_read.get(log.log_id) != log.height:
                self._heights_read[log.log_id] = log.height
                self._sales[log.log_id] = (await read_log_sales(device, log))[::-1]
        logs = [*earlier, *device.history.money_logs()]

        def read(log: HeldLog, first_seq: int) -> Iterator[Entry]:
            return (entry for entry in self._sales[log.log_id] if entry.seq >= first_seq)

        def find_left(entries: Iterator[Entry]) -> dict[int, int]:
            sales = (entry for entry in entries if entry.kind == Kind.SALE)
            for entry in reversed(list(takewhile(lambda entry: entry != self._newest, sales))):
                self._sales.setdefault(entry.log_id, []).append(entry)
                self._newest = entry
            held = [
                HeldLog(log.log_id, log.genesis, one[-1].seq) for log in logs if (one := self._sales.get(log.log_id))
            ]
            sold = self._since_counts.sold(places, keys, held, read)
            return {
                number: max(0, places.delivered[key] - sold[key]) for key in keys for number in places.rows_of(key[1])
            }

        left = await scan_own_entries(device, find_left)
        self.left = {number: quantity for number, quantity in left.items() if quantity <= LOW_STOCK}
