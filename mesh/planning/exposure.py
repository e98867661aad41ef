"""An upper bound on the loss from cloned wristbands while a venue is partitioned.

A clone is declined wherever a tap that consumed its record is known. Each partition therefore honours a wristband's
balance once, and the genuine balance covers only one of them::

    taps      = min(offline tap limit, velocity taps x (noticed // window + 1), noticed // pace + 1)
    spent     = min(offline ceiling, per-tap cap x taps)
    exposure  = wristbands x (partitions - 1) x spent

The bound assumes a thief in every partition who spends the maximum from the start. Balances are not capped, so they
limit the loss only in a what-if calculation. Offline limits are not renewed while the settlement service is
unreachable. `tapmesh plan` estimates detection times for a partly connected venue.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum

from mesh.core.offline_limits import OfflineLimits


class ExposureFactor(Enum):
    """The inputs of the bound. Values are report labels, and lower-case member names appear in JSON."""

    BALANCE = "what is on a wristband"
    CEILING = "the offline ceiling"
    CAP = "the per-tap cap"
    TAPS = "the taps since the allowance was renewed"
    VELOCITY = "the velocity limit"
    NOTICED = "the time until a copy is noticed"
    WRISTBANDS = "the number of copied wristbands"


@dataclass(frozen=True, slots=True)
class CloneThreat:
    """The limits and attack assumptions. Amounts are in minor currency units."""

    limits: OfflineLimits
    per_tap_cap_minor: int
    balance_minor: int | None
    """Assumed balance of each cloned wristband, or None for unlimited."""
    wristbands: int
    """Number of distinct wristbands, each cloned any number of times."""
    noticed_s: float
    """Time until the partitions exchange their taps."""
    pace_s: float
    """Time between a clone's taps, including queueing."""

    @property
    def taps(self) -> int:
        """Maximum taps by one clone in one partition."""
        limits = self.limits
        by_velocity = limits.velocity_taps_max * (int(self.noticed_s // limits.velocity_window_s) + 1)
        return min(limits.taps_max, by_velocity, int(self.noticed_s // self.pace_s) + 1)

    @property
    def spent_minor(self) -> int:
        """Maximum spending by one clone in one partition."""
        return min(self.unlimited_minor, self.limits.ceiling_minor)

    @property
    def unlimited_minor(self) -> int:
        """The value of `spent_minor` without the offline ceiling."""
        spent = self.per_tap_cap_minor * self.taps
        return spent if self.balance_minor is None else min(spent, self.balance_minor)

    def exposure_minor(self, partitions: int) -> int:
        """Return the total spending beyond the genuine balances."""
        return self.wristbands * max(0, partitions - 1) * self.spent_minor

    def halved(self, factor: ExposureFactor) -> CloneThreat:
        """Return a copy with one factor halved. Integers round down, and the velocity limit stays at least 1."""
        limits = self.limits
        match factor:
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
"""The factors that the venue configuration controls."""


@dataclass(frozen=True, slots=True)
class PartitionScenario:
    """The exposure when the venue splits into `parts` partitions."""

    name: str
    parts: int
    exposure_minor: int


@dataclass(frozen=True, slots=True)
class HalvingResult:
    """The worst-case exposure after halving one factor."""

    factor: ExposureFactor
    exposure_minor: int


@dataclass(frozen=True, slots=True)
class CloneExposure:
    """The exposure per scenario (worst last), and per halved factor (most effective first)."""

    threat: CloneThreat
    situations: tuple[PartitionScenario, ...]
    halvings: tuple[HalvingResult, ...]

    @property
    def worst(self) -> PartitionScenario:
        return self.situations[-1]

    @property
    def dominant(self) -> HalvingResult | None:
        """The configured limit whose halving helps most, or None if halving none of them helps."""
        best = next(halving for halving in self.halvings if halving.factor in LIMITS)
        return best if best.exposure_minor < self.worst.exposure_minor else None


def compute_exposure(threat: CloneThreat, zones: int, readers: int) -> CloneExposure:
    """Compute the exposure. `zones` counts only zones with readers, and `readers` is the venue's total."""
    situations = (
        PartitionScenario("zones cut off from each other", zones, threat.exposure_minor(zones)),
        PartitionScenario("every reader alone", readers, threat.exposure_minor(readers)),
    )
    factors = [
        factor for factor in ExposureFactor if factor is not ExposureFactor.BALANCE or threat.balance_minor is not None
    ]
    halvings = [HalvingResult(factor, threat.halved(factor).exposure_minor(readers)) for factor in factors]
    return CloneExposure(threat, situations, tuple(sorted(halvings, key=lambda halving: halving.exposure_minor)))
