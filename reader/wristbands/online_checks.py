"""In-memory tracking of this reader's latest online check. Each check belongs to one order.

A check times out either because the network is down or because the service lacks entries for the wristband.
`acknowledged`, a counter that rises whenever the service acknowledges more of this device's logs, tells these apart.
"""

from dataclasses import dataclass
from typing import Final

from mesh.limits import CHECK_TIMEOUT_S
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.online_check import CheckRequest, CheckResponse
from reader.wristbands.offline_limits import OnlineCheckState

_TIMEOUT_US: Final = int(CHECK_TIMEOUT_S * 1_000_000)


@dataclass(slots=True)
class _Check:
    tap_id: bytes
    request: CheckRequest
    since_us: int
    acknowledged: int
    reported: OnlineCheckState = OnlineCheckState.WAITING
    """What staff were last told."""


@dataclass(slots=True)
class OnlineCheckTracker:
    _latest: _Check | None = None
    _responses_at_timeout: int | None = None
    """The total number of known responses when a check last timed out."""

    def add(self, request: CheckRequest, tap_id: bytes, now_us: int, acknowledged: int = 0) -> None:
        self._latest = _Check(tap_id, request, now_us, acknowledged)

    def request_for(self, card: bytes, record_hash: bytes) -> CheckRequest | None:
        """Return the latest request if it is about this record."""
        request = None if self._latest is None else self._latest.request
        if request is None or request.card != card:
            return None
        return request if request.record_hash.startswith(record_hash[:HASH_PREFIX_BYTES]) else None

    def state(self, card: bytes, record_hash: bytes, now_us: int, acknowledged: int = 0) -> OnlineCheckState:
        """Return the state of the check for a record that has no response."""
        check = self._latest
        if check is None or self.request_for(card, record_hash) is None:
            return OnlineCheckState.NOT_YET
        if now_us - check.since_us < _TIMEOUT_US:
            return OnlineCheckState.WAITING
        return OnlineCheckState.UNKNOWN_THERE if acknowledged > check.acknowledged else OnlineCheckState.UNANSWERED

    def awaited(self, tap_id: bytes) -> CheckRequest | None:
        check = self._latest
        if check is None or check.tap_id != tap_id or check.reported is OnlineCheckState.ANSWERED:
            return None
        return check.request

    def is_unresponsive(self, response_count: int) -> bool:
        """Return True if no response at all has arrived since the last timeout, so that waiting is pointless."""
        return self._responses_at_timeout == response_count

    def on_connected(self) -> None:
        """Forget the last timeout, which says nothing about a new path to the service."""
        self._responses_at_timeout = None

    def poll(
        self, response: CheckResponse | None, now_us: int, response_count: int, acknowledged: int = 0
    ) -> OnlineCheckState | None:
        """Return the latest check's new state if staff have not been told yet, otherwise None."""
        check = self._latest
        if check is None or check.reported is OnlineCheckState.ANSWERED:
            return None
        if response is not None:
            check.reported = OnlineCheckState.ANSWERED
            return check.reported
        if check.reported is OnlineCheckState.UNANSWERED or now_us - check.since_us < _TIMEOUT_US:
            return None
        if acknowledged == check.acknowledged:
            self._responses_at_timeout = response_count
        check.reported = OnlineCheckState.UNANSWERED
        return check.reported
