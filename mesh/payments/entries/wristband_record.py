"""The wristband record: the 42 bytes of state on a wristband, authenticated by the device that wrote them.

Layout, big-endian (docs/spec/card.md)::

    version(1) card(8) event(4) seq(4) balance(4) offline_spent(4) allowance_seq(4) period(1) reader(4) parent(8)

* `card` is the wristband id: a per-event keyed hash of the chip's serial number.
* `seq` increases by one with every write. `balance` and `offline_spent` are in the currency's minor unit.
* `allowance_seq` is the seq at which the offline limits were last renewed.
* `reader` is the writer's key id: the first 4 bytes of the SHA-256 of its log key.
* `parent` is the first 8 bytes of the previous record's SHA-256, or zeros, so the records form a hash chain.

On ISO-DEP chips the writer appends an Ed25519 signature over ``"tapmesh/card/1" || record``, for 106 bytes per slot.

Version 2 has the same layout, expanded from a small chip's 16 bytes (:mod:`.entries.packed_record`). Its `reader`
is truncated to 2 bytes and its `parent` to 4, padded with zeros. The functions below hide that difference.
"""

import hashlib
import struct
from typing import Final

import nacl.bindings
import nacl.exceptions
from msgspec import Struct

from mesh.core.signing import Domain
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX

RECORD_VERSION: Final = 1
PACKED_VERSION: Final = 2
WRISTBAND_ID_BYTES: Final = 8
RECORD_BYTES: Final = 42
RECORD_SIGNATURE_BYTES: Final = 64
SIGNED_RECORD_BYTES: Final = RECORD_BYTES + RECORD_SIGNATURE_BYTES
RECORD_SIGNATURE_DOMAIN: Final = Domain.CARD.value
NO_PARENT: Final = bytes(8)

_LAYOUT: Final = struct.Struct(">B8s4sIIIIB4s8s")
assert _LAYOUT.size == RECORD_BYTES
PERIOD_AT: Final = struct.calcsize(">B8s4sIIII")
"""Byte offset of `period`."""
KEY_ID_BYTES: Final = 4
_READER_AT: Final = RECORD_BYTES - len(NO_PARENT) - KEY_ID_BYTES

SHORT_READER_BYTES: Final = 2
SHORT_PARENT_BYTES: Final = 4
_READER_REST: Final = bytes(KEY_ID_BYTES - SHORT_READER_BYTES)
_PARENT_REST: Final = bytes(len(NO_PARENT) - SHORT_PARENT_BYTES)
PACKED_AMOUNT_MINOR_MAX: Final = 2**24 - 1
PACKED_SEQ_MAX: Final = 2**16 - 1
PACKED_TAPS_MAX: Final = 2**8 - 1
"""Maximum number of taps since the offline limits were renewed."""
PACKED_PERIOD_MAX: Final = 2**6 - 1


class BadWristbandRecord(PeerError):
    """The data is not a valid wristband record of a known version."""


class WristbandRecord(Struct, frozen=True):
    """A decoded record. The module docstring describes the fields."""

    card: bytes
    event: bytes
    seq: int
    balance: int
    offline_spent: int
    allowance_seq: int
    period: int
    reader: bytes
    parent: bytes
    version: int = RECORD_VERSION

    def encode(self) -> bytes:
        return _LAYOUT.pack(
            self.version,
            self.card,
            self.event,
            self.seq,
            self.balance,
            self.offline_spent,
            self.allowance_seq,
            self.period,
            self.reader,
            self.parent,
        )


def decode_record(data: bytes) -> WristbandRecord:
    """Parse exactly 42 bytes, or raise :class:`BadWristbandRecord`."""
    if len(data) != RECORD_BYTES:
        raise BadWristbandRecord(f"a wristband record must have {RECORD_BYTES} bytes, not {len(data)}")
    version, card, event, seq, balance, offline_spent, allowance_seq, period, reader, parent = _LAYOUT.unpack(data)
    if version not in {RECORD_VERSION, PACKED_VERSION}:
        raise BadWristbandRecord(f"unknown wristband record version {version}")
    record = WristbandRecord(card, event, seq, balance, offline_spent, allowance_seq, period, reader, parent, version)
    if max(record.balance, record.offline_spent) > AMOUNT_MINOR_MAX:
        raise BadWristbandRecord("the wristband record's amounts are out of range")
    if version == PACKED_VERSION and not fits_packed(data):
        raise BadWristbandRecord("the wristband record has version 2 but does not fit the packed format")
    return record


def fits_packed(data: bytes) -> bool:
    """Return True if the packed form can represent an encoded record exactly. The version byte is ignored."""
    _, _, _, seq, balance, spent, allowance_seq, period, reader, parent = _LAYOUT.unpack_from(data)
    return bool(
        seq <= PACKED_SEQ_MAX
        and balance <= PACKED_AMOUNT_MINOR_MAX
        and spent <= PACKED_AMOUNT_MINOR_MAX
        and 0 <= seq - allowance_seq <= PACKED_TAPS_MAX
        and period <= PACKED_PERIOD_MAX
        and reader[SHORT_READER_BYTES:] == _READER_REST
        and parent[SHORT_PARENT_BYTES:] == _PARENT_REST
    )


def record_hash(record: bytes) -> bytes:
    """Return the SHA-256 of the 42-byte record, excluding any signature or MAC."""
    return hashlib.sha256(record[:RECORD_BYTES]).digest()


def parent_field(version: int, hashed: bytes) -> bytes:
    """Return the `parent` field with which a record of this version refers to the record with this hash."""
    if version == PACKED_VERSION:
        return hashed[:SHORT_PARENT_BYTES] + _PARENT_REST
    return hashed[: len(NO_PARENT)]


def reader_field(version: int, key: bytes) -> bytes:
    """Return the `reader` field with which a record of this version refers to this key id."""
    return key[:SHORT_READER_BYTES] + _READER_REST if version == PACKED_VERSION else key


def is_parent(parent: bytes, hashed: bytes) -> bool:
    """Return True if an authenticated record's `parent` field, of either version, matches this hash.

    For unauthenticated data compare with :func:`parent_field`: a torn write can make a full field look truncated.
    """
    return parent == hashed[: len(NO_PARENT)] or parent == hashed[:SHORT_PARENT_BYTES] + _PARENT_REST


def is_writer(record: bytes, key: bytes) -> bool:
    """Return True if an encoded record names this key id as its writer. A truncated id matches 1 key in 65,536."""
    return writer_of(record) == reader_field(record[0], key)


def writer_of(record: bytes) -> bytes:
    """Return the `reader` field of an encoded record."""
    return record[_READER_AT : _READER_AT + KEY_ID_BYTES]


def key_id(log_key: bytes) -> bytes:
    """Return the 4-byte id by which wristband records name a device."""
    return hashlib.sha256(log_key).digest()[:KEY_ID_BYTES]


def is_signed_by(sealed: bytes, log_key: bytes) -> bool:
    """Verify the Ed25519 signature of a 106-byte signed record against the public key `log_key`."""
    try:
        nacl.bindings.crypto_sign_open(sealed[RECORD_BYTES:] + RECORD_SIGNATURE_DOMAIN + sealed[:RECORD_BYTES], log_key)
    except nacl.exceptions.BadSignatureError:
        return False
    return True
