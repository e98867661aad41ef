"""The compact wristband record for small chips: 16 bytes and an 8-byte MAC, short enough to write during a tap.

The layout is big-endian and fills six 4-byte pages (docs/spec/chips.md has the timings)::

    0b10 and period(6 bits)  taps(1) seq(2) balance(3) offline_spent(3) reader(2) parent(4)  mac(8)

* `taps` is seq - allowance_seq. `reader` and `parent` are prefixes of the full record's fields.
* The wristband id (`card`) and the event are not stored: the reader knows them, and the MAC covers them.
* :func:`expand` converts this to an ordinary 42-byte record of version 2 plus its MAC, and :func:`pack` converts back.
  All other code validates, stores and hashes the expanded form.

::

    mac           = HMAC-SHA256(wristband key, "tapmesh/card/2" || the 42 bytes)[:8]
    wristband key = HMAC-SHA256(card_mac_key, "tapmesh/card-key/1" || card)

See FIPS 198-1, and NIST SP 800-107 r1, 5.3.3 for 64-bit tags. A forger without the key succeeds once in 2**64 attempts,
each of which needs a reader. The key is shared, so a MAC does not identify the writer and outsiders cannot verify it.
"""

import hmac
import struct
from typing import Final

from mesh.payments.entries.wristband_record import PACKED_VERSION, RECORD_BYTES, SHORT_PARENT_BYTES, SHORT_READER_BYTES

MAC_BYTES: Final = 8
PACKED_SLOT_BYTES: Final = 24
MAC_RECORD_BYTES: Final = RECORD_BYTES + MAC_BYTES
CARD_MAC_KEY_BYTES: Final = 16
MAC_DOMAIN: Final = b"tapmesh/card/2"

_PACKED: Final = struct.Struct(f">BBH3s3s{SHORT_READER_BYTES}s{SHORT_PARENT_BYTES}s{MAC_BYTES}s")
_EXPANDED: Final = struct.Struct(f">B8s4sI x3s x3s IB {SHORT_READER_BYTES}s2x {SHORT_PARENT_BYTES}s4x {MAC_BYTES}s")
"""The layout of :mod:`mesh.payments.entries.wristband_record`; `x` is a byte that the packed form omits."""
assert _PACKED.size == PACKED_SLOT_BYTES and _EXPANDED.size == MAC_RECORD_BYTES
_FORMAT_TAG: Final = 0b10 << 6
_PERIOD_MASK: Final = 0b111111
_INVALID_RECORD: Final = b"\xff" * MAC_RECORD_BYTES


def expand(slot: bytes, card: bytes, event: bytes) -> bytes:
    """Convert a 24-byte slot to a 42-byte record followed by its MAC.

    Never raises: an empty slot becomes zeros, and malformed data becomes 50 bytes that fail to decode.
    """
    if not any(slot):
        return bytes(MAC_RECORD_BYTES)
    if len(slot) != PACKED_SLOT_BYTES or slot[0] & ~_PERIOD_MASK != _FORMAT_TAG:
        return _INVALID_RECORD
    head, taps, seq, balance, spent, reader, parent, tag = _PACKED.unpack(slot)
    allowance_seq = (seq - taps) % 2**32
    period = head & _PERIOD_MASK
    return _EXPANDED.pack(PACKED_VERSION, card, event, seq, balance, spent, allowance_seq, period, reader, parent, tag)


def pack(sealed: bytes) -> bytes:
    """Convert a record that satisfies `fits_packed`, followed by its MAC, to the 24 bytes for the chip."""
    _, _, _, seq, balance, spent, allowance_seq, period, reader, parent, tag = _EXPANDED.unpack(sealed)
    return _PACKED.pack(_FORMAT_TAG | period, (seq - allowance_seq) % 2**32, seq, balance, spent, reader, parent, tag)


def derive_wristband_key(card_mac_key: bytes, card: bytes) -> bytes:
    """Derive the 32-byte key of the wristband with the id `card`."""
    return hmac.digest(card_mac_key, b"tapmesh/card-key/1" + card, "sha256")


def mac(card_mac_key: bytes, record: bytes) -> bytes:
    """Return the 8-byte MAC of an encoded record, under the key of the wristband that it names."""
    return hmac.digest(derive_wristband_key(card_mac_key, record[1:9]), MAC_DOMAIN + record, "sha256")[:MAC_BYTES]


def has_valid_mac(card_mac_key: bytes, sealed: bytes) -> bool:
    """Verify an expanded record and its MAC in constant time."""
    return hmac.compare_digest(mac(card_mac_key, sealed[:RECORD_BYTES]), sealed[RECORD_BYTES:])


def derive_chip_password(card_mac_key: bytes, card: bytes) -> tuple[bytes, bytes]:
    """Derive a chip's 4-byte password and the 2-byte acknowledgement with which it responds."""
    digest = hmac.digest(derive_wristband_key(card_mac_key, card), b"tapmesh/card-password/1", "sha256")
    return digest[:4], digest[4:6]
