"""Statistics over simulated clones: detection times, settlement delays and money in transit."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from math import ceil, inf
from statistics import fmean
from typing import Final, NamedTuple

from mesh.office.planning.clone import CloneSample, sample_seed, simulate_clone
from mesh.office.planning.plan import VenuePlan

SLOWEST_FRACTION: Final = 0.05
"""The tail of detection times that is examined to find the slowest zones."""
WINDOW_S: Final = 3600.0
"""Money in transit is reported relative to the revenue of this period at the peak rate."""


class Quantiles(NamedTuple):
    """Nearest-rank quantiles. Values may be `inf`."""

    p50: float
    p99: float
    worst: float

    @classmethod
    def of(cls, values: Iterable[float]) -> Quantiles:
        ranked = sorted(values)
        return cls(_quantile(ranked, 0.50), _quantile(ranked, 0.99), ranked[-1])


@dataclass(frozen=True, slots=True)
class CloneFigures:
    """Statistics for a group of samples. :class:`CloneSample` defines the measurements."""

    clones: int
    refused_at_once: float
    """Fraction of clones declined at their first tap."""
    never_everywhere: float
    """Fraction of clones that at least one reader never detects."""
    first_bar_s: Quantiles
    both_bars_s: Quantiles
    every_reader_s: Quantiles
    taps: Quantiles
    spent_minor: Quantiles

    @classmethod
    def of(cls, samples: Sequence[CloneSample]) -> CloneFigures:
        return cls(
            clones=len(samples),
            refused_at_once=sum(sample.refused_at_once for sample in samples) / len(samples),
            never_everywhere=sum(sample.every_reader_s == inf for sample in samples) / len(samples),
            first_bar_s=Quantiles.of(sample.first_bar_s for sample in samples),
            both_bars_s=Quantiles.of(sample.both_bars_s for sample in samples),
            every_reader_s=Quantiles.of(sample.every_reader_s for sample in samples),
            taps=Quantiles.of(sample.taps for sample in samples),
            spent_minor=Quantiles.of(sample.spent_minor for sample in samples),
        )


@dataclass(frozen=True, slots=True)
class CloneGroups:
    """Statistics overall and by whether the two readers share a zone. An empty group is None."""

    overall: CloneFigures
    same_zone: CloneFigures | None
    across_zones: CloneFigures | None


@dataclass(frozen=True, slots=True)
class LastZone:
    """The fraction of the slowest clones that `zone` was the last to detect."""

    zone: str
    fraction: float


def draw_samples(plan: VenuePlan, seed: int, samples: int) -> Iterator[CloneSample]:
    """Generate samples lazily, so that the caller can report progress."""
    return (simulate_clone(plan, sample_seed(seed, number)) for number in range(samples))


def group_clones(samples: Sequence[CloneSample]) -> CloneGroups:
    same = [sample for sample in samples if sample.first_zone == sample.second_zone]
    across = [sample for sample in samples if sample.first_zone != sample.second_zone]
    return CloneGroups(
        overall=CloneFigures.of(samples),
        same_zone=CloneFigures.of(same) if same else None,
        across_zones=CloneFigures.of(across) if across else None,
    )


def last_zones(samples: Sequence[CloneSample]) -> tuple[LastZone, ...]:
    """Rank the zones by how often they are the last to detect one of the slowest clones."""
    slowest = sorted(samples, key=lambda sample: -sample.every_reader_s)[: ceil(len(samples) * SLOWEST_FRACTION)]
    counted = Counter(sample.last_zone for sample in slowest)
    ranked = sorted(counted.items(), key=lambda item: (-item[1], item[0]))
    return tuple(LastZone(zone, count / len(slowest)) for zone, count in ranked)


def _quantile(ranked: Sequence[float], fraction: float) -> float:
    return ranked[max(0, ceil(fraction * len(ranked)) - 1)]


@dataclass(frozen=True, slots=True)
class MoneyFigures:
    """Delays in seconds from a tap, and the fractions of the last peak hour's revenue that are still in transit."""

    to_gateway_s: Quantiles
    never_at_gateway: float
    """Fraction of taps that never reach a gateway."""
    second_copy_s: Quantiles
    """Time until a tap is replicated to a second device."""
    hour_minor: int
    """Revenue per hour at the peak."""
    not_at_gateway: float
    on_one_device: float

    @property
    def not_at_gateway_minor(self) -> int:
        return round(self.not_at_gateway * self.hour_minor)

    @property
    def on_one_device_minor(self) -> int:
        return round(self.on_one_device * self.hour_minor)


def money_figures(plan: VenuePlan, samples: Sequence[CloneSample]) -> MoneyFigures:
    """Compute settlement statistics from each sample's genuine tap, an ordinary sale at a uniformly drawn reader."""
    sales_per_hour = plan.readers * plan.money.sales_per_reader_minute * 60
    return MoneyFigures(
        to_gateway_s=Quantiles.of(sample.settled_s for sample in samples),
        never_at_gateway=sum(sample.settled_s == inf for sample in samples) / len(samples),
        second_copy_s=Quantiles.of(sample.unreplicated_s for sample in samples),
        hour_minor=round(sales_per_hour * plan.money.sale_minor),
        not_at_gateway=_in_transit_fraction([sample.settled_s for sample in samples]),
        on_one_device=_in_transit_fraction([sample.unreplicated_s for sample in samples]),
    )


def _in_transit_fraction(delays_s: Iterable[float]) -> float:
    """Apply Little's law: at a steady rate, E[min(delay, window)] / window of the window's revenue is in transit."""
    return fmean(min(delay_s, WINDOW_S) / WINDOW_S for delay_s in delays_s)
