"""The id by which an event knows a chip (docs/spec/card.md)."""

import hashlib
import hmac
from typing import Final

KEYED_SERIAL: Final = b"keyed"
"""The `serial` of a keyed wristband. No chip can choose it, because the emulator's serial numbers have 8 bytes."""


def card_id(card_id_key: bytes, uid: bytes, serial: bytes) -> bytes:
    """Derive a chip's 8-byte wristband id. The id is keyed per event, so serial numbers never leave the reader.

    `uid` is the anticollision identifier, empty if the chip randomises it. `serial` is the applet's serial number,
    empty if the chip has no applet.
    """
    message = bytes([len(uid)]) + uid + serial
    return hmac.new(card_id_key, b"tapmesh/card-id/1" + message, hashlib.sha256).digest()[:8]
