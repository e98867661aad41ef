"""The AES keys of keyed wristbands (NTAG 424 DNA), as a device holds them. See docs/spec/wristband-keys.md.

An event has five *master keys*, one for each key of the chip. Master 0 administers a chip. Masters 1 to 4 are the
*generations* of the sales key. A chip's own keys are diversified from the masters, so they reveal no other chip's.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

MASTER_BYTES: Final = 16
ADMIN_KEY: Final = 0
FIRST_GENERATION: Final = 1
LAST_GENERATION: Final = 4
GENERATIONS: Final = range(FIRST_GENERATION, LAST_GENERATION + 1)
"""The generations of the sales key. Each is also the number of the chip key that holds it."""
KEY_NUMBERS: Final = range(ADMIN_KEY, LAST_GENERATION + 1)


@dataclass(frozen=True, slots=True)
class ChipKeys:
    """One device's master keys, and the venue's settings for using them."""

    event: bytes
    """The 4-byte event id, which is part of the diversification input."""
    masters: Mapping[int, bytes] = field(default_factory=dict, repr=False)
    """The master keys that this device holds, by key number. It may lack any of them, even the active generation."""
    generation: int = FIRST_GENERATION
    """The active generation. A wristband on an older one moves to it at its next tap; one on a newer one stays."""
    keys_new_wristbands: bool = False
    """True if a blank NTAG 424 DNA is personalised at its first top-up. Keyed wristbands work either way."""
    keyed_only: bool = False
    """True if every unkeyed chip is declined, unless this tap personalises it."""

    @property
    def can_personalise(self) -> bool:
        """True if this device holds all five masters, which personalising and resetting a chip need."""
        return all(number in self.masters for number in KEY_NUMBERS)
