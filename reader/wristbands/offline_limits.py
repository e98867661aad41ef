"""Whether a wristband may go on without the settlement service, and when its allowance begins anew. Pure.

What is used up stands in the record, sealed by whoever wrote it; this device adds what it knows
(:class:`SettlementStatus`). The
rules, in the order in which they are applied to the record that a tap would write:

1. The record read is settled, or the service has allowed this very record: the allowance begins anew with this tap.
   Settled is a record whose tap a receipt covers, as long as the account known here is not below nothing: a receipt
   says that the service has a tap, not that there was money for it.
2. The service has allowed it: nothing but the amount it named bounds the tap.
3. Otherwise the tap may exceed none of the four limits, and where it would, the service must be asked.
4. Whatever the record says, a wristband spends no more than the ceiling beyond the account known here. So a balance
   that was made up ends there, however often it is written anew.
5. A payout beyond that account is a question to the service first. Only where no network carries it do the limits
   decide alone: what is handed out in cash never comes back.

:class:`VelocityTracker` is the velocity limit's memory. Each time this reader reads a wristband it remembers the count
on it:
whatever that count gained within the window are taps, wherever they were made, also where no network is. Others' taps
that arrive while the wristband was not seen here are added one by one.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Final

from mesh.core.chain import EntryBatch, Fields
from mesh.core.kinds import Kind
from mesh.core.offline_limits import Limit, OfflineLimits
from mesh.core.online_check import CheckResponse
from mesh.entries.tap_body import decode_tap
from mesh.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record
from mesh.errors import PeerError
from mesh.limits import VELOCITY_SAMPLES_MAX, VELOCITY_WINDOW_S_MAX

_US_PER_S: Final = 1_000_000


class OnlineCheckState(Enum):
    """Where the question about a record stands."""

    NOT_YET = "not yet"
    WAITING = "waiting"
    """Asked a moment ago."""
    UNANSWERED = "unanswered"
    """Asked, and for longer than an answer takes nothing came."""
    UNKNOWN_THERE = "unknown there"
    """The same, but the service has the question: it knows too little of this wristband to say anything."""
    ANSWERED = "answered"


@dataclass(frozen=True, slots=True)
class SettlementStatus:
    """What this device knows of how far the settlement service stands behind the record that a wristband shows."""

    settled: bool = False
    response: CheckResponse | None = None
    check_state: OnlineCheckState = OnlineCheckState.NOT_YET
    is_reachable: bool = True
    """Whether an answer can be expected soon."""
    recent_taps: int = 0
    """Taps within the velocity window, this one left out."""
    account_minor: int | None = None
    """What the venue's ledger has for the wristband, as far as its entries are held here; None where nobody looked."""

    @property
    def is_offline(self) -> bool:
        """Whether no network carries a question now, so that no answer says anything."""
        if self.response is not None or self.check_state is OnlineCheckState.UNKNOWN_THERE:
            return False
        return self.check_state is OnlineCheckState.UNANSWERED or not self.is_reachable


UNKNOWN_SETTLEMENT: Final = SettlementStatus()


def reset_offline_counters(record: WristbandRecord, read: WristbandRecord | None, period: int) -> WristbandRecord:
    """The record with an allowance of which nothing but its own tap is used up; `read` is None on a blank card."""
    if read is None:
        return replace(record, period=period)
    own_debit = max(0, read.balance - record.balance)
    return replace(record, offline_spent=own_debit, allowance_seq=read.seq, period=period)


def exceeded_limit(record: WristbandRecord, limits: OfflineLimits, recent_taps: int) -> Limit | None:
    """The first limit that writing this record would exceed."""
    if record.offline_spent > limits.ceiling_minor:
        return Limit.CEILING
    if record.seq - record.allowance_seq > limits.taps_max:
        return Limit.TAPS
    if record.period + limits.periods < limits.period:
        return Limit.PERIOD
    if recent_taps + 1 > limits.velocity_taps_max:
        return Limit.VELOCITY
    return None


def exceeds_account(amount_minor: int, backing: SettlementStatus, limits: OfflineLimits, *, is_cash: bool) -> bool:
    """Rules 4 and 5: whether this much is more than the account known here lets the wristband spend without asking."""
    if backing.account_minor is None:
        return False
    beyond_minor = amount_minor - backing.account_minor
    return beyond_minor > limits.ceiling_minor or (is_cash and beyond_minor > 0 and not backing.is_offline)


def limit_blocking_top_up(record: WristbandRecord, amount_minor: int, limits: OfflineLimits) -> Limit | None:
    """Why none of the amount that `record` has more than the one before could be spent offline; None where some could.

    It is on top of what was there, which is spent first.
    """
    if record.balance - amount_minor >= limits.ceiling_minor - record.offline_spent:
        return Limit.CEILING
    return exceeded_limit(replace(record, seq=record.seq + 1), limits, recent_taps=0)


@dataclass(frozen=True, slots=True)
class _Sighting:
    at_us: int
    seq: int
    is_reading: bool


@dataclass(slots=True)
class VelocityTracker:
    """How fast wristbands are tapped, by a monotonic clock in microseconds; a restart begins with an empty window.

    Of a run of others' entries only the last may be news: what a log brings after an hour apart was made in that hour,
    not in the moment in which it arrives.
    """

    _sightings: dict[bytes, list[_Sighting]] = field(default_factory=dict)
    _order: deque[tuple[int, bytes]] = field(default_factory=deque)

    def on_read(self, card: bytes, seq: int, now_us: int) -> None:
        """The wristband shows this seq."""
        self._add(card, _Sighting(now_us, seq, is_reading=True))

    def on_batch_received(self, run: EntryBatch, now_us: int) -> None:
        """A run of another device's log arrived."""
        tap = _written_record(run.fields[-1])
        if tap is not None:
            self._add(tap.card, _Sighting(now_us, tap.seq, is_reading=False))

    def recent_taps(self, card: bytes, seq: int, now_us: int, window_s: int) -> int:
        """How many taps this wristband, which shows `seq` now, is known to have made within the window."""
        recent = [mark for mark in self._sightings.get(card, ()) if mark.at_us > now_us - window_s * _US_PER_S]
        first_read = min((mark.seq for mark in recent if mark.is_reading), default=seq)
        before = {mark.seq for mark in recent if not mark.is_reading and mark.seq <= first_read}
        return max(0, seq - first_read) + len(before)

    def _add(self, card: bytes, mark: _Sighting) -> None:
        self._sightings.setdefault(card, []).append(mark)
        self._order.append((mark.at_us, card))
        too_old = mark.at_us - VELOCITY_WINDOW_S_MAX * _US_PER_S
        while self._order[0][0] <= too_old or len(self._order) > VELOCITY_SAMPLES_MAX:
            _, oldest = self._order.popleft()
            marks = self._sightings[oldest]
            del marks[0]
            if not marks:
                del self._sightings[oldest]


def _written_record(fields: Fields) -> WristbandRecord | None:
    """The record that a tap wrote; None for everything else."""
    if fields[5] != Kind.TAP:
        return None
    try:
        return decode_record(decode_tap(fields[6]).written[:RECORD_BYTES])
    except PeerError:
        return None
