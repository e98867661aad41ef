"""What a phone carries: pieces of logs, each sealed, and each provable from the venue's root. Pure.

A phone holds no key. What it carries it can neither read nor change, and it cannot give one piece the name of another.
Normative text: docs/spec/bundle.md::

    name   = LOG "." FIRST "." LAST "." TIP     log id, seqs, and 8 bytes of its last entry's id, as hex
    parcel = [1, key_id(16), nonce(24), sealed]                                           strict CBOR
    sealed = XChaCha20-Poly1305 of [genesis, count, entries] under the key that mesh.courier.keyring chooses;
             additional data: "tapmesh/parcel/1" || venue_id(32) || name
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import nacl.bindings
import nacl.exceptions

from mesh.core.bundle_key import KEY_ID_BYTES, key_id
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, first_bad_signature, parse_genesis, split_batch, validate_batch
from mesh.core.codec import decode_array, encode
from mesh.core.entry import LOG_ID_BYTES, BadSignature, entry_id
from mesh.errors import PeerError
from mesh.limits import ENTRY_BYTES_MAX, ENTRY_SEQ_MAX, PARCEL_BYTES_MAX
from mesh.replication.events import BatchImported

PARCEL_VERSION: Final = 1
NONCE_BYTES: Final = nacl.bindings.crypto_aead_xchacha20poly1305_ietf_NPUBBYTES
TIP_BYTES: Final = 8
_DOMAIN: Final = b"tapmesh/parcel/1"
_NAME: Final = re.compile(r"([0-9a-f]{32})\.(0|[1-9][0-9]{0,9})\.(0|[1-9][0-9]{0,9})\.([0-9a-f]{16})")


class BadParcel(PeerError):
    """What a phone brought is no parcel of this venue, or was changed on the way; nothing of it was taken."""


class UnknownKey(PeerError):
    """A parcel is sealed under a key that this device was not given; another device may have it."""


@dataclass(frozen=True, slots=True, order=True)
class ChunkName:
    """Which entries are in a parcel; `tip` is what the id of the last one begins with."""

    log_id: bytes
    first_seq: int
    last_seq: int
    tip: bytes

    @property
    def start(self) -> tuple[bytes, int]:
        """Where it begins: pieces of one chain that begin alike are one piece at different times."""
        return self.log_id, self.first_seq

    def __str__(self) -> str:
        return f"{self.log_id.hex()}.{self.first_seq}.{self.last_seq}.{self.tip.hex()}"


def parse_chunk_name(text: str) -> ChunkName:
    """Read a name, or raise :class:`BadParcel`."""
    found = _NAME.fullmatch(text)
    if found is None or not int(found[2]) <= int(found[3]) <= ENTRY_SEQ_MAX:
        raise BadParcel(f"{text[:80]!r} is not the name of a parcel")
    return ChunkName(bytes.fromhex(found[1]), int(found[2]), int(found[3]), bytes.fromhex(found[4]))


def encrypt_chunk(
    name: ChunkName, genesis: bytes, count: int, entries: bytes, *, key: bytes, nonce: bytes, venue_id: bytes
) -> bytes:
    """One parcel. `entries` are `count` of them, encoded as a run; `nonce` are 24 fresh random bytes."""
    plain = encode([genesis, count, entries])
    sealed = nacl.bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(
        plain, _associated_data(name, venue_id), nonce, key
    )
    return encode([PARCEL_VERSION, key_id(key), nonce, sealed])


def split_parcel(parcel: bytes, bytes_max: int = PARCEL_BYTES_MAX) -> tuple[bytes, bytes, bytes]:
    """Return a parcel's key id, nonce and ciphertext, or raise a `PeerError`."""
    match decode_array(parcel, bytes_max=bytes_max):
        case [1, bytes(key), bytes(nonce), bytes(sealed)] if len(key) == KEY_ID_BYTES and len(nonce) == NONCE_BYTES:
            return key, nonce, sealed
        case _:
            raise BadParcel("a parcel is [1, key id, nonce, sealed]")


def decrypt_chunk(name: ChunkName, parcel: bytes, keys: Mapping[bytes, bytes], root: VenueRoot) -> BatchImported:
    """What is in a parcel, with every signature in it checked; or a `PeerError`. `keys` are by their ids."""
    key, nonce, sealed = split_parcel(parcel)
    if key not in keys:
        raise UnknownKey("it is sealed under a key that this device has not received")
    try:
        plain = nacl.bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(
            sealed, _associated_data(name, root.venue_id), nonce, keys[key]
        )
    except nacl.exceptions.CryptoError as error:
        raise BadParcel("it was changed on the way, or is not what its name says") from error
    match decode_array(plain, bytes_max=PARCEL_BYTES_MAX):
        case [bytes(beginning), int(count), bytes(entries)] if len(beginning) <= ENTRY_BYTES_MAX:
            return _verify_chunk(name, beginning, validate_batch(name.log_id, split_batch(count, entries)), root)
        case _:
            raise BadParcel("what is sealed in a parcel is [genesis, count, entries]")


def _verify_chunk(name: ChunkName, beginning: bytes, run: EntryBatch, root: VenueRoot) -> BatchImported:
    genesis = parse_genesis(beginning, root)
    if entry_id(beginning)[:LOG_ID_BYTES] != name.log_id:
        raise BadParcel("the beginning in it is another log's")
    if (run.first_seq, run.last_seq, run.tip_id[:TIP_BYTES]) != (name.first_seq, name.last_seq, name.tip):
        raise BadParcel("it holds other entries than its name says")
    if first_bad_signature(run, genesis.certificate.log_key) is not None:
        raise BadSignature(f"an entry of {genesis.certificate.name!r} in it has a bad signature")
    return BatchImported(genesis, run)


def _associated_data(name: ChunkName, venue_id: bytes) -> bytes:
    return _DOMAIN + venue_id + str(name).encode("ascii")
