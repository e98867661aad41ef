"""Test vectors for the encrypted chunks that phones carry (parcel.json)."""

import hashlib
from typing import Final

import nacl.bindings

from mesh.core.bundle_key import key_id
from mesh.core.chain import encode_batch
from mesh.core.codec import Value, decode, encode
from mesh.core.entry import decode_entry, entry_id
from mesh.courier.parcels import NONCE_BYTES, TIP_BYTES, ChunkName
from mesh.limits import PARCEL_BYTES_MAX
from tests.support.factory import LogWriter, Venue

KEY: Final = hashlib.sha256(b"bundle key").digest()
NONCE: Final = hashlib.sha256(b"nonce").digest()[:NONCE_BYTES]


def name_of(log: LogWriter, first_seq: int, last_seq: int) -> ChunkName:
    return ChunkName(log.log_id, first_seq, last_seq, log.ids[last_seq][:TIP_BYTES])


def seal(venue: Venue, name: ChunkName, plain: Value, key: bytes = KEY) -> bytes:
    about = b"tapmesh/parcel/1" + venue.root.venue_id + str(name).encode()
    box = nacl.bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(encode(plain), about, NONCE, key)
    return encode([1, key_id(key), NONCE, box])


def parcel_of(venue: Venue, log: LogWriter, first_seq: int, last_seq: int, key: bytes = KEY) -> tuple[ChunkName, bytes]:
    """Encrypt a range of a log, as 0.7 and earlier did."""
    name, entries = name_of(log, first_seq, last_seq), log.entries[first_seq : last_seq + 1]
    return name, seal(venue, name, [log.entries[0], len(entries), encode_batch(entries)], key)


def zstd_frame(contents: bytes, repeats: int = 0) -> bytes:
    """Return a frame of `repeats` blocks of 128 KiB of zeros, and `contents` in a raw block (RFC 8878).

    It is built here because a compressor's output may change with its version.
    """
    header = bytes.fromhex("28b52ffd0040")  # No stated size, and a window of 256 KiB.
    zeros = (2**17 << 3 | 0b010).to_bytes(3, "little") + b"\x00"
    return header + repeats * zeros + (len(contents) << 3 | 0b001).to_bytes(3, "little") + contents


def compressed_fields(log: LogWriter, first_seq: int, last_seq: int) -> list[Value]:
    """Return the fields of a compressed batch without Zstandard, by the specification."""
    entries = [decode_entry(entry) for entry in log.entries[first_seq : last_seq + 1]]
    rests = [encode(entry.time_ms) + encode(entry.kind) + encode(entry.body) for entry in entries]
    return [first_seq, entries[0].prev, False, encode_batch(rests), b"".join(entry.data[-64:] for entry in entries)]


def parcel_vectors(venue: Venue, strangers: Venue, log: LogWriter, other: LogWriter) -> dict[str, object]:
    """Build chunks that start at the genesis and mid-log, and each kind of invalid chunk."""
    name, good = parcel_of(venue, log, 1, 2)
    beginning, parcel = parcel_of(venue, log, 0, 2)

    def sealed(plain: Value, name: ChunkName = name) -> bytes:
        return seal(venue, name, plain)

    first_seq, prev, _, contents, signatures = compressed_fields(log, 1, 2)
    assert isinstance(contents, bytes)

    def with_frame(frame: bytes) -> bytes:
        return sealed([log.entries[0], encode([first_seq, prev, True, frame, signatures])])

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
        ("a frame that is cut short", name, with_frame(zstd_frame(contents)[:-1]), "BadCompression"),
        ("a second frame", name, with_frame(zstd_frame(contents) + zstd_frame(b"")), "BadCompression"),
        ("a frame of 8 MiB", name, with_frame(zstd_frame(contents, repeats=64)), "TooLarge"),
    ]
    valid = [
        ("of 0.7, from the genesis", beginning, parcel),
        ("of 0.7", name, good),
        ("from the genesis", beginning, sealed([log.entries[0], encode(compressed_fields(log, 0, 2))], beginning)),
        ("with Zstandard", name, with_frame(zstd_frame(contents))),
    ]
    return {
        "root": venue.root.der.hex(),
        "key": KEY.hex(),
        "valid": [
            {
                "form": form,
                "name": str(one),
                "parcel": data.hex(),
                "genesis": log.entries[0].hex(),
                "entries": [entry.hex() for entry in log.entries[one.first_seq : one.last_seq + 1]],
            }
            for form, one, data in valid
        ],
        "must_reject": [
            {"name": about, "parcel_name": str(one), "parcel": data.hex(), "error": error}
            for about, one, data, error in attacks
        ],
    }
