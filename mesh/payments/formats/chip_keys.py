"""The AES keys of keyed wristbands (NTAG 424 DNA), as a device holds them. See docs/spec/wristband-keys.md.

An event has five *master keys*, one for each key of the chip. Master 0 administers a chip. Masters 1 to 4 are the
*generations* of the sales key. A chip's own keys are diversified from the masters, so they reveal no other chip's.
"""

import hmac
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from mesh.core.bundle_key import KeyName
from mesh.core.kinds import SELLING, Role

MASTER_BYTES: Final = 16
ADMIN_KEY: Final = 0
FIRST_GENERATION: Final = 1
LAST_GENERATION: Final = 4
GENERATIONS: Final = range(FIRST_GENERATION, LAST_GENERATION + 1)
"""The generations of the sales key. Each is also the number of the chip key that holds it."""
KEY_NUMBERS: Final = range(ADMIN_KEY, LAST_GENERATION + 1)
_SEALED_ADMIN_GENERATION: Final = LAST_GENERATION + 1
_DERIVATION_DOMAIN: Final = b"tapmesh/chip-key/1"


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


def derive_secret(root_seed: bytes, event: bytes, number: int) -> bytes:
    """Derive the 32-byte secret that begins with master `number`. Any backup of the root key thus has every master."""
    return hmac.digest(root_seed, _DERIVATION_DOMAIN + event + bytes([number]), "sha256")


def sealed_name(number: int, secret_id: bytes) -> KeyName:
    """Return the name under which master `number` is sealed. That format has no generation 0."""
    return KeyName(_SEALED_ADMIN_GENERATION if number == ADMIN_KEY else number, secret_id)


def may_hold_chip_keys(roles: frozenset[Role]) -> bool:
    """Return True for readers and tills. The office derives the keys, so managers need none."""
    return bool(roles & SELLING)
