"""The one definition of a tap whose time is unreliable (docs/spec/time.md, "Unreliable times").

A board without a battery clock resumes at the time at which it was switched off. Three things can show that:

* **The chip's order.** The tap is dated before an earlier one on its wristband, or a tap beside it in its log is.
* **The night's number.** Its register restarted between two nights, and shows no break where the others do.
* **A clock report** (:mod:`.clock_reports`).

Only a report says how wrong a clock was. If a sale at 03:10 follows a top-up at 17:00, the bar is at least 13 hours
and 50 minutes behind, but the sale may have been at any later time. Nor does that show which of the two clocks is
wrong, so the top-up may have been at any earlier time.

Differences that the night report does not warn of prove nothing. The work for a tap does not grow with the sales.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import stated_night
from mesh.errors import PeerError
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.night.clock_reports import ClockReports
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.presence import CLOCK_SKEW_MS_MAX
from mesh.payments.views.wristbands.account import index_by_record_read, walk_branch
from mesh.payments.views.wristbands.late_purchases import ancestry

_NEIGHBOURS: Final = 32
"""How many entries of its log are read on each side of a tap."""
_BREAK_MS: Final = 4 * 3_600_000
"""A register that pauses this long between two nights has a clock that ran meanwhile."""
_EARLY_MS: Final = 3_600_000
"""Registers with right clocks begin a night at different times too."""


class Stamp(NamedTuple):
    """A time by one device's clock, and which way the logs contradict it."""

    device: DeviceCertificate
    time_ms: int
    may_be_slow: bool = False
    may_be_fast: bool = False


class _Break(NamedTuple):
    """A register's pause before a night, by its own clock."""

    closed_ms: int
    began_ms: int
    has_restarted: bool

    @property
    def is_long(self) -> bool:
        return self.began_ms - self.closed_ms >= _BREAK_MS


class TimeEvidence:
    """A snapshot's evidence about the times of its taps."""

    def __init__(self, holdings: Holdings) -> None:
        self._holdings = holdings
        self._cards = holdings.views.cards
        self._reports = ClockReports(holdings)
        self._breaks = cache(self._find_breaks)
        self._previous_ms = cache(self._find_previous_ms)

    def stamp(self, card: bytes, tap: Transaction) -> Stamp:
        log_id = self._cards.log_id(tap)
        time_ms = self._cards.time_ms(card, tap)
        return Stamp(
            device=self._holdings.geneses[log_id].certificate,
            time_ms=time_ms,
            may_be_slow=self._has_skipped_break(log_id) or self._precedes_earlier_tap(log_id, tap.seq, time_ms),
            may_be_fast=self._follows_later_tap(card, tap, time_ms),
        )

    def may_follow(self, stamp: Stamp, other: Stamp) -> bool:
        """Return True if `stamp` is later than `other`, or is earlier only by an unreliable time."""
        if stamp.time_ms > other.time_ms:
            return True
        if stamp.device == other.device and not stamp.may_be_slow:
            return False  # One clock orders its own entries, however far ahead it is.
        if stamp.may_be_slow or other.may_be_fast:
            return True
        lag_ms = self._reports.lag_ms(stamp.device, stamp.time_ms, other.device, other.time_ms)
        return lag_ms > CLOCK_SKEW_MS_MAX and stamp.time_ms + lag_ms > other.time_ms

    # -- The chip's order ------------------------------------------------------------------------------------------

    def _precedes_earlier_tap(self, log_id: bytes, seq: int, time_ms: int) -> bool:
        """Another tap's contradiction counts too, unless the clock has caught up with it by `time_ms`."""
        for card, tap_id, tap_ms in self._taps_around(log_id, seq):
            if self._previous_ms(card, tap_id) > max(tap_ms, time_ms) + CLOCK_SKEW_MS_MAX:
                return True
        return False

    def _taps_around(self, log_id: bytes, seq: int) -> Iterator[tuple[bytes, bytes, int]]:
        """Yield the wristband, id and time of the tap at `seq`, and of its neighbours."""
        for batch in self._holdings.batches(log_id, max(1, seq - _NEIGHBOURS), seq + _NEIGHBOURS):
            for *_, time_ms, kind, body in batch.fields:
                if kind == Kind.TAP:
                    with suppress(PeerError):
                        tap = decode_tap(body)
                        yield decode_record(tap.written[:RECORD_BYTES]).card, tap.tap_id, time_ms

    def _find_previous_ms(self, card: bytes, tap_id: bytes) -> int:
        """Return the latest time of the valid taps that led up to this one, or 0."""
        account = self._cards.account(card)
        consumed = next((tap.consumed for tap in account.counted if tap.tap_id == tap_id), None)
        if consumed is None:
            return 0
        earlier = ancestry(consumed, {tap.written: tap for tap in account.history})
        return max((self._cards.time_ms(card, tap) for tap in account.counted if tap.written in earlier), default=0)

    def _follows_later_tap(self, card: bytes, tap: Transaction, time_ms: int) -> bool:
        children = index_by_record_read(self._cards.account(card).history)
        later = (follower for follower in walk_branch(tap, children) if follower.is_posted)
        return any(self._cards.time_ms(card, follower) < time_ms - CLOCK_SKEW_MS_MAX for follower in later)

    # -- The night's number ----------------------------------------------------------------------------------------

    def _has_skipped_break(self, log_id: bytes) -> bool:
        """A bar that stays switched on may really sell through the others' break."""
        genesis = self._holdings.geneses[log_id]
        breaks = self._breaks(stated_night(genesis) or 1)
        own = breaks.get(genesis.certificate.serial)
        if own is None or own.is_long or not own.has_restarted:
            return False
        others_began_ms = min((other.began_ms for other in breaks.values() if other.is_long), default=0)
        has_gone_back = own.began_ms < own.closed_ms - CLOCK_SKEW_MS_MAX
        return has_gone_back or own.began_ms < others_began_ms - _EARLY_MS

    def _find_breaks(self, night: int) -> dict[int, _Break]:
        serials = (device.serial for device in self._holdings.views.devices.all())
        return {serial: found for serial in serials if (found := self._find_break(serial, night))}

    def _find_break(self, serial: int, night: int) -> _Break | None:
        """Return None unless the register has closed an earlier night, and has begun this one."""
        view = self._holdings.views.closes
        marks = view.marks(serial)
        closes = [mark for mark in marks if mark.body.event is NightEvent.CLOSED and mark.body.night < night]
        openings = [mark for mark in marks if mark.body.event is NightEvent.OPENED and mark.body.night == night]
        # Staff may open the next night before they go home, so its first sale says more.
        began_ms = self._first_sale_ms(serial, night) or max((mark.time_ms for mark in openings), default=None)
        if not closes or began_ms is None:
            return None
        close = max(closes, key=lambda mark: (mark.body.night, mark.time_ms))
        geneses = (view.geneses[log_id] for log_id in view.logs(serial))
        starts_ms = (genesis.time_ms for genesis in geneses if genesis.lane is Lane.TELEMETRY)
        # Each process has a control log and a telemetry log of its own.
        has_restarted = any(mark.log_id != close.log_id for mark in openings)
        has_restarted |= any(close.time_ms < start_ms <= began_ms + CLOCK_SKEW_MS_MAX for start_ms in starts_ms)
        return _Break(close.time_ms, began_ms, has_restarted)

    def _first_sale_ms(self, serial: int, night: int) -> int | None:
        """Return when the register's first log with sales of this night begins, or else its last with any entry."""
        view = self._holdings.views.closes
        logs = [log_id for log_id in view.money_logs(serial) if stated_night(view.geneses[log_id]) == night]
        if not logs:
            return None
        log_id = next(filter(view.has_sales, logs), logs[-1])
        return next((batch.fields[0][TIME_MS] for batch in self._holdings.batches(log_id, 1, 1)), None)
