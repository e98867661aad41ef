"""Metric definitions and their samples. Programs use these whether or not prometheus-client is loaded."""

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import accumulate


class MetricType(Enum):
    COUNTER = auto()
    GAUGE = auto()
    HISTOGRAM = auto()


class Histogram:
    """Counts of observations by bucket. `bounds` are the ascending, inclusive upper bounds of the finite buckets."""

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.sum = 0.0
        self._counts = [0] * (len(bounds) + 1)

    def observe(self, value: float) -> None:
        self._counts[bisect_left(self.bounds, value)] += 1
        self.sum += value

    def cumulative_counts(self) -> list[int]:
        """Return the number of observations up to each bound, followed by their total."""
        return list(accumulate(self._counts))


@dataclass(frozen=True, slots=True)
class Metric:
    """A metric's definition. Values are in base units, and each label has a bounded set of values."""

    name: str
    description: str
    labels: tuple[str, ...] = ()
    type: MetricType = MetricType.GAUGE

    def sample(self, value: float | Histogram, *labels: str) -> Sample:
        """Return a sample with the values of the labels, in the order of their definition."""
        assert len(labels) == len(self.labels), f"{self.name} has the labels {self.labels}"
        return Sample(self, labels, value)


@dataclass(frozen=True, slots=True)
class Sample:
    metric: Metric
    labels: tuple[str, ...]
    value: float | Histogram
