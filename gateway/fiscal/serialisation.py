"""What is known of a system, as bytes for the agent's disk. Pure.

::

    stored = deterministic CBOR of [name of the class, field, ...], and the same for what is in a field

A later version that changes a class gives it another name, or reads both.
"""

from __future__ import annotations

from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any, Final

from gateway.fiscal.phases import Buffer, Closing, Live, New, Online, Outage, Replaying, Stopped, StopReason
from gateway.fiscal.records import RecordSource, RecordStep
from gateway.fiscal.requests import RecordRequest
from gateway.fiscal.state import Chain, InFlightRequest, Intention, SendMode
from mesh.core.codec import Value, decode, encode
from mesh.errors import StorageError, TapmeshError

CHAIN_BYTES_MAX: Final = 1024 * 1024
"""A receipt of 128 lines has 70 kB."""
_CLASSES: Final[dict[str, type[Any]]] = {
    one.__name__: one
    for one in (
        *(
            Chain,
            InFlightRequest,
            RecordRequest,
            Intention,
            RecordSource,
            New,
            Live,
            Outage,
            Replaying,
            Closing,
            Stopped,
            Buffer,
            Online,
        ),
        *(SendMode, RecordStep, StopReason),
    )
}
_DICT_TAG: Final = "headers"


def encode_chain(chain: Chain) -> bytes:
    return encode(_to_cbor(chain))


def decode_chain(data: bytes) -> Chain:
    """What :func:`encode_chain` gave, or `StorageError`."""
    try:
        chain = _from_cbor(decode(data, bytes_max=CHAIN_BYTES_MAX))
    except (TapmeshError, LookupError, TypeError, ValueError) as error:
        raise StorageError(f"what was stored of a fiscal system cannot be read: {error}") from error
    if not isinstance(chain, Chain):
        raise StorageError("what was stored of a fiscal system is something else")
    return chain


def _to_cbor(one: Any) -> Value:
    if isinstance(one, Enum):
        return [type(one).__name__, one.value]
    if isinstance(one, dict):
        return [_DICT_TAG, *(text for pair in one.items() for text in pair)]
    if is_dataclass(one):
        return [type(one).__name__, *(_to_cbor(getattr(one, field.name)) for field in fields(one))]
    plain: Value = one
    return plain


def _from_cbor(value: Value) -> object:
    match value:
        case [str(name), *parts] if name == _DICT_TAG:
            return dict(zip(parts[::2], parts[1::2], strict=True))
        case [str(name), *parts]:
            return _CLASSES[name](*map(_from_cbor, parts))
        case _:
            return value
