"""The venue settings that authorising a tap depends on."""

from dataclasses import dataclass

from mesh.payments.formats.cash_rounding import NO_ROUNDING
from mesh.payments.formats.chip_keys import ChipKeys
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import DEFAULT_LIMITS, Caps, ConfiguredLimits, OfflineLimits


@dataclass(frozen=True, slots=True)
class VenueTerms:
    event: bytes
    """The 4-byte event id in every wristband record."""
    card_id_key: bytes
    """The 16-byte key that derives wristband ids from chip serial numbers."""
    currency: Currency
    per_tap_cap_minor: int
    document: bytes
    """SHA-256 over the sorted heads of the venue configuration."""
    stated: ConfiguredLimits = DEFAULT_LIMITS
    card_mac_key: bytes | None = None
    """The 16-byte MAC key for small chips and vouchers, if the venue has one and it has arrived."""
    cash_rounding_minor: int = NO_ROUNDING
    chip_keys: ChipKeys | None = None
    """This device's keys for keyed wristbands; None until the event has distributed any."""

    @property
    def limits(self) -> OfflineLimits:
        return self.stated.with_cap(self.per_tap_cap_minor)

    @property
    def caps(self) -> Caps:
        """The limits that also apply online."""
        return self.stated.caps(self.per_tap_cap_minor, caps_all_returns=True)
