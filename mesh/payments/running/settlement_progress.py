"""Whether the money entries that reach a running device are being settled. No I/O."""

import math

from mesh.payments.views.device_views import DeviceViews


class SettlementProgress:
    """Times are monotonic seconds."""

    def __init__(self, views: DeviceViews) -> None:
        self._views = views
        self.waiting_since_s = math.inf
        """Since when entries have waited without any being settled; infinite if none waits."""
        self.has_settled = False
        """True once any has settled since the start."""
        self._unsettled: dict[bytes, tuple[int, int]] = {}
        """The head and the settled seq of each money log that has grown."""
        self._stalled: set[bytes] = set()
        self._settlement_state: object = None
        """The state of the acknowledgements at the last update."""

    @property
    def has_new_entries(self) -> bool:
        """True if entries wait that no stall has been blamed for."""
        return not self._unsettled.keys() <= self._stalled

    def on_grown(self, log_id: bytes, head_seq: int, now_s: float) -> None:
        _, settled_seq = self._unsettled.get(log_id) or (0, self._views.receipts.safe_seq(log_id))
        self._unsettled[log_id] = head_seq, settled_seq
        self._stalled.discard(log_id)
        self.waiting_since_s = min(self.waiting_since_s, now_s)

    def on_stall(self) -> None:
        """Stop waiting for the present entries as soon as any settles, because the ledger may refuse some for good."""
        self._stalled = set(self._unsettled)

    def update(self, now_s: float) -> bool:
        """Verify new acknowledgements, and return True if they settle more. The caller holds the views' lock."""
        receipts, has_progress = self._views.receipts, False
        for log_id in self._unsettled:
            receipts.verify(log_id)
        previous_state, self._settlement_state = self._settlement_state, receipts.settlement_state()
        has_changed = self._settlement_state != previous_state
        for log_id, (head_seq, previous_seq) in list(self._unsettled.items()):
            settled_seq = receipts.safe_seq(log_id) if has_changed else previous_seq
            has_progress |= settled_seq > previous_seq
            if settled_seq < head_seq:
                self._unsettled[log_id] = head_seq, settled_seq
            else:
                del self._unsettled[log_id]
        if has_progress:
            self.has_settled = True
            self.waiting_since_s = now_s
            while self._stalled:
                self._unsettled.pop(self._stalled.pop(), None)
        if not self._unsettled:
            self.waiting_since_s = math.inf
        return has_progress
