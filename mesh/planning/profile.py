"""Limits that suit an event, from what its guests are expected to spend. PURE.

Purchases of one guest while a zone is offline are taken as a Poisson process. Guests are not alike, nor are hours: the
limits are made for somebody who buys :data:`HEAVY_BUYER_FACTOR` times as often as the average, in the busiest hours. Of
such guests
at most one in :data:`ONE_IN` is stopped before the zone is back.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import exp
from typing import Final

from mesh.core.offline_limits import DEFAULT_VELOCITY_TAPS, DEFAULT_VELOCITY_WINDOW_S, ConfiguredLimits
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.planning.plan import BadPlan

HEAVY_BUYER_FACTOR: Final = 4.0
PEAK_FACTOR: Final = 2.0
"""The busiest hours against the average one."""
ONE_IN: Final = 10_000
ROUND_SALES: Final = 6
"""A guest who buys for friends: so many average sales in one tap."""
MEAN_MAX: Final = 500.0


@dataclass(frozen=True, slots=True)
class SpendingProfile:
    """What is expected. Amounts in the currency's minor unit, times in seconds."""

    spend_minor: int
    """Of one guest in one day."""
    sale_minor: int
    open_s: float
    """How long bars are open in a day."""
    offline_s: float
    """The longest time that a zone is expected to be without the settlement service."""


@dataclass(frozen=True, slots=True)
class SuggestedLimits:
    """Limits for the venue document."""

    per_tap_cap_minor: int
    limits: ConfiguredLimits


def suggest(profile: SpendingProfile) -> SuggestedLimits:
    """The limits for a profile; raises :class:`BadPlan` where it cannot be one."""
    if not (0 < profile.sale_minor <= AMOUNT_MINOR_MAX // 1000 and 0 < profile.spend_minor <= AMOUNT_MINOR_MAX // 1000):
        raise BadPlan("what a guest spends in a day, and an average sale, are more than nothing")
    if profile.open_s <= 0 or profile.offline_s <= 0:
        raise BadPlan("the hours that bars are open, and the time offline, are more than nothing")
    a_second = HEAVY_BUYER_FACTOR * PEAK_FACTOR * profile.spend_minor / profile.sale_minor / profile.open_s
    taps = _poisson_quantile(a_second * profile.offline_s)
    cap = _round_up(ROUND_SALES * profile.sale_minor)
    return SuggestedLimits(
        per_tap_cap_minor=cap,
        limits=ConfiguredLimits(
            offline_ceiling_minor=_round_up(max(2 * cap, taps * profile.sale_minor)),
            # A guest tops up too, and a round is sometimes two taps.
            offline_taps_max=2 * taps,
            # Rounds come in bursts, which no average knows of.
            velocity_taps_max=max(DEFAULT_VELOCITY_TAPS, _poisson_quantile(a_second * DEFAULT_VELOCITY_WINDOW_S)),
            velocity_window_s=DEFAULT_VELOCITY_WINDOW_S,
        ),
    )


def _poisson_quantile(mean: float) -> int:
    """The smallest count that a Poisson variable exceeds at most once in :data:`ONE_IN` times."""
    if mean > MEAN_MAX:
        raise BadPlan(f"a guest would buy {mean:.0f} times while a zone is offline: nobody does; look at the figures")
    count, chance = 0, exp(-mean)
    within = chance
    while 1 - within > 1 / ONE_IN:
        count += 1
        chance *= mean / count
        within += chance
    return max(1, count)


def _round_up(amount_minor: int) -> int:
    """The next amount of one or two digits and zeros, as people set limits: 5100 becomes 5500, 17000 becomes 20000."""
    unit = 1
    while amount_minor > 100 * unit:
        unit *= 10
    step = 5 * unit if unit > 1 else 1
    return -(-amount_minor // step) * step
