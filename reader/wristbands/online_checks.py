"""The checks that this reader asked for, and what staff is told of them. Pure: time is an argument.

A restart forgets them, and nothing is lost by that: the question is in this device's log and the answer comes as an
entry, so the next tap finds it; where it has not come, the question is asked once more, and the service gives the same
answer.

A question without an answer has two reasons. Either no network carries it, or the service has it and knows too little
of the wristband to say anything. The receipts for this device's own logs tell them apart: `heard` is a number that
rises whenever the service is known to have more of them.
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
    """Staff was told that no answer has come."""


@dataclass(slots=True)
class OnlineCheckTracker:
    """Questions by card and record, and the one that the order at the counter waits for."""

    _requests: dict[tuple[bytes, bytes], tuple[int, int]] = field(default_factory=dict)
    """When each was asked, and how much the service had then."""
    _awaited: _AwaitedCheck | None = None
    _responses_at_timeout: int | None = None
    """How many answers were known when the last question went unanswered."""

    def add(self, request: CheckRequest, tap_id: bytes, now_us: int, heard: int = 0) -> None:
        """The question is written now. Of very many the oldest is forgotten: it would be asked again."""
        if len(self._requests) >= CHECKS_ASKED_MAX:
            del self._requests[next(iter(self._requests))]
        self._requests[request.card, request.record_hash] = now_us, heard
        self._awaited = _AwaitedCheck(tap_id, request, now_us, heard)

    def state(self, card: bytes, record_hash: bytes, now_us: int, heard: int = 0) -> OnlineCheckState:
        """Where the question about this record stands, as long as there is no answer."""
        asked = self._requests.get((card, record_hash))
        if asked is None:
            return OnlineCheckState.NOT_YET
        since_us, heard_then = asked
        if now_us - since_us < _TIMEOUT_US:
            return OnlineCheckState.WAITING
        return OnlineCheckState.UNKNOWN_THERE if heard > heard_then else OnlineCheckState.UNANSWERED

    def awaited(self, tap_id: bytes) -> CheckRequest | None:
        """What this order waits for."""
        return self._awaited.request if self._awaited is not None and self._awaited.tap_id == tap_id else None

    def is_unresponsive(self, answers: int) -> bool:
        """The last question went unanswered and no answer to any has come since: nobody need wait for the next one."""
        return self._responses_at_timeout == answers

    def poll(self, answer: CheckResponse | None, now_us: int, answers: int, heard: int = 0) -> OnlineCheckState | None:
        """What has become of the question that is awaited, if staff does not know yet; `answers` are known to any."""
        awaited = self._awaited
        if awaited is None:
            return None
        if answer is not None:
            self._awaited = None
            return OnlineCheckState.ANSWERED
        if awaited.is_late or now_us - awaited.since_us < _TIMEOUT_US:
            return None
        self._awaited = replace(awaited, is_late=True)
        if heard == awaited.acknowledged:
            self._responses_at_timeout = answers
        return OnlineCheckState.UNANSWERED
