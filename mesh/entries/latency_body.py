"""How long taps took, as one entry says it: a histogram for each stage and each cause of delay. Pure.

The body of a LATENCY entry is a CBOR array::

    [1, [[measure, [bin, count, step, count, ...]], ...], slowest]

Measures rise, and so do the bins of one: the first is given, each later one as its distance from the one before. Bin
`b` counts durations of more than g^(b-1) and at most g^b microseconds, where g = 1.02 / 0.98. These are the bins of a
DDSketch (Masson, Rim and Lee, VLDB 2019) with a relative accuracy of 2 %: such sketches merge by adding counts, exactly
and in any order. `slowest` is null or `[tap id, [[measure, microseconds], ...]]`: one tap whole, because histograms of
stages cannot say what a slow tap waited for.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import pairwise
from typing import Final

from ddsketch.ddsketch import BaseDDSketch
from ddsketch.mapping import LogarithmicMapping
from ddsketch.store import DenseStore

from mesh.core.codec import Value, decode_array, encode
from mesh.entries.tap_body import TAP_ID_BYTES
from mesh.errors import PeerError
from mesh.limits import LATENCY_BODY_BYTES_MAX, LATENCY_MEASURES_MAX, LATENCY_TAPS_MAX, LATENCY_US_MAX

LATENCY_VERSION: Final = 1
RELATIVE_ACCURACY: Final = 0.02


class Measure(IntEnum):
    """What is measured of a tap. These numbers are on disk for ever; an unknown one is kept and shown by nobody."""

    # Stages, one after the other: together they are the whole tap.
    SENSE = 0
    """From the poll that the wristband answered to its answer."""
    READ = 1
    VERIFY = 2
    RISK = 3
    SEAL = 4
    INTENT = 5
    WRITE = 6
    READ_BACK = 7
    COMMIT = 8
    PAINTED = 9
    """Until the screen showed it."""

    # What held a tap up, inside its stages.
    DISK = 32
    """The disk made durable what the tap wrote: the intent and the entry."""
    STORE = 33
    """Something else was being written to the device's own store."""
    LOOP = 34
    """A stage was done, and the program was busy with something else."""
    COLLECTOR = 35
    """Python collected garbage."""
    VIEWS = 36
    """Others' entries were being taken in."""

    # Sums.
    TOTAL = 64
    """A tap that ended green."""
    REFUSED = 65
    """A tap that ended red."""
    OWN = 66
    """What this program adds: the total without the wristband's own time and without the disk's."""
    UNFINISHED = 67
    """A wristband was held for an order, which still waited afterwards: it was torn, or a check or staff is asked."""


STAGES: Final = tuple(measure for measure in Measure if measure < Measure.DISK)
CAUSES: Final = tuple(measure for measure in Measure if Measure.DISK <= measure < Measure.TOTAL)

_MAPPING: Final = LogarithmicMapping(RELATIVE_ACCURACY)
_BIN_MAX: Final = int(_MAPPING.key(LATENCY_US_MAX))


class BadLatency(PeerError):
    """The body of a LATENCY entry that breaks a rule; it counts for nothing."""


class Distribution:
    """Durations, of which any quantile can be asked; 2 % off at most, whatever was merged into it."""

    def __init__(self) -> None:
        self._store = DenseStore()
        self._sketch = BaseDDSketch(_MAPPING, self._store, DenseStore(), 0.0)

    def add(self, microseconds: int, count: int = 1) -> None:
        """Count a duration. What is below a microsecond or above `LATENCY_US_MAX` counts as that."""
        self._sketch.add(min(max(1, microseconds), LATENCY_US_MAX), count)

    def add_bins(self, bins: Mapping[int, int]) -> None:
        """Merge what :meth:`bins` gave."""
        for at, count in bins.items():
            self._sketch.add(_MAPPING.value(at), count)

    def bins(self) -> dict[int, int]:
        """How many durations are in each bin, by rising bin; without the empty ones."""
        counts = enumerate(self._store.bins, self._store.offset)
        return {at: int(count) for at, count in counts if count}

    @property
    def count(self) -> int:
        return int(self._sketch.count)

    def quantile_us(self, quantile: float) -> float:
        """The duration that this part of all is not above; 0 where there are none.

        >>> taps = Distribution()
        >>> for milliseconds in range(1, 101):
        ...     taps.add(1000 * milliseconds)
        >>> round(taps.quantile_us(0.5) / 1000)
        50
        """
        return float(self._sketch.get_quantile_value(quantile) or 0.0)


@dataclass(frozen=True, slots=True)
class TapTimes:
    """One tap whole: microseconds of each stage and of each cause of delay inside them."""

    tap_id: bytes
    durations_us: Mapping[int, int]

    @property
    def total_us(self) -> int:
        return self.durations_us.get(Measure.TOTAL, 0)


@dataclass(frozen=True, slots=True)
class LatencyBody:
    """What one LATENCY entry says."""

    bins: Mapping[int, Mapping[int, int]] = field(default_factory=dict)
    """By measure: counts by bin."""
    slowest: TapTimes | None = None
    """Of the taps that ended green."""

    def encode(self) -> bytes:
        """Deterministic CBOR; see the module's docstring."""
        measures: Value = [[int(measure), _flatten_bins(bins)] for measure, bins in sorted(self.bins.items())]
        slowest: Value = None
        if self.slowest is not None:
            slowest = [self.slowest.tap_id, [[int(at), us] for at, us in sorted(self.slowest.durations_us.items())]]
        return encode([LATENCY_VERSION, measures, slowest])


def summarise_taps(taps: Iterable[TapTimes]) -> LatencyBody:
    """The body that tells of these taps, `LATENCY_TAPS_MAX` at most."""
    distributions: dict[int, Distribution] = {}
    slowest: TapTimes | None = None
    for tap in taps:
        for measure, microseconds in tap.durations_us.items():
            distributions.setdefault(measure, Distribution()).add(microseconds)
        if tap.total_us > (slowest.total_us if slowest else 0):
            slowest = tap
    return LatencyBody({measure: one.bins() for measure, one in distributions.items()}, slowest)


def decode_latency(body: bytes) -> LatencyBody:
    """Parse what :meth:`LatencyBody.encode` wrote, or raise a `PeerError`."""
    match decode_array(body, bytes_max=LATENCY_BODY_BYTES_MAX):
        case [int(version), list(measures), slowest] if version == LATENCY_VERSION:
            pass
        case _:
            raise BadLatency("a latency entry is [1, histograms, slowest tap]")
    pairs = _parse_measures(measures)
    return LatencyBody({measure: _parse_bins(flat) for measure, flat in pairs}, _parse_slowest(slowest))


def _parse_measures(items: Sequence[Value]) -> list[tuple[int, Value]]:
    """Pairs whose first parts are measures, in rising order."""
    if len(items) > LATENCY_MEASURES_MAX:
        raise BadLatency(f"a latency entry has at most {LATENCY_MEASURES_MAX} measures")
    found: list[tuple[int, Value]] = []
    for item in items:
        match item:
            case [measure, value] if type(measure) is int and measure >= 0:
                found.append((measure, value))
            case _:
                raise BadLatency("a measure is a number and what was measured")
    if any(measure >= following for (measure, _), (following, _) in pairwise(found)):
        raise BadLatency("measures rise")
    return found


def _flatten_bins(bins: Mapping[int, int]) -> list[int]:
    flat, before = [], 0
    for at, count in sorted(bins.items()):
        flat += [at - before, count]
        before = at
    return flat


def _parse_bins(flat: Value) -> dict[int, int]:
    if type(flat) is not list or not flat or len(flat) % 2 or {type(number) for number in flat} != {int}:
        raise BadLatency("a histogram is a list of steps and counts")
    numbers = [number for number in flat if type(number) is int]
    bins: dict[int, int] = {}
    at = 0
    for step, count in zip(numbers[::2], numbers[1::2], strict=True):
        if count < 1 or step < 0 or (step == 0 and bins):
            raise BadLatency("bins of a histogram rise, and none is empty")
        at += step
        bins[at] = count
    if at > _BIN_MAX or sum(bins.values()) > LATENCY_TAPS_MAX:
        raise BadLatency(f"a histogram counts at most {LATENCY_TAPS_MAX} taps of {LATENCY_US_MAX} microseconds")
    return bins


def _parse_slowest(value: Value) -> TapTimes | None:
    match value:
        case None:
            return None
        case [bytes(tap_id), list(items)] if len(tap_id) == TAP_ID_BYTES:
            pass
        case _:
            raise BadLatency("the slowest tap is [tap id, durations]")
    durations = {}
    for measure, microseconds in _parse_measures(items):
        if type(microseconds) is not int or not 0 <= microseconds <= LATENCY_US_MAX:
            raise BadLatency(f"a duration is 0 to {LATENCY_US_MAX} microseconds")
        durations[measure] = microseconds
    return TapTimes(tap_id, durations)
