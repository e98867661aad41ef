"""The forwarding policy: which entries to upload next, and how responses move the cursors. No I/O.

A *batch* is a sequence of consecutive entries of one log (`run` in field names). An *upload* is one request that
carries many batches.

A gateway has no durable forwarding state. For each branch of each log it keeps a *cursor* in memory: all entries below
the cursor are believed to be upstream. The settlement service corrects wrong cursors and stores each entry once, so a
lost cursor only causes a resend, and several gateways may upload the same entries concurrently.

* Every connection starts by comparing heads. A cursor is dropped if the service has fewer entries than it implies, or
  if the service's epoch changed because a backup was restored.
* NEED moves a cursor back. REFUSED suspends that log with exponential backoff; other logs continue.
* Control logs go first, because they carry revocations and the online checks that guests are waiting for. Money and
  telemetry logs follow. Logs of one lane are served round-robin, so a long log cannot starve the others.
* The upload size adapts to the link (:class:`UploadPacer`). An interrupted upload restarts from its beginning, so on a
  weak link a large one would never finish and would block everything behind it.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from gateway.settlement_api import BatchResult, BatchStatus, HeadsResponse, OfferedBatch
from mesh import limits
from mesh.core.backoff import backoff_s
from mesh.core.entry import Position
from mesh.core.kinds import Lane

_PER_BATCH_OVERHEAD_BYTES = 32
"""Upper bound on the CBOR framing of one batch: array header, log id, count and length."""
_UPLOAD_OVERHEAD_BYTES = 16
_FAILOVER_S = 60.0
"""An outage this short may be a failover of the service or its database, whose end must be noticed promptly."""
_FAILOVER_RETRY_S = 2.0
_RETRIES_AT_FULL_RATE = 16
_RETRY_SLOWDOWN_MAX = 20
_REQUEST_BYTES_MIN = 8 * 1024
"""The initial and minimum size of a request: two seconds at 32 kbit/s."""
_GROWTH = 4
_PATIENCE = 2.5
_LATENCY_S_MAX = 2.0
ACK_BYTES = 700
"""The typical size of an individual acknowledgement."""
_TYPICAL_ENTRY_BYTES = limits.BATCH_BYTES_MAX // limits.BATCH_ENTRIES_MAX


class Randomness(Protocol):
    """A source of jitter, such as `random.Random`."""

    def uniform(self, a: float, b: float) -> float: ...


@dataclass(frozen=True, slots=True)
class LocalHead:
    """The head of a locally stored branch. `branch` is a local number that stays the same as the head advances."""

    log_id: bytes
    branch: int
    head: Position


@dataclass(frozen=True, slots=True)
class MissingRange:
    """The entries of one branch that are not upstream yet, from `first_seq` to the head."""

    target: LocalHead
    first_seq: int

    @property
    def entries(self) -> int:
        return self.target.head.seq - self.first_seq + 1


@dataclass(frozen=True, slots=True)
class SentBatch:
    """A batch in an upload, with its position in the log."""

    target: LocalHead
    first_seq: int
    run: OfferedBatch

    @property
    def last_seq(self) -> int:
        return self.first_seq + self.run.count - 1


@dataclass(frozen=True, slots=True)
class UploadProgress:
    """Entry counts for one upload: `sent`, newly `stored`, already `known`, and quarantined (`set_aside`)."""

    sent: int
    stored: int
    known: int
    set_aside: int
    refused: tuple[tuple[bytes, str], ...]
    """(log id, reason) for each refused log."""


@dataclass(slots=True)
class _RefusedLog:
    until: float
    attempts: int
    reason: str


class UploadPacer:
    """Sizes the requests of both directions, `bytes_wanted`, to take about a second, so that nothing waits for long.

    Only transfer time is measured: a slow service processes a few large uploads faster than many small ones.
    """

    def __init__(self) -> None:
        self.bytes_wanted = _REQUEST_BYTES_MIN
        self.latency_s = 0.0
        """The duration of the last request that transferred next to nothing."""
        self._busy_s = 0.0

    @property
    def _target_s(self) -> float:
        return limits.UPSTREAM_POLL_S + min(self.latency_s, _LATENCY_S_MAX)

    def took(self, sent_bytes: int, seconds: float, busy_s: float = 0.0) -> None:
        """Record a request's duration, of which the service worked `busy_s`. Only a large one can increase the size."""
        self._busy_s = busy_s
        fitting = int(sent_bytes * self._target_s / max(seconds - busy_s, 0.001))
        if fitting < sent_bytes or 2 * sent_bytes >= self.bytes_wanted:
            largest = min(_GROWTH * self.bytes_wanted, limits.UPSTREAM_BATCH_BYTES_MAX)
            self.bytes_wanted = max(_REQUEST_BYTES_MIN, min(fitting, largest))

    def rest(self) -> None:
        """Shrink after a round that left nothing to do. The link may have changed by the next backlog."""
        self.bytes_wanted = max(self.bytes_wanted // 2, _REQUEST_BYTES_MIN)

    def lost(self) -> None:
        """Begin again after a request that got no response."""
        self.bytes_wanted = _REQUEST_BYTES_MIN

    def patience_s(self, size_bytes: int) -> float:
        """Return the time after which to abandon a request. That cannot help one of about the minimum size."""
        is_small = min(size_bytes, self.bytes_wanted) <= 1.5 * _REQUEST_BYTES_MIN
        return math.inf if is_small else _PATIENCE * self._target_s + (_GROWTH + 1) * self._busy_s


class Upload:
    """Collects the batches of one request. `bytes_wanted` is the target size and `bytes_max` the hard limit."""

    def __init__(
        self, bytes_max: int = limits.UPSTREAM_BATCH_BYTES_MAX, *, bytes_wanted: int = limits.UPSTREAM_BATCH_BYTES_MAX
    ) -> None:
        self.sent: list[SentBatch] = []
        self._wanted = bytes_wanted
        self._max = bytes_max
        self.ack_bytes = 0
        """The expected size of the acknowledgements in the response, which take time too."""
        self._free_bytes = bytes_max - _UPLOAD_OVERHEAD_BYTES

    @property
    def size_bytes(self) -> int:
        """An upper bound on the size of the encoded request body."""
        return self._max - self._free_bytes

    @property
    def is_full(self) -> bool:
        """True if the target size is reached, or a batch of maximum size would no longer fit."""
        return self.size_bytes + self.ack_bytes >= self._wanted or self.room_bytes < limits.BATCH_BYTES_MAX

    @property
    def room_bytes(self) -> int:
        """The size of the largest blob that still fits; zero or negative if none does."""
        if len(self.sent) >= limits.UPSTREAM_RUNS_PER_BATCH_MAX:
            return 0
        return self._free_bytes - _PER_BATCH_OVERHEAD_BYTES

    @property
    def run_entries_max(self) -> int | None:
        """The number of entries to read per batch, or None if the upload is large enough for full batches."""
        return None if self._wanted >= limits.BATCH_BYTES_MAX else max(1, self._wanted // _TYPICAL_ENTRY_BYTES // 4)

    def add(self, sent: SentBatch) -> None:
        """Add a batch whose blob is at most `room_bytes` long."""
        assert len(sent.run.blob) <= self.room_bytes, "the caller checks that the batch fits"
        self._free_bytes -= len(sent.run.blob) + _PER_BATCH_OVERHEAD_BYTES
        self.sent.append(sent)


class Forwarder:
    """The cursors and retry state for one settlement service. `now` is always in monotonic seconds."""

    def __init__(self, random: Randomness) -> None:
        self._random = random
        self._epoch: bytes | None = None
        self._heads: dict[bytes, tuple[Position, ...]] = {}
        self._cursors: dict[tuple[bytes, int], int] = {}
        self._refused: dict[bytes, _RefusedLog] = {}
        self._last_served: dict[bytes, int] = {}
        """The number of the last upload that included each log."""
        self._upload_count = 0
        self._control_only_upload: int | None = None
        """The number of the last upload that contained only control logs."""
        self._failures = 0
        self._paused_s = 0.0
        """The sum of the pauses since the service last succeeded or was unreachable."""
        self._ignores_heads = False
        self.pace = UploadPacer()

    # -- Comparing -------------------------------------------------------------------------------------------------

    def compared(self, answer: HeadsResponse) -> bool:
        """Record the service's heads and drop the cursors that they invalidate. Return True if any was dropped."""
        heads = {log.log_id: log.heads for log in answer.logs}
        is_new_epoch = self._epoch is not None and answer.epoch != self._epoch
        stale = [
            key
            for key, cursor in self._cursors.items()
            if is_new_epoch or _is_behind_cursor(heads.get(key[0], ()), cursor)
        ]
        for key in stale:
            del self._cursors[key]
        if not self._ignores_heads:
            self._drop_cursors_of_lost_forks(heads)
        if is_new_epoch:
            self._refused.clear()
        self._epoch, self._heads = answer.epoch, {} if self._ignores_heads else heads
        return bool(stale)

    def _drop_cursors_of_lost_forks(self, heads: Mapping[bytes, Sequence[Position]]) -> None:
        """A restore can lose one branch of a fork while another is as long, so that no seq shows the loss."""
        branches = Counter(log_id for log_id, _ in self._cursors)
        lost = {log_id for log_id, count in branches.items() if count > max(1, len(heads.get(log_id, ())))}
        self._cursors = {key: cursor for key, cursor in self._cursors.items() if key[0] not in lost}

    def on_listed(self, log_id: bytes, heads: tuple[Position, ...]) -> None:
        """Record the service's new heads of one log, from which a log that arrives later gets its cursor."""
        if not self._ignores_heads:
            self._heads[log_id] = heads

    def confirm(self, upstream: LocalHead) -> None:
        """Advance a cursor past an entry that the service is known to store, so that it is not sent back."""
        if not self._ignores_heads:
            key = (upstream.log_id, upstream.branch)
            self._cursors[key] = max(self._cursors.get(key, 0), upstream.head.seq + 1)

    def forget(self) -> None:
        """Drop all cursors and ignore the service's heads until :meth:`trust`, so that every log is resent in full."""
        self._ignores_heads = True
        self._cursors.clear()
        self._heads.clear()
        self._refused.clear()

    def trust(self) -> None:
        """Use the service's heads again after :meth:`forget`."""
        self._ignores_heads = False

    @property
    def epoch(self) -> bytes | None:
        """The service's last reported epoch, or None before the first comparison."""
        return self._epoch

    # -- Sending ---------------------------------------------------------------------------------------------------

    def missing(self, local: Iterable[LocalHead], now: float) -> list[MissingRange]:
        """Return the ranges to upload, least recently served log first. Suspended logs are omitted."""
        ranges = [
            MissingRange(target, cursor)
            for target in local
            if (cursor := self._cursor(target)) <= target.head.seq and not self._is_suspended(target.log_id, now)
        ]
        return sorted(
            ranges, key=lambda r: (self._last_served.get(r.target.log_id, -1), r.target.log_id, r.target.branch)
        )

    def is_sent(self, target: LocalHead) -> bool:
        return self._cursor(target) > target.head.seq

    def next_to_send(self, missing: Sequence[MissingRange], lane: Callable[[bytes], Lane | None]) -> list[MissingRange]:
        """Select and order the ranges for the next upload, given the result of :meth:`missing`.

        With a backlog on a link that has not yet proved fast, control logs get an upload of their own. That never
        happens twice in a row, or a steady flow of control entries would starve the sales.
        """
        ordered = sorted(missing, key=lambda gap: (gap.target.log_id in self._refused, lane(gap.target.log_id) or 0))
        control = [gap for gap in ordered if lane(gap.target.log_id) is Lane.CONTROL]
        control = [gap for gap in control if gap.target.log_id not in self._refused]
        is_backlog = sum(gap.entries for gap in ordered) > limits.BATCH_ENTRIES_MAX
        is_slow = self.pace.bytes_wanted < limits.UPSTREAM_BATCH_BYTES_MAX
        if control and is_backlog and is_slow and self._control_only_upload != self._upload_count - 1:
            self._control_only_upload = self._upload_count
            return control
        return ordered

    def answered(self, sent: Sequence[SentBatch], outcomes: Sequence[BatchResult], now: float) -> UploadProgress:
        """Update the cursors from an upload's response. `outcomes` has one result per item of `sent`, in order."""
        self.succeeded()
        self._upload_count += 1
        refused: dict[bytes, str] = {}
        for batch, result in zip(sent, outcomes, strict=True):
            self._last_served[batch.target.log_id] = self._upload_count
            key = (batch.target.log_id, batch.target.branch)
            match result.code:
                case BatchStatus.ACCEPTED:
                    self._cursors[key] = max(self._cursors.get(key, 0), batch.last_seq + 1)
                    self._refused.pop(batch.target.log_id, None)
                case BatchStatus.NEED if batch.first_seq > 0:
                    # The later batches of a fork ask only for what follows the other branch, so keep the lowest.
                    self._cursors[key] = min(result.need_from, batch.first_seq - 1, self._cursor(batch.target))
                case BatchStatus.NEED:
                    refused[batch.target.log_id] = "the service requests entries before the beginning of the log"
                case BatchStatus.REFUSED:
                    refused[batch.target.log_id] = result.sentence
        for log_id, reason in refused.items():
            self.suspend(log_id, reason, now)
        return UploadProgress(
            sent=sum(batch.run.count for batch in sent),
            stored=sum(result.stored for result in outcomes),
            known=sum(result.known for result in outcomes),
            set_aside=sum(result.set_aside for result in outcomes),
            refused=tuple(refused.items()),
        )

    def succeeded(self) -> None:
        """Record that the service works, so that the next outage starts with short pauses again."""
        self._failures, self._paused_s = 0, 0.0

    def failed(self, *, is_unreachable: bool = False) -> float:
        """Record a failed request, and return the seconds to wait before retrying.

        Pauses stay within `_FAILOVER_RETRY_S` while the service is unreachable, and for the first `_FAILOVER_S` of
        other errors. Then they grow.
        """
        self._failures += 1
        self.pace.lost()
        if is_unreachable:
            self._paused_s = 0.0
        pause_s = self._backoff_s(self._failures, max(_FAILOVER_RETRY_S, self._paused_s - _FAILOVER_S))
        self._paused_s += pause_s
        return pause_s

    def refused(self) -> dict[bytes, str]:
        """Return the service's reason for each currently refused log, by log id."""
        return {log_id: refused.reason for log_id, refused in self._refused.items()}

    def _cursor(self, target: LocalHead) -> int:
        key = (target.log_id, target.branch)
        cursor = self._cursors.get(key)
        if cursor is None:
            cursor = self._cursors[key] = _initial_cursor(self._heads.get(target.log_id, ()), target.head)
        return cursor

    def _is_suspended(self, log_id: bytes, now: float) -> bool:
        refused = self._refused.get(log_id)
        return refused is not None and now < refused.until

    def suspend(self, log_id: bytes, reason: str, now: float) -> None:
        """Count a log as refused, and pause its uploads."""
        before = self._refused.get(log_id)
        attempts = 1 if before is None else before.attempts + 1
        # A device over its quota can have thousands of refused logs. Retrying them must not fill the uplink.
        slowdown = min(_RETRY_SLOWDOWN_MAX, 1 + len(self._refused) // _RETRIES_AT_FULL_RATE)
        self._refused[log_id] = _RefusedLog(now + slowdown * self._backoff_s(attempts), attempts, reason)

    def _backoff_s(self, attempts: int, ceiling_s: float = limits.UPSTREAM_RETRY_S_MAX) -> float:
        """Exponential backoff, with jitter so that gateways do not all retry at once."""
        longest = backoff_s(
            attempts - 1, first_s=limits.UPSTREAM_RETRY_S, longest_s=min(ceiling_s, limits.UPSTREAM_RETRY_S_MAX)
        )
        return longest * self._random.uniform(0.5, 1.0)


def _initial_cursor(heads: Sequence[Position], head: Position) -> int:
    """Estimate a cursor from the service's heads. The service responds with NEED if they are on another branch."""
    if head in heads:
        return head.seq + 1
    if any(other.seq >= head.seq for other in heads):
        # The service is ahead of us or on a fork. Sending our last entry shows which.
        return head.seq
    return 1 + max((other.seq for other in heads), default=-1)


def _is_behind_cursor(heads: Sequence[Position], cursor: int) -> bool:
    """True if a service with these heads must lack an entry below `cursor`."""
    return cursor > 1 + max((head.seq for head in heads), default=-1)
