"""Suggested offline limits, derived from the guests' expected spending.

A guest's purchases are modelled as a Poisson process, at :data:`HEAVY_BUYER_FACTOR` times the average rate and during
peak hours. At most one in :data:`ONE_IN` such guests reaches a limit before the zone reconnects.
"""

from dataclasses import dataclass
from math import exp
from typing import Final

from mesh.limits import AMOUNT_MINOR_MAX
from mesh.office.planning.plan import BadPlan
from mesh.payments.formats.offline_limits import DEFAULT_VELOCITY_TAPS, DEFAULT_VELOCITY_WINDOW_S, ConfiguredLimits

HEAVY_BUYER_FACTOR: Final = 4.0
PEAK_FACTOR: Final = 2.0
"""Ratio of the peak sales rate to the average."""
ONE_IN: Final = 10_000
ROUND_SALES: Final = 6
"""Size of a round bought for friends in one tap, in average sales."""
MEAN_MAX: Final = 500.0


@dataclass(frozen=True, slots=True)
class SpendingProfile:
    """Expected spending and outages. Amounts are in minor currency units."""

    spend_minor: int
    """Spending per guest per day."""
    sale_minor: int
    open_s: float
    """Daily opening time of the bars."""
    offline_s: float
    """The longest time that a zone is expected to be without the settlement service."""


@dataclass(frozen=True, slots=True)
class SuggestedLimits:
    per_tap_cap_minor: int
    limits: ConfiguredLimits


def suggest(profile: SpendingProfile) -> SuggestedLimits:
    """Compute limits for `profile`. Raise :class:`BadPlan` if its values are implausible."""
    if not (0 < profile.sale_minor <= AMOUNT_MINOR_MAX // 1000 and 0 < profile.spend_minor <= AMOUNT_MINOR_MAX // 1000):
        raise BadPlan("daily spending and the average sale must be positive")
    if profile.open_s <= 0 or profile.offline_s <= 0:
        raise BadPlan("the opening hours and the time offline must be positive")
    purchases_per_s = HEAVY_BUYER_FACTOR * PEAK_FACTOR * profile.spend_minor / profile.sale_minor / profile.open_s
    taps = _poisson_quantile(purchases_per_s * profile.offline_s)
    cap = _round_up(ROUND_SALES * profile.sale_minor)
    return SuggestedLimits(
        per_tap_cap_minor=cap,
        limits=ConfiguredLimits(
            offline_ceiling_minor=_round_up(max(2 * cap, taps * profile.sale_minor)),
            # A guest tops up too, and a round is sometimes two taps.
            offline_taps_max=2 * taps,
            # Purchases come in bursts that the Poisson model misses, so never go below the default.
            velocity_taps_max=max(
                DEFAULT_VELOCITY_TAPS, _poisson_quantile(purchases_per_s * DEFAULT_VELOCITY_WINDOW_S)
            ),
            velocity_window_s=DEFAULT_VELOCITY_WINDOW_S,
        ),
    )


def _poisson_quantile(mean: float) -> int:
    """The smallest count that a Poisson variable exceeds at most once in :data:`ONE_IN` times."""
    if mean > MEAN_MAX:
        raise BadPlan(f"a guest would buy {mean:.0f} times while a zone is offline: check the figures")
    count, probability = 0, exp(-mean)
    cumulative = probability
    while 1 - cumulative > 1 / ONE_IN:
        count += 1
        probability *= mean / count
        cumulative += probability
    return max(1, count)


def _round_up(amount_minor: int) -> int:
    """Round up to two significant digits that end in 0 or 5: 5100 becomes 5500, and 17000 becomes 20000."""
    unit = 1
    while amount_minor > 100 * unit:
        unit *= 10
    step = 5 * unit if unit > 1 else 1
    return -(-amount_minor // step) * step
