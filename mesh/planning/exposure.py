"""The most that copied wristbands can cost a venue that is wholly disconnected, worked out before the gates open. PURE.

A copy is refused wherever the tap that used its record up is known. So each part of the venue that hears nothing of the
others honours a copied wristband once, and of *p* parts one is paid with money that was really there::

    taps      = the least of: taps since the allowance was renewed; velocity taps x (noticed // window + 1);
                noticed // pace + 1
    spent     = the least of: offline ceiling, per-tap cap x taps                 in one part, until the copy is noticed
    exposure  = wristbands x (parts - 1) x spent

That is a bound, not a forecast: it has a thief at every part from the first minute on, who buys for the most there is.
No limit of a venue says how much a wristband may hold, so what is on it bounds nothing, unless somebody asks what if.
Nothing renews an allowance while the settlement service is away. How soon a copy is noticed where there is some network
is the business of `tapmesh plan`.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum

from mesh.core.offline_limits import OfflineLimits


class ExposureFactor(Enum):
    """What an operator can turn, by the words that name it."""

    BALANCE = "what is on a wristband"
    CEILING = "the offline ceiling"
    CAP = "the per-tap cap"
    TAPS = "the taps since the allowance was renewed"
    VELOCITY = "the velocity limit"
    NOTICED = "the time until a copy is noticed"
    WRISTBANDS = "the number of copied wristbands"


@dataclass(frozen=True, slots=True)
class CloneThreat:
    """A venue without any network, and somebody with copies. Amounts in the currency's minor unit."""

    limits: OfflineLimits
    per_tap_cap_minor: int
    balance_minor: int | None
    """On each copied wristband, where somebody supposes an amount; None: more than can be spent."""
    wristbands: int
    """How many different ones were copied, each as often as it takes."""
    noticed_s: float
    """Until the parts of the venue hear of each other's taps."""
    pace_s: float
    """From one tap of a copy to the next, with the queue."""

    @property
    def taps(self) -> int:
        """How often a copy can be used in one part of the venue."""
        limits = self.limits
        by_velocity = limits.velocity_taps_max * (int(self.noticed_s // limits.velocity_window_s) + 1)
        return min(limits.taps_max, by_velocity, int(self.noticed_s // self.pace_s) + 1)

    @property
    def spent_minor(self) -> int:
        """The most that it spends there."""
        return min(self.unlimited_minor, self.limits.ceiling_minor)

    @property
    def unlimited_minor(self) -> int:
        """What it would spend there if there were no ceiling."""
        spent = self.per_tap_cap_minor * self.taps
        return spent if self.balance_minor is None else min(spent, self.balance_minor)

    def exposure_minor(self, parts: int) -> int:
        """What is spent in all parts together beyond what was really there."""
        return self.wristbands * max(0, parts - 1) * self.spent_minor

    def halved(self, lever: ExposureFactor) -> CloneThreat:
        """The same with half of one thing; counts are rounded down, to one at the least."""
        limits = self.limits
        match lever:
            case ExposureFactor.BALANCE:
                return self if self.balance_minor is None else replace(self, balance_minor=self.balance_minor // 2)
            case ExposureFactor.CEILING:
                return replace(self, limits=replace(limits, ceiling_minor=limits.ceiling_minor // 2))
            case ExposureFactor.CAP:
                return replace(self, per_tap_cap_minor=self.per_tap_cap_minor // 2)
            case ExposureFactor.TAPS:
                return replace(self, limits=replace(limits, taps_max=limits.taps_max // 2))
            case ExposureFactor.VELOCITY:
                fewer = max(1, limits.velocity_taps_max // 2)
                return replace(self, limits=replace(limits, velocity_taps_max=fewer))
            case ExposureFactor.NOTICED:
                return replace(self, noticed_s=self.noticed_s / 2)
            case ExposureFactor.WRISTBANDS:
                return replace(self, wristbands=self.wristbands // 2)


LIMITS = (ExposureFactor.CEILING, ExposureFactor.CAP, ExposureFactor.TAPS, ExposureFactor.VELOCITY)
"""What the venue document sets."""


@dataclass(frozen=True, slots=True)
class PartitionScenario:
    """How far the venue has fallen apart."""

    name: str
    parts: int
    exposure_minor: int


@dataclass(frozen=True, slots=True)
class HalvingResult:
    """What half of one thing leaves of the exposure in the worst situation."""

    factor: ExposureFactor
    exposure_minor: int


@dataclass(frozen=True, slots=True)
class CloneExposure:
    """The answer: situations from bad to worst, and every lever, the most useful first."""

    threat: CloneThreat
    situations: tuple[PartitionScenario, ...]
    halvings: tuple[HalvingResult, ...]

    @property
    def worst(self) -> PartitionScenario:
        return self.situations[-1]

    @property
    def dominant(self) -> HalvingResult | None:
        """The limit of the venue document that bounds the exposure; None where only a supposed balance does."""
        best = next(halving for halving in self.halvings if halving.factor in LIMITS)
        return best if best.exposure_minor < self.worst.exposure_minor else None


def compute_exposure(threat: CloneThreat, zones: int, readers: int) -> CloneExposure:
    """Work it out for a venue with so many zones that have readers, and so many readers in all."""
    situations = (
        PartitionScenario("zones cut off from each other", zones, threat.exposure_minor(zones)),
        PartitionScenario("every reader alone", readers, threat.exposure_minor(readers)),
    )
    levers = [
        lever for lever in ExposureFactor if lever is not ExposureFactor.BALANCE or threat.balance_minor is not None
    ]
    halvings = [HalvingResult(lever, threat.halved(lever).exposure_minor(readers)) for lever in levers]
    return CloneExposure(threat, situations, tuple(sorted(halvings, key=lambda halving: halving.exposure_minor)))
