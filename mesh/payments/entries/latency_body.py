"""The body of a LATENCY entry: a histogram for each stage of a tap and each cause of delay.

::

    body    = [1, [[measure, [bin, count, step, count, ...]], ...], slowest]
    slowest = [tap id, [[measure, microseconds], ...]] or null

Measures and bins are in ascending order, and bins are delta-encoded. Bin `b` counts durations in (g^(b-1), g^b]
microseconds, where g = 1.02 / 0.98. This is a DDSketch (Masson, Rim and Lee, VLDB 2019) with 2 % relative accuracy, so
histograms merge exactly by adding counts. The slowest tap is included because histograms cannot explain a single tap.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from enum import IntEnum
from itertools import pairwise
from typing import Final

from ddsketch.ddsketch import BaseDDSketch
from ddsketch.mapping import LogarithmicMapping
from ddsketch.store import DenseStore
from msgspec import Struct, field

from mesh.core.codec import Value, decode_array, decode_unchecked, encode
from mesh.errors import PeerError
from mesh.limits import LATENCY_BODY_BYTES_MAX, LATENCY_MEASURES_MAX, LATENCY_TAPS_MAX, LATENCY_US_MAX
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.tap_body import TAP_ID_BYTES

LATENCY_VERSION: Final = 1
RELATIVE_ACCURACY: Final = 0.02


class Measure(IntEnum):
    """A timed part of a tap. The numbers are stored and must not change; unknown ones are kept but not displayed."""

    # Consecutive stages, which add up to the total.
    SENSE = 0
    """From the start of the successful poll to the wristband's response."""
    READ = 1
    VERIFY = 2
    RISK = 3
    SEAL = 4
    INTENT = 5
    WRITE = 6
    READ_BACK = 7
    COMMIT = 8
    PAINTED = 9
    """Until the screen displayed the result."""

    # Causes of delay, which overlap the stages.
    DISK = 32
    """Syncing the tap's intent and entry to disk."""
    STORE = 33
    """Waiting for another write to the device's own store."""
    LOOP = 34
    """Waiting for the event loop after a stage had finished."""
    COLLECTOR = 35
    """Garbage collection."""
    VIEWS = 36
    """Waiting while replicated entries were folded into the views."""

    # Sums.
    TOTAL = 64
    """An approved tap."""
    REFUSED = 65
    """A declined tap."""
    OWN = 66
    """Software overhead: the total minus the time spent on the wristband and the disk."""
    UNFINISHED = 67
    """A tap that left its order pending: it was interrupted, or needs an online check or a staff decision."""


STAGES: Final = tuple(measure for measure in Measure if measure < Measure.DISK)
CAUSES: Final = tuple(measure for measure in Measure if Measure.DISK <= measure < Measure.TOTAL)

_MAPPING: Final = LogarithmicMapping(RELATIVE_ACCURACY)
_BIN_MAX: Final = int(_MAPPING.key(LATENCY_US_MAX))


class BadLatency(PeerError):
    """Malformed LATENCY entry body."""


class Distribution:
    """A mergeable sketch of durations, whose quantiles have a relative error of at most 2 %."""

    def __init__(self) -> None:
        self._store = DenseStore()
        self._sketch = BaseDDSketch(_MAPPING, self._store, DenseStore(), 0.0)

    def add(self, microseconds: int, count: int = 1) -> None:
        """Record a duration, clamped to between 1 and `LATENCY_US_MAX` microseconds."""
        self._sketch.add(min(max(1, microseconds), LATENCY_US_MAX), count)

    def add_bins(self, bins: Mapping[int, int]) -> None:
        """Merge the :meth:`bins` of another distribution."""
        for index, count in bins.items():
            self._sketch.add(_MAPPING.value(index), count)

    def bins(self) -> dict[int, int]:
        """Return the count of each non-empty bin, in ascending order."""
        counts = enumerate(self._store.bins, self._store.offset)
        return {index: int(count) for index, count in counts if count}

    @property
    def count(self) -> int:
        return int(self._sketch.count)

    def quantile_us(self, quantile: float) -> float:
        """Return the duration at a quantile between 0 and 1, or 0 without samples.

        >>> taps = Distribution()
        >>> for milliseconds in range(1, 101):
        ...     taps.add(1000 * milliseconds)
        >>> round(taps.quantile_us(0.5) / 1000)
        50
        """
        return float(self._sketch.get_quantile_value(quantile) or 0.0)


class TapTimes(Struct, frozen=True):
    """The durations of a single tap, by :class:`Measure`."""

    tap_id: bytes
    durations_us: Mapping[int, int]

    @property
    def total_us(self) -> int:
        return self.durations_us.get(Measure.TOTAL, 0)


class LatencyBody(Struct, frozen=True):
    bins: Mapping[int, Mapping[int, int]] = field(default_factory=dict)
    """Counts by measure and bin."""
    slowest: TapTimes | None = None
    """The slowest approved tap."""

    def encode(self) -> bytes:
        measures: Value = [[int(measure), _flatten_bins(bins)] for measure, bins in sorted(self.bins.items())]
        slowest: Value = None
        if self.slowest is not None:
            slowest = [
                self.slowest.tap_id,
                [[int(measure_id), us] for measure_id, us in sorted(self.slowest.durations_us.items())],
            ]
        return encode([LATENCY_VERSION, measures, slowest])


def summarise_taps(taps: Iterable[TapTimes]) -> LatencyBody:
    """Build a body from at most `LATENCY_TAPS_MAX` taps."""
    distributions: dict[int, Distribution] = {}
    slowest: TapTimes | None = None
    for tap in taps:
        for measure, microseconds in tap.durations_us.items():
            distributions.setdefault(measure, Distribution()).add(microseconds)
        if tap.total_us > (slowest.total_us if slowest else 0):
            slowest = tap
    return LatencyBody({measure: samples.bins() for measure, samples in distributions.items()}, slowest)


def decode_latency(body: bytes) -> LatencyBody:
    """Decode and validate a LATENCY body, or raise `PeerError`."""
    match decode_array(body, bytes_max=LATENCY_BODY_BYTES_MAX):
        case [int(version), list(measures), slowest] if version == LATENCY_VERSION:
            bins = {measure: _parse_bins(flat) for measure, flat in _parse_measures(measures)}
            return LatencyBody(bins, _parse_slowest(slowest))
        case _:
            raise BadLatency("a LATENCY body must be [1, histograms, slowest tap]")


def decode_total_bins(body: bytes) -> dict[int, int]:
    """Return the histogram of approved taps, empty if it is missing or malformed. Nothing else is validated."""
    with suppress(PeerError):
        match decode_unchecked(body):
            case [version, list(measures), _] if version == LATENCY_VERSION:
                for item in measures:
                    if type(item) is list and item[:1] == [Measure.TOTAL]:
                        return _parse_bins(item[-1])
    return {}


def _parse_measures(items: Sequence[Value]) -> list[tuple[int, Value]]:
    """Parse [measure, value] pairs, whose measures must be strictly ascending."""
    if len(items) > LATENCY_MEASURES_MAX:
        raise BadLatency(f"a LATENCY body must have at most {LATENCY_MEASURES_MAX} measures")
    pairs: list[tuple[int, Value]] = []
    for item in items:
        match item:
            case [measure, value] if type(measure) is int and measure >= 0:
                pairs.append((measure, value))
            case _:
                raise BadLatency("a measure must be [number, value]")
    if any(measure >= following for (measure, _), (following, _) in pairwise(pairs)):
        raise BadLatency("measures must be in ascending order")
    return pairs


def _flatten_bins(bins: Mapping[int, int]) -> list[int]:
    flat, previous = [], 0
    for index, count in sorted(bins.items()):
        flat += [index - previous, count]
        previous = index
    return flat


def _parse_bins(flat: Value) -> dict[int, int]:
    if type(flat) is not list or not flat or len(flat) % 2 or {type(number) for number in flat} != {int}:
        raise BadLatency("a histogram must be a list of steps and counts")
    numbers = [number for number in flat if type(number) is int]
    bins: dict[int, int] = {}
    index = 0
    for step, count in zip(numbers[::2], numbers[1::2], strict=True):
        if count < 1 or step < 0 or (step == 0 and bins):
            raise BadLatency("histogram bins must be non-empty and in ascending order")
        index += step
        bins[index] = count
    if index > _BIN_MAX or sum(bins.values()) > LATENCY_TAPS_MAX:
        raise BadLatency(f"a histogram must not exceed {LATENCY_TAPS_MAX} taps or {LATENCY_US_MAX} microseconds")
    return bins


def _parse_slowest(value: Value) -> TapTimes | None:
    match value:
        case None:
            return None
        case [bytes(tap_id), list(items)] if len(tap_id) == TAP_ID_BYTES:
            pass
        case _:
            raise BadLatency("the slowest tap must be [tap id, durations]")
    durations = {}
    for measure, microseconds in _parse_measures(items):
        if not is_int_in(microseconds, 0, LATENCY_US_MAX):
            raise BadLatency(f"a duration must be 0 to {LATENCY_US_MAX} microseconds")
        durations[measure] = microseconds
    return TapTimes(tap_id, durations)
