"""The venue settings that authorising a tap depends on."""

from __future__ import annotations

from dataclasses import dataclass

from mesh.core.currency import Currency
from mesh.core.offline_limits import DEFAULT_LIMITS, Caps, ConfiguredLimits, OfflineLimits


@dataclass(frozen=True, slots=True)
class VenueTerms:
    """What this device holds of the venue document, as one tap applies it."""

    event: bytes
    """4 bytes, in every card record."""
    card_id_key: bytes
    """16 bytes; turns chip serial numbers into card ids."""
    currency: Currency
    per_tap_cap_minor: int
    document: bytes
    """SHA-256 over the sorted heads of the document, 32 bytes."""
    stated: ConfiguredLimits = DEFAULT_LIMITS
    card_mac_key: bytes | None = None
    """16 bytes; seals what is on small chips. None in a document that is older than them."""

    @property
    def limits(self) -> OfflineLimits:
        """What a wristband may do offline."""
        return self.stated.with_cap(self.per_tap_cap_minor)

    @property
    def caps(self) -> Caps:
        """What holds with a network too."""
        return self.stated.caps(self.per_tap_cap_minor)
