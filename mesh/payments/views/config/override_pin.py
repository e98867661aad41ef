"""The PIN with which a manager lets a till replace a wristband without its access code.

The venue configuration has a salt followed by the PIN's hash. Every device can read it, so like a cashier's PIN it
guards the till's screen, and not a stolen device.
"""

import hmac
from collections.abc import Callable
from typing import Final

from mesh.payments.entries.staff import HASH_BYTES, SALT_BYTES, hash_pin

PIN_DIGITS: Final = 8
STORED_PIN_BYTES: Final = SALT_BYTES + HASH_BYTES


def new_override_pin(random_bytes: Callable[[int], bytes]) -> tuple[str, bytes]:
    """Return a random PIN, and the value to store."""
    pin, salt = f"{int.from_bytes(random_bytes(8), 'big') % 10**PIN_DIGITS:0{PIN_DIGITS}}", random_bytes(SALT_BYTES)
    return pin, salt + hash_pin(pin, salt)


def is_override_pin(stored: bytes, typed: str) -> bool:
    """Check a PIN, which takes about 20 ms."""
    return hmac.compare_digest(hash_pin(typed, stored[:SALT_BYTES]), stored[SALT_BYTES:])


def replacement_pin(card_id_key: bytes, wristband: bytes, blocked_ms: int) -> str:
    """Return the PIN that the help desk gives to the owner of a blocked wristband (spec/blocks.md, "Replacement")."""
    digest = hmac.digest(card_id_key, b"tapmesh/replacement-pin/1" + wristband + blocked_ms.to_bytes(8), "sha256")
    return f"{int.from_bytes(digest) % 10**PIN_DIGITS:0{PIN_DIGITS}}"
