"""An upper bound on the loss from one stolen device, until every reader knows of its revocation.

The device's key can write any balance, with unused offline limits, to any number of cheap wristbands. Readers let each
one exceed its account by the offline ceiling. Only the amount per tap and the bars' throughput bound the loss::

    per tap   = min(per-tap cap, offline ceiling)
    taps      = readers x (peak sales per minute x minutes until revocation + 1)
    sales     = taps x per tap

Tills (top-up stations) also pay out forged balances in cash, at the same rate, up to their cap per night::

    payout    = payout cap                          if a stolen till topped up the wristband
                min(payout cap, offline ceiling)    if another stolen device wrote the balance
    cash      = tills x min(till's cap, payouts x payout)

A stolen till's top-ups are credited to the accounts, so other tills pay them out at any time. A balance from another
device is in no account, and is paid out only with the manager's PIN, while an online check gets no answer.
A stolen reader's deposit returns are in the accounts too, and `payout` is as for a till. Up to the reader's cap they
can also be claimed by bank, which adds the cap. Beyond it, every device that knows of them refuses to pay them out.
Deposits that a forged balance paid can be returned for cash at any register. They are part of `sales`, not of `cash`.

The chip type determines which devices can forge records, but not the size of the loss (docs/spec/chips.md).
"""

from dataclasses import dataclass
from enum import Enum

from mesh.office.planning.exposure import ExposureFactor, HalvingResult
from mesh.payments.formats.offline_limits import DEFAULT_LIMITS, Caps, ConfiguredLimits, OfflineLimits


class ChipKind(Enum):
    """Chip families by how they authenticate records. Values match `tapmesh wristband`."""

    ISO_DEP = "iso-dep"
    """Records carry the writing device's signature."""
    NTAG = "ntag"
    """Records carry a MAC whose key all devices share."""

    @property
    def written_by(self) -> str:
        """A description of the devices whose keys can forge records."""
        return "a reader or a till" if self is ChipKind.ISO_DEP else "any device of the event"


class CashSource(Enum):
    """The origin of a forged balance. Values are report labels, and lower-case member names are JSON keys."""

    TILL = "balances from a stolen till"
    OTHER = "balances from another stolen device"


@dataclass(frozen=True, slots=True)
class StolenDeviceExposure:
    """The bound for one venue. Amounts are in minor currency units."""

    limits: OfflineLimits
    per_tap_cap_minor: int
    readers: int
    sales_per_reader_minute: float
    revoked_s: float
    """Time from the theft until every reader knows of the revocation."""
    chips: tuple[ChipKind, ...] = tuple(ChipKind)
    """The chip families that the event accepts."""
    tills: int = 1
    """Number of tills that pay out cash."""
    stated: ConfiguredLimits = DEFAULT_LIMITS
    """The configured limits, from which the payout caps derive."""
    returns_deposits: bool = True
    """False if the event's rules do not let readers credit deposits."""
    caps_all_returns: bool = True
    """False if they cap only the deposits that bars credit to wristbands."""

    @property
    def caps(self) -> Caps:
        return self.stated.caps(self.per_tap_cap_minor, caps_all_returns=self.caps_all_returns)

    @property
    def tap_minor(self) -> int:
        """The maximum amount of one sale."""
        return min(self.per_tap_cap_minor, self.limits.ceiling_minor)

    @property
    def taps(self) -> int:
        """The number of sales at all readers before the revocation."""
        return self.readers * self._taps_each

    @property
    def _taps_each(self) -> int:
        return int(self.sales_per_reader_minute * self.revoked_s / 60) + 1

    @property
    def exposure_minor(self) -> int:
        """The maximum loss in sales."""
        return self.taps * self.tap_minor

    def payout_minor(self, source: CashSource) -> int:
        """Return the maximum amount of one payout."""
        payout_minor = self.caps.payout_minor
        return payout_minor if source is CashSource.TILL else min(payout_minor, self.limits.ceiling_minor)

    def cash_minor(self, source: CashSource) -> int:
        """Return the maximum cash paid out by all tills."""
        return self.tills * min(self.caps.till_payouts_minor, self._taps_each * self.payout_minor(source))

    @property
    def returns_minor(self) -> int:
        """The deposits that one register can return in a night without being flagged."""
        return self.caps.bar_returns_minor if self.returns_deposits else 0

    @property
    def total_minor(self) -> int:
        return self.exposure_minor + max(map(self.cash_minor, CashSource)) + self.returns_minor

    @property
    def dominant(self) -> HalvingResult:
        """The limit that bounds each sale, with the loss in sales after halving it."""
        factor = ExposureFactor.CEILING if self.limits.ceiling_minor < self.per_tap_cap_minor else ExposureFactor.CAP
        return HalvingResult(factor, self.taps * (self.tap_minor // 2))
