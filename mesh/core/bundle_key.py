"""Distribution of the venue's symmetric keys, in one libsodium sealed box per device.

The *bundle key* encrypts the logs that couriers carry. The *card key* authenticates wristband records on small chips.
See docs/spec/revocation.md, docs/spec/card.md.

::

    body   = [1, generation, key_id(16), [[serial, box(80)], ...]]      strict CBOR, ordered by serial
    key_id = first 16 bytes of SHA-256("tapmesh/bundle-key/1" || key(32))
    box    = libsodium sealed box of the key, for the X25519 key that belongs to the device's Ed25519 link key

A generation is the union of its boxes in any number of entries, by any managers. `key_id` binds all boxes to
one key, so that no manager can give two devices different ones unnoticed. Courier devices get no box.
"""

import hashlib
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

import nacl.bindings
import nacl.exceptions
from msgspec import Struct

from mesh.core.certificate import SERIAL_BITS_MAX
from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Role
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.errors import PeerError
from mesh.limits import BUNDLE_BOXES_PER_ENTRY_MAX, BUNDLE_GENERATION_MAX, ENTRY_BODY_BYTES_MAX

BUNDLE_KEY_VERSION: Final = 1
KEY_BYTES: Final = nacl.bindings.crypto_secretstream_xchacha20poly1305_KEYBYTES
KEY_ID_BYTES: Final = 16
KEY_ID_DOMAIN: Final = b"tapmesh/bundle-key/1"
BOX_BYTES: Final = KEY_BYTES + nacl.bindings.crypto_box_SEALBYTES
SEED_BYTES: Final = nacl.bindings.crypto_box_SEEDBYTES
_HOLDERS: Final = frozenset({Role.READER, Role.TILL, Role.MANAGER, Role.GATEWAY, Role.SETTLEMENT})


class BadBundleKey(PeerError):
    """The body of a BUNDLE_KEY entry is malformed."""


class UnusableLinkKey(PeerError):
    """A device's link key cannot be converted to an encryption key."""


class BoxDoesNotOpen(PeerError):
    """A sealed box is for another device, or its contents do not match the key id."""


class KeyName(Struct, frozen=True, order=True):
    """Identifies a key. Concurrent rotations by two managers share a generation but have different ids."""

    generation: int
    key_id: bytes


class SealedKeys(Struct, frozen=True):
    """The parsed body of one entry: sealed boxes by the recipient's certificate serial."""

    name: KeyName
    boxes: Mapping[int, bytes]


def may_hold_bundle_key(roles: frozenset[Role]) -> bool:
    """Return True if these roles receive the bundle key. Couriers must not be able to read what they carry."""
    return Role.COURIER not in roles and bool(roles & _HOLDERS)


def may_hold_card_key(roles: frozenset[Role]) -> bool:
    """Return True for sellers, which write wristbands, and managers, which pass the key to new devices."""
    return bool(roles & (SELLING | {Role.MANAGER}))


def key_id(key: bytes) -> bytes:
    return hashlib.sha256(KEY_ID_DOMAIN + key).digest()[:KEY_ID_BYTES]


def seal_for(key: bytes, link_key: bytes, seed: bytes) -> bytes:
    """Encrypt `key` like `crypto_box_seal`, or raise `UnusableLinkKey`. `seed` must be 32 fresh random bytes."""
    try:
        public_key = nacl.bindings.crypto_sign_ed25519_pk_to_curve25519(link_key)
    except nacl.exceptions.RuntimeError as error:
        raise UnusableLinkKey("cannot encrypt to a link key outside the curve's main subgroup") from error
    one_time_public, one_time_secret = nacl.bindings.crypto_box_seed_keypair(seed)
    nonce = hashlib.blake2b(one_time_public + public_key, digest_size=nacl.bindings.crypto_box_NONCEBYTES).digest()
    return one_time_public + nacl.bindings.crypto_box(key, nonce, public_key, one_time_secret)


def open_box(name: KeyName, box: bytes, link_seed: bytes) -> bytes:
    """Decrypt a box with the private seed of this device's link key, or raise :class:`BoxDoesNotOpen`."""
    link_public, link_secret = nacl.bindings.crypto_sign_seed_keypair(link_seed)
    public_key = nacl.bindings.crypto_sign_ed25519_pk_to_curve25519(link_public)
    secret_key = nacl.bindings.crypto_sign_ed25519_sk_to_curve25519(link_secret)
    try:
        key = nacl.bindings.crypto_box_seal_open(box, public_key, secret_key)
    except nacl.exceptions.CryptoError as error:
        raise BoxDoesNotOpen("the box was not sealed for this device") from error
    if key_id(key) != name.key_id:
        raise BoxDoesNotOpen("the key in the box does not match its key id")
    return key


def open_boxes(boxes: Iterable[tuple[KeyName, bytes]], link_seed: bytes) -> dict[KeyName, bytes]:
    """Open a device's boxes. Invalid ones are skipped: another entry may hold a valid box of the same key."""
    keys: dict[KeyName, bytes] = {}
    for name, box in boxes:
        with suppress(BoxDoesNotOpen):
            keys[name] = open_box(name, box, link_seed)
    return keys


def encode_sealed_keys(name: KeyName, boxes: Mapping[int, bytes]) -> bytes:
    """Encode an entry body. The caller must pass at most `BUNDLE_BOXES_PER_ENTRY_MAX` boxes."""
    pairs = [[encode_serial(serial), boxes[serial]] for serial in sorted(boxes)]
    return encode([BUNDLE_KEY_VERSION, name.generation, name.key_id, pairs])


def decode_sealed_keys(body: bytes) -> SealedKeys:
    """Parse and check a body, or raise a `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [int(version), int(generation), bytes(key), list(pairs)] if version is not True and generation is not True:
            pass
        case _:
            raise BadBundleKey("a bundle key must be [1, generation, key id, boxes]")
    if version != BUNDLE_KEY_VERSION:
        raise BadBundleKey(f"unsupported bundle key version {version}")
    if not 1 <= generation <= BUNDLE_GENERATION_MAX or len(key) != KEY_ID_BYTES:
        raise BadBundleKey(f"the generation must be 1 to {BUNDLE_GENERATION_MAX}, and the key id {KEY_ID_BYTES} bytes")
    if len(pairs) > BUNDLE_BOXES_PER_ENTRY_MAX:
        raise BadBundleKey(f"an entry may have at most {BUNDLE_BOXES_PER_ENTRY_MAX} boxes")
    boxes: dict[int, bytes] = {}
    for pair in pairs:
        match pair:
            case [bytes(serial), bytes(box)] if len(box) == BOX_BYTES:
                number = int.from_bytes(serial, "big")
            case _:
                raise BadBundleKey(f"a box must be [serial, {BOX_BYTES} bytes]")
        if not is_encoded_serial(serial):
            raise BadBundleKey(f"a serial number must have 1 to {SERIAL_BITS_MAX} bits, without leading zeros")
        boxes[number] = box
    if len(boxes) != len(pairs) or list(boxes) != sorted(boxes):
        raise BadBundleKey("boxes must be in order of serial number, one per device")
    return SealedKeys(KeyName(generation, key), boxes)
