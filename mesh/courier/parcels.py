"""Parcels: the encrypted, self-verifying log chunks that phones carry.

A phone has no key. Authenticated encryption keeps it from reading, changing or renaming a chunk, and the included
genesis lets a receiver verify every entry against the venue's root certificate. Format (docs/spec/bundle.md)::

    name       = LOG "." FIRST "." LAST "." TIP     log id (hex), seqs, first 8 bytes of the last entry's id (hex)
    parcel     = [1, key_id(16), nonce(24), ciphertext]                                   strict CBOR
    ciphertext = XChaCha20-Poly1305 of [genesis, compressed batch] under the key that the keyring chooses;
                 associated data: "tapmesh/parcel/1" || venue_id(32) || name
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import nacl.bindings
import nacl.exceptions

from mesh.core.batch_compression import compress_batch, decompress_batch
from mesh.core.bundle_key import KEY_ID_BYTES, key_id
from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, first_bad_signature, parse_genesis, split_batch, validate_batch
from mesh.core.codec import decode_array, encode
from mesh.core.entry import LOG_ID_BYTES, entry_id, verify_signature
from mesh.errors import PeerError
from mesh.limits import ENTRY_BYTES_MAX, ENTRY_SEQ_MAX, PARCEL_BYTES_MAX
from mesh.replication.events import BatchImported
from mesh.replication.ingest import authenticate
from mesh.values import replace

PARCEL_VERSION: Final = 1
NONCE_BYTES: Final = nacl.bindings.crypto_aead_xchacha20poly1305_ietf_NPUBBYTES
TIP_BYTES: Final = 8
_DOMAIN: Final = b"tapmesh/parcel/1"
_NAME: Final = re.compile(r"([0-9a-f]{32})\.(0|[1-9][0-9]{0,9})\.(0|[1-9][0-9]{0,9})\.([0-9a-f]{16})")


class BadParcel(PeerError):
    """A phone's upload is malformed, corrupted or from another venue. Nothing was stored."""


class UnknownKey(PeerError):
    """A chunk is encrypted under a key that this device lacks. Another device may have it."""


@dataclass(frozen=True, slots=True, order=True)
class ChunkName:
    """The identity of a chunk: its log, its inclusive seq range, and a prefix (`tip`) of its last entry's id."""

    log_id: bytes
    first_seq: int
    last_seq: int
    tip: bytes

    def __str__(self) -> str:
        return f"{self.log_id.hex()}.{self.first_seq}.{self.last_seq}.{self.tip.hex()}"


def parse_chunk_name(text: str) -> ChunkName:
    """Parse the result of `str(name)`, or raise :class:`BadParcel`."""
    match = _NAME.fullmatch(text)
    if match is None or not int(match[2]) <= int(match[3]) <= ENTRY_SEQ_MAX:
        raise BadParcel(f"invalid chunk name {text[:80]!r}")
    return ChunkName(bytes.fromhex(match[1]), int(match[2]), int(match[3]), bytes.fromhex(match[4]))


def encrypt_chunk(
    name: ChunkName, genesis: Genesis, entries: Sequence[bytes], *, key: bytes, nonce: bytes, venue_id: bytes
) -> bytes:
    """Return the parcel for a batch of entries. `nonce` must be 24 fresh random bytes."""
    plaintext = encode([genesis.entry, compress_batch(genesis, entries)])
    ciphertext = nacl.bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(
        plaintext, _associated_data(name, venue_id), nonce, key
    )
    return encode([PARCEL_VERSION, key_id(key), nonce, ciphertext])


def split_parcel(parcel: bytes, bytes_max: int = PARCEL_BYTES_MAX) -> tuple[bytes, bytes, bytes]:
    """Return an encrypted chunk's key id, nonce and ciphertext, or raise a `PeerError`."""
    match decode_array(parcel, bytes_max=bytes_max):
        case [1, bytes(key), bytes(nonce), bytes(ciphertext)] if len(key) == KEY_ID_BYTES and len(nonce) == NONCE_BYTES:
            return key, nonce, ciphertext
        case _:
            raise BadParcel("an encrypted chunk must be [1, key id, nonce, ciphertext]")


def decrypt_chunk(
    name: ChunkName, parcel: bytes, keys: Mapping[bytes, bytes], root: VenueRoot, *, tip_only: bool = False
) -> BatchImported:
    """Decrypt a parcel and verify all its signatures. `keys` maps key ids to keys.

    Raise `UnknownKey` if its key is not among them, and another `PeerError` if the parcel is invalid. With
    `tip_only`, or if an inner signature is bad, authenticate it like a batch from a link, and leave the other
    signatures to the background verifier.
    """
    identifier, nonce, ciphertext = split_parcel(parcel)
    if identifier not in keys:
        raise UnknownKey("the chunk is encrypted under a key that this device has not received")
    try:
        plaintext = nacl.bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(
            ciphertext, _associated_data(name, root.venue_id), nonce, keys[identifier]
        )
    except nacl.exceptions.CryptoError as error:
        raise BadParcel("the chunk was modified in transit or does not match its name") from error
    match decode_array(plaintext, bytes_max=PARCEL_BYTES_MAX):
        case [bytes(genesis_entry), bytes(compressed)] if len(genesis_entry) <= ENTRY_BYTES_MAX:
            batch = validate_batch(name.log_id, decompress_batch(name.log_id, compressed))
        case [bytes(genesis_entry), int(count), bytes(entries)] if len(genesis_entry) <= ENTRY_BYTES_MAX:
            # Phones and folders still have the parcels of 0.7 and earlier.
            batch = validate_batch(name.log_id, split_batch(count, entries))
        case _:
            raise BadParcel("a decrypted chunk must be [genesis, compressed batch]")
    genesis = parse_genesis(genesis_entry, root)
    if entry_id(genesis_entry)[:LOG_ID_BYTES] != name.log_id:
        raise BadParcel("the chunk's genesis belongs to another log")
    if (batch.first_seq, batch.last_seq, batch.tip_id[:TIP_BYTES]) != (name.first_seq, name.last_seq, name.tip):
        raise BadParcel("the chunk's entries do not match its name")
    log_key = genesis.certificate.log_key
    if not tip_only and first_bad_signature(batch, log_key) is None:
        return BatchImported(genesis, replace(batch, is_signed=True))
    # A bad inner signature must arrive too. Otherwise this zone would go on trusting a log that the others distrust.
    verify_signature(genesis_entry, log_key)
    return BatchImported(genesis, authenticate(batch, log_key))


def _associated_data(name: ChunkName, venue_id: bytes) -> bytes:
    return _DOMAIN + venue_id + str(name).encode("ascii")
