"""Helpers for decoded entries: the positions of their header fields, and validators for the fields of their bodies."""

from collections.abc import Sequence
from typing import Final, TypeGuard

# Indices into `mesh.core.chain.Fields`, which is a plain sequence for speed.
LOG_ID: Final = 1
SEQ: Final = 2
TIME_MS: Final = 4
KIND: Final = 5
BODY: Final = 6

UINT32_MAX: Final = 2**32 - 1
DIGEST_BYTES: Final = 32
REPLACED_LISTS_MAX: Final = 64


def is_int_in(value: object, minimum: int, maximum: int) -> TypeGuard[int]:
    """Return True for an integer within the inclusive range. Booleans are rejected, although `bool` is an `int`."""
    return type(value) is int and minimum <= value <= maximum


def is_bytes_of(value: object, length: int) -> TypeGuard[bytes]:
    return isinstance(value, bytes) and len(value) == length


def is_digest_list(values: Sequence[object]) -> TypeGuard[Sequence[bytes]]:
    """Validate the digests by which a price list or staff list names the lists that it replaces."""
    return len(values) <= REPLACED_LISTS_MAX and all(is_bytes_of(value, DIGEST_BYTES) for value in values)
