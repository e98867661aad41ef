"""How long each stage of each tap took, and what held it up. Nothing is worked out in a tap: it only reads the clock.

The marks of one presentation of a wristband begin with the poll that it answered. Those of the last taps are kept until
somebody takes them (:mod:`reader.program.telemetry`); until then a screen may say when it had really painted them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from mesh.entries.latency_body import Measure, TapTimes
from mesh.limits import LATENCY_TAPS_MAX
from mesh.shell.system.tap_delays import TapDelays

STORAGE_STAGES: Final = frozenset({Measure.INTENT, Measure.COMMIT})
"""Stages in which something is stored. A tap that reached neither says nothing about the disk."""


@dataclass(slots=True)
class _TapTiming:
    """One presentation of a wristband."""

    marks: list[tuple[Measure | None, int]]
    """Which stage was through, and when; the first is the poll."""
    stalls: TapDelays
    collected_us: int
    radio_us: int = 0
    tap_id: bytes = b""
    ended: Measure = Measure.UNFINISHED
    """`TOTAL`, `REFUSED` or `UNFINISHED`: what the time of the whole presentation counts as."""
    painted: bool = False
    """A screen said when it had painted it."""

    def stages_us(self) -> dict[int, int]:
        return {stage: at - before for (_, before), (stage, at) in pairwise(self.marks) if stage is not None}

    def times(self) -> TapTimes:
        total_us = self.marks[-1][1] - self.marks[0][1]
        durations = self.stages_us()
        if durations.keys() & STORAGE_STAGES:
            durations[Measure.DISK] = self.stalls.disk_us
            durations[Measure.STORE] = self.stalls.store_us
        durations[Measure.LOOP] = self.stalls.loop_us
        durations[Measure.COLLECTOR] = self.collected_us
        durations[Measure.VIEWS] = self.stalls.views_us
        durations[self.ended] = total_us
        if self.ended is Measure.TOTAL:
            durations[Measure.OWN] = total_us - self.radio_us - self.stalls.disk_us
        return TapTimes(self.tap_id, {measure: max(0, us) for measure, us in durations.items()})


class LatencyRecorder:
    """One per terminal. `now_us` is its monotonic clock, `collected_us` says how long garbage was collected so far."""

    def __init__(self, now_us: Callable[[], int], collected_us: Callable[[], int] = lambda: 0) -> None:
        self.on_tap_ended: Callable[[], None] = lambda: None
        """Called after each tap."""
        self._now_us, self._collected_us = now_us, collected_us
        self._current: _TapTiming | None = None
        self._taps: deque[_TapTiming] = deque(maxlen=LATENCY_TAPS_MAX)

    # -- While a wristband is there --------------------------------------------------------------------------------

    def begin(self, began_us: int) -> TapDelays:
        """A wristband answered the poll of `began_us`; returns what everything done for its tap adds its waits to."""
        stalls = TapDelays(self._now_us)
        self._current = _TapTiming([(None, began_us)], stalls, self._collected_us())
        return stalls

    @property
    def stalls(self) -> TapDelays | None:
        """What the tap waited for so far; None where there is none."""
        return None if self._current is None else self._current.stalls

    def mark(self, stage: Measure, at_us: int | None = None) -> None:
        """A stage is through, now or at `at_us`. What staff sets off without a wristband has no stages."""
        if self._current is not None:
            self._current.marks.append((stage, self._now_us() if at_us is None else at_us))

    def add_radio_time(self, microseconds: int) -> None:
        """The antenna was busy for this long: the wristband's time, not ours."""
        if self._current is not None:
            self._current.radio_us += microseconds

    def stages_ms(self) -> dict[str, float]:
        """How long each stage of the current tap took, in the order in which they came."""
        stages = {} if self._current is None else self._current.stages_us()
        return {Measure(stage).name.lower(): us / 1000 for stage, us in stages.items()}

    def mark_decided(self, tap_id: bytes, ended: Measure) -> None:
        """How it ended is known, and is about to be shown: `TOTAL` (green), `REFUSED` or `UNFINISHED`."""
        tap = self._current
        if tap is not None:
            tap.tap_id, tap.ended = tap_id, ended
            self.mark(Measure.PAINTED)
            self._taps.append(tap)

    def mark_shown(self) -> None:
        """The screen was told; unless it says more, that is when it was painted."""
        tap = self._current
        if tap is not None and tap.tap_id:
            self._current = None
            tap.collected_us = self._collected_us() - tap.collected_us
            if not tap.painted:
                tap.marks[-1] = (Measure.PAINTED, self._now_us())
            self.on_tap_ended()

    def end(self) -> None:
        """The wristband was dealt with. If no order had to do with it, it was only looked at: that is not measured."""
        self._current = None

    # -- Afterwards ------------------------------------------------------------------------------------------------

    def mark_painted(self, tap_id: bytes, at_us: int) -> None:
        """A screen had painted how this tap ended at `at_us`, monotonic microseconds.

        A tap that is not known any more, or a time at which that cannot have been, changes nothing.
        """
        for tap in reversed(self._taps):
            if tap.tap_id == tap_id:
                if tap.marks[-2][1] <= at_us <= self._now_us():
                    tap.marks[-1], tap.painted = (Measure.PAINTED, at_us), True
                return

    @property
    def pending_count(self) -> int:
        """Taps that nobody has taken yet."""
        return len(self._taps)

    def take(self) -> list[TapTimes]:
        """The taps since this was last asked; of more than `LATENCY_TAPS_MAX` the oldest are forgotten."""
        taps = [tap.times() for tap in self._taps]
        self._taps.clear()
        return taps
