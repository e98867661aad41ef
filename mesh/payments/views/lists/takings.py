"""The treasurer's statements of what arrived."""

from mesh.limits import TIME_MS_MAX
from mesh.payments.entries.takings import CashAndCard, ReceivedTakings, TillNight, decode_takings
from mesh.payments.views.lists.published import ManagerRecords
from mesh.replication.trust import TrustView


class TakingsView(ManagerRecords[bytes, ReceivedTakings]):
    """Statements are ordered by time, because a second or restored office may not know the latest serial number."""

    def __init__(self, trust: TrustView) -> None:
        super().__init__(decode_takings, ReceivedTakings.encode, trust)

    def latest(self, till: TillNight | None = None) -> ReceivedTakings | None:
        stated = (takings for takings in self.trusted() if takings.till == till)
        return max(stated, key=lambda takings: (takings.time_ms, takings.encode()), default=None)

    def draft(
        self, till: TillNight | None, received: CashAndCard, recorded: CashAndCard, now_ms: int
    ) -> ReceivedTakings | None:
        """Return a statement that supersedes the latest even if this clock is behind, or None if it would repeat it."""
        latest = self.latest(till)
        if latest is None:
            return ReceivedTakings(till, now_ms, received, recorded)
        if latest.received == received and latest.recorded == recorded:
            return None
        time_ms = max(now_ms, latest.time_ms + 1)
        return ReceivedTakings(till, min(time_ms, TIME_MS_MAX), received, recorded)
