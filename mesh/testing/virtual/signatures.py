"""Faster signatures for simulations, by patching libsodium's primitives in `nacl.bindings`.

Ed25519 takes 25 microseconds to sign and 60 to verify, which dominates a run with 300 nodes. :func:`cheap_signatures`
substitutes a keyed hash that still detects a wrong key or a modified message. Real signatures, such as those on
certificates, continue to verify. :func:`shared_verification` keeps Ed25519 and caches successful verifications.

Patching works because PyNaCl and tapmesh both look the functions up on every call.
"""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Final

import nacl.bindings
import nacl.exceptions

SIGNATURE_BYTES: Final = 64
PUBLIC_KEY_BYTES: Final = 32
CACHE_SIZE: Final = 1 << 16

_ed25519_sign = nacl.bindings.crypto_sign
_ed25519_open = nacl.bindings.crypto_sign_open


def _tag(message: bytes, public_key: bytes) -> bytes:
    return hashlib.blake2b(message, key=public_key, digest_size=SIGNATURE_BYTES).digest()


def _hash_sign(message: bytes, secret_key: bytes) -> bytes:
    """Return signature and message, like `crypto_sign`. A libsodium secret key ends with its public key."""
    return _tag(message, secret_key[PUBLIC_KEY_BYTES:]) + message


@lru_cache(maxsize=CACHE_SIZE)
def _cached_open(signed: bytes, public_key: bytes) -> bytes:
    return _ed25519_open(signed, public_key)


def _hash_open(signed: bytes, public_key: bytes) -> bytes:
    message = signed[SIGNATURE_BYTES:]
    if signed[:SIGNATURE_BYTES] == _tag(message, public_key):
        return message
    return _cached_open(signed, public_key)


@contextmanager
def cheap_signatures() -> Iterator[None]:
    """Sign and verify with a keyed hash within the block. Anyone can forge these: never use them in production."""
    with _patch_primitives(_hash_sign, _hash_open):
        yield


@contextmanager
def shared_verification() -> Iterator[None]:
    """Use Ed25519 within the block, but verify each signature only once for all nodes."""
    with _patch_primitives(_ed25519_sign, _cached_open):
        yield


@contextmanager
def _patch_primitives(sign: object, open_: object) -> Iterator[None]:
    before = nacl.bindings.crypto_sign, nacl.bindings.crypto_sign_open
    nacl.bindings.crypto_sign, nacl.bindings.crypto_sign_open = sign, open_  # type: ignore[assignment]
    try:
        yield
    finally:
        nacl.bindings.crypto_sign, nacl.bindings.crypto_sign_open = before
