"""The most that one stolen device can cost, until every reader has heard that it is revoked. PURE.

Its key writes any record: whatever balance, nothing used up, on as many wristbands as the thief has. A reader lets each
of them go beyond its account by the offline ceiling, and the next one costs the thief a few cents. So neither what was
on a wristband nor the taps that it may make bound him. What is left is what one tap may take, and how fast bars sell::

    a tap     = the least of: per-tap cap, offline ceiling
    taps      = readers x (sales a minute at the peak x minutes until it is revoked, and one)
    sales     = taps x a tap

Tills turn made-up money into cash as well, as fast as bars sell, and no till beyond its cap for a venue period::

    a payout  = the payout cap                                      where a stolen till topped the wristband up
                the least of: payout cap, offline ceiling           where another device wrote the balance
    cash      = tills x the least of: till's cap, payouts x a payout

What a till signed as a top-up is in the accounts, so that other tills pay it out at any time. A balance that another
device wrote is in none: tills pay it out only while no network carries their question to the settlement service.

What it costs is the same on every kind of wristband; who can do it is not (docs/CHIPS.md).
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from mesh.core.offline_limits import DEFAULT_LIMITS, Caps, ConfiguredLimits, OfflineLimits
from mesh.planning.exposure import ExposureFactor, HalvingResult


class ChipKind(Enum):
    """How a record on a wristband is sealed, by the name that `tapmesh wristband` has for the chips."""

    ISO_DEP = "iso-dep"
    """By the writing device's signature."""
    NTAG = "ntag"
    """By a MAC, whose key every device of the event has."""

    @property
    def written_by(self) -> str:
        """Whose theft is enough."""
        return "a reader or a till" if self is ChipKind.ISO_DEP else "any device of the event"


class CashSource(Enum):
    """Whose theft the cash comes from, in words for people."""

    TILL = "topped up with a stolen till"
    OTHER = "written with another stolen device"
    """It is paid out only at tills that are cut off."""


@dataclass(frozen=True, slots=True)
class StolenDeviceExposure:
    """A stolen device, and bars that sell as fast as they can to whoever has it. Amounts in the minor unit."""

    limits: OfflineLimits
    per_tap_cap_minor: int
    readers: int
    sales_per_reader_minute: float
    revoked_s: float
    """From the theft until every reader has heard of the revocation."""
    chips: tuple[ChipKind, ...] = tuple(ChipKind)
    """Those that the event takes."""
    tills: int = 1
    """That pay out."""
    stated: ConfiguredLimits = DEFAULT_LIMITS
    """What the venue document says of caps."""

    @property
    def caps(self) -> Caps:
        return self.stated.caps(self.per_tap_cap_minor)

    @property
    def tap_minor(self) -> int:
        """The most that one sale takes."""
        return min(self.per_tap_cap_minor, self.limits.ceiling_minor)

    @property
    def taps(self) -> int:
        """What all readers sell meanwhile."""
        return self.readers * self._taps_each

    @property
    def _taps_each(self) -> int:
        return int(self.sales_per_reader_minute * self.revoked_s / 60) + 1

    @property
    def exposure_minor(self) -> int:
        """In sales."""
        return self.taps * self.tap_minor

    def payout_minor(self, source: CashSource) -> int:
        """The most that one payout hands over."""
        payout_minor = self.caps.payout_minor
        return payout_minor if source is CashSource.TILL else min(payout_minor, self.limits.ceiling_minor)

    def cash_minor(self, source: CashSource) -> int:
        """The most that all tills hand over."""
        return self.tills * min(self.caps.till_payouts_minor, self._taps_each * self.payout_minor(source))

    @property
    def total_minor(self) -> int:
        """In sales and in cash."""
        return self.exposure_minor + max(map(self.cash_minor, CashSource))

    @property
    def dominant(self) -> HalvingResult:
        """The limit that bounds a tap, and what half of it would leave."""
        lever = ExposureFactor.CEILING if self.limits.ceiling_minor < self.per_tap_cap_minor else ExposureFactor.CAP
        return HalvingResult(lever, self.taps * (self.tap_minor // 2))
