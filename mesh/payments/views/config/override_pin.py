"""The PINs that a till checks: the manager's (:mod:`mesh.office.manager_pin`), and the help desk's.

The venue configuration has a salt followed by the former's hash. Every device can read it, so like a cashier's PIN it
guards the till's screen, and not a stolen device.
"""

import hmac
from typing import Final

from mesh.payments.entries.staff import HASH_BYTES, SALT_BYTES, hash_pin

PIN_DIGITS: Final = 8
STORED_PIN_BYTES: Final = SALT_BYTES + HASH_BYTES


def pin_from_digest(digest: bytes) -> str:
    return f"{int.from_bytes(digest) % 10**PIN_DIGITS:0{PIN_DIGITS}}"


def is_override_pin(stored: bytes, typed: str) -> bool:
    """Check a PIN, which takes about 20 ms."""
    return hmac.compare_digest(hash_pin(typed, stored[:SALT_BYTES]), stored[SALT_BYTES:])


def replacement_pin(card_id_key: bytes, wristband: bytes, blocked_ms: int) -> str:
    """Return the PIN that the help desk gives to the owner of a blocked wristband (spec/blocks.md, "Replacement")."""
    digest = hmac.digest(card_id_key, b"tapmesh/replacement-pin/1" + wristband + blocked_ms.to_bytes(8), "sha256")
    return pin_from_digest(digest)
