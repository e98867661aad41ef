"""The retry policy for one backend. No I/O.

| Response | Next step |
|---|---|
| 2xx | advance the cursor; nothing else does |
| no connection, 429, 5xx with `Retry-After` | repeat after 1 s, doubling up to 5 min, or when the backend asks |
| 5xx, dropped connection | repeat likewise, the fourth time with a new nonce; then send a control request |
| timeout, 413, another 4xx | halve the batch; at one event, send a control request |
| 401 | sign with the backend's time and repeat; report it if that fails too |
| 3xx, 410 | report it and repeat; redirects are not followed |

A *control request* contains one other event, and distinguishes an outage from a bad record. If it fails too, the
backend is down and everything waits. If it succeeds, failing batches are halved without a pause. An event becomes a
dead letter only if it fails alone, both directly before and directly after a successful control request.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Final

from gateway.forward import Randomness
from mesh.core.backoff import backoff_s

EVENTS_INITIAL: Final = 100
EVENTS_MAX: Final = 1000
_QUICK_S: Final = 10.0
"""Only batches quicker than this grow, so that a slow link does not keep running into timeouts."""
RETRY_S: Final = 1.0
RETRY_S_MAX: Final = 300.0
FAILURES_PER_NONCE: Final = 3
"""Failures after which a batch's bytes change: some receivers replay their first response to identical requests."""
DEAD_LETTER_S: Final = 10.0
DEAD_LETTER_S_MAX: Final = 300.0
"""The pause between passes over the dead-letter list doubles from the first value to the second."""
_DEAD_LETTER_PAUSE_FACTOR: Final = 10
"""A failed retry is followed by a pause of this many times its duration, so slow failures cannot starve new taps."""


class DeliveryStatus(Enum):
    """The classification of a request's result."""

    ACCEPTED = "accepted"
    DISCONNECTED = "disconnected"
    TIMED_OUT = "timed out"
    FAILED = "failed"
    """5xx, 429."""
    TOO_LARGE = "too large"
    UNAUTHORISED = "unauthorised"
    REFUSED = "refused"
    MOVED = "moved"
    """3xx, 410."""
    MISCONFIGURED = "misconfigured"
    """The operator must fix something. No event was processed."""
    ROLLED_BACK = "rolled back"
    """The backend has lost batches that it acknowledged. Nothing was written."""


@dataclass(frozen=True, slots=True)
class BackendResponse:
    """The result of a request, with an error `message`, and the backend's requested pause and Unix time, if given."""

    kind: DeliveryStatus
    message: str = ""
    pause_s: float = 0.0
    clock_s: float | None = None
    is_outage: bool = False
    """True if the failure is known to be independent of the batch's contents."""
    checkpoint: str = ""
    """The backend's cursor, with `ACCEPTED` and `ROLLED_BACK`, if it keeps one."""
    is_html: bool = False
    """True if a success response is a web page, which may not come from the receiver at all."""
    is_backfill: bool = False
    """With `ROLLED_BACK`: nothing is lost, but the backend needs every event again to fill in the venue's id."""
    warning: str = ""
    """With `ACCEPTED`: a problem that does not stop delivery. Every response repeats it until it is fixed."""
    http_status: int | None = None

    @property
    def failure(self) -> str:
        """The kind of failure. Unlike `message`, it quotes nothing, and so other devices may see it."""
        if self.http_status is not None:
            return f"HTTP {self.http_status}"
        return "unavailable" if self.kind is DeliveryStatus.FAILED else self.kind.value

    @property
    def may_be_bad_record(self) -> bool:
        """True if an event in the batch could have caused this failure."""
        return not self.is_outage and self.kind in {
            *_REJECTED,
            DeliveryStatus.FAILED,
            DeliveryStatus.DISCONNECTED,
            DeliveryStatus.TIMED_OUT,
        }


_REJECTED: Final = frozenset({DeliveryStatus.REFUSED, DeliveryStatus.TOO_LARGE})


class DeliveryStep(Enum):
    """The worker's next action for a batch."""

    ADVANCE = "advance the cursor"
    RETRY = "send the batch again"
    CONTROL = "send a control request, and pass its result to `DeliveryPolicy.on_control_response`"
    DEAD_LETTER = "make the batch's only event a dead letter, and advance the cursor"


def classify_status(status: int) -> DeliveryStatus:
    match status:
        case 401:
            return DeliveryStatus.UNAUTHORISED
        case 413:
            return DeliveryStatus.TOO_LARGE
        case 408 | 425 | 429:
            return DeliveryStatus.FAILED
        case 410:
            return DeliveryStatus.MOVED
        case _:
            by_class = {2: DeliveryStatus.ACCEPTED, 3: DeliveryStatus.MOVED, 4: DeliveryStatus.REFUSED}
            return by_class.get(status // 100, DeliveryStatus.FAILED)


class DeliveryPolicy:
    """The batch size, backoff and clock offset for one backend."""

    def __init__(self, random: Randomness, now_s: Callable[[], float], events_max: int = EVENTS_MAX) -> None:
        """`now_s` returns the device's Unix time in seconds. `events_max` limits the batch size."""
        self._random = random
        self._now_s = now_s
        self.batch_size = EVENTS_INITIAL
        self.nonce = 0
        """Included in the request body, to make a retry differ from the original."""
        self.pause_s = 0.0
        """The delay before the next request."""
        self.last_error = ""
        self._events_max = self._events_allowed = events_max
        self._failures = 0
        self._suspect_failures = 0
        self._is_isolating = False
        """True if the last control request succeeded, so that failures point to bad records."""
        self._is_last_attempt = False
        self._offset_s = 0.0
        self._clock_adjusted = False
        """True if the offset was adjusted since the last accepted batch."""

    @property
    def clock_s(self) -> float:
        """The Unix time to use in request signatures."""
        return self._now_s() + self._offset_s

    def unique_nonce(self) -> int:
        """Return a random nonce, so that a receiver cannot respond from its idempotency cache."""
        return int(self._random.uniform(1, 2**31 - 1))

    def on_response(self, events: int, response: BackendResponse, elapsed_s: float) -> DeliveryStep:
        """Return the next step after the response to a batch of `events` events."""
        is_last_attempt, self._is_last_attempt = self._is_last_attempt, False
        self.last_error, self.pause_s = "", 0.0
        if response.kind is DeliveryStatus.ACCEPTED:
            self._on_accepted(events, elapsed_s)
            return DeliveryStep.ADVANCE
        if response.kind is DeliveryStatus.ROLLED_BACK or self.adopt_clock(response):
            return DeliveryStep.RETRY
        if not response.may_be_bad_record:
            self._back_off(response)
            return DeliveryStep.RETRY
        if is_last_attempt and events == 1:
            if response.kind is DeliveryStatus.TOO_LARGE:
                self._events_max = self._events_allowed  # The event was at fault, not the batch size.
            return DeliveryStep.DEAD_LETTER
        return self._isolate(events, response)

    def on_control_response(self, events: int, failure: BackendResponse, control: BackendResponse) -> None:
        """Record the response to the control request that followed the `failure` of a batch of `events` events."""
        self._is_isolating = control.kind is DeliveryStatus.ACCEPTED
        if self._is_isolating:
            self._is_last_attempt = events == 1
            self._failures = 0
            self.nonce += 1
        elif control.kind is not DeliveryStatus.ROLLED_BACK:
            self._back_off(control if control.is_outage else failure)

    def _isolate(self, events: int, response: BackendResponse) -> DeliveryStep:
        self._suspect_failures += 1
        is_narrowing = self._is_isolating or response.kind in _REJECTED
        if is_narrowing or response.kind is DeliveryStatus.TIMED_OUT:
            if events == 1:
                return DeliveryStep.CONTROL
            self.batch_size = events // 2
            if response.kind is DeliveryStatus.TOO_LARGE:
                self._events_max = self.batch_size
        elif self._suspect_failures > FAILURES_PER_NONCE:
            return DeliveryStep.CONTROL
        if not is_narrowing or response.pause_s or response.kind is DeliveryStatus.TIMED_OUT:
            self._back_off(response)
        return DeliveryStep.RETRY

    def _on_accepted(self, events: int, elapsed_s: float) -> None:
        self._failures = self._suspect_failures = self.nonce = 0
        self._clock_adjusted = False
        if events >= self.batch_size and elapsed_s < _QUICK_S:
            self.batch_size = min(2 * self.batch_size, self._events_max)

    def _back_off(self, response: BackendResponse) -> None:
        """Back off exponentially, with jitter so that devices do not all retry at once."""
        self.last_error = response.message
        self._failures += 1
        if response.kind is DeliveryStatus.FAILED and self._failures % FAILURES_PER_NONCE == 0:
            self.nonce += 1
        longest = backoff_s(self._failures - 1, first_s=RETRY_S, longest_s=RETRY_S_MAX)
        self.pause_s = max(longest * self._random.uniform(0.5, 1.0), response.pause_s)

    def adopt_clock(self, response: BackendResponse) -> bool:
        """After a 401, sign with the backend's time. Return whether that is worth an immediate retry.

        It is, once per accepted batch. If the device's own clock is corrected later, the next 401 adjusts the offset.
        """
        if response.kind is not DeliveryStatus.UNAUTHORISED or response.clock_s is None:
            return False
        is_first, self._clock_adjusted = not self._clock_adjusted, True
        self._offset_s = response.clock_s - self._now_s()
        return is_first


class DeadLetterSchedule:
    """Schedules dead-letter retries one at a time, in passes over the list. Times are monotonic seconds."""

    def __init__(self) -> None:
        self.due_s = float("-inf")
        self.after = 0
        """The change number of the last dead letter tried in this pass."""
        self._pause_s = DEAD_LETTER_S

    def record_attempt(self, change: int, response: BackendResponse, started_s: float, now_s: float) -> None:
        """Record one attempt. After a success the next is due at once."""
        self.after = change
        if response.kind is DeliveryStatus.ACCEPTED:
            self._pause_s = DEAD_LETTER_S
        else:
            share_s = _DEAD_LETTER_PAUSE_FACTOR * (now_s - started_s)
            self.due_s = now_s + max(RETRY_S, share_s, response.pause_s)

    def finish_pass(self, now_s: float) -> None:
        """Schedule the next pass. The pause grows only while the list is not empty."""
        self.due_s = now_s + self._pause_s
        self._pause_s = min(2 * self._pause_s, DEAD_LETTER_S_MAX) if self.after else DEAD_LETTER_S
        self.after = 0
