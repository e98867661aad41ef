"""LATENCY: statistics over the tap timings that readers log (:mod:`mesh.payments.entries.latency_body`).

Histograms give the quantiles. Tail latency is explained from the slowest tap of each entry, which is logged in full.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from mesh.core.kinds import Kind
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.latency_body import (
    CAUSES,
    STAGES,
    Distribution,
    LatencyBody,
    Measure,
    TapTimes,
    decode_latency,
)

TAIL_QUANTILE: Final = 0.99


class TailCause(Struct, frozen=True):
    """A stage or cause of delay, the number of slow taps attributed to it, and their total excess over the median."""

    measure: Measure
    taps: int
    excess_us: int


class LatencyStats:
    """The merged timings of one or more readers."""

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
        """The number of approved taps."""
        return self.count(Measure.TOTAL)

    def count(self, measure: Measure) -> int:
        """Return the number of samples of this measure."""
        return self._distribution(measure).count

    def quantile_us(self, measure: Measure, quantile: float) -> float:
        return self._distribution(measure).quantile_us(quantile)

    def tail(self) -> list[TailCause]:
        """Return the causes of the taps at or above `TAIL_QUANTILE`, most frequent first."""
        medians = {measure: samples.quantile_us(0.5) for measure, samples in self.distributions.items()}
        slow_us = self.quantile_us(Measure.TOTAL, TAIL_QUANTILE)
        excesses: dict[Measure, list[int]] = {}
        # Quantiles are approximate, so a tap can reach the tail without exceeding the median. Skip those.
        for tap in self.slowest:
            if tap.total_us >= slow_us and tap.total_us > medians.get(Measure.TOTAL, 0):
                measure, excess_us = attribute_delay(tap, medians)
                excesses.setdefault(measure, []).append(excess_us)
        causes = [TailCause(measure, len(excess), sum(excess)) for measure, excess in excesses.items()]
        return sorted(causes, key=lambda cause: (-cause.taps, -cause.excess_us, cause.measure))

    def _distribution(self, measure: Measure) -> Distribution:
        return self.distributions.get(measure) or Distribution()


def attribute_delay(tap: TapTimes, usual: Mapping[Measure, float]) -> tuple[Measure, int]:
    """Return the main reason why a tap was slower than the medians in `usual`, and its excess in microseconds.

    A cause of delay is chosen if it explains at least half of the excess; otherwise the stage with the largest excess.
    """
    excess_us = tap.total_us - usual.get(Measure.TOTAL, 0)
    cause, explained_us = _largest_excess(CAUSES, tap, usual)
    if 2 * explained_us < excess_us:
        cause, explained_us = _largest_excess(STAGES, tap, usual)
    return cause, round(explained_us)


def _largest_excess(
    measures: Sequence[Measure], tap: TapTimes, medians: Mapping[Measure, float]
) -> tuple[Measure, float]:
    excesses = ((measure, tap.durations_us.get(measure, 0) - medians.get(measure, 0)) for measure in measures)
    return max(excesses, key=lambda pair: pair[1])


def _show(body: LatencyBody) -> dict[str, DisplayValue]:
    """Show the sample count, the median and the slowest tap's duration for each known measure."""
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


LATENCY: Final = EntryDefinition(Kind.LATENCY, None, decode_latency, _show)
