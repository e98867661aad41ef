"""Strict deterministic CBOR (RFC 8949, section 4.2.1): one value has one encoding, and only that one is accepted.

The profile is small on purpose: unsigned and negative integers, byte strings, UTF-8 text, booleans, null, and arrays
of those. No maps (their order is where encoders disagree), no floats, no tags. cbor2 itself accepts trailing bytes,
non-minimal integers and indefinite lengths; all of them are refused here by checking the type of every value and
requiring that re-encoding gives the same bytes. Tags are refused before cbor2 looks into them: references (tags 25, 28
and 29) would let a few hundred bytes stand for more than any memory holds, and bignums for more than any integer here.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NoReturn, cast

import cbor2

from mesh.errors import PeerError
from mesh.limits import CBOR_DEPTH_MAX

type Value = int | bytes | str | bool | None | Sequence[Value]

HEAD_BYTES_BY_BITS: Final = (2,) * 9 + (3,) * 8 + (5,) * 16 + (9,) * 32
"""The size of the shortest head for an integer or length of 24 or more, by its bit length. Smaller ones take a byte."""
_SCALARS: Final = frozenset({int, bytes, str, bool, type(None)})


class NotCanonical(PeerError):
    """The input is not the deterministic encoding of an allowed value."""


class TooLarge(PeerError):
    """The input exceeds its size limit and was not decoded."""


def encode(value: Value) -> bytes:
    """Return the deterministic encoding of `value`.

    >>> encode([1, b"ab", None]).hex()
    '8301426162f6'
    """
    return cbor2.dumps(value)


def decode(data: bytes, *, bytes_max: int) -> Value:
    """Decode `data`, or raise :class:`TooLarge` or :class:`NotCanonical`; arrays come back as lists."""
    if len(data) > bytes_max:
        raise TooLarge(f"{len(data)} bytes where at most {bytes_max} are allowed")
    value = _validate_types(decode_unchecked(data), CBOR_DEPTH_MAX)
    if cbor2.dumps(value) != data:
        raise NotCanonical("not the deterministic CBOR encoding of its value (RFC 8949, 4.2.1)")
    return value


def decode_array(data: bytes, *, bytes_max: int) -> list[Value]:
    """Like :func:`decode`, but require an array."""
    value = decode(data, bytes_max=bytes_max)
    if type(value) is not list:
        raise NotCanonical("an array is required here")
    return value


def decode_unchecked(data: bytes) -> object:
    """Decode without the canonical check; only for callers that check every type and the encoding in bulk."""
    return decode_all_unchecked((data,))[0]


def decode_all_unchecked(items: Sequence[bytes]) -> list[object]:
    """Apply :func:`decode_unchecked` to each item. Raises `NotCanonical` if any of them fails."""
    loads = cbor2.loads
    try:
        # Maps are rejected later by type. Until then, strict key types prevent hash flooding.
        return [
            loads(data, max_depth=CBOR_DEPTH_MAX + 2, semantic_decoders=_TAGS, strict_hashable_types=True)
            for data in items
        ]
    except (cbor2.CBORDecodeError, ValueError, ArithmeticError, LookupError, TypeError) as error:
        raise NotCanonical(f"not CBOR that is allowed here: {error.__cause__ or error}") from error


def decode_validated(data: bytes) -> Any:
    """Decode the first value of data that has passed validation before. Arrays come back as tuples."""
    try:
        return cbor2.loads(data, immutable=True)
    except cbor2.CBORDecodeError as error:
        raise NotCanonical(f"not CBOR that is allowed here: {error}") from error


def decode_all_validated(items: Iterable[bytes]) -> list[Any]:
    """Like :func:`decode_validated` for each item, but faster, and arrays come back as lists."""
    try:
        return list(map(cbor2.loads, items))
    except cbor2.CBORDecodeError as error:
        raise NotCanonical(f"not CBOR that is allowed here: {error}") from error


def _refuse_tag(*_: object) -> NoReturn:
    raise NotCanonical("a tag is not allowed here")


class _EveryTag(dict[int, Callable[..., NoReturn]]):
    """A decoder table that rejects every tag. Subclasses dict, for which cbor2 has a fast path."""

    def __missing__(self, tag: int) -> Callable[..., NoReturn]:
        return _refuse_tag


_TAGS: Final = _EveryTag()


def are_canonical(values: Sequence[Sequence[object]], encoded: Sequence[bytes], header: int) -> bool:
    """Return True if each item of `encoded` is the deterministic encoding of the corresponding array in `values`.

    The caller guarantees that the arrays match the one-byte `header` and contain only integers and byte strings.
    A single encoder call suffices: deterministic encodings are the shortest, so the concatenations match only if every
    item is canonical and has no trailing bytes.
    """
    flat = [item for value in values for item in value]
    if any(data[0] != header for data in encoded):
        return False
    return cbor2.dumps(flat) == array_header(len(flat)) + b"".join([data[1:] for data in encoded])


def array_header(count: int) -> bytes:
    """Return the CBOR header for an array of `count` items."""
    if count < 24:
        return bytes([0x80 + count])
    if count < 256:
        return bytes([0x98, count])
    assert count < 65_536, "array is too long"
    return b"\x99" + count.to_bytes(2, "big")


def _validate_types(value: object, depth: int) -> Value:
    if type(value) in _SCALARS:
        return cast(Value, value)
    if type(value) is not list:
        raise NotCanonical(f"a {type(value).__name__} is not allowed here")
    if depth == 0:
        raise NotCanonical(f"nested deeper than {CBOR_DEPTH_MAX}")
    for item in value:
        if type(item) not in _SCALARS:
            _validate_types(item, depth - 1)
    return cast(Value, value)
