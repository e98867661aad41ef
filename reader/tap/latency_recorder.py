"""Per-stage timing of taps. During a tap it only reads the clock; durations are computed later.

Timings are buffered until :mod:`reader.program.telemetry` takes them. Until then a page can still report when it
actually painted the result.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from mesh.limits import LATENCY_TAPS_MAX
from mesh.payments.entries.latency_body import Measure, TapTimes
from mesh.shell.monitoring.samples import Histogram
from mesh.shell.system.tap_delays import TapDelays

STORAGE_STAGES: Final = frozenset({Measure.INTENT, Measure.COMMIT})
"""Stages that write to disk. A tap that reached neither has no disk measurement."""
TAP_BUCKETS_S: Final = (0.025, 0.05, 0.1, 0.15, 0.2, 0.3, 0.5, 1.0, 2.0)
"""The histograms' bounds. The target for a tap is 200 ms."""


@dataclass(slots=True)
class _TapTiming:
    marks: list[tuple[Measure | None, int]]
    """Each completed stage with its end time. The first mark is the poll that detected the wristband."""
    stalls: TapDelays
    collected_us: int
    radio_us: int = 0
    tap_id: bytes = b""
    ended: Measure = Measure.UNFINISHED
    """The measure that receives the total duration: `TOTAL`, `REFUSED` or `UNFINISHED`."""
    painted: bool = False
    """True once a page has reported its paint time."""
    is_in_histogram: bool = False

    @property
    def total_us(self) -> int:
        return self.marks[-1][1] - self.marks[0][1]

    def stages_us(self) -> dict[int, int]:
        """Return the stages in order. A write that begins before the intent is durable has two parts."""
        stages = Counter[int]()
        for (_, before), (stage, at) in pairwise(self.marks):
            assert stage is not None
            stages[stage] += at - before
        return dict(sorted(stages.items()))

    def times(self) -> TapTimes:
        durations = self.stages_us()
        if durations.keys() & STORAGE_STAGES:
            durations[Measure.DISK] = self.stalls.disk_us
            durations[Measure.STORE] = self.stalls.store_us
        durations[Measure.LOOP] = self.stalls.loop_us
        durations[Measure.COLLECTOR] = self.collected_us
        durations[Measure.VIEWS] = self.stalls.views_us
        durations[self.ended] = self.total_us
        if self.ended is Measure.TOTAL:
            durations[Measure.OWN] = self.total_us - self.radio_us - self.stalls.disk_us
        return TapTimes(self.tap_id, {measure: max(0, us) for measure, us in durations.items()})


class LatencyRecorder:
    """Tap timings of one reader. `now_us` is monotonic; `collected_us` is the cumulative garbage collection time."""

    def __init__(self, now_us: Callable[[], int], collected_us: Callable[[], int] = lambda: 0) -> None:
        self.on_tap_ended: Callable[[], None] = lambda: None
        self._now_us, self._collected_us = now_us, collected_us
        self._current: _TapTiming | None = None
        self._taps: deque[_TapTiming] = deque(maxlen=LATENCY_TAPS_MAX)
        self._histograms = {
            ended: Histogram(TAP_BUCKETS_S) for ended in (Measure.TOTAL, Measure.REFUSED, Measure.UNFINISHED)
        }

    def begin(self, began_us: int) -> TapDelays:
        """Start timing a wristband that answered the poll at `began_us`. Return the accumulator for its waits."""
        stalls = TapDelays(self._now_us)
        self._current = _TapTiming([(None, began_us)], stalls, self._collected_us())
        return stalls

    @property
    def stalls(self) -> TapDelays | None:
        """The waits of the current tap, or None between taps."""
        return None if self._current is None else self._current.stalls

    def mark(self, stage: Measure, at_us: int | None = None) -> None:
        """Record the end of a stage, now or at `at_us`. Ignored between taps."""
        if self._current is not None:
            self._current.marks.append((stage, self._now_us() if at_us is None else at_us))

    def add_radio_time(self, microseconds: int) -> None:
        """Add time spent on the radio, which is excluded from the reader's own latency."""
        if self._current is not None:
            self._current.radio_us += microseconds

    def stages_ms(self) -> dict[str, float]:
        """Return the stage durations of the current tap, in order."""
        stages = {} if self._current is None else self._current.stages_us()
        return {Measure(stage).name.lower(): us / 1000 for stage, us in stages.items()}

    def mark_decided(self, tap_id: bytes, ended: Measure) -> None:
        """Record the result that is about to be displayed: `TOTAL` (green), `REFUSED` or `UNFINISHED`."""
        tap = self._current
        if tap is not None:
            tap.tap_id, tap.ended = tap_id, ended
            self.mark(Measure.PAINTED)
            self._taps.append(tap)

    def mark_shown(self) -> None:
        """Record that the displays have the result. This is the paint time unless a page reports one."""
        tap = self._current
        if tap is not None and tap.tap_id:
            self._current = None
            tap.collected_us = self._collected_us() - tap.collected_us
            if not tap.painted:
                tap.marks[-1] = (Measure.PAINTED, self._now_us())
            self.on_tap_ended()

    def end(self) -> None:
        """End the presentation. A balance enquiry has no result and is not measured."""
        self._current = None

    def mark_painted(self, tap_id: bytes, at_us: int) -> None:
        """Record a page's paint time on the monotonic clock. Unknown taps and impossible times are ignored."""
        for tap in reversed(self._taps):
            if tap.tap_id == tap_id:
                if tap.marks[-2][1] <= at_us <= self._now_us():
                    tap.marks[-1], tap.painted = (Measure.PAINTED, at_us), True
                return

    @property
    def pending_count(self) -> int:
        return len(self._taps)

    def histograms(self) -> Mapping[Measure, Histogram]:
        """Return the total durations of all taps since the start, in seconds, by how they ended."""
        self._update_histograms(tap for tap in self._taps if tap is not self._current)
        return self._histograms

    def _update_histograms(self, taps: Iterable[_TapTiming]) -> None:
        for tap in taps:
            if not tap.is_in_histogram:
                tap.is_in_histogram = True
                self._histograms[tap.ended].observe(max(0, tap.total_us) / 1e6)

    def take(self) -> list[TapTimes]:
        """Remove and return the buffered timings: the newest `LATENCY_TAPS_MAX` at most."""
        self._update_histograms(self._taps)
        taps = [tap.times() for tap in self._taps]
        self._taps.clear()
        return taps
