"""The card record: 42 bytes that a wristband carries and the reader that wrote them vouches for.

Layout, big-endian (docs/spec/card.md)::

    version(1) card(8) event(4) seq(4) balance(4) offline_spent(4) allowance_seq(4) period(1) reader(4) parent(8)

* `card` is a keyed hash of the chip's serial number for this event, never the serial number itself.
* `seq` rises by one with every value change; `balance` and `offline_spent` are in the currency's minor unit.
* `reader` is the key id (first 4 bytes of SHA-256 of the log key) of the device that wrote the record.
* `parent` is the first 8 bytes of the SHA-256 of the record before it, zeros in the first one: records form a chain.

On ISO-DEP chips a record is sealed with Ed25519 over ``"tapmesh/card/1" || record`` by the writing device's log key:
106 bytes a slot.

*Version 2* is the same 42 bytes, made from the 16 that a small chip has room for (mesh.entries.packed_record). Two
fields
are *short* there: `reader` has 2 bytes of the key id, `parent` 4 of the hash, and zeros behind them. So views, hashes,
chains and evidence know one record only; the functions at the end of this module are the one place that knows of short
fields.
"""

from __future__ import annotations

import hashlib
import struct
from dataclasses import dataclass
from typing import Final

import nacl.bindings
import nacl.exceptions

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
"""Where the venue period stands in a record."""
KEY_ID_BYTES: Final = 4
_READER_AT: Final = RECORD_BYTES - len(NO_PARENT) - KEY_ID_BYTES

SHORT_READER_BYTES: Final = 2
SHORT_PARENT_BYTES: Final = 4
_READER_REST: Final = bytes(KEY_ID_BYTES - SHORT_READER_BYTES)
_PARENT_REST: Final = bytes(len(NO_PARENT) - SHORT_PARENT_BYTES)
PACKED_AMOUNT_MINOR_MAX: Final = 2**24 - 1
PACKED_SEQ_MAX: Final = 2**16 - 1
PACKED_TAPS_MAX: Final = 2**8 - 1
"""Between the tap that renewed the allowance and the newest one."""
PACKED_PERIOD_MAX: Final = 2**6 - 1


class BadWristbandRecord(PeerError):
    """The bytes are not a card record of this version."""


@dataclass(frozen=True, slots=True)
class WristbandRecord:
    """One state of one card; see the module's docstring for units."""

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
        raise BadWristbandRecord(f"a card record has {RECORD_BYTES} bytes, not {len(data)}")
    version, *fields = _LAYOUT.unpack(data)
    if version not in {RECORD_VERSION, PACKED_VERSION}:
        raise BadWristbandRecord(f"card record version {version} is not known here")
    record = WristbandRecord(*(*fields, version))
    if max(record.balance, record.offline_spent) > AMOUNT_MINOR_MAX:
        raise BadWristbandRecord("the card record's amounts are out of range")
    if version == PACKED_VERSION and not fits_packed(data):
        raise BadWristbandRecord("no small chip can hold this card record, though it says so")
    return record


def fits_packed(data: bytes) -> bool:
    """Whether an encoded record is one that the packed form can say, to the last bit; its version is not looked at."""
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
    """SHA-256 of the 42 bytes without the seal; `parent` fields hold its first 8 bytes."""
    return hashlib.sha256(record[:RECORD_BYTES]).digest()


def parent_field(version: int, hashed: bytes) -> bytes:
    """What a record of this version has in `parent` when the record with this hash is the one before it."""
    if version == PACKED_VERSION:
        return hashed[:SHORT_PARENT_BYTES] + _PARENT_REST
    return hashed[: len(NO_PARENT)]


def reader_field(version: int, key: bytes) -> bytes:
    """What a record of this version has in `reader` when the device with this key id wrote it."""
    return key[:SHORT_READER_BYTES] + _READER_REST if version == PACKED_VERSION else key


def is_parent(parent: bytes, hashed: bytes) -> bool:
    """Whether the field `parent` of a record that is believed, of either version, names the record with this hash.

    A torn write can leave a full name that looks like a short one: what is not believed yet is compared with
    :func:`parent_field`.
    """
    return parent == hashed[: len(NO_PARENT)] or parent == hashed[:SHORT_PARENT_BYTES] + _PARENT_REST


def is_writer(record: bytes, key: bytes) -> bool:
    """Whether an encoded record names the device with this key id as its writer; a short name is one in 65,536."""
    return writer_of(record) == reader_field(record[0], key)


def writer_of(record: bytes) -> bytes:
    """The key id in an encoded record, as long as it is there: which device wrote it."""
    return record[_READER_AT : _READER_AT + KEY_ID_BYTES]


def key_id(log_key: bytes) -> bytes:
    """The 4 bytes by which a record names the device that wrote it."""
    return hashlib.sha256(log_key).digest()[:KEY_ID_BYTES]


def is_signed_by(sealed: bytes, log_key: bytes) -> bool:
    """Whether the Ed25519 seal of these 106 bytes was made with the key whose public half is `log_key`."""
    try:
        nacl.bindings.crypto_sign_open(sealed[RECORD_BYTES:] + RECORD_SIGNATURE_DOMAIN + sealed[:RECORD_BYTES], log_key)
    except nacl.exceptions.BadSignatureError:
        return False
    return True
