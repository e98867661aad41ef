"""The counts of traders' lost tills, and the expiry of the debt to unknown guests."""

from mesh.limits import TIME_MS_MAX, TOTAL_MINOR_MAX
from mesh.payments.entries.takings import TillNight
from mesh.payments.entries.unattributed import Unattributed, decode_unattributed
from mesh.payments.views.lists.published import ManagerRecords
from mesh.replication.trust import TrustView


class UnattributedView(ManagerRecords[bytes, Unattributed]):
    """Entries are ordered by time, like those of `TakingsView`."""

    def __init__(self, trust: TrustView) -> None:
        super().__init__(decode_unattributed, Unattributed.encode, trust)

    def latest(self) -> dict[TillNight | None, Unattributed]:
        """Return the entries in effect by till, oldest first."""
        ordered = sorted(self.trusted(), key=lambda stated: (stated.time_ms, stated.encode()))
        latest = {stated.till: stated for stated in ordered}
        return {stated.till: stated for stated in ordered if stated is latest[stated.till]}

    def draft(self, till: TillNight | None, amount_minor: int, now_ms: int) -> Unattributed | None:
        """Return an entry that supersedes the latest even if this clock is behind, or None if it changes nothing."""
        latest = self.latest().get(till, Unattributed(till, 0, 0))
        if latest.amount_minor == amount_minor:
            return None
        time_ms = max(now_ms, latest.time_ms + 1)
        return Unattributed(till, min(time_ms, TIME_MS_MAX), min(amount_minor, TOTAL_MINOR_MAX))
