"""LATENCY: how long the stages of a reader's taps took."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.kinds import Kind
from mesh.entries.definition import DisplayValue, EntryDefinition
from mesh.entries.latency_body import CAUSES, STAGES, Distribution, LatencyBody, Measure, TapTimes, decode_latency

TAIL_QUANTILE: Final = 0.99


@dataclass(frozen=True, slots=True)
class TailCause:
    """What made taps slow: how many of the tail, and by how much more than usual in all."""

    measure: Measure
    taps: int
    excess_us: int


class LatencyStats:
    """The taps of one reader, or of all: a distribution for each measure."""

    def __init__(self) -> None:
        self.distributions: dict[Measure, Distribution] = {}
        self.slowest: list[TapTimes] = []

    def add(self, body: LatencyBody) -> None:
        for measure, bins in body.bins.items():
            if measure in Measure.__members__.values():
                self.distributions.setdefault(Measure(measure), Distribution()).add_bins(bins)
        if body.slowest is not None:
            self.slowest.append(body.slowest)

    @property
    def taps(self) -> int:
        """How many ended green."""
        return self.count(Measure.TOTAL)

    def count(self, measure: Measure) -> int:
        """How many taps have this measure."""
        return self._distribution(measure).count

    def quantile_us(self, measure: Measure, quantile: float) -> float:
        return self._distribution(measure).quantile_us(quantile)

    def tail(self) -> list[TailCause]:
        """What made the slowest taps slow, the most frequent first."""
        usual = {measure: one.quantile_us(0.5) for measure, one in self.distributions.items()}
        slow_us = self.quantile_us(Measure.TOTAL, TAIL_QUANTILE)
        found: dict[Measure, list[int]] = {}
        # The median is of a bin, a tap is exact: one that is as slow as all others has no excess to explain.
        for tap in self.slowest:
            if tap.total_us >= slow_us and tap.total_us > usual.get(Measure.TOTAL, 0):
                measure, excess_us = attribute_delay(tap, usual)
                found.setdefault(measure, []).append(excess_us)
        blamed = [TailCause(measure, len(excess), sum(excess)) for measure, excess in found.items()]
        return sorted(blamed, key=lambda one: (-one.taps, -one.excess_us, one.measure))

    def _distribution(self, measure: Measure) -> Distribution:
        return self.distributions.get(measure) or Distribution()


def attribute_delay(tap: TapTimes, usual: Mapping[Measure, float]) -> tuple[Measure, int]:
    """What one slow tap had more of than the median tap, and how many microseconds more."""
    excess_us = tap.total_us - usual.get(Measure.TOTAL, 0)
    cause, more_us = _largest_excess(CAUSES, tap, usual)
    if 2 * more_us < excess_us:
        cause, more_us = _largest_excess(STAGES, tap, usual)
    return cause, round(more_us)


def _largest_excess(
    measures: Sequence[Measure], tap: TapTimes, usual: Mapping[Measure, float]
) -> tuple[Measure, float]:
    more: Iterable[tuple[Measure, float]] = (
        (measure, tap.durations_us.get(measure, 0) - usual.get(measure, 0)) for measure in measures
    )
    return max(more, key=lambda one: one[1])


def _show(body: LatencyBody) -> dict[str, DisplayValue]:
    """Microseconds of each measure this program knows: of half the taps at most, and of the slowest tap."""
    latency = LatencyStats()
    latency.add(body)
    slowest = {} if body.slowest is None else body.slowest.durations_us
    return {
        measure.name.lower(): {
            "taps": distribution.count,
            "p50_us": round(distribution.quantile_us(0.5)),
            "slowest_tap_us": slowest.get(measure),
        }
        for measure, distribution in latency.distributions.items()
    }


LATENCY: Final = EntryDefinition(Kind.LATENCY, None, lambda body, root: decode_latency(body), _show)
