"""A backend's row in the night report, and its wording."""

from enum import StrEnum
from typing import Final

from msgspec import Struct

from mesh.core.text import format_count
from mesh.payments.entries.backend import Content, RejectedEvent
from mesh.payments.views.night.wording import Wording

BACKEND_HEADINGS: Final = ("Backend", "Status", "Lacks", "Last failure", "Delivered by")
WEB_PAGE: Final = "web page"
INCOMPLETE_RESEND: Final = "incomplete resend"
MISSING_PREFIX: Final = "missing prefix"
"""The kinds of failure that the observer finds. Devices report the others."""
_BARS_MAX: Final = 3
_PREFIXES: Final = {Content.SALES: "sales+", Content.ACCOUNTS: "accounts+"}


class BackendState(StrEnum):
    UP_TO_DATE = "up_to_date"
    IN_PARTS = "delivered_in_parts"
    """Everything is delivered, but no one device had all entries, so corrections between sites may be missing."""
    DELIVERING = "delivering"
    """The confirmation of recent events is not due yet."""
    FAILING = "failing"
    """Nothing is missing yet, but no running device could deliver the next sale."""
    BEHIND = "behind"
    UNKNOWN = "unknown"


class BackendStatus(Struct, frozen=True):
    id: str
    name: str
    state: BackendState
    delivered_by: tuple[str, ...]
    stopped: tuple[str, ...] = ()
    """The devices that used to deliver."""
    failure: str = ""
    unconfirmed: int = 0
    """An upper bound for the taps, sales and managers' decisions whose delivery no device has reported."""
    since_ms: int | None = None
    """The time of the oldest of them."""
    bars: tuple[str, ...] = ()
    """The devices that recorded them."""
    rejected_count: int = 0
    rejected: tuple[RejectedEvent, ...] = ()
    content: int = 0
    """The `Content` flags of what it should receive."""

    def cells(self, wording: Wording) -> tuple[str, ...]:
        """Return the texts under `BACKEND_HEADINGS`."""
        prefixes = "".join(prefix for flag, prefix in _PREFIXES.items() if self.content & flag)
        name = f"{self.name} ({self.id}, {prefixes or 'taps only'})" if self.id else self.name
        devices = ", ".join(self.delivered_by) or f"nobody (was {', '.join(self.stopped)})"
        return name, self.state.replace("_", " "), self.describe_lack(wording), self.failure or "none", devices

    def describe_lack(self, wording: Wording) -> str:
        since = "" if self.since_ms is None else f" since {wording.clock(self.since_ms)}"
        match self.state:
            case BackendState.UP_TO_DATE:
                return "nothing"
            case BackendState.FAILING:
                return "nothing yet"
            case BackendState.UNKNOWN:
                return "unknown"
            case BackendState.IN_PARTS:
                return "any corrections between sites"
            case BackendState.DELIVERING:
                return f"nothing overdue; deliveries{since} are not confirmed yet"
            case BackendState.BEHIND:
                return self._describe_backlog(wording, since)

    def _describe_backlog(self, wording: Wording, since: str) -> str:
        parts = []
        if self.unconfirmed:
            bars = ", ".join(self.bars) if len(self.bars) <= _BARS_MAX else f"{len(self.bars):,} devices"
            parts.append(f"up to {format_count(self.unconfirmed, 'tap or sale', 'taps and sales')} from {bars}{since}")
        if self.rejected_count:
            oldest = f" since {wording.clock(self.rejected[0].time_ms)}" if self.rejected else ""
            parts.append(format_count(self.rejected_count, "rejected event") + oldest)
        return ", and ".join(parts) or "the events that are still queued"
