"""What is known of a system, as bytes for the agent's disk. Pure.

::

    stored = deterministic CBOR of [name of the class, field, ...], and the same for what is in a field

A later version that changes a class gives it another name, or reads both.
"""

from __future__ import annotations

from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any, Final

from gateway.fiscal.phases import Buffer, Closing, Live, New, Online, Outage, Replaying, Stopped, Why
from gateway.fiscal.records import Place, Step
from gateway.fiscal.requests import Request
from gateway.fiscal.state import Chain, How, Intention, Sending
from mesh.core.codec import Value, decode, encode
from mesh.errors import StorageError, TapmeshError

CHAIN_BYTES_MAX: Final = 1024 * 1024
"""A receipt of 128 lines has 70 kB."""
_CLASSES: Final[dict[str, type[Any]]] = {
    one.__name__: one
    for one in (
        *(Chain, Sending, Request, Intention, Place, New, Live, Outage, Replaying, Closing, Stopped, Buffer, Online),
        *(How, Step, Why),
    )
}
_PAIRS: Final = "headers"


def encode_chain(chain: Chain) -> bytes:
    return encode(_value(chain))


def decode_chain(data: bytes) -> Chain:
    """What :func:`encode_chain` gave, or `StorageError`."""
    try:
        chain = _object(decode(data, bytes_max=CHAIN_BYTES_MAX))
    except (TapmeshError, LookupError, TypeError, ValueError) as error:
        raise StorageError(f"what was stored of a fiscal system cannot be read: {error}") from error
    if not isinstance(chain, Chain):
        raise StorageError("what was stored of a fiscal system is something else")
    return chain


def _value(one: Any) -> Value:
    if isinstance(one, Enum):
        return [type(one).__name__, one.value]
    if isinstance(one, dict):
        return [_PAIRS, *(text for pair in one.items() for text in pair)]
    if is_dataclass(one):
        return [type(one).__name__, *(_value(getattr(one, field.name)) for field in fields(one))]
    plain: Value = one
    return plain


def _object(value: Value) -> object:
    match value:
        case [str(name), *parts] if name == _PAIRS:
            return dict(zip(parts[::2], parts[1::2], strict=True))
        case [str(name), *parts]:
            return _CLASSES[name](*map(_object, parts))
        case _:
            return value
