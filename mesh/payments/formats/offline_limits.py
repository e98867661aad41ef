"""Risk limits on what a wristband may spend before the settlement service has seen its transactions.

Each tap advances usage counters on the wristband, which the writing device signs. A device resets them when it knows
that the wristband's current record is settled, or has an online check response for that exact record.

The venue configuration sets these limits, and the :class:`Caps` that also apply online. Default amounts are multiples
of the per-tap cap.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from msgspec import Struct

from mesh.limits import ALLOWANCE_PERIOD_MAX, ALLOWANCE_TAPS_MAX, AMOUNT_MINOR_MAX, VELOCITY_WINDOW_S_MAX

DEFAULT_CEILING_TAPS: Final = 3
"""The offline ceiling, in per-tap caps. This is the ratio (EUR 150 to 50) at which contactless bank cards require
authentication under Delegated Regulation (EU) 2018/389, article 11.
"""
DEFAULT_TAPS: Final = 30
DEFAULT_VELOCITY_TAPS: Final = 12
DEFAULT_VELOCITY_WINDOW_S: Final = 600
DEFAULT_PERIODS: Final = 1
DEFAULT_TOP_UP_TAPS: Final = 10
"""The largest top-up or payout, in per-tap caps: enough for a guest who pays for a group."""
DEFAULT_TILL_TOP_UPS: Final = 2000
"""A till's top-ups per period, in per-tap caps: one every 20 seconds for eleven hours."""
DEFAULT_TILL_PAYOUTS: Final = 500
"""A till's payouts per period, in per-tap caps. Most payouts are small and come in the last hours."""
DEFAULT_BAR_RETURNS: Final = 20
"""A reader's deposit returns per night, in per-tap caps, with the rules that count only credits to wristbands."""
DEFAULT_ALL_RETURNS: Final = 60
"""The same if all returns count: typically 1,500 cups, where a reader's share of the last cups is about 400."""
DEFAULT_REIMBURSEMENT_TAPS: Final = 3
"""The largest reimbursement, in per-tap caps: as much as a clone can spend offline."""


class Limit(IntEnum):
    """The offline limit that a tap would exceed. The values are stored in entries."""

    CEILING = 0
    """Amount spent since the counters were reset."""
    TAPS = 1
    """Number of taps since the counters were reset."""
    PERIOD = 2
    """Venue periods since the counters were reset."""
    VELOCITY = 3
    """Number of taps within a time window."""


class OfflineLimits(Struct, frozen=True):
    """The offline limits in force. Amounts are in minor units."""

    ceiling_minor: int
    taps_max: int
    velocity_taps_max: int
    velocity_window_s: int
    periods: int
    """Counters that were reset in period p are valid through period p + `periods`."""
    period: int
    """The current venue period, 0 to 63. A manager advances it, never a clock."""

    def spendable_minor(self, per_tap_cap_minor: int, *, has_till: bool) -> int:
        """Return the most that all copies of a wristband can spend in one partition."""
        if has_till:  # One payout or reissue can take the whole ceiling.
            return self.ceiling_minor
        return min(self.ceiling_minor, per_tap_cap_minor * self.taps_max)


class Caps(Struct, frozen=True):
    """Maximum amounts that apply both online and offline, in minor units."""

    top_up_minor: int
    """Per tap, like `payout_minor`."""
    payout_minor: int
    till_top_ups_minor: int
    """Per till and venue period, like `till_payouts_minor`."""
    till_payouts_minor: int
    copy_minor: int
    """Reimbursement per wristband for purchases made with its clones."""
    credit_minor: int = AMOUNT_MINOR_MAX
    """Per credit without a receipt, to which `top_up_minor` applies as well."""
    bar_returns_minor: int = AMOUNT_MINOR_MAX
    """The deposits that one device returns. It renews with the tills' caps."""


@dataclass(frozen=True, slots=True)
class ConfiguredLimits:
    """The limit fields of the venue configuration. None selects the default."""

    offline_ceiling_minor: int | None = None
    offline_taps_max: int | None = None
    velocity_taps_max: int | None = None
    velocity_window_s: int | None = None
    allowance_periods: int | None = None
    period: int | None = None
    top_up_cap_minor: int | None = None
    payout_cap_minor: int | None = None
    till_top_ups_cap_minor: int | None = None
    till_payouts_cap_minor: int | None = None
    copy_cap_minor: int | None = None
    credit_cap_minor: int | None = None
    bar_returns_cap_minor: int | None = None

    def with_cap(self, per_tap_cap_minor: int) -> OfflineLimits:
        """Return the offline limits, with defaults filled in."""
        default_ceiling = min(DEFAULT_CEILING_TAPS * per_tap_cap_minor, AMOUNT_MINOR_MAX)
        return OfflineLimits(
            ceiling_minor=_or(self.offline_ceiling_minor, default_ceiling),
            taps_max=_or(self.offline_taps_max, DEFAULT_TAPS),
            velocity_taps_max=_or(self.velocity_taps_max, DEFAULT_VELOCITY_TAPS),
            velocity_window_s=_or(self.velocity_window_s, DEFAULT_VELOCITY_WINDOW_S),
            periods=_or(self.allowance_periods, DEFAULT_PERIODS),
            period=_or(self.period, 0),
        )

    def caps(self, per_tap_cap_minor: int, *, caps_all_returns: bool = False) -> Caps:
        """Return the caps, with defaults filled in."""

        def cap(configured: int | None, default_multiple: int) -> int:
            return _or(configured, min(default_multiple * per_tap_cap_minor, AMOUNT_MINOR_MAX))

        top_up_minor = cap(self.top_up_cap_minor, DEFAULT_TOP_UP_TAPS)
        default_returns = DEFAULT_ALL_RETURNS if caps_all_returns else DEFAULT_BAR_RETURNS
        return Caps(
            top_up_minor=top_up_minor,
            payout_minor=cap(self.payout_cap_minor, DEFAULT_TOP_UP_TAPS),
            till_top_ups_minor=cap(self.till_top_ups_cap_minor, DEFAULT_TILL_TOP_UPS),
            till_payouts_minor=cap(self.till_payouts_cap_minor, DEFAULT_TILL_PAYOUTS),
            copy_minor=cap(self.copy_cap_minor, DEFAULT_REIMBURSEMENT_TAPS),
            credit_minor=min(_or(self.credit_cap_minor, top_up_minor), top_up_minor),
            bar_returns_minor=cap(self.bar_returns_cap_minor, default_returns),
        )


DEFAULT_LIMITS: Final = ConfiguredLimits()
BOUNDS: Final[dict[str, tuple[int, int]]] = {
    "offline_ceiling_minor": (0, AMOUNT_MINOR_MAX),
    "offline_taps_max": (0, ALLOWANCE_TAPS_MAX),
    "velocity_taps_max": (1, ALLOWANCE_TAPS_MAX),
    "velocity_window_s": (1, VELOCITY_WINDOW_S_MAX),
    "allowance_periods": (0, ALLOWANCE_PERIOD_MAX),
    "period": (0, ALLOWANCE_PERIOD_MAX),
    "top_up_cap_minor": (0, AMOUNT_MINOR_MAX),
    "payout_cap_minor": (0, AMOUNT_MINOR_MAX),
    "till_top_ups_cap_minor": (0, AMOUNT_MINOR_MAX),
    "till_payouts_cap_minor": (0, AMOUNT_MINOR_MAX),
    "copy_cap_minor": (0, AMOUNT_MINOR_MAX),
    "credit_cap_minor": (0, AMOUNT_MINOR_MAX),
    "bar_returns_cap_minor": (0, AMOUNT_MINOR_MAX),
}
"""Inclusive range of each :class:`ConfiguredLimits` field. A ceiling of 0 requires an online check for every sale."""


def _or(configured: int | None, default: int) -> int:
    return default if configured is None else configured
