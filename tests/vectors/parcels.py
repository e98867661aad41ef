"""Test vectors for the encrypted chunks that phones carry (parcel.json)."""

import hashlib
from typing import Final

import nacl.bindings

from mesh.core.bundle_key import key_id
from mesh.core.chain import encode_batch
from mesh.core.codec import Value, decode, encode
from mesh.core.entry import entry_id
from mesh.courier.parcels import NONCE_BYTES, TIP_BYTES, ChunkName, encrypt_chunk
from mesh.limits import PARCEL_BYTES_MAX
from tests.support.factory import LogWriter, Venue

KEY: Final = hashlib.sha256(b"bundle key").digest()
NONCE: Final = hashlib.sha256(b"nonce").digest()[:NONCE_BYTES]


def name_of(log: LogWriter, first_seq: int, last_seq: int) -> ChunkName:
    return ChunkName(log.log_id, first_seq, last_seq, log.ids[last_seq][:TIP_BYTES])


def parcel_of(venue: Venue, log: LogWriter, first_seq: int, last_seq: int, key: bytes = KEY) -> tuple[ChunkName, bytes]:
    """Encrypt a range of a log."""
    name, entries = name_of(log, first_seq, last_seq), log.entries[first_seq : last_seq + 1]
    sealed = encrypt_chunk(
        name, log.entries[0], len(entries), encode_batch(entries), key=key, nonce=NONCE, venue_id=venue.root.venue_id
    )
    return name, sealed


def parcel_vectors(venue: Venue, strangers: Venue, log: LogWriter, other: LogWriter) -> dict[str, object]:
    """Build chunks that start at the genesis and mid-log, and each kind of invalid chunk."""
    name, good = parcel_of(venue, log, 1, 2)
    beginning, parcel = parcel_of(venue, log, 0, 2)

    def sealed(plain: Value, name: ChunkName = name) -> bytes:
        about = b"tapmesh/parcel/1" + venue.root.venue_id + str(name).encode()
        box = nacl.bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(encode(plain), about, NONCE, KEY)
        return encode([1, key_id(KEY), NONCE, box])

    run, forged = encode_batch(log.entries[1:3]), log.entries[2][:-1] + bytes([log.entries[2][-1] ^ 1])
    unsigned = ChunkName(log.log_id, 1, 2, entry_id(forged)[:TIP_BYTES])
    fewer = [log.entries[0], 1, encode_batch(log.entries[1:2])]
    unsigned_run = [log.entries[0], 2, encode_batch([log.entries[1], forged])]
    fields = decode(good, bytes_max=PARCEL_BYTES_MAX)
    assert isinstance(fields, list)
    attacks: list[tuple[str, ChunkName, bytes, str]] = [
        ("one bit changed", name, good[:-1] + bytes([good[-1] ^ 1]), "BadParcel"),
        ("cut short", name, good[:-1], "NotCanonical"),
        ("a byte behind it", name, good + b"\x00", "NotCanonical"),
        ("the name of another piece", beginning, good, "BadParcel"),
        ("of another event", name, parcel_of(strangers, log, 1, 2)[1], "BadParcel"),
        ("under another key", name, parcel_of(venue, log, 1, 2, bytes(32))[1], "UnknownKey"),
        ("version 2", name, encode([2, *fields[1:]]), "BadParcel"),
        (
            "fewer entries than its name says",
            name,
            sealed(fewer),
            "BadParcel",
        ),
        ("the beginning of another log", name, sealed([other.entries[0], 2, run]), "BadParcel"),
        ("no beginning", name, sealed([log.entries[1], 2, run]), "BadGenesis"),
        ("an entry that nobody signed", unsigned, sealed(unsigned_run, unsigned), "BadSignature"),
        ("nothing in it", name, sealed([]), "BadParcel"),
    ]
    return {
        "root": venue.root.der.hex(),
        "key": KEY.hex(),
        "valid": [
            {"name": str(one), "nonce": NONCE.hex(), "parcel": data.hex(), "genesis": log.entries[0].hex()}
            for one, data in ((beginning, parcel), (name, good))
        ],
        "must_reject": [
            {"name": about, "parcel_name": str(one), "parcel": data.hex(), "error": error}
            for about, one, data, error in attacks
        ],
    }
