"""The one definition of a tap whose time is unreliable (docs/spec/time.md, "Unreliable times").

A board without a battery clock resumes at the time at which it was switched off. Three things can show that:

* **The chip's order.** The tap is dated before an earlier one on its wristband, or a tap beside it in its log is.
* **The night's number.** Its register was restarted between two nights, and shows neither downtime nor a break. Or
  it is of a later night than a tap that is dated after it.
* **A clock report** (:mod:`.clock_reports`).

Only a report says how wrong a clock was. If a sale at 03:10 follows a top-up at 17:00, the bar is at least 13 hours
and 50 minutes behind, but the sale may have been at any later time. Nor does that show which of the two clocks is
wrong, so the top-up may have been at any earlier time.

Differences that the night report does not warn of prove nothing. The work for a tap does not grow with the sales.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache, cached_property
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import stated_night
from mesh.errors import PeerError
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.tap_body import TapBody, decode_tap
from mesh.payments.entries.transaction import BLANK, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.views.night.clock_reports import ClockReports
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.presence import CLOCK_SKEW_MS_MAX
from mesh.payments.views.wristbands.account import index_by_record_read, walk_branch
from mesh.payments.views.wristbands.late_purchases import ancestry
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS

_NEIGHBOURS: Final = 32
"""How many entries of its log are read on each side of a tap."""
_BREAK_MS: Final = 4 * 3_600_000
"""A register that pauses this long between two nights has a clock that ran meanwhile."""
_DOWNTIME_MS: Final = 3_600_000
"""A register that writes nothing for this long before a restart has a clock that ran while it was off."""


class Stamp(NamedTuple):
    """A time by one device's clock, and which way the logs contradict it."""

    device: DeviceCertificate
    time_ms: int
    night: int | None = None
    late_ms: float = 0
    """How much later it may have been, by the chip's order or the night's number."""
    may_be_fast: bool = False
    has_restarted: bool = False
    """True if the register was restarted during the night, before this time."""


class TimeEvidence:
    """A snapshot's evidence about the times of its taps."""

    def __init__(self, holdings: Holdings) -> None:
        self._holdings = holdings
        self._cards = holdings.views.cards
        self._closes = holdings.views.closes
        self._reports = ClockReports(holdings)
        self._has_skipped_break = cache(self._find_skipped_break)
        self._times_before = cache(self._find_times_before)
        self.stamp = cache(self._find_stamp)

    def _find_stamp(self, card: bytes, tap: Transaction) -> Stamp:
        log_id, time_ms = self._cards.log_id(tap), self._begun_ms(card, tap)
        genesis = self._closes.geneses[log_id]
        device, night = genesis.certificate, stated_night(genesis)
        has_restarted = self._money_logs(device.serial, night)[:1] != [log_id]
        if self._has_skipped_break(device.serial, night or 1):
            late_ms = math.inf
        else:
            late_ms = self._late_by_order_ms(log_id, tap, time_ms, has_restarted=has_restarted)
        return Stamp(device, time_ms, night, late_ms, self._follows_later_tap(card, tap, time_ms), has_restarted)

    def _begun_ms(self, card: bytes, tap: Transaction) -> int:
        """A torn top-up's entry may be written hours later. Its till has logged the tear, and that time counts."""
        committed_ms = self._cards.time_ms(card, tap)
        if tap.operation not in TOP_UPS:
            return committed_ms
        entries = self._entries_of_tear(card, tap)
        batches = (batch for log_id, seq in entries for batch in self._holdings.batches(log_id, seq, seq))
        times_ms = (batch.fields[0][TIME_MS] for batch in batches)
        return min(committed_ms, max(times_ms, default=committed_ms))

    def _entries_of_tear(self, card: bytes, tap: Transaction) -> Iterator[tuple[bytes, int]]:
        """Yield its till's sightings of the record that it read. A blank wristband has only the answer "kept"."""
        views = self._holdings.views
        serial = self._closes.geneses[self._cards.log_id(tap)].certificate.serial
        if tap.consumed == BLANK:
            answers = views.kept_top_ups.trusted(serial)
            yield from ((entry.log_id, entry.seq) for entry, kept in answers if kept.tap.tap_id == tap.tap_id)
        for entry, sealed in self._cards.sightings.entries(card):
            log_id = self._cards.log_ids()[entry.log]
            if views.trust.author(log_id) == serial and record_hash(sealed[:RECORD_BYTES]).startswith(tap.consumed):
                yield log_id, entry.seq

    def may_follow(self, stamp: Stamp, other: Stamp) -> bool:
        """Return True if `stamp` is later than `other`, or is earlier only by an unreliable time."""
        if stamp.time_ms + stamp.late_ms > other.time_ms:
            return True
        if stamp.night and other.night and stamp.night > other.night:
            return True
        if stamp.device == other.device:
            return False  # One clock orders its own entries, however far ahead it is.
        if other.may_be_fast:
            return True
        reports = self._reports
        lag_ms = reports.behind_ms(stamp.device, stamp.time_ms, has_restarted=stamp.has_restarted)
        lag_ms += reports.ahead_ms(other.device, other.time_ms)
        lag_ms = max(lag_ms, reports.lead_ms(stamp.device, stamp.time_ms, other.device))
        return lag_ms > CLOCK_SKEW_MS_MAX and stamp.time_ms + lag_ms > other.time_ms

    # -- The chip's order ------------------------------------------------------------------------------------------

    def _late_by_order_ms(self, log_id: bytes, tap: Transaction, time_ms: int, *, has_restarted: bool) -> float:
        """Another tap's contradiction counts too, unless the clock has caught up with it by `time_ms`.

        One fast till contradicts every bar. So without a restart, which may hide any downtime, another wristband
        casts doubt only on twice the difference that it shows.
        """
        late_ms = 0
        for card, body, body_ms in self._taps_around(log_id, tap.seq):
            if previous_ms := self._previous_ms(card, body, after_ms=max(body_ms, time_ms) + CLOCK_SKEW_MS_MAX):
                if has_restarted or body.tap_id == tap.tap_id:
                    return math.inf
                late_ms = max(late_ms, 2 * (previous_ms - body_ms))
        return late_ms

    def _taps_around(self, log_id: bytes, seq: int) -> Iterator[tuple[bytes, TapBody, int]]:
        for batch in self._holdings.batches(log_id, max(1, seq - _NEIGHBOURS), seq + _NEIGHBOURS):
            for *_, time_ms, kind, body in batch.fields:
                if kind == Kind.TAP:
                    with suppress(PeerError):
                        tap = decode_tap(body)
                        yield decode_record(tap.written[:RECORD_BYTES]).card, tap, time_ms

    def _previous_ms(self, card: bytes, body: TapBody, after_ms: int) -> int | None:
        """Return the latest time of the valid taps that led up to this one, if that is later than `after_ms`."""
        if self._cards.latest_ms_before(card, body.written) <= after_ms:
            return None  # With right clocks, no other guest's account is computed.
        later = ((device, time_ms) for device, time_ms in self._times_before(card, body.tap_id) if time_ms > after_ms)
        # A clock that is reported as ahead explains the contradiction.
        corrected_ms = (time_ms - self._reports.ahead_ms(device, time_ms) for device, time_ms in later)
        return max((time_ms for time_ms in corrected_ms if time_ms > after_ms), default=None)

    def _find_times_before(self, card: bytes, tap_id: bytes) -> list[tuple[DeviceCertificate, int]]:
        account = self._cards.account(card)
        consumed = next((tap.consumed for tap in account.counted if tap.tap_id == tap_id), b"")
        earlier = ancestry(consumed, {tap.written: tap for tap in account.history})
        return list(self._times(card, (tap for tap in account.counted if tap.written in earlier)))

    def _follows_later_tap(self, card: bytes, tap: Transaction, time_ms: int) -> bool:
        children = index_by_record_read(self._cards.account(card).history)
        times = self._times(card, (follower for follower in walk_branch(tap, children) if follower.is_posted))
        before_ms = time_ms - CLOCK_SKEW_MS_MAX
        earlier = ((device, later_ms) for device, later_ms in times if later_ms < before_ms)
        return any(later_ms + self._reports.behind_ms(device, later_ms) < before_ms for device, later_ms in earlier)

    def _times(self, card: bytes, taps: Iterable[Transaction]) -> Iterator[tuple[DeviceCertificate, int]]:
        for tap in taps:
            yield self._closes.geneses[self._cards.log_id(tap)].certificate, self._begun_ms(card, tap)

    # -- The night's number ----------------------------------------------------------------------------------------

    def _find_skipped_break(self, serial: int, night: int) -> bool:
        """A bar may really sell through the others' break, or begin early. Then it shows no restart, or a downtime."""
        marks = self._closes.marks(serial)
        closes = [mark for mark in marks if mark.body.event is NightEvent.CLOSED and mark.body.night < night]
        # Staff may open the next night before they go home, so its first sale says more.
        first_log = next(filter(self._closes.has_sales, self._money_logs(serial, night)), None)
        if not closes or first_log is None:
            return False
        close = max(closes, key=lambda mark: (mark.body.night, mark.time_ms))
        began_ms = next((batch.fields[0][TIME_MS] for batch in self._holdings.batches(first_log, 1, 1)), close.time_ms)
        if began_ms < close.time_ms - CLOCK_SKEW_MS_MAX:
            return True
        if began_ms - close.time_ms >= _BREAK_MS or max(self._last_ms.values()) - close.time_ms < _BREAK_MS:
            return False  # It shows a break, or no clock at all has run for that long since.
        openings = {mark.log_id for mark in marks if mark.body == NightMark(NightEvent.OPENED, night)}
        return self._has_resumed(serial, openings - {close.log_id}, close.time_ms, began_ms)

    def _has_resumed(self, serial: int, openings: set[bytes], closed_ms: int, began_ms: int) -> bool:
        """Return True for a restart without downtime. Each process has a control log and a telemetry log of its own."""
        geneses = {log_id: self._closes.geneses[log_id] for log_id in self._closes.logs(serial)}
        starts_ms = [geneses[log_id].time_ms for log_id in openings]
        telemetry_ms = (genesis.time_ms for genesis in geneses.values() if genesis.lane is Lane.TELEMETRY)
        starts_ms += (time_ms for time_ms in telemetry_ms if closed_ms < time_ms <= began_ms + CLOCK_SKEW_MS_MAX)
        if not starts_ms:
            return False
        started_ms = min(starts_ms)
        earlier = (log_id for log_id, genesis in geneses.items() if genesis.time_ms < started_ms - CLOCK_SKEW_MS_MAX)
        stopped_ms = max([closed_ms, *(self._last_ms.get(log_id, 0) for log_id in earlier)])
        return started_ms - stopped_ms < _DOWNTIME_MS

    def _money_logs(self, serial: int, night: int | None) -> list[bytes]:
        view = self._closes
        return [log_id for log_id in view.money_logs(serial) if stated_night(view.geneses[log_id]) == night]

    @cached_property
    def _last_ms(self) -> Mapping[bytes, int]:
        return self._holdings.last_ms
