"""Search a device's views and stored entries for missing taps (:mod:`mesh.payments.views.wristbands.gap_search`)."""

from collections.abc import Callable, Iterable

from mesh.core.entry import decode_entry, entry_id
from mesh.payments.entries.tap_body import TapBody, decode_tap
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.witnesses import WristbandSource

type ReadEntry = Callable[[bytes, int], Iterable[bytes]]
"""Returns the encoded entries at a log id and seq."""


def wristband_source(views: DeviceViews, read_entry: ReadEntry) -> WristbandSource:
    def load_tap(txn: Transaction) -> TapBody | None:
        entries = read_entry(views.cards.ref(b"", txn).log_id, txn.seq)
        return next(
            (decode_tap(decode_entry(data).body) for data in entries if entry_id(data).startswith(txn.entry_id)), None
        )

    return WristbandSource(views.cards, views.devices, load_tap)
