"""A card record in 16 bytes, and the 8 bytes that vouch for it: as much as can be written to small chips in time.

Big-endian; with the MAC it fills six pages of 4 bytes (docs/CHIPS.md has their time)::

    0b10 and period(6 bits)  taps(1) seq(2) balance(3) offline_spent(3) reader(2) parent(4)  mac(8)

* `taps` is seq - allowance_seq. `reader` and `parent` are the first bytes of what a full record has there.
* Card and event are not on the chip: whoever reads it knows them, and the MAC covers them.
* :func:`expand` makes a record of version 2 with its MAC out of them, 50 bytes; :func:`pack` is its inverse. So what
  was read is judged, kept, hashed and compared like any other record.

::

    mac             = HMAC-SHA256(key of the card, "tapmesh/card/2" || the 42 bytes)[:8]
    key of the card = HMAC-SHA256(card_mac_key, "tapmesh/card-key/1" || card)

(FIPS 198-1; tags of 64 bits: NIST SP 800-107 r1, 5.3.3.) A forger without the key is right once in 2**64 guesses, each
of which must be held to a reader. But every device of the event has the key: a MAC says that *one of them* wrote the
record, never which, and nobody outside can check it.
"""

from __future__ import annotations

import hmac
import struct
from typing import Final

from mesh.entries.wristband_record import PACKED_VERSION, RECORD_BYTES, SHORT_PARENT_BYTES, SHORT_READER_BYTES

MAC_BYTES: Final = 8
PACKED_SLOT_BYTES: Final = 24
MAC_RECORD_BYTES: Final = RECORD_BYTES + MAC_BYTES
CARD_MAC_KEY_BYTES: Final = 16
MAC_DOMAIN: Final = b"tapmesh/card/2"

_PACKED: Final = struct.Struct(f">BBH3s3s{SHORT_READER_BYTES}s{SHORT_PARENT_BYTES}s{MAC_BYTES}s")
_EXPANDED: Final = struct.Struct(f">B8s4sI x3s x3s IB {SHORT_READER_BYTES}s2x {SHORT_PARENT_BYTES}s4x {MAC_BYTES}s")
"""A record as mesh.entries.wristband_record lays it out; `x` is a byte that the packed form leaves out."""
assert _PACKED.size == PACKED_SLOT_BYTES and _EXPANDED.size == MAC_RECORD_BYTES
_FORMAT_TAG: Final = 0b10 << 6
_PERIOD_MASK: Final = 0b111111
_INVALID_RECORD: Final = b"\xff" * MAC_RECORD_BYTES


def expand(slot: bytes, card: bytes, event: bytes) -> bytes:
    """The 24 bytes of a slot as a record of 42 bytes and its MAC; never raises, whatever they are.

    An empty slot stays zeros. Bytes that are no packed record become 50 that are no record either.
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
    """The 24 bytes for the chip; `sealed` is of :func:`expand`, or a record that :func:`fits_packed`."""
    _, _, _, seq, balance, spent, allowance_seq, period, reader, parent, tag = _EXPANDED.unpack(sealed)
    return _PACKED.pack(_FORMAT_TAG | period, (seq - allowance_seq) % 2**32, seq, balance, spent, reader, parent, tag)


def derive_wristband_key(card_mac_key: bytes, card: bytes) -> bytes:
    """The 32-byte key of one card; `card` is its id, 8 bytes."""
    return hmac.digest(card_mac_key, b"tapmesh/card-key/1" + card, "sha256")


def mac(card_mac_key: bytes, record: bytes) -> bytes:
    """The 8 bytes that vouch for an encoded record; the card's id is in it."""
    return hmac.digest(derive_wristband_key(card_mac_key, record[1:9]), MAC_DOMAIN + record, "sha256")[:MAC_BYTES]


def has_valid_mac(card_mac_key: bytes, sealed: bytes) -> bool:
    """Whether somebody who has the key wrote this record with its MAC."""
    return hmac.compare_digest(mac(card_mac_key, sealed[:RECORD_BYTES]), sealed[RECORD_BYTES:])


def derive_chip_password(card_mac_key: bytes, card: bytes) -> tuple[bytes, bytes]:
    """What a chip with a password is asked and answers: 4 and 2 bytes."""
    word = hmac.digest(derive_wristband_key(card_mac_key, card), b"tapmesh/card-password/1", "sha256")
    return word[:4], word[4:6]
