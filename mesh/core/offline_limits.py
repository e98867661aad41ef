"""What a wristband may do before the settlement service has heard of it: an event's limits, issued in advance. Pure.

A wristband's *allowance* begins anew whenever a device writes it that knows the record it read to be settled (a receipt
covers it), or that holds the service's answer about that very record. Until then each tap uses some of it up. What is
used up is on the wristband, under the seal of whoever wrote it: counters are signed, never trusted.

The venue document states the limits; what it leaves out has the value that :meth:`ConfiguredLimits.with_cap` says. It
states :class:`Caps` beside them, in the same way: they hold with a network too.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from mesh.limits import ALLOWANCE_PERIOD_MAX, ALLOWANCE_TAPS_MAX, AMOUNT_MINOR_MAX, VELOCITY_WINDOW_S_MAX

DEFAULT_CEILING_TAPS: Final = 3
"""A wristband spends three times the per-tap cap offline: the proportion (EUR 50 and 150) that European law has for
contactless cards before they must prove who holds them (Delegated Regulation (EU) 2018/389, article 11)."""
DEFAULT_TAPS: Final = 30
DEFAULT_VELOCITY_TAPS: Final = 12
DEFAULT_VELOCITY_WINDOW_S: Final = 600
DEFAULT_PERIODS: Final = 1
DEFAULT_TOP_UP_TAPS: Final = 10
"""A till tops up, and pays out, ten times the per-tap cap in one tap: the money of a guest who pays for his friends."""
DEFAULT_TILL_TOP_UPS: Final = 2000
"""Top-ups of the per-tap cap that a till takes in one period: one every 20 seconds for eleven hours."""
DEFAULT_TILL_PAYOUTS: Final = 500
"""Payouts of the per-tap cap. They come in the last hours, and most are of small change."""
DEFAULT_REIMBURSEMENT_TAPS: Final = 3
"""The venue bears three times the per-tap cap of a copy's purchases: what a copy spends offline before it must ask."""


class Limit(IntEnum):
    """What a tap would exceed. The numbers are in entries."""

    CEILING = 0
    """Spent since the allowance was renewed."""
    TAPS = 1
    """Taps since then, by the wristband's own count."""
    PERIOD = 2
    """The allowance is of too early a venue period."""
    VELOCITY = 3
    """Taps in a short time."""


@dataclass(frozen=True, slots=True)
class OfflineLimits:
    """What a wristband may do without the settlement service; amounts in the currency's minor unit."""

    ceiling_minor: int
    taps_max: int
    velocity_taps_max: int
    velocity_window_s: int
    periods: int
    """An allowance of period p is good up to period p + this."""
    period: int
    """The venue's period now, 0 to 63. Managers begin the next one; no clock does."""


@dataclass(frozen=True, slots=True)
class Caps:
    """Amounts that hold with and without a network, in the currency's minor unit."""

    top_up_minor: int
    """The most that a till puts on a wristband in one tap."""
    payout_minor: int
    """The most that it pays out in one tap."""
    till_top_ups_minor: int
    """The most that one till puts on wristbands in one venue period."""
    till_payouts_minor: int
    """The most that one till pays out in one venue period."""
    copy_minor: int
    """The most that the venue bears, for each wristband, of what a copy of it bought."""


@dataclass(frozen=True, slots=True)
class ConfiguredLimits:
    """What a venue document says about limits and caps, by the names of its fields; None is left out."""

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

    def with_cap(self, per_tap_cap_minor: int) -> OfflineLimits:
        """The limits that hold, with the usual value for what is left out."""
        usual_ceiling = min(DEFAULT_CEILING_TAPS * per_tap_cap_minor, AMOUNT_MINOR_MAX)
        return OfflineLimits(
            ceiling_minor=_or(self.offline_ceiling_minor, usual_ceiling),
            taps_max=_or(self.offline_taps_max, DEFAULT_TAPS),
            velocity_taps_max=_or(self.velocity_taps_max, DEFAULT_VELOCITY_TAPS),
            velocity_window_s=_or(self.velocity_window_s, DEFAULT_VELOCITY_WINDOW_S),
            periods=_or(self.allowance_periods, DEFAULT_PERIODS),
            period=_or(self.period, 0),
        )

    def caps(self, per_tap_cap_minor: int) -> Caps:
        """The caps that hold, with the usual value for what is left out."""

        def cap(stated: int | None, usual_taps: int) -> int:
            return _or(stated, min(usual_taps * per_tap_cap_minor, AMOUNT_MINOR_MAX))

        return Caps(
            top_up_minor=cap(self.top_up_cap_minor, DEFAULT_TOP_UP_TAPS),
            payout_minor=cap(self.payout_cap_minor, DEFAULT_TOP_UP_TAPS),
            till_top_ups_minor=cap(self.till_top_ups_cap_minor, DEFAULT_TILL_TOP_UPS),
            till_payouts_minor=cap(self.till_payouts_cap_minor, DEFAULT_TILL_PAYOUTS),
            copy_minor=cap(self.copy_cap_minor, DEFAULT_REIMBURSEMENT_TAPS),
        )


DEFAULT_LIMITS: Final = ConfiguredLimits()
"""What a document says that says nothing of limits."""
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
}
"""Least and most of each field of :class:`ConfiguredLimits`. A ceiling of nothing sends every sale to the service."""


def _or(stated: int | None, usual: int) -> int:
    return usual if stated is None else stated
