"""In-memory tracking of this reader's online checks.

A restart loses nothing: requests and responses are log entries, and a repeated request gets the same response.

A check times out either because the network is down or because the service lacks entries for the wristband.
`acknowledged`, a counter that rises whenever the service acknowledges more of this device's logs, tells these apart.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from mesh.core.online_check import CheckRequest, CheckResponse
from mesh.limits import CHECK_TIMEOUT_S, CHECKS_ASKED_MAX
from reader.wristbands.offline_limits import OnlineCheckState

_TIMEOUT_US: Final = int(CHECK_TIMEOUT_S * 1_000_000)


@dataclass(frozen=True, slots=True)
class _AwaitedCheck:
    tap_id: bytes
    request: CheckRequest
    since_us: int
    acknowledged: int
    is_late: bool = False
    """True once the timeout has been reported to staff."""


@dataclass(slots=True)
class OnlineCheckTracker:
    """Recent requests by wristband and record, and the one that the current order waits for."""

    _requests: dict[tuple[bytes, bytes], tuple[int, int]] = field(default_factory=dict)
    """The time of each request and the value of `acknowledged` at that time."""
    _awaited: _AwaitedCheck | None = None
    _responses_at_timeout: int | None = None
    """The total number of known responses when a check last timed out."""

    def add(self, request: CheckRequest, tap_id: bytes, now_us: int, acknowledged: int = 0) -> None:
        """Track a new request. When full, evict the oldest, which would simply be sent again."""
        if len(self._requests) >= CHECKS_ASKED_MAX:
            del self._requests[next(iter(self._requests))]
        self._requests[request.card, request.record_hash] = now_us, acknowledged
        self._awaited = _AwaitedCheck(tap_id, request, now_us, acknowledged)

    def state(self, card: bytes, record_hash: bytes, now_us: int, acknowledged: int = 0) -> OnlineCheckState:
        """Return the state of the check for a record that has no response."""
        requested = self._requests.get((card, record_hash))
        if requested is None:
            return OnlineCheckState.NOT_YET
        since_us, acknowledged_before = requested
        if now_us - since_us < _TIMEOUT_US:
            return OnlineCheckState.WAITING
        return OnlineCheckState.UNKNOWN_THERE if acknowledged > acknowledged_before else OnlineCheckState.UNANSWERED

    def awaited(self, tap_id: bytes) -> CheckRequest | None:
        return self._awaited.request if self._awaited is not None and self._awaited.tap_id == tap_id else None

    def is_unresponsive(self, response_count: int) -> bool:
        """Return True if no response at all has arrived since the last timeout, so that waiting is pointless."""
        return self._responses_at_timeout == response_count

    def poll(
        self, response: CheckResponse | None, now_us: int, response_count: int, acknowledged: int = 0
    ) -> OnlineCheckState | None:
        """Return the awaited check's new state if staff have not been told yet, otherwise None."""
        awaited = self._awaited
        if awaited is None:
            return None
        if response is not None:
            self._awaited = None
            return OnlineCheckState.ANSWERED
        if awaited.is_late or now_us - awaited.since_us < _TIMEOUT_US:
            return None
        self._awaited = replace(awaited, is_late=True)
        if acknowledged == awaited.acknowledged:
            self._responses_at_timeout = response_count
        return OnlineCheckState.UNANSWERED
