"""An upper bound on the loss from cloned wristbands while a venue is partitioned.

Each partition accepts a wristband's unsettled debits up to the offline limits, however many copies it sees
(:mod:`reader.wristbands.offline_limits`). No genuine balance need cover any of that: a copy may show a torn top-up that
is later cancelled, and the other partitions take it for one whose entry has not arrived. For each wristband::

    at a bar       = min(offline ceiling, per-tap cap x offline tap limit)
    at a till      = offline ceiling, because one payout with the manager's PIN can take all of it
    overdraft      = the sum over all partitions
    override       = top-up cap, which a replacement with that PIN can move although it was spent in another partition
    reimbursement  = reimbursement cap, which the closing grants by default
    exposure       = overdraft + override + reimbursement

A reader cannot link a replacement to its predecessor before the reissue's entry arrives, so each replacement counts as
a further wristband. The velocity limit is not a term, because it follows a counter on the chip and a restart resets it.
Nothing enforces a balance or a thief's pace, so those limit the loss only in what-if calculations. `tapmesh plan`
estimates detection times for a partly connected venue.
"""

from dataclasses import dataclass
from enum import Enum

from mesh.payments.formats.offline_limits import DEFAULT_LIMITS, ConfiguredLimits, OfflineLimits
from mesh.values import replace


class ExposureFactor(Enum):
    """The inputs of the bound. Values are report labels, and lower-case member names appear in JSON."""

    BALANCE = "the wristband balance"
    CEILING = "the offline ceiling"
    CAP = "the per-tap cap"
    TAPS = "the offline tap limit"
    VELOCITY = "the velocity limit"
    NOTICED = "the time until a clone is detected"
    WRISTBANDS = "the number of cloned wristbands"


@dataclass(frozen=True, slots=True)
class CloneThreat:
    """The limits and attack assumptions. Amounts are in minor currency units."""

    limits: OfflineLimits
    per_tap_cap_minor: int
    balance_minor: int | None
    """Assumed balance of each cloned wristband, or None for unlimited."""
    wristbands: int
    """Number of distinct wristbands, including replacements, each cloned any number of times."""
    noticed_s: float
    """Time until the partitions exchange their taps."""
    pace_s: float
    """Time between a thief's taps in one partition, including queueing."""
    tills: int = 1
    """Number of the readers that are tills."""
    stated: ConfiguredLimits = DEFAULT_LIMITS
    """The configured limits, from which the top-up and reimbursement caps derive."""

    @property
    def taps(self) -> int:
        """Maximum taps by all copies of a wristband in one partition."""
        return self.limits.taps_max

    @property
    def spent_minor(self) -> int:
        """Maximum spending by all copies of a wristband in one partition without a till."""
        return self._within_balance(self.limits.spendable_minor(self.per_tap_cap_minor, has_till=False))

    @property
    def till_spent_minor(self) -> int:
        """Like `spent_minor`, in a partition with a till."""
        return self._within_balance(self.limits.spendable_minor(self.per_tap_cap_minor, has_till=True))

    @property
    def unlimited_minor(self) -> int:
        """The value of `spent_minor` without the offline ceiling."""
        return self._within_balance(self.per_tap_cap_minor * self.taps)

    def _within_balance(self, amount_minor: int) -> int:
        return amount_minor if self.balance_minor is None else min(amount_minor, self.balance_minor)

    @property
    def reimbursement_cap_minor(self) -> int:
        return self.stated.caps(self.per_tap_cap_minor).copy_minor

    @property
    def reimbursements_minor(self) -> int:
        """The most that the venue repays to the owners of the wristbands."""
        return self.wristbands * self.reimbursement_cap_minor

    @property
    def top_up_cap_minor(self) -> int:
        return self.stated.caps(self.per_tap_cap_minor).top_up_minor

    def overdrafts_minor(self, partitions: int) -> int:
        """Return the most that the partitions accept beyond the genuine balances."""
        with_till = min(self.tills, partitions)
        return self.wristbands * (with_till * self.till_spent_minor + (partitions - with_till) * self.spent_minor)

    def overrides_minor(self, partitions: int) -> int:
        """Return the most that cut-off tills move to replacements, although it was spent elsewhere."""
        return self.wristbands * self._within_balance(self.top_up_cap_minor) if self.tills and partitions > 1 else 0

    def exposure_minor(self, partitions: int) -> int:
        """Return the most that the venue loses."""
        return self.overdrafts_minor(partitions) + self.overrides_minor(partitions) + self.reimbursements_minor

    def paced(self) -> CloneThreat:
        """Return a copy whose tap limit is what a thief can reach at the assumed pace, before being noticed."""
        taps = min(self.taps, int(self.noticed_s // self.pace_s) + 1)
        return replace(self, limits=replace(self.limits, taps_max=taps))

    def halved(self, factor: ExposureFactor) -> CloneThreat:
        """Return a copy with one factor halved. Integers round down, but velocity and wristbands stay at least 1."""
        limits = self.limits
        match factor:
            case ExposureFactor.BALANCE:
                return self if self.balance_minor is None else replace(self, balance_minor=self.balance_minor // 2)
            case ExposureFactor.CEILING:
                return replace(self, limits=replace(limits, ceiling_minor=limits.ceiling_minor // 2))
            case ExposureFactor.CAP:
                caps = self.stated.caps(self.per_tap_cap_minor)  # Like the ceiling, they keep their values.
                stated = replace(self.stated, top_up_cap_minor=caps.top_up_minor, copy_cap_minor=caps.copy_minor)
                return replace(self, per_tap_cap_minor=self.per_tap_cap_minor // 2, stated=stated)
            case ExposureFactor.TAPS:
                return replace(self, limits=replace(limits, taps_max=limits.taps_max // 2))
            case ExposureFactor.VELOCITY:
                fewer = max(1, limits.velocity_taps_max // 2)
                return replace(self, limits=replace(limits, velocity_taps_max=fewer))
            case ExposureFactor.NOTICED:
                return replace(self, noticed_s=self.noticed_s / 2)
            case ExposureFactor.WRISTBANDS:
                return replace(self, wristbands=max(1, self.wristbands // 2))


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
