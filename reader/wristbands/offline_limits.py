"""Limits on what a wristband may spend without confirmation from the settlement service.

The offline counters are part of the signed wristband record. These rules apply, in order, to the record to be written:

1. The counters reset with this tap if the record read is settled, or was approved by an online check. A record is
   settled if an acknowledgement covers its tap and the local account is not negative: an acknowledgement proves that
   the service has the tap, not that the tap was funded.
2. After an approval, only the approved amount limits the tap.
3. Otherwise a tap that would exceed one of the four limits needs an online check.
4. Whatever its record says, a wristband may overdraw its locally known account by at most the ceiling. This bounds a
   forged balance, however often it is rewritten.
5. A payout beyond that account needs an online check, because cash is unrecoverable. Only when the device is offline
   do the limits decide alone.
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
    NOT_YET = "not yet"
    WAITING = "waiting"
    UNANSWERED = "unanswered"
    """The request timed out."""
    UNKNOWN_THERE = "unknown there"
    """The request timed out although the service received it: the service lacks entries for this wristband."""
    ANSWERED = "answered"


@dataclass(frozen=True, slots=True)
class SettlementStatus:
    """This device's knowledge of what the settlement service has confirmed about a wristband's record."""

    settled: bool = False
    response: CheckResponse | None = None
    check_state: OnlineCheckState = OnlineCheckState.NOT_YET
    is_reachable: bool = True
    """True if an online check can be expected to get a prompt response."""
    recent_taps: int = 0
    """Earlier taps within the velocity window."""
    account_minor: int | None = None
    """The account balance according to the entries stored here; None if it was not looked up."""

    @property
    def is_offline(self) -> bool:
        """True if checks cannot reach the service, so that a missing response says nothing about the wristband."""
        if self.response is not None or self.check_state is OnlineCheckState.UNKNOWN_THERE:
            return False
        return self.check_state is OnlineCheckState.UNANSWERED or not self.is_reachable


UNKNOWN_SETTLEMENT: Final = SettlementStatus()


def reset_offline_counters(record: WristbandRecord, previous: WristbandRecord | None, period: int) -> WristbandRecord:
    """Return `record` with counters that include only its own tap. `previous` is None for a blank wristband."""
    if previous is None:
        return replace(record, period=period)
    own_debit = max(0, previous.balance - record.balance)
    return replace(record, offline_spent=own_debit, allowance_seq=previous.seq, period=period)


def exceeded_limit(record: WristbandRecord, limits: OfflineLimits, recent_taps: int) -> Limit | None:
    """Return the first limit that writing this record would exceed."""
    if record.offline_spent > limits.ceiling_minor:
        return Limit.CEILING
    if record.seq - record.allowance_seq > limits.taps_max:
        return Limit.TAPS
    if record.period + limits.periods < limits.period:
        return Limit.PERIOD
    if recent_taps + 1 > limits.velocity_taps_max:
        return Limit.VELOCITY
    return None


def exceeds_account(amount_minor: int, settlement: SettlementStatus, limits: OfflineLimits, *, is_cash: bool) -> bool:
    """Return True if the amount needs an online check under rule 4 or 5."""
    if settlement.account_minor is None:
        return False
    overdraft_minor = amount_minor - settlement.account_minor
    return overdraft_minor > limits.ceiling_minor or (is_cash and overdraft_minor > 0 and not settlement.is_offline)


def limit_blocking_top_up(record: WristbandRecord, amount_minor: int, limits: OfflineLimits) -> Limit | None:
    """Return the limit that would stop any of a top-up from being spent offline, given that older money goes first."""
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
    """Sliding window of taps per wristband, for the velocity limit. Times are monotonic; a restart empties it.

    The growth of a wristband's sequence number between two reads here counts its taps anywhere, even offline.
    Replicated taps from before the first read are added individually. Only the last entry of a received batch is
    used, because a backlog was not created at the time when it arrives.
    """

    _sightings: dict[bytes, list[_Sighting]] = field(default_factory=dict)
    _expiry_queue: deque[tuple[int, bytes]] = field(default_factory=deque)

    def on_read(self, card: bytes, seq: int, now_us: int) -> None:
        self._add(card, _Sighting(now_us, seq, is_reading=True))

    def on_batch_received(self, batch: EntryBatch, now_us: int) -> None:
        tap = _written_record(batch.fields[-1])
        if tap is not None:
            self._add(tap.card, _Sighting(now_us, tap.seq, is_reading=False))

    def recent_taps(self, card: bytes, seq: int, now_us: int, window_s: int) -> int:
        """Count the known taps within the window of a wristband whose sequence number is now `seq`."""
        recent = [
            sighting for sighting in self._sightings.get(card, ()) if sighting.at_us > now_us - window_s * _US_PER_S
        ]
        first_read = min((sighting.seq for sighting in recent if sighting.is_reading), default=seq)
        before = {sighting.seq for sighting in recent if not sighting.is_reading and sighting.seq <= first_read}
        return max(0, seq - first_read) + len(before)

    def _add(self, card: bytes, sighting: _Sighting) -> None:
        self._sightings.setdefault(card, []).append(sighting)
        self._expiry_queue.append((sighting.at_us, card))
        too_old = sighting.at_us - VELOCITY_WINDOW_S_MAX * _US_PER_S
        while self._expiry_queue[0][0] <= too_old or len(self._expiry_queue) > VELOCITY_SAMPLES_MAX:
            _, oldest = self._expiry_queue.popleft()
            sightings = self._sightings[oldest]
            del sightings[0]
            if not sightings:
                del self._sightings[oldest]


def _written_record(fields: Fields) -> WristbandRecord | None:
    """Return the record written by a TAP entry, or None for any other entry."""
    if fields[5] != Kind.TAP:
        return None
    try:
        return decode_record(decode_tap(fields[6]).written[:RECORD_BYTES])
    except PeerError:
        return None
