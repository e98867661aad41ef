"""Place unposted taps in a night, which decides whose statement has them."""

from collections.abc import Sequence

from mesh.core.certificate import DeviceCertificate
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.unfinished_top_ups import UnfinishedTopUp
from mesh.payments.views.wristbands.gap_search import HistoryGap


class TapNights:
    def __init__(self, views: DeviceViews, nights: Sequence[Night]) -> None:
        self._cards = views.cards
        self._nights = nights
        self._index = NightIndex(nights)

    def of_tap(self, txn: Transaction) -> int:
        return self._index.night_of(self._cards.log_id(txn), txn.seq)

    def of_unfinished(self, top_up: UnfinishedTopUp) -> int:
        if top_up.money and top_up.money.seq:
            return self._index.night_of(top_up.money.log_id, top_up.money.seq)
        return self._index.newest

    def of_gap(self, gap: HistoryGap, device: DeviceCertificate | None, *, may_reopen: bool = False) -> int:
        """Return the device's first unclosed night between the taps before and after the gap, or else the last.

        Records have no time. With `may_reopen`, a closed night counts too, unless the device is known to have left it
        (spec/adjustments.md, "What the office drafts").
        """
        last = self.after_gap(gap)
        if device is None:
            return last
        first = min(last, self._before_gap(gap))
        for night in self._nights[first - 1 : last]:
            part = night.part_of(device.serial)
            if part is None or part.current_night > night.number:
                continue
            if may_reopen or not part.close:
                return night.number
        return last

    def after_gap(self, gap: HistoryGap) -> int:
        """Return the night of the tap that revealed a gap, or the newest if a device only saw the wristband."""
        if gap.witness.tap is None:
            return self._index.newest
        return self.of_tap(gap.witness.tap)

    def _before_gap(self, gap: HistoryGap) -> int:
        earlier_taps = (
            txn
            for txn, written in self._cards.taps(gap.card)
            if txn.operation != MOVED_AWAY and decode_record(written).seq < gap.extent.first_seq
        )
        return max(map(self.of_tap, earlier_taps), default=1)
